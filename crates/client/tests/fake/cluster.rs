//! The fake's cluster service, used to test operator calls that carry no request ID.
//!
//! Each call is recorded and returns the error that the test queued, or else an empty response.
//! Connections are handled in the parent module.

use client::api;
use rpc::api::v1::cluster_service_server::ClusterService;
use tonic::{Request, Response, Status};

use super::Service;

macro_rules! methods {
    ($($name:ident($request:ident) -> $answer:ident;)*) => {
        #[tonic::async_trait]
        impl ClusterService for Service {
            $(async fn $name(
                &self,
                _request: Request<api::$request>,
            ) -> Result<Response<api::$answer>, Status> {
                self.note("")?;
                Ok(Response::new(api::$answer::default()))
            })*
        }
    };
}

methods! {
    get_status(GetStatusRequest) -> GetStatusResponse;
    get_floor_plan(GetFloorPlanRequest) -> GetFloorPlanResponse;
    check_floor_plan(CheckFloorPlanRequest) -> CheckFloorPlanResponse;
    apply_floor_plan(ApplyFloorPlanRequest) -> ApplyFloorPlanResponse;
    list_floor_plans(ListFloorPlansRequest) -> ListFloorPlansResponse;
    revert_floor_plan(RevertFloorPlanRequest) -> RevertFloorPlanResponse;
    get_log_level(GetLogLevelRequest) -> GetLogLevelResponse;
    set_log_level(SetLogLevelRequest) -> SetLogLevelResponse;
    reload_config(ReloadConfigRequest) -> ReloadConfigResponse;
    get_node_report(GetNodeReportRequest) -> GetNodeReportResponse;
    list_stored_messages(ListStoredMessagesRequest) -> ListStoredMessagesResponse;
    drop_stored_message(DropStoredMessageRequest) -> DropStoredMessageResponse;
    remove_node(RemoveNodeRequest) -> RemoveNodeResponse;
    replace_site(ReplaceSiteRequest) -> ReplaceSiteResponse;
    give_up_cell(GiveUpCellRequest) -> GiveUpCellResponse;
    drain(DrainRequest) -> DrainResponse;
    withdraw_site(WithdrawSiteRequest) -> WithdrawSiteResponse;
    end_drill(EndDrillRequest) -> EndDrillResponse;
    resume(ResumeRequest) -> ResumeResponse;
    get_layout(GetLayoutRequest) -> GetLayoutResponse;
    stage_layout(StageLayoutRequest) -> StageLayoutResponse;
    apply_layout(ApplyLayoutRequest) -> ApplyLayoutResponse;
    skip_entry(SkipEntryRequest) -> SkipEntryResponse;
    verify_cell(VerifyCellRequest) -> VerifyCellResponse;
}
