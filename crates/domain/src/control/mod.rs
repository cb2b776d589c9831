//! The control group's state machine: sites, nodes, cells, the bucket map and the versions of the
//! routing configuration.
//!
//! It is the single source of truth for placement and configuration, and versioned changes use
//! compare-and-set. A `command` is turned into a `reply` and events by `decide`, and `state`
//! applies the events. `placement` and `leadership` compute the desired voters and leaders from
//! that state, `sites` and `absence` assess health, `home` maps customers and agents to cells, and
//! `validate` checks routing configurations. Queuing and assignment are in the `acd` crate.

pub mod absence;
pub mod buckets;
pub mod validate;
pub mod command;
mod decide;
pub mod rtt;
mod drain;
pub mod abandon;
pub mod lineage;
pub mod home;
pub mod layout;
pub mod leadership;
pub mod placement;
mod replace;
pub mod reply;
pub mod idempotency;
pub mod residency;
mod decommission;
pub mod sites;
pub mod state;
pub mod suggest;
pub mod version;

pub use buckets::{BUCKETS, Bucket, BucketMap};
pub use validate::{PathSegment, RoutingValidationError, RoutingKeyPath, ValidationProblem, validate};
pub use command::{ControlCommand, ControlEntry, DrainTarget};
pub use reply::{ControlApplied, ControlOutcome, ControlEvent, ControlRefusal};
pub use sites::SiteState;
pub use state::{ControlStateMachine, ControlState};

#[cfg(test)]
mod absence_test;
#[cfg(test)]
mod validate_test;
#[cfg(test)]
mod secondary_voters_test;
#[cfg(test)]
mod drain_test;
#[cfg(test)]
mod lineage_test;
#[cfg(test)]
mod home_test;
#[cfg(test)]
mod layout_test;
#[cfg(test)]
mod reachability_test;
#[cfg(test)]
mod replace_test;
#[cfg(test)]
mod residency_test;
#[cfg(test)]
mod sites_test;
#[cfg(test)]
mod state_test;
#[cfg(test)]
mod version_test;
