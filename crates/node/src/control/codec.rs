//! Thin wrappers around the `codec` crate for control entries, snapshots and routing
//! configurations.
//!
//! The formats are backward compatible: a later release can read whatever an earlier release wrote.

use bytes::Bytes;
use domain::control::{Control, ControlEntry, ControlParts};
use domain::plan::FloorPlan;
use pb::api::v1::PlanFault;
use wire::WireError;

pub(super) fn encode_entry(entry: &ControlEntry) -> Bytes {
    wire::control::encode_entry(entry).into()
}

pub(super) fn decode_entry(payload: &[u8]) -> Result<ControlEntry, WireError> {
    wire::control::decode_entry(payload)
}

pub(super) fn chunks(parts: ControlParts) -> impl Iterator<Item = Vec<u8>> + Send {
    wire::snapshot::ControlChunks::new(&parts)
}

pub(super) fn from_chunks(chunks: &[Bytes]) -> Result<Control, String> {
    wire::snapshot::decode_control(chunks).map_err(|error| error.to_string())
}

/// Parses a routing configuration, or returns its validation errors.
pub(super) fn parse_floor(text: &str) -> Result<FloorPlan, Vec<PlanFault>> {
    api::plan_changes::parse(text)
}

/// Parses a routing configuration and also validates its residency rules against the cells' current
/// voter placement.
pub(super) fn parse_placed(text: &str, parts: &ControlParts) -> Result<FloorPlan, Vec<PlanFault>> {
    api::plan_changes::parse_placed(text, |plan| parts.misplaced(plan))
}

pub(super) fn print_floor(plan: &FloorPlan) -> String {
    wire::floor::render(plan)
}

/// Returns the sample routing configuration that ships with the binary.
pub(crate) fn sample_floor() -> &'static str {
    wire::floor::SAMPLE
}
