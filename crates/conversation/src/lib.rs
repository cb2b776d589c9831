//! Runs a cell's conversations on its leader: actors, client streams, agent leases and the leader's
//! background tasks.
//!
//! - `CellReplica` applies committed log entries to the state machine on every replica, and
//!   `ReplicaView` reads the result.
//! - `CellHandle` is the entry point for the API. It sends each command to the conversation's
//!   actor, which preserves order and proposes the command to the Raft group. Commands for archived
//!   conversations are answered from the archive.
//! - The dispatcher delivers committed events to actors and agent streams.
//! - The leader loop proposes timer ticks, lease changes, configuration updates and checkpoints.
//!
//! Clients only see results and events that have been committed. When a limit is reached, the
//! request is refused with a retry hint. Business rules are in `acd`, consensus is in `raft`, and
//! the gRPC services are in `api`.

#[cfg(test)]
extern crate self as conversation;

mod across;
mod act;
mod actor;
mod alarms;
mod clock;
mod concern;
mod error;
mod handle;
mod hub;
mod leader;
mod leases;
mod left;
mod limits;
mod marks;
pub mod metrics;
mod replica;
mod stream;

pub use act::Act;
pub use clock::CellClock;
pub use error::ActError;
pub use handle::{CellHandle, CellParts, start, start_known};
pub use leader::{Edge, Faults, Registry, Seen, Voters};
pub use left::{Archives, EndedPage, Safe, archive_key, archive_place};
pub use replica::{CellReplica, View, replica, unreadable};
pub use stream::{AttachEvent, Attachment, Desk, DeskEvent, EndReason, MarkFrom};
