//! The control group's state machine: sites, nodes, cells, the bucket map and the versions of the
//! routing configuration.
//!
//! It is the single source of truth for placement and configuration, and versioned changes use
//! compare-and-set. A `command` is turned into a `reply` and events by `decide`, and `state`
//! applies the events. `placement` and `leadership` compute the desired voters and leaders from
//! that state, `sites` and `absence` assess health, `home` maps customers and agents to cells, and
//! `validate` checks routing configurations. Queuing and assignment are in the `acd` crate.

pub mod absence;
pub mod command;
pub mod customers;
mod decide;
pub mod idempotency;
pub mod operations;
pub mod placement;
pub mod reply;
pub mod sites;
pub mod state;
pub mod validate;
pub mod version;

pub use command::{ControlCommand, ControlEntry, DrainTarget};
pub use customers::buckets::BucketMap;
pub use reply::{ControlApplied, ControlEvent, ControlOutcome, ControlRefusal};
pub use sites::SiteState;
pub use state::{ControlState, ControlStateMachine};
pub use validate::{
    PathSegment, RoutingKeyPath, RoutingValidationError, ValidationProblem, validate,
};

#[cfg(test)]
mod absence_test;
#[cfg(test)]
mod sites_test;
#[cfg(test)]
mod state_test;
#[cfg(test)]
mod version_test;
