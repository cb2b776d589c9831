//! The fake's supervisor service.
//!
//! It simulates a quiet contact center by sending each update as late as it announced. Connections
//! are handled in the parent module.

use std::time::Duration;

use client::api::{self, watch_floor_response};
use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use rpc::api::v1::floor_service_server::FloorService;
use tokio::time::interval;
use tonic::{Request, Response, Status};

use super::Service;

/// The announced maximum time until the next update.
const NEXT_WITHIN: Duration = Duration::from_secs(60);

macro_rules! methods {
    ($($name:ident($request:ident) -> $answer:ident;)*) => {
        #[tonic::async_trait]
        impl FloorService for Service {
            type WatchFloorStream = BoxStream<'static, Result<api::WatchFloorResponse, Status>>;

            async fn watch_floor(
                &self,
                _request: Request<api::WatchFloorRequest>,
            ) -> Result<Response<Self::WatchFloorStream>, Status> {
                self.note("")?;
                let views = stream::unfold(interval(NEXT_WITHIN), |mut next| async move {
                    next.tick().await;
                    Some((Ok(view()), next))
                });
                Ok(Response::new(views.boxed()))
            }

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
    list_queues(ListQueuesRequest) -> ListQueuesResponse;
    get_queue(GetQueueRequest) -> GetQueueResponse;
    list_agents(ListAgentsRequest) -> ListAgentsResponse;
    get_agent(GetAgentRequest) -> GetAgentResponse;
    list_shifts(ListShiftsRequest) -> ListShiftsResponse;
    list_conversations(ListConversationsRequest) -> ListConversationsResponse;
    get_conversation(GetConversationRequest) -> GetConversationResponse;
    search_archive(SearchArchiveRequest) -> SearchArchiveResponse;
    get_report(GetReportRequest) -> GetReportResponse;
    end_conversation(EndConversationRequest) -> EndConversationResponse;
    transfer_conversation(FloorServiceTransferConversationRequest) -> FloorServiceTransferConversationResponse;
    requeue_conversation(RequeueConversationRequest) -> RequeueConversationResponse;
    assign_conversation(AssignConversationRequest) -> AssignConversationResponse;
    release_conversation(ReleaseConversationRequest) -> ReleaseConversationResponse;
    set_agent_intent(SetAgentIntentRequest) -> SetAgentIntentResponse;
    set_agent_group(SetAgentGroupRequest) -> SetAgentGroupResponse;
    pause_queue(PauseQueueRequest) -> PauseQueueResponse;
    resume_queue(ResumeQueueRequest) -> ResumeQueueResponse;
    explain_conversation(ExplainConversationRequest) -> ExplainConversationResponse;
    explain_agent(ExplainAgentRequest) -> ExplainAgentResponse;
}

fn view() -> api::WatchFloorResponse {
    let view = api::FloorView::default();
    api::WatchFloorResponse {
        response: Some(watch_floor_response::Response::Floor(view)),
        next_within_ms: u64::try_from(NEXT_WITHIN.as_millis()).unwrap(),
    }
}
