//! The ACD state machine of a cell: conversations, queues, offers, agents and their capacity.
//!
//! `Cell::apply` processes committed log entries one at a time. For each `command`, `decide` reads
//! the state and returns either events or a `refusal`. `evolve` then applies the events and cannot
//! fail. Finally, `matching` offers waiting conversations to available agents, using the `indexes`
//! derived from the stored `state`. `views` and `explain` provide read-only queries, and
//! `snapshot_records` converts the state to and from a snapshot.
//!
//! The `actors` crate proposes commands, and the `codec` crate serializes them.

pub mod command;
pub mod event;
pub mod refusal;
pub mod reply;

pub mod across;
pub mod agent;
pub mod archive;
pub mod busy;
pub mod checkpoint;
pub mod choice;
pub mod conversation;
pub mod floor;
pub mod homes;
pub mod items;
pub mod known;
pub mod lately;
pub mod meta;
pub mod receipts;
pub mod requests;
pub mod transcript;
pub mod version;

pub mod capacity;
pub mod classes;
pub mod crew;
pub mod deadlines;
pub mod derived;
pub mod explain;
pub mod invariants;
pub mod parts;
pub mod service_level;
pub mod shards;
pub mod state;
pub mod views;

mod apply;
mod claimable;
mod contracts;
mod costs;
mod decide;
mod defects;
mod draft;
mod evolve;
mod fingerprint;
mod free;
mod left;
mod matching;
mod rules;
mod share;
mod staff;

#[cfg(test)]
mod tests;

pub use apply::{Applied, Cell};
pub use claimable::{KindOfWork, Room, Waits};
#[cfg(any(test, feature = "defects"))]
pub use defects::{Planted, arm_defects};
pub use left::{EARLIER_MAX, opened_before};
pub use parts::{FrozenCell, LoadError, Part};
pub use state::State;
