//! The control group's state machine: sites, nodes, cells, the bucket map and the versions of the
//! routing configuration.
//!
//! It is the single source of truth for placement and configuration, and versioned changes use
//! compare-and-set. A `command` is turned into a `reply` and events by `decide`, and `state`
//! applies the events. `placement` and `leadership` compute the desired voters and leaders from
//! that state, `sites` and `absence` assess health, `home` maps customers and agents to cells, and
//! `validate` checks routing configurations. Queuing and assignment are in the `acd` crate.

pub mod abandon;
pub mod absence;
pub mod accounts;
pub mod buckets;
pub mod command;
mod decide;
mod decommission;
mod drain;
pub mod home;
pub mod idempotency;
pub mod layout;
pub mod leadership;
pub mod lineage;
pub mod placement;
mod rename;
mod replace;
pub mod reply;
pub mod residency;
pub mod retire;
pub mod rtt;
pub mod sites;
pub mod state;
pub mod validate;
pub mod version;

pub use buckets::BucketMap;
pub use command::{ControlCommand, ControlEntry, DrainTarget};
pub use reply::{ControlApplied, ControlEvent, ControlOutcome, ControlRefusal};
pub use sites::SiteState;
pub use state::{ControlState, ControlStateMachine};
pub use validate::{
    PathSegment, RoutingKeyPath, RoutingValidationError, ValidationProblem, validate,
};

#[cfg(test)]
mod absence_test;
#[cfg(test)]
mod drain_test;
#[cfg(test)]
mod home_test;
#[cfg(test)]
mod layout_test;
#[cfg(test)]
mod lineage_test;
#[cfg(test)]
mod reachability_test;
#[cfg(test)]
mod rename_test;
#[cfg(test)]
mod replace_test;
#[cfg(test)]
mod residency_test;
#[cfg(test)]
mod retire_test;
#[cfg(test)]
mod secondary_voters_test;
#[cfg(test)]
mod sites_test;
#[cfg(test)]
mod state_test;
#[cfg(test)]
mod validate_test;
#[cfg(test)]
mod version_test;
