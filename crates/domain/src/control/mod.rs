//! The control group's state machine: sites, nodes, cells, the bucket map and the versions of the
//! routing configuration.
//!
//! It is the single source of truth for placement and configuration, and versioned changes use
//! compare-and-set. A `command` is turned into a `reply` and events by `decide`, and `state`
//! applies the events. `placement` and `leadership` compute the desired voters and leaders from
//! that state, `sites` and `absence` assess health, `home` maps customers and agents to cells, and
//! `validate` checks routing configurations. Queuing and assignment are in the `acd` crate.

pub mod absent;
pub mod buckets;
pub mod check;
pub mod command;
mod decide;
pub mod distance;
mod drain;
pub mod given_up;
pub mod heirs;
pub mod home;
pub mod layout;
pub mod leading;
pub mod placement;
mod replace;
pub mod reply;
pub mod requests;
pub mod residency;
mod retire;
pub mod sites;
pub mod state;
pub mod suggest;
pub mod version;

pub use buckets::{BUCKETS, Bucket, BucketMap};
pub use check::{PathStep, PlanFault, PlanPath, PlanProblem, check};
pub use command::{ControlCommand, ControlEntry, Place};
pub use reply::{ControlApplied, ControlDone, ControlEvent, ControlRefusal};
pub use sites::SiteState;
pub use state::{Control, ControlParts};

#[cfg(test)]
mod absent_test;
#[cfg(test)]
mod check_test;
#[cfg(test)]
mod deputies_test;
#[cfg(test)]
mod drain_test;
#[cfg(test)]
mod heirs_test;
#[cfg(test)]
mod home_test;
#[cfg(test)]
mod layout_test;
#[cfg(test)]
mod reach_test;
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
