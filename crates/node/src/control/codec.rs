//! Thin wrappers around the `codec` crate for control entries, snapshots and routing
//! configurations.
//!
//! The formats are backward compatible: a later release can read whatever an earlier release wrote.

use bytes::Bytes;
use domain::control::{ControlStateMachine, ControlEntry, ControlState};
use domain::routing_config::RoutingConfig;
use pb::api::v1::ValidationError;
use wire::CodecError;

pub(super) fn encode_entry(entry: &ControlEntry) -> Bytes {
    wire::control::encode_entry(entry).into()
}

pub(super) fn decode_entry(payload: &[u8]) -> Result<ControlEntry, CodecError> {
    wire::control::decode_entry(payload)
}

pub(super) fn chunks(parts: ControlState) -> impl Iterator<Item = Vec<u8>> + Send {
    wire::snapshot::ControlChunks::new(&parts)
}

pub(super) fn from_chunks(chunks: &[Bytes]) -> Result<ControlStateMachine, String> {
    wire::snapshot::decode_control(chunks).map_err(|error| error.to_string())
}

/// Parses a routing configuration, or returns its validation errors.
pub(super) fn parse_routing_config(text: &str) -> Result<RoutingConfig, Vec<ValidationError>> {
    api::config_diff::parse(text)
}

/// Parses a routing configuration and also validates its residency rules against the cells' current
/// voter placement.
pub(super) fn parse_with_placement(text: &str, parts: &ControlState) -> Result<RoutingConfig, Vec<ValidationError>> {
    api::config_diff::parse_with_placement(text, |plan| parts.residency_violations(plan))
}

pub(super) fn render_routing_config(plan: &RoutingConfig) -> String {
    wire::routing_toml::render(plan)
}

/// Returns the sample routing configuration that ships with the binary.
pub(crate) fn sample_routing_config() -> &'static str {
    wire::routing_toml::SAMPLE
}
