//! Decides what a caller may do with a conversation.

use proto_api::v1::{
    ConversationSummary, ErrorReason, Refusal, SupervisorServiceGetTranscriptRequest,
};
use proto_internal::raft::v1::ForwardCall;
use requests::errors::permission_denied;
use service_kit::principal;

use crate::Desk;

impl Desk {
    /// Returns a conversation that the caller handles or supervises. A caller who may only read it,
    /// for example after a mention, receives `PERMISSION_DENIED`.
    pub(crate) async fn managed(
        &self,
        id: &str,
        call: &ForwardCall,
    ) -> Result<ConversationSummary, Refusal> {
        let found = self.context.api.conversation_as_caller(id, call).await?;
        match self.context.manages(principal(call)?, &found) {
            true => Ok(found),
            false => Err(permission_denied(
                "only the conversation's agent and its supervisors can do this",
            )),
        }
    }

    /// Returns true if the caller may read what was written in a readable conversation. An agent
    /// who wraps up a conversation that has left them may not, and only the engine knows who does.
    pub(crate) async fn may_read_text(
        &self,
        found: &ConversationSummary,
        call: &ForwardCall,
    ) -> Result<bool, Refusal> {
        if self.context.manages(principal(call)?, found) {
            return Ok(true);
        }
        let request = SupervisorServiceGetTranscriptRequest {
            conversation_id: found.conversation_id.clone(),
            page_size: 1,
            ..Default::default()
        };
        match self.context.api.call_as_caller(&request, call).await {
            Ok(_) => Ok(true),
            Err(refused) if refused.reason() == ErrorReason::ConversationNotFound => Ok(false),
            Err(refused) => Err(refused),
        }
    }
}
