//! Decides what a caller may do with a conversation.

use proto_api::v1::{
    ConversationState, ConversationSummary, ErrorReason, GetConversationRequest, Principal,
    Refusal, Role, SupervisorServiceGetTranscriptRequest,
};
use proto_internal::raft::v1::ForwardCall;
use requests::errors::{internal, permission_denied};
use requests::validate;
use service_kit::{agent_profile, principal};

use crate::Desk;

/// Returns a conversation's cell, and its ID in the canonical form that record IDs use.
pub(crate) fn locate(conversation_id: &str) -> Result<(u32, String), Refusal> {
    let id = validate::conversation(conversation_id)?;
    Ok((id.cell.0, id.to_string()))
}

impl Desk {
    /// Returns a conversation that the caller may read, or else `CONVERSATION_NOT_FOUND`.
    pub(crate) async fn readable(
        &self,
        id: &str,
        call: &ForwardCall,
    ) -> Result<ConversationSummary, Refusal> {
        // The engine does not restrict a call without a principal.
        principal(call)?;
        let request = GetConversationRequest { conversation_id: id.to_owned() };
        let found = self.context.api.call_as_caller(&request, call).await?;
        let missing = || internal("the response has no conversation");
        found.conversation.ok_or_else(missing)
    }

    /// Returns a conversation that the caller handles or supervises. A caller who may only read it,
    /// for example after a mention, receives `PERMISSION_DENIED`.
    pub(crate) async fn managed(
        &self,
        id: &str,
        call: &ForwardCall,
    ) -> Result<ConversationSummary, Refusal> {
        let found = self.readable(id, call).await?;
        match self.manages(principal(call)?, &found) {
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
        if self.manages(principal(call)?, found) {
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

    fn manages(&self, caller: &Principal, found: &ConversationSummary) -> bool {
        let is_owner = !caller.agent.is_empty()
            && caller.agent == found.agent
            && found.state() != ConversationState::Offered;
        let supervises = match caller.role() {
            Role::Admin | Role::Integration => true,
            Role::Supervisor => self.is_within_limits(caller, found),
            Role::Agent | Role::Customer | Role::Unspecified => false,
        };
        is_owner || supervises
    }

    /// Returns true if the conversation is in one of the supervisor's queues, and it or its agent
    /// belongs to one of their sites.
    fn is_within_limits(&self, supervisor: &Principal, found: &ConversationSummary) -> bool {
        let allows = |limit: &[String], name: &str| {
            limit.is_empty() || limit.iter().any(|allowed| allowed == name)
        };
        let config = self.context.cluster.routing_config();
        let agent = (config.as_deref()).and_then(|config| agent_profile(config, &found.agent));
        allows(&supervisor.queues, &found.queue)
            && (allows(&supervisor.sites, &found.site)
                || agent.is_some_and(|agent| allows(&supervisor.sites, agent.site.as_str())))
    }
}
