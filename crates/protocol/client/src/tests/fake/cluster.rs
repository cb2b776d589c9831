//! The fake's cluster service, used to test operator calls that carry no request ID.
//!
//! Each call is recorded and returns the error that the test queued, or else an empty response.
//! Connections are handled in the parent module.

use tonic::{Request, Response, Status};

use super::Service;
use crate::api;
use crate::tests::servers::cluster_service_server::ClusterService;

macro_rules! methods {
    ($($name:ident($request:ident) -> $answer:ident;)*) => {
        #[tonic::async_trait]
        impl ClusterService for Service {
            $(async fn $name(
                &self,
                _request: Request<api::$request>,
            ) -> Result<Response<api::$answer>, Status> {
                self.record_call("")?;
                Ok(Response::new(api::$answer::default()))
            })*
        }
    };
}

methods! {
    get_status(GetStatusRequest) -> GetStatusResponse;
    get_routing_config(GetRoutingConfigRequest) -> GetRoutingConfigResponse;
    check_routing_config(CheckRoutingConfigRequest) -> CheckRoutingConfigResponse;
    apply_routing_config(ApplyRoutingConfigRequest) -> ApplyRoutingConfigResponse;
    list_routing_configs(ListRoutingConfigsRequest) -> ListRoutingConfigsResponse;
    revert_routing_config(RevertRoutingConfigRequest) -> RevertRoutingConfigResponse;
    get_log_level(GetLogLevelRequest) -> GetLogLevelResponse;
    set_log_level(SetLogLevelRequest) -> SetLogLevelResponse;
    confirm_clock(ConfirmClockRequest) -> ConfirmClockResponse;
    set_timing_profile(SetTimingProfileRequest) -> SetTimingProfileResponse;
    reload_config(ReloadConfigRequest) -> ReloadConfigResponse;
    get_support_bundle(GetSupportBundleRequest) -> GetSupportBundleResponse;
    list_spooled_messages(ListSpooledMessagesRequest) -> ListSpooledMessagesResponse;
    drop_spooled_message(DropSpooledMessageRequest) -> DropSpooledMessageResponse;
    remove_node(RemoveNodeRequest) -> RemoveNodeResponse;
    replace_site(ReplaceSiteRequest) -> ReplaceSiteResponse;
    retire_site(RetireSiteRequest) -> RetireSiteResponse;
    abandon_cell(AbandonCellRequest) -> AbandonCellResponse;
    drain(DrainRequest) -> DrainResponse;
    start_drill(StartDrillRequest) -> StartDrillResponse;
    end_drill(EndDrillRequest) -> EndDrillResponse;
    resume(ResumeRequest) -> ResumeResponse;
    get_layout(GetLayoutRequest) -> GetLayoutResponse;
    stage_layout(StageLayoutRequest) -> StageLayoutResponse;
    apply_layout(ApplyLayoutRequest) -> ApplyLayoutResponse;
    skip_entry(SkipEntryRequest) -> SkipEntryResponse;
    verify_cell(VerifyCellRequest) -> VerifyCellResponse;
}
