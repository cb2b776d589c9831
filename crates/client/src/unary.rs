//! Macros that generate the unary RPC methods and assign their request IDs.
//!
//! A request whose ID is empty gets one before its first attempt. Retry logic is in `call`.

use pb::api::v1 as api;

use crate::call::Core;

/// Assigns a request ID before the first attempt.
pub(crate) trait Identified {
    /// Generates a request ID if it is empty, and returns it. Returns `None` if this request type
    /// has no ID.
    fn identify(&mut self, core: &Core) -> Option<String>;
}

macro_rules! identified {
    ($($request:ty),* $(,)?) => {
        $(impl Identified for $request {
            fn identify(&mut self, core: &Core) -> Option<String> {
                if self.request_id.is_empty() {
                    self.request_id = core.request_id();
                }
                Some(self.request_id.clone())
            }
        })*
    };
}

macro_rules! without_id {
    ($($request:ty),* $(,)?) => {
        $(impl Identified for $request {
            fn identify(&mut self, _core: &Core) -> Option<String> {
                None
            }
        })*
    };
}

identified!(
    api::OpenRequest,
    api::SendRequest,
    api::CloseRequest,
    api::RateRequest,
    api::LogInRequest,
    api::LogOutRequest,
    api::AcceptOfferRequest,
    api::DeclineOfferRequest,
    api::ReplyRequest,
    api::AddNoteRequest,
    api::HoldConversationRequest,
    api::ResumeConversationRequest,
    api::TransferConversationRequest,
    api::CloseConversationRequest,
    api::FinishWrapUpRequest,
    api::SetIntentRequest,
    api::SetNextStatusRequest,
    api::EndConversationRequest,
    api::FloorServiceTransferConversationRequest,
    api::RequeueConversationRequest,
    api::AssignConversationRequest,
    api::ReleaseConversationRequest,
    api::SetAgentIntentRequest,
    api::SetAgentGroupRequest,
    api::PauseQueueRequest,
    api::ResumeQueueRequest,
    api::ApplyFloorPlanRequest,
    api::RevertFloorPlanRequest,
    api::RemoveNodeRequest,
    api::ReplaceSiteRequest,
    api::GiveUpCellRequest,
    api::DrainRequest,
    api::ResumeRequest,
    api::StageLayoutRequest,
    api::ApplyLayoutRequest,
);

without_id!(
    api::VerifyCellRequest,
    api::WithdrawSiteRequest,
    api::EndDrillRequest,
    api::MarkRequest,
    api::GetTranscriptRequest,
    api::HeartbeatRequest,
    api::ShowOfferRequest,
    api::MarkConversationRequest,
    api::ListEarlierConversationsRequest,
    api::SearchArchiveRequest,
    api::GetReportRequest,
    api::ListQueuesRequest,
    api::GetQueueRequest,
    api::ListAgentsRequest,
    api::ListShiftsRequest,
    api::GetAgentRequest,
    api::ListConversationsRequest,
    api::GetConversationRequest,
    api::ExplainConversationRequest,
    api::ExplainAgentRequest,
    api::GetStatusRequest,
    api::GetFloorPlanRequest,
    api::CheckFloorPlanRequest,
    api::ListFloorPlansRequest,
    api::GetLayoutRequest,
    api::GetLogLevelRequest,
    api::SetLogLevelRequest,
    api::ReloadConfigRequest,
    api::GetNodeReportRequest,
    api::ListStoredMessagesRequest,
    api::DropStoredMessageRequest,
);

/// Maximum size of a response in bytes. The largest is a report with many rows.
pub(crate) const ANSWER_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Generates one method for each `name(Request) -> Response, CallEffect;` entry.
macro_rules! calls {
    ($stub:ty; $($(#[$doc:meta])* $name:ident($request:ty) -> $answer:ty, $effect:ident;)*) => {
        $(
            $(#[$doc])*
            pub async fn $name(&self, mut request: $request) -> Result<$answer, $crate::CallError> {
                let id = $crate::unary::Identified::identify(&mut request, &self.core);
                let shape = self.core.shape($crate::call::Effect::$effect);
                self.core
                    .call(shape, request, |channel, request| async move {
                        <$stub>::new(channel)
                            .max_decoding_message_size($crate::unary::ANSWER_BYTES_MAX)
                            .$name(request)
                            .await
                    })
                    .await
                    .map_err(|error| error.of_request(id))
            }
        )*
    };
}

pub(crate) use calls;
