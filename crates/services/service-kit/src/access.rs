//! Asks [`may_see`](crate::may_see) what a staff user may see, with this node's configuration and settings.

use proto_api::v1::{ConversationState, ConversationSummary, Principal, Refusal, Role};
use proto_internal::raft::v1::ForwardCall;
use requests::errors::permission_denied;
use requests::staff_scope::StaffScope;
use requests::visibility::is_subject_to_privacy;

use crate::{AgentVisibility, RequestFacts, ServiceContext, principal, sees_everything};

impl ServiceContext {
    /// Returns true if the caller may see a request.
    pub fn may_see(&self, caller: &Principal, request: &RequestFacts<'_>) -> bool {
        let setting = match caller.role() {
            Role::Agent => AgentVisibility::from_replica(&self.store.local_control().0),
            _ => AgentVisibility::default(),
        };
        self.cluster.may_see(self.cluster.routing_config().as_deref(), setting, caller, request)
    }

    /// Returns true if the caller may see what has arrived on an account, and is in no queue yet.
    /// Agents and limited supervisors see nothing of an account that is not configured.
    pub fn may_see_account(&self, caller: &Principal, account: &str) -> bool {
        sees_everything(caller)
            || (self.channel_account(account).is_ok()
                && self.may_see(caller, &RequestFacts::new_on(account)))
    }

    /// Returns true if a private queue hides a conversation from the caller: its own, or its ticket's.
    /// A service that shows a conversation that it has read as the system must ask this.
    ///
    /// # Errors
    /// Returns a failure to read the ticket.
    pub async fn is_private_from(
        &self,
        caller: &Principal,
        conversation: &ConversationSummary,
    ) -> Result<bool, Refusal> {
        let config = self.cluster.routing_config();
        if !config.is_some_and(|config| is_subject_to_privacy(&config, caller)) {
            return Ok(false);
        }
        let request = RequestFacts { is_involved: true, ..RequestFacts::of(conversation) };
        if !self.may_see(caller, &request) {
            return Ok(true);
        }
        let tickets = self.links.conversation_privacy.get()?;
        tickets.is_private_from(caller, &conversation.conversation_id).await
    }

    /// Returns true if a supervisor's limits, if any, include the agent. It does not check the role.
    pub fn supervises_agent(&self, caller: &Principal, agent: &str) -> bool {
        StaffScope::of(Some(caller)).covers_agent(self.cluster.routing_config().as_deref(), agent)
    }

    /// Returns true if the caller has accepted the conversation, supervises it, or is an admin or an
    /// integration.
    pub fn manages(&self, caller: &Principal, found: &ConversationSummary) -> bool {
        let is_owner = !caller.agent.is_empty()
            && caller.agent == found.agent
            && found.state() != ConversationState::Offered;
        let supervises =
            caller.role() != Role::Agent && self.may_see(caller, &RequestFacts::of(found));
        is_owner || supervises
    }

    /// Returns a conversation that the caller handles or supervises.
    ///
    /// # Errors
    /// Returns `PERMISSION_DENIED` if the caller may only read it, for example after a mention.
    pub async fn managed_conversation(
        &self,
        id: &str,
        call: &ForwardCall,
    ) -> Result<ConversationSummary, Refusal> {
        let found = self.api.conversation_as_caller(id, call).await?;
        if !self.manages(principal(call)?, &found) {
            return Err(permission_denied(
                "only the conversation's agent and its supervisors can do this",
            ));
        }
        Ok(found)
    }
}
