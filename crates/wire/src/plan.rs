//! The binary form of the routing configuration, as stored in log entries and snapshots.
//!
//! Invariants: a configuration round-trips unchanged, and equal configurations encode to equal
//! bytes. The text form is in `routing_toml`, and the validation rules are in the `topology` crate.

pub(crate) mod from_wire;
pub(crate) mod to_wire;

use ::pb::store::v1 as pb;
use domain::control::{PlanFault, PlanPath, PlanProblem};
use domain::plan::{FloorPlan, Residency, Urgency};
use prost::Message as _;

pub(crate) use from_wire::{
    agent as agent_from_wire, plan as plan_from_wire, queue as queue_from_wire,
};
pub(crate) use to_wire::{agent as agent_to_wire, plan as plan_to_wire, queue as queue_to_wire};

use crate::error::{WireError, check_format};
use crate::ids::name;

#[cfg(test)]
mod plan_test;

/// The current format version of a stored routing configuration, which this release writes.
pub const PLAN_FORMAT: u32 = 1;
/// Maximum size of an encoded routing configuration, in bytes. A log entry is limited to 1 MiB plus
/// its envelope.
pub const PLAN_BYTES_MAX: usize = 1 << 20;

/// Encodes a routing configuration.
pub fn encode_plan(plan: &FloorPlan) -> Vec<u8> {
    plan_to_wire(plan).encode_to_vec()
}

/// Decodes a routing configuration.
///
/// # Errors
/// Fails if the bytes are not a valid configuration or use a newer format.
pub fn decode_plan(bytes: &[u8]) -> Result<FloorPlan, WireError> {
    plan_from_wire(&pb::FloorPlan::decode(bytes)?)
}

/// Encodes a data residency restriction as its list of sites, for configurations, log entries and
/// RPCs between cell leaders.
pub fn residency_to_wire(residency: &Residency) -> Vec<String> {
    residency.sites().map(ToString::to_string).collect()
}

/// Decodes a data residency restriction.
///
/// # Errors
/// Fails if a site ID is malformed.
pub fn residency(stored: &[String]) -> Result<Residency, WireError> {
    let sites = stored.iter().map(|site| name(site, "residency"));
    Ok(Residency::at(sites.collect::<Result<_, _>>()?))
}

/// Encodes a priority class for RPCs between cell leaders. `None` becomes the unspecified value.
pub fn urgency_to_wire(urgency: Option<Urgency>) -> i32 {
    to_wire::maybe_urgency(urgency).into()
}

/// Decodes an optional priority class.
///
/// # Errors
/// Fails if the enum value is unknown.
pub fn urgency(stored: i32) -> Result<Option<Urgency>, WireError> {
    from_wire::maybe_urgency(stored)
}

/// Validates a routing configuration with the `topology` crate's rules and checks its encoded size.
/// Returns all errors.
pub fn check_plan(plan: &FloorPlan) -> Vec<PlanFault> {
    let mut faults = domain::control::check(plan);
    let bytes = plan_to_wire(plan).encoded_len();
    if bytes > PLAN_BYTES_MAX {
        let problem = PlanProblem::TooLarge {
            bytes,
            limit: PLAN_BYTES_MAX,
        };
        faults.push(PlanFault {
            path: PlanPath::default(),
            problem,
            suggestion: None,
        });
    }
    faults
}

/// Checks that this release supports the format version of a stored configuration.
fn check_plan_format(stored: &pb::FloorPlan) -> Result<(), WireError> {
    check_format(stored.format, PLAN_FORMAT)
}
