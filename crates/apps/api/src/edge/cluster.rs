//! The edge implementation of `ClusterService`.
//!
//! A routing configuration is validated locally; only the active version is fetched from the
//! control group, for comparison. `codec` defines the file format and the control group activates
//! new versions.

use grpc::api::v1::cluster_service_server::ClusterService;
use proto_api::v1::*;
use requests::errors::status;
use requests::{CONTROL_GROUP, config_diff, limits, validate};
use tonic::{Request, Response, Status};

use super::Edge;
use super::calls::{ask, call_options};
use crate::shifts;

/// Implements `ClusterService` on one node.
#[derive(Clone)]
pub struct ClusterApi(pub Edge);

/// Sends an admin request to the node that it names and unwraps the response of the same kind.
macro_rules! act {
    ($edge:expr, $kind:ident ( $request:expr )) => {{
        let request = $request;
        validate::name_or_empty("node", &request.node).map_err(status)?;
        let node = request.node.clone();
        let asked = ::proto_internal::raft::v1::forward_call::Request::$kind(request);
        match $edge.node_admin().execute(&node, asked).await {
            Ok(::proto_internal::raft::v1::forward_reply::Response::$kind(answer)) => {
                Ok(Response::new(answer))
            }
            Ok(_) => Err(status(requests::errors::internal(
                "the node's response does not match the request type",
            ))),
            Err(refusal) => Err(status(refusal)),
        }
    }};
}

/// The result of a unary RPC.
type RpcResult<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl ClusterService for ClusterApi {
    async fn get_status(
        &self,
        _request: Request<GetStatusRequest>,
    ) -> RpcResult<GetStatusResponse> {
        Ok(Response::new(self.0.cluster_admin().status().await))
    }

    async fn get_routing_config(
        &self,
        request: Request<GetRoutingConfigRequest>,
    ) -> RpcResult<GetRoutingConfigResponse> {
        let options = call_options(request.metadata());
        ask!(
            self.0,
            CONTROL_GROUP,
            options,
            GetRoutingConfig(request.into_inner())
        )
        .map(Response::new)
    }

    async fn check_routing_config(
        &self,
        request: Request<CheckRoutingConfigRequest>,
    ) -> RpcResult<CheckRoutingConfigResponse> {
        let options = call_options(request.metadata()).at_most(limits::CHECK_CONFIG_WAIT);
        let request = request.into_inner();
        validate::max_bytes("toml", &request.toml, limits::ROUTING_CONFIG_BYTES_MAX)
            .map_err(status)?;
        let active: Result<GetRoutingConfigResponse, Status> = ask!(
            self.0,
            CONTROL_GROUP,
            options,
            GetRoutingConfig(GetRoutingConfigRequest { version: 0 })
        );
        // If the control group is unreachable, fall back to the configuration that the local cell
        // has adopted.
        let (current_version, current) = match active {
            Ok(plan) => (
                plan.version,
                codec::routing_toml::parse_unchecked(&plan.toml).ok(),
            ),
            Err(_) => match self.0.stats_source().routing_config() {
                Some(plan) => (plan.version.0, Some((*plan.plan).clone())),
                None => (0, None),
            },
        };
        let mut checked = CheckRoutingConfigResponse {
            current_version,
            ..CheckRoutingConfigResponse::default()
        };
        let misplaced =
            |plan: &types::routing_config::RoutingConfig| self.0.locator().placement_errors(plan);
        match config_diff::parse_with_placement(&request.toml, misplaced) {
            Ok(plan) => {
                checked.warnings = config_diff::warnings(current.as_ref(), &plan);
                let shift_warnings = shifts::warnings(&plan, self.0.clock().now_ms());
                checked.warnings.extend(shift_warnings);
                checked.changes = config_diff::summarize(current.as_ref(), &plan);
                (checked.differences, checked.differences_omitted) =
                    config_diff::list_differences(current.as_ref(), &plan);
            }
            Err(faults) => checked.errors = faults,
        }
        Ok(Response::new(checked))
    }

    async fn apply_routing_config(
        &self,
        request: Request<ApplyRoutingConfigRequest>,
    ) -> RpcResult<ApplyRoutingConfigResponse> {
        let options = call_options(request.metadata());
        let request = request.into_inner();
        validate::request_id(&request.request_id).map_err(status)?;
        validate::name_or_empty("staff", &request.requested_by).map_err(status)?;
        validate::max_bytes("toml", &request.toml, limits::ROUTING_CONFIG_BYTES_MAX)
            .map_err(status)?;
        ask!(self.0, CONTROL_GROUP, options, ApplyRoutingConfig(request)).map(Response::new)
    }

    async fn list_routing_configs(
        &self,
        request: Request<ListRoutingConfigsRequest>,
    ) -> RpcResult<ListRoutingConfigsResponse> {
        let options = call_options(request.metadata());
        let request = request.into_inner();
        ask!(self.0, CONTROL_GROUP, options, ListRoutingConfigs(request)).map(Response::new)
    }

    async fn revert_routing_config(
        &self,
        request: Request<RevertRoutingConfigRequest>,
    ) -> RpcResult<RevertRoutingConfigResponse> {
        let options = call_options(request.metadata());
        let request = request.into_inner();
        validate::request_id(&request.request_id).map_err(status)?;
        validate::name_or_empty("staff", &request.requested_by).map_err(status)?;
        ask!(self.0, CONTROL_GROUP, options, RevertRoutingConfig(request)).map(Response::new)
    }

    async fn remove_node(
        &self,
        request: Request<RemoveNodeRequest>,
    ) -> RpcResult<RemoveNodeResponse> {
        let options = call_options(request.metadata());
        let request = request.into_inner();
        validate::request_id(&request.request_id).map_err(status)?;
        validate::name("node", &request.node).map_err(status)?;
        validate::name_or_empty("successor", &request.successor).map_err(status)?;
        validate::name_or_empty("staff", &request.requested_by).map_err(status)?;
        ask!(self.0, CONTROL_GROUP, options, RemoveNode(request)).map(Response::new)
    }

    async fn replace_site(
        &self,
        request: Request<ReplaceSiteRequest>,
    ) -> RpcResult<ReplaceSiteResponse> {
        let options = call_options(request.metadata());
        let request = request.into_inner();
        validate::request_id(&request.request_id).map_err(status)?;
        validate::name("site", &request.site).map_err(status)?;
        validate::name_or_empty("successor", &request.successor).map_err(status)?;
        validate::name_or_empty("staff", &request.requested_by).map_err(status)?;
        ask!(self.0, CONTROL_GROUP, options, ReplaceSite(request)).map(Response::new)
    }

    async fn abandon_cell(
        &self,
        request: Request<AbandonCellRequest>,
    ) -> RpcResult<AbandonCellResponse> {
        let options = call_options(request.metadata());
        let request = request.into_inner();
        validate::request_id(&request.request_id).map_err(status)?;
        validate::name("cell", &request.cell).map_err(status)?;
        validate::name_or_empty("staff", &request.requested_by).map_err(status)?;
        ask!(self.0, CONTROL_GROUP, options, AbandonCell(request)).map(Response::new)
    }

    async fn drain(&self, request: Request<DrainRequest>) -> RpcResult<DrainResponse> {
        let options = call_options(request.metadata());
        let request = request.into_inner();
        validate::request_id(&request.request_id).map_err(status)?;
        validate::supervisor::audit_reason(&request.reason).map_err(status)?;
        validate::name_or_empty("staff", &request.requested_by).map_err(status)?;
        ask!(self.0, CONTROL_GROUP, options, Drain(request)).map(Response::new)
    }

    async fn resume(&self, request: Request<ResumeRequest>) -> RpcResult<ResumeResponse> {
        let options = call_options(request.metadata());
        let request = request.into_inner();
        validate::request_id(&request.request_id).map_err(status)?;
        validate::name_or_empty("staff", &request.requested_by).map_err(status)?;
        ask!(self.0, CONTROL_GROUP, options, Resume(request)).map(Response::new)
    }

    async fn get_layout(&self, request: Request<GetLayoutRequest>) -> RpcResult<GetLayoutResponse> {
        let options = call_options(request.metadata());
        let request = request.into_inner();
        ask!(self.0, CONTROL_GROUP, options, GetLayout(request)).map(Response::new)
    }

    async fn stage_layout(
        &self,
        request: Request<StageLayoutRequest>,
    ) -> RpcResult<StageLayoutResponse> {
        let options = call_options(request.metadata());
        let request = request.into_inner();
        validate::request_id(&request.request_id).map_err(status)?;
        validate::name_or_empty("staff", &request.requested_by).map_err(status)?;
        ask!(self.0, CONTROL_GROUP, options, StageLayout(request)).map(Response::new)
    }

    async fn apply_layout(
        &self,
        request: Request<ApplyLayoutRequest>,
    ) -> RpcResult<ApplyLayoutResponse> {
        let options = call_options(request.metadata());
        let request = request.into_inner();
        validate::request_id(&request.request_id).map_err(status)?;
        validate::name_or_empty("staff", &request.requested_by).map_err(status)?;
        ask!(self.0, CONTROL_GROUP, options, ApplyLayout(request)).map(Response::new)
    }

    async fn get_log_level(
        &self,
        request: Request<GetLogLevelRequest>,
    ) -> RpcResult<GetLogLevelResponse> {
        act!(self.0, GetLogLevel(request.into_inner()))
    }

    async fn set_log_level(
        &self,
        request: Request<SetLogLevelRequest>,
    ) -> RpcResult<SetLogLevelResponse> {
        let request = request.into_inner();
        validate::name_or_empty("staff", &request.requested_by).map_err(status)?;
        act!(self.0, SetLogLevel(request))
    }

    async fn reload_config(
        &self,
        request: Request<ReloadConfigRequest>,
    ) -> RpcResult<ReloadConfigResponse> {
        let request = request.into_inner();
        validate::name_or_empty("staff", &request.requested_by).map_err(status)?;
        act!(self.0, ReloadConfig(request))
    }

    async fn get_support_bundle(
        &self,
        request: Request<GetSupportBundleRequest>,
    ) -> RpcResult<GetSupportBundleResponse> {
        act!(self.0, GetSupportBundle(request.into_inner()))
    }

    async fn list_spooled_messages(
        &self,
        request: Request<ListSpooledMessagesRequest>,
    ) -> RpcResult<ListSpooledMessagesResponse> {
        act!(self.0, ListSpooledMessages(request.into_inner()))
    }

    async fn drop_spooled_message(
        &self,
        request: Request<DropSpooledMessageRequest>,
    ) -> RpcResult<DropSpooledMessageResponse> {
        let request = request.into_inner();
        validate::name("message_id", &request.message_id).map_err(status)?;
        validate::name("account", &request.account).map_err(status)?;
        validate::name("customer", &request.customer).map_err(status)?;
        validate::name_or_empty("staff", &request.requested_by).map_err(status)?;
        act!(self.0, DropSpooledMessage(request))
    }

    async fn verify_cell(
        &self,
        request: Request<VerifyCellRequest>,
    ) -> RpcResult<VerifyCellResponse> {
        let request = request.into_inner();
        validate::name("cell", &request.cell).map_err(status)?;
        validate::name("proof", &request.verification_id).map_err(status)?;
        let result = self.0.cluster_admin().verify_cell(request).await;
        result.map(Response::new).map_err(status)
    }

    async fn start_drill(
        &self,
        request: Request<StartDrillRequest>,
    ) -> RpcResult<StartDrillResponse> {
        let request = request.into_inner();
        validate::name("site", &request.site).map_err(status)?;
        validate::name_or_empty("staff", &request.requested_by).map_err(status)?;
        let withdrawn = self.0.cluster_admin().start_drill(request).await;
        withdrawn.map(Response::new).map_err(status)
    }

    async fn end_drill(&self, request: Request<EndDrillRequest>) -> RpcResult<EndDrillResponse> {
        let request = request.into_inner();
        validate::name("site", &request.site).map_err(status)?;
        validate::name_or_empty("staff", &request.requested_by).map_err(status)?;
        let ended = self.0.cluster_admin().end_drill(request).await;
        ended.map(Response::new).map_err(status)
    }

    async fn skip_entry(&self, request: Request<SkipEntryRequest>) -> RpcResult<SkipEntryResponse> {
        let request = request.into_inner();
        validate::name("cell", &request.cell).map_err(status)?;
        validate::name("staff", &request.requested_by).map_err(status)?;
        validate::supervisor::audit_reason(&request.reason).map_err(status)?;
        let skipped = self.0.cluster_admin().skip_entry(request).await;
        skipped.map(Response::new).map_err(status)
    }
}
