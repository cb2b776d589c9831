//! Thin wrappers around the `codec` crate for control entries and routing configurations.
//!
//! The formats are backward compatible: a later release can read whatever an earlier release wrote.

use bytes::Bytes;
use proto_api::v1::ValidationError;
use topology::state::StoredRoutingConfig;
use topology::{ControlEntry, ControlState};
use types::routing_config::RoutingConfig;

pub(super) fn encode_entry(entry: &ControlEntry) -> Bytes {
    codec::control::encode_entry(entry).into()
}

/// Parses a routing configuration and also checks its data residency rules against the sites where
/// the cells currently have voters.
pub(super) fn parse_with_placement(
    text: &str,
    state: &ControlState,
) -> Result<RoutingConfig, Vec<ValidationError>> {
    cell::requests::config_diff::parse_with_placement(text, |config| state.proposal_errors(config))
}

/// Returns the text that was applied as a version. A version without a text is rendered.
pub(super) fn routing_config_text(stored: &StoredRoutingConfig) -> String {
    if stored.source.is_empty() {
        codec::routing_toml::render(&stored.config)
    } else {
        stored.source.to_string()
    }
}
