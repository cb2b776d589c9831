//! Asks [`may_see`](crate::may_see) what a staff user may see, with this node's configuration and settings.

use std::time::Duration;

use futures::future::join_all;
use ports::requests::access::staff_scope::StaffScope;
use ports::requests::access::visibility::is_subject_to_privacy;
use ports::requests::errors::{permission_denied, read_timed_out};
use proto_api::v1::{ConversationState, ConversationSummary, Principal, Refusal, Role};
use proto_internal::raft::v1::ForwardCall;
use tokio::time::timeout;

use crate::{AgentVisibility, RequestFacts, ServiceContext, principal, sees_everything};

/// How long a list that has already waited for a missing cell waits for the tickets of its rows.
const PARTIAL_LIST_WAIT: Duration = Duration::from_secs(1);

impl ServiceContext {
    /// Returns true if the caller may see a request.
    pub fn may_see(&self, caller: &Principal, request: &RequestFacts<'_>) -> bool {
        let setting = self.visibility_for(caller);
        self.cluster.may_see(self.cluster.routing_config().as_deref(), setting, caller, request)
    }

    fn visibility_for(&self, caller: &Principal) -> AgentVisibility {
        match caller.role() {
            Role::Agent => AgentVisibility::from_replica(&self.store.local_control().0),
            _ => AgentVisibility::Own,
        }
    }

    /// Returns true if data residency lets the caller serve an account's customers.
    pub fn may_serve(&self, caller: &Principal, account: &str) -> bool {
        self.cluster.may_serve(self.cluster.routing_config().as_deref(), caller, account)
    }

    /// Returns true if the caller may see what has arrived on an account, and is in no queue yet.
    /// Agents and limited supervisors see nothing of an account that is not configured.
    pub fn may_see_account(&self, caller: &Principal, account: &str) -> bool {
        let config = self.cluster.routing_config();
        let setting = self.visibility_for(caller);
        sees_everything(caller)
            || (self.channel_account(account).is_ok()
                && self.cluster.may_see_new(config.as_deref(), setting, caller, account))
    }

    /// Returns true unless it is certain that no private queue hides anything from the caller.
    fn is_subject_to_privacy(&self, caller: &Principal) -> bool {
        match self.cluster.routing_config() {
            Some(config) => is_subject_to_privacy(&config, caller),
            None => !sees_everything(caller),
        }
    }

    /// Removes the rows whose ticket a private queue hides from the caller. A record keeps the queue
    /// in which it was made, and its ticket can have moved since.
    ///
    /// `id_of` returns the ID of a row's conversation or ticket, or an empty string if it has neither.
    /// `missing` has the cells or sites that the list reports as missing. A ticket can be in one of
    /// those, so such a list also loses the rows whose ticket cannot be read.
    ///
    /// # Errors
    /// Returns a failure to read a ticket, if nothing is missing.
    pub async fn without_private<T>(
        &self,
        caller: &Principal,
        rows: Vec<T>,
        id_of: fn(&T) -> &str,
        missing: &[String],
    ) -> Result<Vec<T>, Refusal> {
        if !self.is_subject_to_privacy(caller) {
            return Ok(rows);
        }
        let mut checks = Vec::new();
        for row in &rows {
            checks.push(self.hides_row(caller, id_of(row), !missing.is_empty()));
        }
        let verdicts = join_all(checks).await;
        let mut shown = Vec::new();
        for (row, is_hidden) in rows.into_iter().zip(verdicts) {
            if !is_hidden? {
                shown.push(row);
            }
        }
        Ok(shown)
    }

    async fn hides_row(
        &self,
        caller: &Principal,
        id: &str,
        is_list_partial: bool,
    ) -> Result<bool, Refusal> {
        let check = self.has_private_ticket(caller, id);
        if !is_list_partial {
            return check.await;
        }
        let verdict = timeout(PARTIAL_LIST_WAIT, check).await;
        let verdict = verdict.unwrap_or_else(|_| Err(read_timed_out()));
        Ok(self.tolerate("read the ticket of a list's row", verdict).unwrap_or(true))
    }

    /// Returns true if a private queue hides a ticket, or the ticket of a conversation, from the caller.
    ///
    /// # Errors
    /// Returns a failure to read the ticket.
    pub async fn has_private_ticket(&self, caller: &Principal, id: &str) -> Result<bool, Refusal> {
        if id.is_empty() || !self.is_subject_to_privacy(caller) {
            return Ok(false);
        }
        self.privacy.get()?.is_private_from(caller, id).await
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
        if !self.is_subject_to_privacy(caller) {
            return Ok(false);
        }
        let request = RequestFacts { is_involved: true, ..RequestFacts::of(conversation) };
        if !self.may_see(caller, &request) {
            return Ok(true);
        }
        self.has_private_ticket(caller, &conversation.conversation_id).await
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
