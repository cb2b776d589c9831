//! Decides who campaigns and when, and when a leader steps down.

pub(crate) mod deposed;
pub(crate) mod heartbeats;
pub(crate) mod priority;
pub(crate) mod profile;
#[cfg(test)]
mod quorum_test;
pub(crate) mod stall;
pub(crate) mod ticks;
