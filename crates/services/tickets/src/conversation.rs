//! Keeps a ticket and its conversations in step: Sync copies one way, and jobs make them follow.

pub(crate) mod close;
#[cfg(test)]
mod close_test;
mod copy;
#[cfg(test)]
mod copy_test;
pub(crate) mod current;
#[cfg(test)]
pub(crate) mod engine_test;
pub(crate) mod excerpts;
pub(crate) mod follow;
pub(crate) mod jobs;
pub(crate) mod open_request;
pub(crate) mod phone;
#[cfg(test)]
mod phone_test;
pub(crate) mod rescan;
#[cfg(test)]
mod restore_test;
pub(crate) mod sync;
#[cfg(test)]
pub(crate) mod sync_test;
