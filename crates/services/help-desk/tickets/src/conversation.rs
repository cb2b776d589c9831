//! Keeps a ticket and its conversations in step: Sync copies one way, and jobs make them follow.
//!
//! - `threads` tells the channels in which ticket a message continues.
//! - `jobs` turns a conversation's events into work, and `rescan` finds what the events have missed.
//! - `sync` reads a transcript and commits its copy. `copy` has the pure rules, and `close` those for its end.
//! - `current` reads a ticket that is up to date.
//! - `follow` opens, routes and ends conversations, with the request from `open_request`.
//! - `phone` has what differs for calls, and `excerpts` what other services show of a ticket.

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
pub(crate) mod threads;
