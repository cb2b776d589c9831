//! The fake's supervisor service.
//!
//! It simulates a quiet contact center by sending each update as late as it announced. Connections
//! are handled in the parent module.

use std::time::Duration;

use futures::StreamExt as _;
use futures::stream;
use tokio::time::interval;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};

use super::Service;
use crate::api::{self, watch_realtime_stats_response};
use crate::tests::servers::supervisor_service_server::SupervisorService;

/// The maximum time until the next statistics update, which the fake announces in each update.
const NEXT_WITHIN: Duration = Duration::from_secs(60);

macro_rules! methods {
    ($($name:ident($request:ident) -> $answer:ident;)*) => {
        #[tonic::async_trait]
        impl SupervisorService for Service {
            async fn watch_realtime_stats(
                &self,
                _request: Request<api::WatchRealtimeStatsRequest>,
            ) -> Result<Response<BoxStream<api::WatchRealtimeStatsResponse>>, Status> {
                self.record_call("")?;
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
                self.record_call("")?;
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
    get_transcript(SupervisorServiceGetTranscriptRequest) -> SupervisorServiceGetTranscriptResponse;
    search_archive(SearchArchiveRequest) -> SearchArchiveResponse;
    end_conversation(EndConversationRequest) -> EndConversationResponse;
    transfer_conversation(SupervisorServiceTransferConversationRequest) -> SupervisorServiceTransferConversationResponse;
    whisper(WhisperRequest) -> WhisperResponse;
    barge(BargeRequest) -> BargeResponse;
    take_over(TakeOverRequest) -> TakeOverResponse;
    requeue_conversation(RequeueConversationRequest) -> RequeueConversationResponse;
    assign_conversation(AssignConversationRequest) -> AssignConversationResponse;
    unquarantine_conversation(UnquarantineConversationRequest) -> UnquarantineConversationResponse;
    set_agent_status(SetAgentStatusRequest) -> SetAgentStatusResponse;
    sign_out_agent(SignOutAgentRequest) -> SignOutAgentResponse;
    reassign_agent(ReassignAgentRequest) -> ReassignAgentResponse;
    pause_queue(PauseQueueRequest) -> PauseQueueResponse;
    resume_queue(ResumeQueueRequest) -> ResumeQueueResponse;
    explain_conversation(ExplainConversationRequest) -> ExplainConversationResponse;
    explain_agent(ExplainAgentRequest) -> ExplainAgentResponse;
}

fn view() -> api::WatchRealtimeStatsResponse {
    let view = api::RealtimeStats::default();
    api::WatchRealtimeStatsResponse {
        response: Some(watch_realtime_stats_response::Response::Stats(view)),
        next_within_ms: u64::try_from(NEXT_WITHIN.as_millis()).unwrap(),
    }
}
