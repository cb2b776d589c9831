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

pub mod agent;
pub mod archive;
pub mod conversation;
pub mod cross_cell;
pub mod version;

pub mod invariants;
pub use types::service_level;
pub mod state;

mod apply;
mod decide;
mod defects;
mod evolve;
pub mod matching;

#[cfg(any(test, debug_assertions))]
#[doc(hidden)]
pub mod testing;

pub use apply::{Applied, Cell};
pub use archive::archived::{RECENT_CONVERSATIONS_MAX, replay_archived_open};
pub use decide::queue_for;
#[cfg(any(test, debug_assertions))]
pub use defects::{InjectedState, arm_defects};
pub use matching::remote_routing::{
    CellLoad, FREE_AGENTS_MAX, FreeAgent, KindOfWork, WaitingConversation,
};
pub use state::State;
pub use state::snapshot_records::{CellSnapshot, LoadError, SnapshotRecord};
