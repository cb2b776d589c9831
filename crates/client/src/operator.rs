//! The operator API: cluster status, administration and the routing configuration.
//!
//! Slow operations, such as applying a routing configuration, use longer timeouts than ordinary
//! calls.

use std::sync::Arc;
use std::time::Duration;

use pb::api::v1 as api;
use rpc::api::v1::cluster_service_client::ClusterServiceClient;
use tonic::transport::Channel;

use crate::call::{Core, Effect, Pace, Shape};
use crate::error::CallError;
use crate::unary::{Identified as _, calls};

/// Attempt timeout for applying a routing configuration. Every reachable cell adopts it before the
/// call returns, and the server ends the call after 10 s.
const APPLY_ATTEMPT: Duration = Duration::from_secs(12);
/// Total time budget for applying a routing configuration, enough for three attempts.
const APPLY_BUDGET: Duration = Duration::from_secs(40);
/// Total time budget for skipping a log entry. Finding the leader may take several elections, and
/// replicas must rebuild their state.
const SKIP_BUDGET: Duration = Duration::from_secs(30);
/// Maximum size of the response to applying a routing configuration. The configuration itself is at
/// most 1 MiB of text.
const PLAN_ANSWER_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Timeout for fetching a support bundle. A node that forwards the request waits 8 s for the target
/// node.
const REPORT_WAIT: Duration = Duration::from_secs(10);
/// Maximum size of a support bundle response: 4 MiB for one node's part, plus framing.
const REPORT_BYTES_MAX: usize = 5 * 1024 * 1024;

/// Client for cluster administration.
#[derive(Clone)]
pub struct Operator {
    core: Arc<Core>,
}

impl Operator {
    pub(crate) fn new(core: Arc<Core>) -> Self {
        Self { core }
    }

    calls! { ClusterServiceClient<Channel>;
        /// Returns a status summary of the whole cluster.
        get_status(api::GetStatusRequest) -> api::GetStatusResponse, Reads;
        /// Returns the active routing configuration, or an earlier version.
        get_floor_plan(api::GetFloorPlanRequest) -> api::GetFloorPlanResponse, Reads;
        /// Validates a routing configuration without applying it.
        check_floor_plan(api::CheckFloorPlanRequest) -> api::CheckFloorPlanResponse, Reads;
        /// Lists the retained versions of the routing configuration.
        list_floor_plans(api::ListFloorPlansRequest) -> api::ListFloorPlansResponse, Reads;
        /// Returns a node's log level.
        get_log_level(api::GetLogLevelRequest) -> api::GetLogLevelResponse, Reads;
        /// Temporarily changes a node's log level. Idempotent.
        set_log_level(api::SetLogLevelRequest) -> api::SetLogLevelResponse, ChangesWithoutId;
        /// Makes a node reload its configuration file. Idempotent.
        reload_config(api::ReloadConfigRequest) -> api::ReloadConfigResponse, ChangesWithoutId;
        /// Lists the undelivered customer messages in a node's spool.
        list_stored_messages(api::ListStoredMessagesRequest) -> api::ListStoredMessagesResponse, Reads;
        /// Drops a spooled message that can never be delivered. Idempotent.
        drop_stored_message(api::DropStoredMessageRequest) -> api::DropStoredMessageResponse, ChangesWithoutId;
        /// Permanently removes a node. Returns once the removal has started.
        remove_node(api::RemoveNodeRequest) -> api::RemoveNodeResponse, Changes;
        /// Permanently moves a site's responsibilities to other sites. Returns once the replacement
        /// has started.
        replace_site(api::ReplaceSiteRequest) -> api::ReplaceSiteResponse, Changes;
        /// Abandons a cell that has permanently lost its quorum.
        give_up_cell(api::GiveUpCellRequest) -> api::GiveUpCellResponse, Changes;
        /// Drains a node or a site. Returns once the drain has started.
        drain(api::DrainRequest) -> api::DrainResponse, Changes;
        /// Returns a drained node or site to service.
        resume(api::ResumeRequest) -> api::ResumeResponse, Changes;
        /// Returns the current, staged and previous layouts, which define where each cell's voters
        /// run.
        get_layout(api::GetLayoutRequest) -> api::GetLayoutResponse, Reads;
        /// Stages a new voter layout without applying it.
        stage_layout(api::StageLayoutRequest) -> api::StageLayoutResponse, Changes;
        /// Applies the staged layout.
        apply_layout(api::ApplyLayoutRequest) -> api::ApplyLayoutResponse, Changes;
        /// Starts an outage drill that temporarily isolates a site. Idempotent.
        withdraw_site(api::WithdrawSiteRequest) -> api::WithdrawSiteResponse, ChangesWithoutId;
        /// Ends an outage drill early and returns the site to service. Idempotent.
        end_drill(api::EndDrillRequest) -> api::EndDrillResponse, ChangesWithoutId;
        /// Starts verifying a cell's replicas, or reports the progress of a running verification.
        verify_cell(api::VerifyCellRequest) -> api::VerifyCellResponse, Reads;
    }

    /// Returns one node's part of a support bundle.
    pub async fn get_node_report(
        &self,
        request: api::GetNodeReportRequest,
    ) -> Result<api::GetNodeReportResponse, CallError> {
        let shape = Shape {
            effect: Effect::Reads,
            pace: Pace::Long,
            budget: REPORT_WAIT.max(self.core.options.call_budget),
            attempt: REPORT_WAIT.max(self.core.options.attempt_timeout),
            attempts: self.core.options.attempts,
        };
        self.core
            .call(shape, request, |channel, request| async move {
                ClusterServiceClient::new(channel)
                    .max_decoding_message_size(REPORT_BYTES_MAX)
                    .get_node_report(request)
                    .await
            })
            .await
    }

    /// Reverts the routing configuration to the content of an earlier version.
    pub async fn revert_floor_plan(
        &self,
        mut request: api::RevertFloorPlanRequest,
    ) -> Result<api::RevertFloorPlanResponse, CallError> {
        let id = request.identify(&self.core);
        self.core
            .call(self.apply_shape(), request, |channel, request| async move {
                ClusterServiceClient::new(channel)
                    .revert_floor_plan(request)
                    .await
            })
            .await
            .map_err(|error| error.of_request(id))
    }

    fn apply_shape(&self) -> Shape {
        Shape {
            effect: Effect::Changes,
            pace: Pace::Long,
            budget: APPLY_BUDGET.max(self.core.options.call_budget),
            attempt: APPLY_ATTEMPT.max(self.core.options.attempt_timeout),
            attempts: self.core.options.attempts,
        }
    }

    /// Skips a log entry that halts every replica of a cell. Safe to retry.
    pub async fn skip_entry(
        &self,
        request: api::SkipEntryRequest,
    ) -> Result<api::SkipEntryResponse, CallError> {
        let shape = Shape {
            effect: Effect::ChangesWithoutId,
            pace: Pace::Long,
            budget: SKIP_BUDGET.max(self.core.options.call_budget),
            attempt: APPLY_ATTEMPT.max(self.core.options.attempt_timeout),
            attempts: self.core.options.attempts,
        };
        self.core
            .call(shape, request, |channel, request| async move {
                ClusterServiceClient::new(channel).skip_entry(request).await
            })
            .await
    }

    /// Applies a routing configuration.
    pub async fn apply_floor_plan(
        &self,
        mut request: api::ApplyFloorPlanRequest,
    ) -> Result<api::ApplyFloorPlanResponse, CallError> {
        let id = request.identify(&self.core);
        self.core
            .call(self.apply_shape(), request, |channel, request| async move {
                ClusterServiceClient::new(channel)
                    .max_decoding_message_size(PLAN_ANSWER_BYTES_MAX)
                    .apply_floor_plan(request)
                    .await
            })
            .await
            .map_err(|error| error.of_request(id))
    }
}
