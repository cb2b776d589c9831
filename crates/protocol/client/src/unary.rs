//! Macros that generate the unary RPC methods and assign their request IDs.
//!
//! A request whose ID is empty gets one before its first attempt. Retry logic is in `call`.

use proto_api::v1 as api;

use crate::call::ClientCore;

/// Assigns a request ID before the first attempt.
pub(crate) trait EnsureRequestId {
    /// Generates a request ID if it is empty, and returns it. Returns `None` if this request type
    /// has no ID.
    fn ensure_request_id(&mut self, core: &ClientCore) -> Option<String>;
}

macro_rules! identified {
    ($($request:ty),* $(,)?) => {
        $(impl EnsureRequestId for $request {
            fn ensure_request_id(&mut self, core: &ClientCore) -> Option<String> {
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
        $(impl EnsureRequestId for $request {
            fn ensure_request_id(&mut self, _core: &ClientCore) -> Option<String> {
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
    api::SetStatusRequest,
    api::SetNextStatusRequest,
    api::EndConversationRequest,
    api::SupervisorServiceTransferConversationRequest,
    api::RequeueConversationRequest,
    api::AssignConversationRequest,
    api::UnquarantineConversationRequest,
    api::SetAgentStatusRequest,
    api::ReassignAgentRequest,
    api::PauseQueueRequest,
    api::ResumeQueueRequest,
    api::ApplyRoutingConfigRequest,
    api::RevertRoutingConfigRequest,
    api::RemoveNodeRequest,
    api::ReplaceSiteRequest,
    api::AbandonCellRequest,
    api::DrainRequest,
    api::ResumeRequest,
    api::StageLayoutRequest,
    api::ApplyLayoutRequest,
);

without_id!(
    api::VerifyCellRequest,
    api::StartDrillRequest,
    api::EndDrillRequest,
    api::SendIndicatorRequest,
    api::GetTranscriptRequest,
    api::HeartbeatRequest,
    api::AckOfferRequest,
    api::AgentServiceSendIndicatorRequest,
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
    api::GetRoutingConfigRequest,
    api::CheckRoutingConfigRequest,
    api::ListRoutingConfigsRequest,
    api::GetLayoutRequest,
    api::GetLogLevelRequest,
    api::SetLogLevelRequest,
    api::ReloadConfigRequest,
    api::GetSupportBundleRequest,
    api::ListSpooledMessagesRequest,
    api::DropSpooledMessageRequest,
);

/// Maximum size of a response in bytes. The largest is a report with many rows.
pub(crate) const RESPONSE_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Generates one method for each `name(Request) -> Response, CallEffect;` entry.
macro_rules! calls {
    ($stub:ty; $($(#[$doc:meta])* $name:ident($request:ty) -> $answer:ty, $effect:ident;)*) => {
        $(
            $(#[$doc])*
            pub async fn $name(&self, mut request: $request) -> Result<$answer, $crate::CallError> {
                let id = $crate::unary::EnsureRequestId::ensure_request_id(&mut request, &self.core);
                let shape = self.core.policy($crate::call::CallEffect::$effect);
                self.core
                    .call(shape, request, |channel, request| async move {
                        <$stub>::new(channel)
                            .max_decoding_message_size($crate::unary::RESPONSE_BYTES_MAX)
                            .$name(request)
                            .await
                    })
                    .await
                    .map_err(|error| error.with_request_id(id))
            }
        )*
    };
}

pub(crate) use calls;
