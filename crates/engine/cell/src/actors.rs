//! Runs a cell's conversations on its leader: actors, client streams, agent leases and the leader's
//! background tasks.
//!
//! - `CellReplica` applies committed log entries to the state machine on every replica, and
//!   `ReplicaView` reads the result.
//! - `CellHandle` is the entry point for the API. It sends each command to the conversation's
//!   actor, which preserves order. Commands for archived conversations are answered from the
//!   archive.
//! - The proposer appends the actors' commands to the Raft log, and batches messages under load.
//! - The dispatcher delivers committed events to actors and agent streams.
//! - The leader loop proposes timer ticks, lease changes, configuration updates and checkpoints.
//!
//! Clients only see results and events that have been committed. When a limit is reached, the
//! request is refused with a retry hint. Business rules are in `acd`, consensus is in `raft`, and
//! the gRPC services are in `api`.

#[cfg(test)]
extern crate self as actors;

mod action;
mod actor;
mod alarms;
mod archived;
mod backlog;
mod clock;
mod cross_cell;
mod dispatcher;
mod error;
mod event_targets;
mod handle;
mod leader;
mod leases;
pub mod metrics;
mod proposer;
mod rate_limit;
mod redactions;
mod replica;
mod state_hashes;
mod stream;
mod traced_entry;

pub use action::CellActionFuture;
pub use archived::{Archives, EndedPage, EvictableRange, archive_key, archive_position};
pub use backlog::{BACKLOG_MAX, OVERLOAD_HOLD_MS, OVERLOAD_THRESHOLD};
pub use clock::CellClock;
pub use error::CellActionError;
pub use handle::{CellDeps, CellHandle, start_cell, start_standalone};
pub use leader::{CellRegistry, ClientEdge, FaultAttribution, ReplicaHashes, VoterClient};
pub use proposer::{BATCH_MESSAGES_MAX, LINGER};
pub use redactions::RedactionPages;
pub use replica::{CellReplica, ReplicaView, decode_failure, replica};
pub use stream::{
    AgentStreamEvent, AgentSubscription, ConversationStreamEvent, ConversationSubscription,
    IndicatorSender, StreamEndReason,
};
