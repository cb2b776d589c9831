//! Thin wrappers around the `codec` crate for control entries, snapshots and routing
//! configurations.
//!
//! The formats are backward compatible: a later release can read whatever an earlier release wrote.

use bytes::Bytes;
use codec::CodecError;
use proto_api::v1::ValidationError;
use topology::{ControlEntry, ControlState, ControlStateMachine};
use types::routing_config::RoutingConfig;

pub(super) fn encode_entry(entry: &ControlEntry) -> Bytes {
    codec::control::encode_entry(entry).into()
}

pub(super) fn decode_entry(payload: &[u8]) -> Result<ControlEntry, CodecError> {
    codec::control::decode_entry(payload)
}

pub(super) fn chunks(parts: ControlState) -> impl Iterator<Item = Vec<u8>> + Send {
    codec::snapshot::ControlChunks::new(&parts)
}

pub(super) fn from_chunks(chunks: &[Bytes]) -> Result<ControlStateMachine, String> {
    codec::snapshot::decode_control(chunks).map_err(|error| error.to_string())
}

/// Parses a routing configuration, or returns its validation errors.
pub(super) fn parse_routing_config(text: &str) -> Result<RoutingConfig, Vec<ValidationError>> {
    api::config_diff::parse(text)
}

/// Parses a routing configuration and also validates its residency rules against the cells' current
/// voter placement.
pub(super) fn parse_with_placement(
    text: &str,
    parts: &ControlState,
) -> Result<RoutingConfig, Vec<ValidationError>> {
    api::config_diff::parse_with_placement(text, |plan| parts.residency_violations(plan))
}

pub(super) fn render_routing_config(plan: &RoutingConfig) -> String {
    codec::routing_toml::render(plan)
}

/// Returns the sample routing configuration that ships with the binary.
pub(crate) fn sample_routing_config() -> &'static str {
    codec::routing_toml::SAMPLE
}
