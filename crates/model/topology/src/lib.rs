//! The control group's state machine: sites, nodes, cells, the bucket map and the versions of the
//! routing configuration.
//!
//! It is the single source of truth for placement and configuration, and versioned changes use
//! compare-and-set. `decide` turns a `command` into a `reply` and events, and `state` applies the events.
//!
//! - `placement` computes the desired voters and leaders.
//! - `sites` and `absence` assess health.
//! - `customers` maps customers and agents to cells.
//! - `operations` has the changes that an operator asks for, such as draining a node.
//! - `validate` checks routing configurations.
//!
//! Queuing and assignment are in `acd`.

pub mod absence;
#[cfg(test)]
mod absence_test;
pub mod command;
pub mod customers;
mod decide;
pub mod idempotency;
pub mod operations;
pub mod placement;
pub mod reply;
pub mod sites;
#[cfg(test)]
mod sites_test;
pub mod state;
#[cfg(test)]
mod state_test;
pub mod validate;
pub mod version;
#[cfg(test)]
mod version_test;

pub use command::{ControlCommand, ControlEntry, DrainTarget};
pub use customers::buckets::BucketMap;
pub use reply::{ControlApplied, ControlEvent, ControlOutcome, ControlRefusal};
pub use sites::SiteState;
pub use state::{ControlState, ControlStateMachine};
pub use validate::{
    PathSegment, RoutingKeyPath, RoutingValidationError, ValidationProblem, validate,
};
