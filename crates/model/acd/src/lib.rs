//! The ACD state machine of a cell: conversations, queues, offers, agents and their capacity.
//!
//! `Cell::apply` processes committed log entries one at a time. For each `command`, `decide` reads
//! the state and returns either events or a `refusal`. `evolve` then applies the events and cannot
//! fail. Finally, `matching` offers waiting conversations to available agents, using the `indexes`
//! derived from the stored `state`. `views` and `explain` provide read-only queries, and
//! `snapshot_records` converts the state to and from a snapshot.
//!
//! The `actors` crate proposes commands, and the `codec` crate serializes them. Run this
//! crate's tests with `cargo test -p acd-tests`.

pub mod command;
pub mod event;
pub mod refusal;
pub mod reply;

pub mod agent;
pub mod archive;
pub mod bucket_ownership;
pub mod cell_selection;
pub mod checkpoint;
pub mod conversation;
pub mod cross_cell;
pub mod dedup_index;
pub mod hourly_usage;
pub mod idempotency;
pub mod items;
pub mod limits;
pub mod meta;
pub mod purge;
pub mod queue_stats;
pub mod redaction;
pub mod routing_decisions;
pub mod ticket_routing;
pub mod transcript;
pub mod version;

pub mod capacity;
pub mod deadlines;
pub mod explain;
pub mod indexes;
pub mod invariants;
pub mod routing_classes;
pub use types::service_level;
pub mod shards;
pub mod snapshot_records;
pub mod staffing;
pub mod state;
pub mod views;

mod apply;
mod archived;
mod available_agents;
mod calls;
mod contracts;
mod costs;
mod decide;
mod defects;
mod era;
mod event_batch;
mod evolve;
mod feed;
mod fingerprint;
mod intern;
mod matching;
mod remote_routing;
mod requirements;
mod staffing_index;

#[cfg(any(test, debug_assertions))]
#[doc(hidden)]
pub mod testing;

pub use apply::{Applied, Cell};
pub use archived::{RECENT_CONVERSATIONS_MAX, replay_archived_open};
pub use decide::queue_for;
#[cfg(any(test, debug_assertions))]
pub use defects::{InjectedState, arm_defects};
pub use remote_routing::{CellLoad, FREE_AGENTS_MAX, FreeAgent, KindOfWork, WaitingConversation};
pub use snapshot_records::{CellSnapshot, LoadError, SnapshotRecord};
pub use state::State;
