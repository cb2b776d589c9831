//! The operator API: cluster status, administration and the routing configuration.
//!
//! Slow operations, such as applying a routing configuration, use longer timeouts than ordinary
//! calls.

use std::sync::Arc;
use std::time::Duration;

use proto_api::v1 as api;

use crate::call::{CallEffect, CallPolicy, ClientCore, ExpectedLatency};
use crate::error::CallError;
use crate::unary::{self, calls};

/// Attempt timeout for applying a routing configuration. Every reachable cell adopts it before the
/// call returns, and the server ends the call after 10 s.
const APPLY_ATTEMPT_TIMEOUT: Duration = Duration::from_secs(12);
/// Total time budget for applying a routing configuration, enough for three attempts.
const APPLY_BUDGET: Duration = Duration::from_secs(40);
/// Total time budget for skipping a log entry that halts a cell's replicas. Finding the leader may
/// take several elections, and replicas must rebuild their state.
const SKIP_BUDGET: Duration = Duration::from_secs(30);
/// Timeout for fetching a support bundle. A node that forwards the request waits 8 s for the target
/// node.
const SUPPORT_BUNDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// Client for cluster administration.
#[derive(Clone)]
pub struct Operator {
    core: Arc<ClientCore>,
}

impl Operator {
    pub(crate) fn new(core: Arc<ClientCore>) -> Self {
        Self { core }
    }

    calls! {
        /// Returns a status summary of the whole cluster.
        get_status(api::GetStatusRequest) -> api::GetStatusResponse, Reads;
        /// Returns the active routing configuration, or an earlier version.
        get_routing_config(api::GetRoutingConfigRequest) -> api::GetRoutingConfigResponse, Reads;
        /// Validates a routing configuration without applying it.
        check_routing_config(api::CheckRoutingConfigRequest) -> api::CheckRoutingConfigResponse, Reads;
        /// Lists the retained versions of the routing configuration.
        list_routing_configs(api::ListRoutingConfigsRequest) -> api::ListRoutingConfigsResponse, Reads;
        /// Returns a node's log level.
        get_log_level(api::GetLogLevelRequest) -> api::GetLogLevelResponse, Reads;
        /// Temporarily changes a node's log level. Idempotent.
        set_log_level(api::SetLogLevelRequest) -> api::SetLogLevelResponse, ChangesWithoutId;
        /// Tells a single node that its machine's clock is right, after it has jumped. Idempotent.
        confirm_clock(api::ConfirmClockRequest) -> api::ConfirmClockResponse, ChangesWithoutId;
        /// Makes a node reload its configuration file. Idempotent.
        reload_config(api::ReloadConfigRequest) -> api::ReloadConfigResponse, ChangesWithoutId;
        /// Lists the customer messages that a node stored while its site was isolated and has not
        /// yet delivered.
        list_spooled_messages(api::ListSpooledMessagesRequest) -> api::ListSpooledMessagesResponse, Reads;
        /// Drops a customer message that a node stored while its site was isolated and that can
        /// never be delivered. Idempotent.
        drop_spooled_message(api::DropSpooledMessageRequest) -> api::DropSpooledMessageResponse, ChangesWithoutId;
        /// Permanently removes a node. Returns once the removal has started.
        remove_node(api::RemoveNodeRequest) -> api::RemoveNodeResponse, Changes;
        /// Permanently moves a site's responsibilities to other sites. Returns once the replacement
        /// has started.
        replace_site(api::ReplaceSiteRequest) -> api::ReplaceSiteResponse, Changes;
        /// Removes a site and keeps its data. Returns once the retirement has started.
        retire_site(api::RetireSiteRequest) -> api::RetireSiteResponse, Changes;
        /// Abandons a cell that has permanently lost its quorum.
        abandon_cell(api::AbandonCellRequest) -> api::AbandonCellResponse, Changes;
        /// Drains a node or a site. Returns once the drain has started.
        drain(api::DrainRequest) -> api::DrainResponse, Changes;
        /// Returns a drained node or site to service.
        resume(api::ResumeRequest) -> api::ResumeResponse, Changes;
        /// Returns the current, staged and previous layouts, which define where each cell's voters
        /// run.
        get_layout(api::GetLayoutRequest) -> api::GetLayoutResponse, Reads;
        /// Stages a new layout (the choice of sites that vote in each cell) without applying it.
        stage_layout(api::StageLayoutRequest) -> api::StageLayoutResponse, Changes;
        /// Applies the staged layout, which changes the sites that vote in each cell.
        apply_layout(api::ApplyLayoutRequest) -> api::ApplyLayoutResponse, Changes;
        /// Starts an outage drill that temporarily isolates a site. Idempotent.
        start_drill(api::StartDrillRequest) -> api::StartDrillResponse, ChangesWithoutId;
        /// Ends an outage drill early and returns the site to service. Idempotent.
        end_drill(api::EndDrillRequest) -> api::EndDrillResponse, ChangesWithoutId;
        /// Starts verifying a cell's replicas, or reports the progress of a running verification.
        verify_cell(api::VerifyCellRequest) -> api::VerifyCellResponse, Reads;
    }

    /// Returns one node's part of a support bundle.
    pub async fn get_support_bundle(
        &self,
        request: api::GetSupportBundleRequest,
    ) -> Result<api::GetSupportBundleResponse, CallError> {
        let timeout = SUPPORT_BUNDLE_TIMEOUT;
        let policy = self.slow_policy(CallEffect::Reads, timeout, timeout);
        unary::call(&self.core, policy, request).await
    }

    /// Reverts the routing configuration to the content of an earlier version.
    pub async fn revert_routing_config(
        &self,
        request: api::RevertRoutingConfigRequest,
    ) -> Result<api::RevertRoutingConfigResponse, CallError> {
        unary::call(&self.core, self.apply_policy(), request).await
    }

    fn apply_policy(&self) -> CallPolicy {
        self.slow_policy(CallEffect::Changes, APPLY_BUDGET, APPLY_ATTEMPT_TIMEOUT)
    }

    /// Returns the policy of a slow call. Longer limits in the client's options take precedence.
    fn slow_policy(&self, effect: CallEffect, budget: Duration, timeout: Duration) -> CallPolicy {
        CallPolicy {
            effect,
            latency: ExpectedLatency::Long,
            budget: budget.max(self.core.options.call_budget),
            attempt_timeout: timeout.max(self.core.options.attempt_timeout),
            attempts: self.core.options.attempts,
        }
    }

    /// Skips a log entry that halts every replica of a cell. Safe to retry.
    pub async fn skip_entry(
        &self,
        request: api::SkipEntryRequest,
    ) -> Result<api::SkipEntryResponse, CallError> {
        let policy =
            self.slow_policy(CallEffect::ChangesWithoutId, SKIP_BUDGET, APPLY_ATTEMPT_TIMEOUT);
        unary::call(&self.core, policy, request).await
    }

    /// Applies a routing configuration.
    pub async fn apply_routing_config(
        &self,
        request: api::ApplyRoutingConfigRequest,
    ) -> Result<api::ApplyRoutingConfigResponse, CallError> {
        unary::call(&self.core, self.apply_policy(), request).await
    }
}
