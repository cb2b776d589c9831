//! Decides what a caller may do with a conversation.

use kit::principal;
use proto_api::v1::{
    ConversationSummary, ErrorReason, Refusal, SupervisorServiceGetTranscriptRequest,
};
use proto_internal::raft::v1::ForwardCall;

use crate::desk::Desk;

impl Desk {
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
