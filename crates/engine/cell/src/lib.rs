//! What the leader of a cell runs. A request passes through these parts:
//!
//! - [`handlers`] checks it, and converts it to a command of the ACD.
//! - [`actors`] orders the commands of each conversation, batches them into log entries, and
//!   streams the events.
//! - [`router_task`] runs the `router`, which finds agents in other cells.
//!
//! [`requests`] has what the edge shares with the handlers, such as the wording of the ACD's
//! refusals.
//!
//! Invariant: this crate reaches Raft and the disk only through `ports`, so its tests and the
//! simulation can replace them.

pub mod actors;
pub mod handlers;
pub mod requests;
pub mod router_task;
