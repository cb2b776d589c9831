//! Lists earlier versions of the routing configuration and reverts to one of them.
//!
//! A revert creates a new version with the old content, and succeeds only if the current version is
//! the one that the caller expects. It is idempotent: a retry gets the original result even if the
//! target version has since been evicted from the history. The `topology` crate stores the history,
//! and the `handler` module applies configurations.

use ports::requests::errors;
use proto_api::v1::{
    ApplyRoutingConfigRequest, ListRoutingConfigsResponse, Refusal, RevertRoutingConfigRequest,
    RevertRoutingConfigResponse, RoutingConfigVersion,
};
use proto_internal::raft::v1::ForwardCall;
use topology::ControlState;
use topology::reply::{ControlOutcome, RequestScope};
use topology::state::StoredRoutingConfig;
use types::ids::RequestId;
use types::routing_config::RoutingConfig;

use super::encoding;
use super::handler::{ControlHandler, author_or_default};

/// Maximum number of change summary lines listed per version.
const MAX_CHANGES_LISTED: usize = 8;

impl ControlHandler {
    /// Lists the retained routing configuration versions, newest first.
    pub(super) async fn versions(&self) -> Result<ListRoutingConfigsResponse, Refusal> {
        self.proposer.read_barrier().await?;
        let state = self.proposer.state().latest();
        Ok(ListRoutingConfigsResponse {
            versions: versions(&state),
            wall_ms: self.proposer.wall_ms(),
        })
    }

    /// Applies the content of an earlier routing configuration version as a new version.
    pub(super) async fn revert(
        &self,
        request: RevertRoutingConfigRequest,
        call: &ForwardCall,
    ) -> Result<RevertRoutingConfigResponse, Refusal> {
        let state = self.proposer.state_for_command().await?;
        let wanted =
            |stored: &&std::sync::Arc<StoredRoutingConfig>| stored.version.0 == request.to_version;
        let Some(stored) = state.routing_configs.iter().find(wanted) else {
            // This may be a retry: reverting to the oldest retained version evicts that version.
            return match previous_result(&state, &request) {
                Some(version) => Ok(RevertRoutingConfigResponse {
                    version,
                    ..RevertRoutingConfigResponse::default()
                }),
                None => Err(errors::field_invalid(
                    "to_version",
                    "is not in the retained version history",
                )),
            };
        };
        let apply = ApplyRoutingConfigRequest {
            request_id: request.request_id,
            toml: encoding::routing_config_text(stored),
            expected_version: request.expected_version,
            dry_run: false,
            requested_by: request.requested_by,
            move_tickets: request.move_tickets,
            ..Default::default()
        };
        let applied = self.apply_routing_config(apply, call).await?;
        Ok(RevertRoutingConfigResponse {
            version: applied.version,
            changes: applied.changes,
            adopted_cells: applied.adopted_cells,
            pending_cells: applied.pending_cells,
            errors: applied.errors,
        })
    }
}

/// Returns the version created by an earlier request with the same request ID and author, if any.
fn previous_result(state: &ControlState, request: &RevertRoutingConfigRequest) -> Option<u64> {
    let rows = &state.requests.get(&RequestScope::RoutingConfig)?.records;
    let by = author_or_default(&request.requested_by);
    let id = RequestId::new(&request.request_id).ok()?;
    let row = rows.iter().find(|row| row.request_id == id && row.principal == by)?;
    match row.outcome {
        ControlOutcome::RoutingConfigApplied { version, .. } => Some(version.0),
        _ => None,
    }
}

/// Summarizes how `config`, which was parsed from `text`, differs from the version `before`.
pub(super) fn changes(
    before: Option<&StoredRoutingConfig>,
    config: &RoutingConfig,
    text: &str,
) -> Vec<String> {
    let text_differs = before.is_some_and(|before| *before.source != *text);
    let before = before.map(|before| &*before.config);
    cell::requests::config_diff::summarize_edit(before, config, text_differs)
}

fn versions(state: &ControlState) -> Vec<RoutingConfigVersion> {
    let before = std::iter::once(None).chain(state.routing_configs.iter().map(Some));
    let listed = state.routing_configs.iter().zip(before).map(|(stored, before)| {
        let mut changes = match before {
            Some(before) => changes(Some(before), &stored.config, &stored.source),
            None => Vec::new(),
        };
        let omitted = changes.len().saturating_sub(MAX_CHANGES_LISTED);
        changes.truncate(MAX_CHANGES_LISTED);
        RoutingConfigVersion {
            version: stored.version.0,
            applied_wall_ms: stored.wall_ms,
            applied_by: stored.by.to_string(),
            queues: count(stored.config.queues.len()),
            agents: count(stored.config.agents.len()),
            changes,
            changes_omitted: count(omitted),
        }
    });
    let mut listed: Vec<RoutingConfigVersion> = listed.collect();
    listed.reverse();
    listed
}

fn count(length: usize) -> u32 {
    u32::try_from(length).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use topology::idempotency::{ControlRequestRecord, ControlRequestTable};
    use types::ids::{CellTime, RoutingConfigVersion, StaffId};

    use super::*;

    fn stored(version: u64, config: RoutingConfig) -> Arc<StoredRoutingConfig> {
        Arc::new(StoredRoutingConfig {
            version: RoutingConfigVersion(version),
            wall_ms: version * 1_000,
            by: StaffId::new("lin").unwrap(),
            config: Arc::new(config),
            source: "".into(),
        })
    }

    fn sample() -> RoutingConfig {
        cell::requests::config_diff::parse(codec::routing_toml::SAMPLE).unwrap()
    }

    #[test]
    fn versions_are_listed_newest_first_with_their_changes() {
        let mut later = sample();
        later.agents.values_mut().for_each(|agent| agent.capacity += 1);
        let state = ControlState {
            routing_configs: vec![stored(7, sample()), stored(8, later), stored(9, sample())],
            ..ControlState::default()
        };
        let listed = versions(&state);
        let numbers: Vec<u64> = listed.iter().map(|version| version.version).collect();
        assert_eq!(numbers, [9, 8, 7]);
        assert_eq!((listed[0].applied_by.as_str(), listed[0].applied_wall_ms), ("lin", 9_000));
        let agents = sample().agents.len();
        assert_eq!(listed[1].changes.len(), MAX_CHANGES_LISTED);
        assert_eq!(listed[1].changes_omitted as usize, agents - MAX_CHANGES_LISTED);
        assert!(listed[1].changes[0].contains(": capacity "), "{:?}", listed[1].changes);
        assert!(listed[2].changes.is_empty(), "the preceding version is no longer retained");
    }

    #[test]
    fn version_without_text_is_rendered() {
        let text = encoding::routing_config_text(&stored(1, sample()));
        assert_eq!(text, codec::routing_toml::render(&sample()));
    }

    #[test]
    fn retry_is_matched_by_request_id_and_author() {
        let mut state = ControlState::default();
        let row = ControlRequestRecord {
            principal: "lin".to_owned(),
            request_id: RequestId::new("r-1").unwrap(),
            fingerprint: 1,
            at: CellTime(5),
            outcome: ControlOutcome::RoutingConfigApplied {
                version: RoutingConfigVersion(17),
                unchanged: false,
            },
        };
        let rows = ControlRequestTable { records: vec![row] };
        state.requests.insert(RequestScope::RoutingConfig, rows);
        let lookup = |id: &str, operator: &str| {
            let request = RevertRoutingConfigRequest {
                request_id: id.to_owned(),
                requested_by: operator.to_owned(),
                ..RevertRoutingConfigRequest::default()
            };
            previous_result(&state, &request)
        };
        assert_eq!(lookup("r-1", "lin"), Some(17));
        assert_eq!(lookup("r-2", "lin"), None);
        assert_eq!(lookup("r-1", "ana"), None);
    }
}
