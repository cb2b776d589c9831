//! The parts of `ClusterService` that run on the edge. The other calls are declared in
//! `control_plane` and `cluster::node_admin`.
//!
//! A routing configuration is validated locally; only the active version is fetched from the
//! control group, for comparison. `codec` defines the file format and the control group activates
//! new versions.

use cell::requests::config_diff;
use ports::requests::methods::Handlers;
use ports::requests::{CONTROL_GROUP, limits, validate};
use proto_api::v1::*;
use proto_internal::raft::v1::ForwardCall;
use types::ids::SiteId;
use types::routing_config::RoutingConfig;

use super::Edge;
use super::calls::with_timeout_at_most;
use crate::shifts;

pub(super) fn declare(handlers: &mut Handlers<Edge>) {
    handlers.add::<GetStatusRequest>(|edge, _, _| {
        Box::pin(async move { Ok(edge.cluster_admin().status().await) })
    });
    handlers.add::<CheckRoutingConfigRequest>(|edge, request, call| {
        Box::pin(edge.check_routing_config(request, call))
    });
    handlers.add::<VerifyCellRequest>(|edge, request, _| Box::pin(edge.verify_cell(request)));
    handlers.add::<StartDrillRequest>(|edge, request, _| Box::pin(edge.start_drill(request)));
    handlers.add::<EndDrillRequest>(|edge, request, _| Box::pin(edge.end_drill(request)));
    handlers.add::<SkipEntryRequest>(|edge, request, _| Box::pin(edge.skip_entry(request)));
}

/// Validates a routing configuration without a cluster. It is not compared with an active version,
/// and its data residency rules are not checked against the placement of voters.
///
/// # Errors
/// Refuses a text that exceeds the API's size limit.
pub fn check_routing_config_offline(
    toml: &str,
    now_ms: u64,
) -> Result<CheckRoutingConfigResponse, Refusal> {
    validate::max_bytes("toml", toml, limits::ROUTING_CONFIG_BYTES_MAX)?;
    Ok(errors_and_warnings(&config_diff::parse(toml), None, now_ms))
}

fn errors_and_warnings(
    parsed: &Result<RoutingConfig, Vec<ValidationError>>,
    current: Option<&RoutingConfig>,
    now_ms: u64,
) -> CheckRoutingConfigResponse {
    let mut checked = CheckRoutingConfigResponse::default();
    match parsed {
        Ok(config) => {
            checked.warnings = config_diff::warnings(current, config);
            checked.warnings.extend(shifts::warnings(config, now_ms));
        }
        Err(errors) => checked.errors.clone_from(errors),
    }
    checked
}

impl Edge {
    async fn check_routing_config(
        &self,
        request: &CheckRoutingConfigRequest,
        call: &ForwardCall,
    ) -> Result<CheckRoutingConfigResponse, Refusal> {
        let call = with_timeout_at_most(call, limits::CHECK_CONFIG_WAIT);
        validate::max_bytes("toml", &request.toml, limits::ROUTING_CONFIG_BYTES_MAX)?;
        let active = GetRoutingConfigRequest { version: 0 };
        let active = self.forward(CONTROL_GROUP, &active, &call).await.ok();
        let edge = self.clone();
        let toml = request.toml.clone();
        Ok(self.0.compute.run(move || edge.compare_routing_config(&toml, active)).await)
    }

    /// Validates the text of a routing configuration and compares it with the `active` one.
    fn compare_routing_config(
        &self,
        toml: &str,
        active: Option<proto_api::v1::GetRoutingConfigResponse>,
    ) -> CheckRoutingConfigResponse {
        let text_differs = active.as_ref().is_some_and(|config| config.toml != toml);
        // If the control group is unreachable, fall back to the configuration that the local cell
        // has adopted.
        let (current_version, current) = match active {
            Some(versioned) => {
                (versioned.version, codec::routing_toml::parse_unchecked(&versioned.toml).ok())
            }
            None => match self.stats_source().routing_config() {
                Some(versioned) => (versioned.version.0, Some((*versioned.config).clone())),
                None => (0, None),
            },
        };
        let misplaced = |versioned: &RoutingConfig| self.locator().placement_errors(versioned);
        let parsed = config_diff::parse_with_placement(toml, misplaced);
        let mut checked = CheckRoutingConfigResponse {
            current_version,
            ..errors_and_warnings(&parsed, current.as_ref(), self.clock().now_ms())
        };
        if let Ok(versioned) = &parsed {
            let has_node = |site: &SiteId| self.locator().has_node_at(site);
            let unserved = config_diff::sites_without_nodes(current.as_ref(), versioned, has_node);
            checked.warnings.extend(unserved);
            checked.changes =
                config_diff::summarize_edit(current.as_ref(), versioned, text_differs);
            (checked.differences, checked.differences_omitted) =
                config_diff::list_differences(current.as_ref(), versioned);
            let agents = current.iter().flat_map(|current| current.agents.keys());
            let removed = agents.filter(|id| !versioned.agents.contains_key(*id));
            checked.removed_agents = removed.map(ToString::to_string).collect();
        }
        checked
    }

    async fn verify_cell(
        &self,
        request: &VerifyCellRequest,
    ) -> Result<VerifyCellResponse, Refusal> {
        validate::name("cell", &request.cell)?;
        validate::name("verification_id", &request.verification_id)?;
        self.cluster_admin().verify_cell(request.clone()).await
    }

    async fn start_drill(
        &self,
        request: &StartDrillRequest,
    ) -> Result<StartDrillResponse, Refusal> {
        validate::name("site", &request.site)?;
        validate::name_or_empty("requested_by", &request.requested_by)?;
        self.cluster_admin().start_drill(request.clone()).await
    }

    async fn end_drill(&self, request: &EndDrillRequest) -> Result<EndDrillResponse, Refusal> {
        validate::name("site", &request.site)?;
        validate::name_or_empty("requested_by", &request.requested_by)?;
        self.cluster_admin().end_drill(request.clone()).await
    }

    async fn skip_entry(&self, request: &SkipEntryRequest) -> Result<SkipEntryResponse, Refusal> {
        validate::name("cell", &request.cell)?;
        validate::name("requested_by", &request.requested_by)?;
        validate::supervisor::audit_reason(&request.reason)?;
        self.cluster_admin().skip_entry(request.clone()).await
    }
}
