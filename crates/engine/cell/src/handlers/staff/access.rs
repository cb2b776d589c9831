//! Object checks for agents and supervisors that need the cell's state.
//!
//! A conversation that the caller may not see looks like one that does not exist. A call without a
//! principal comes from another node and is not restricted. Listings filter their own rows with
//! [`StaffScope`]. This module gathers the facts, and [`may_see`] decides.

use std::borrow::Cow;
use std::sync::{Arc, Weak};

use acd::command::Command;
use acd::command::refusal::Refusal as Domain;
use acd::conversation::transcript::ItemKind;
use acd::conversation::{Conversation, Phase};
use ports::requests::access::staff_scope::StaffScope;
use ports::requests::access::visibility::{
    AgentVisibility, RequestFacts, agent_profile, is_subject_to_privacy, may_qualify, may_see,
    sees_everything,
};
use ports::requests::errors::{audit_buffer_full, message_malformed, not_leader};
use ports::requests::{CONVERSATION_GRANT, conversation_grant_id, validate};
use ports::{AuditEvent, AuditLog, ConversationPrivacy};
use proto_api::rpc::Rpc;
use proto_api::v1::agent_session_request::Request as Action;
use proto_api::v1::supervisor_service_transfer_conversation_request::Target;
use proto_api::v1::*;
use proto_internal::raft::v1::{AgentActionRequest, ForwardCall};
use records::Key;
use tokio::sync::SetOnce;
use types::ids::{AccountId, AgentId, ConversationId, NAME_BYTES_MAX};
use types::routing_config::RoutingConfig;

use super::interventions::caller;
use crate::handlers::{LeaderHandler, convert};
use crate::requests::{acd_refusal, action_error};

/// The node's audit log, which is set once it has started. The cells start first. The reference is
/// weak because the audit log writes to the cells.
pub type AuditLogSlot = Arc<SetOnce<Weak<dyn AuditLog>>>;

/// The service that knows which conversations belong to private tickets. See [`AuditLogSlot`].
pub type PrivacySlot = Arc<SetOnce<Weak<dyn ConversationPrivacy>>>;

/// Returns true if the caller may act only as their own agent.
pub fn acts_as_self(principal: Option<&Principal>) -> bool {
    principal.is_some_and(|principal| !matches!(principal.role(), Role::Admin | Role::Integration))
}

/// Returns the name under which a caller appears in transcripts, routing decisions and the status.
pub fn actor_name(principal: &Principal) -> String {
    let mut name = match principal.role() {
        Role::Integration => principal.label(),
        // Only services, which have no credential, appear as `system`.
        _ if principal.name == "system" && !principal.credential_id.is_empty() => principal.label(),
        _ => principal.name.clone(),
    };
    name.truncate(name.floor_char_boundary(NAME_BYTES_MAX));
    name
}

/// Returns true if the caller's agent has the conversation, is offered it, or had it when it ended.
fn handles(principal: &Principal, found: &Conversation) -> bool {
    let is_own = |agent: &AgentId| agent.as_str() == principal.agent;
    match &found.phase {
        Phase::Offered(offered) => offered.to.iter().any(|offer| is_own(&offer.agent)),
        phase => convert::phase_agent(phase).is_some_and(is_own),
    }
}

/// Refuses a note unless `agent` is offered the conversation or has ever joined it. A previous
/// owner may still hand over what they know.
pub(crate) fn check_note_author(agent: &str, found: &Conversation) -> Result<(), Refusal> {
    let mut offers = found.phase.capacity_users();
    let mut items = found.items.iter();
    let takes_part = offers.any(|(user, _)| user.as_str() == agent)
        || items.any(|item| {
            matches!(&item.kind, ItemKind::Joined { agent: joined, .. } if joined.as_str() == agent)
        });
    takes_part.then_some(()).ok_or_else(|| missing(found.id))
}

pub(crate) fn missing(conversation: ConversationId) -> Refusal {
    acd_refusal(&Domain::ConversationNotFound { conversation })
}

fn request<R: Rpc>(call: &ForwardCall) -> Result<R, Refusal> {
    call.request().ok_or_else(message_malformed)
}

/// Refuses a reassignment that would give an agent work from outside the caller's limits.
fn check_reassignment(
    config: &RoutingConfig,
    caller: &Principal,
    call: &ForwardCall,
) -> Result<(), Refusal> {
    if call.method != ReassignAgentRequest::PATH {
        return Ok(());
    }
    let Command::ReassignAgent(change) = convert::reassign_agent(request(call)?)? else {
        return Err(message_malformed());
    };
    let agent = change.agent.as_str();
    let changed = agent_profile(config, agent).map(|profile| change.assignment.apply_to(profile));
    let is_allowed = changed.is_some_and(|changed| may_qualify(config, caller, agent, &changed));
    StaffScope::require(is_allowed, "the skills, teams and pools of other queues")
}

/// What must be checked before the handler of a call runs.
enum ObjectCheck {
    /// The agent must take part in the conversation.
    Note { conversation: ConversationId, agent: String },
    /// The caller must see the conversation.
    Pick(String),
    /// The caller must see the conversation, or have a grant.
    Whisper(ConversationId),
    /// A supervisor must stay within their sites and queues.
    Limits,
}

impl ObjectCheck {
    fn of(call: &ForwardCall) -> Result<Option<Self>, Refusal> {
        let principal = call.principal.as_deref();
        Ok(match call.method.as_str() {
            AgentActionRequest::PATH if acts_as_self(principal) => {
                let action = request::<AgentActionRequest>(call)?.action;
                let Some(Action::Note(note)) = action.and_then(|action| action.request) else {
                    return Ok(None);
                };
                let conversation = validate::conversation(&note.conversation_id)?;
                Some(Self::Note { conversation, agent: note.agent })
            }
            PickConversationRequest::PATH => {
                Some(Self::Pick(request::<PickConversationRequest>(call)?.conversation_id))
            }
            WhisperRequest::PATH => {
                let id = request::<WhisperRequest>(call)?.conversation_id;
                Some(Self::Whisper(validate::conversation(&id)?))
            }
            method if method.contains(".SupervisorService/") => {
                (!StaffScope::of(principal).is_unlimited()).then_some(Self::Limits)
            }
            _ => None,
        })
    }
}

/// The objects that a supervisor's request names.
#[derive(Default)]
struct RequestTargets {
    conversation: Option<String>,
    agent: Option<String>,
    to_queue: Option<String>,
    to_site: Option<String>,
    paused_queue: Option<String>,
}

impl RequestTargets {
    /// Returns the objects that the call names, or `None` if the method is unknown here.
    fn by(call: &ForwardCall) -> Result<Option<Self>, Refusal> {
        let mut named = Self::default();
        macro_rules! take {
            ($request:ty: $($slot:ident = $field:ident),*) => {{
                let request = request::<$request>(call)?;
                $(named.$slot = Some(request.$field);)*
            }};
        }
        match call.method.as_str() {
            EndConversationRequest::PATH => {
                take!(EndConversationRequest: conversation = conversation_id);
            }
            RequeueConversationRequest::PATH => {
                take!(RequeueConversationRequest: conversation = conversation_id);
            }
            UnquarantineConversationRequest::PATH => {
                take!(UnquarantineConversationRequest: conversation = conversation_id);
            }
            AssignConversationRequest::PATH => {
                take!(AssignConversationRequest: conversation = conversation_id, agent = agent);
            }
            SupervisorServiceTransferConversationRequest::PATH => {
                let transfer: SupervisorServiceTransferConversationRequest = request(call)?;
                named.conversation = Some(transfer.conversation_id);
                match transfer.target {
                    Some(Target::ToAgent(agent)) => named.agent = Some(agent),
                    Some(Target::ToQueue(queue)) => named.to_queue = Some(queue),
                    Some(Target::ToSite(site)) => named.to_site = Some(site),
                    None => {}
                }
            }
            BargeRequest::PATH => take!(BargeRequest: conversation = conversation_id),
            TakeOverRequest::PATH => take!(TakeOverRequest: conversation = conversation_id),
            GetAgentRequest::PATH => take!(GetAgentRequest: agent = agent),
            ExplainAgentRequest::PATH => take!(ExplainAgentRequest: agent = agent),
            SetAgentStatusRequest::PATH => take!(SetAgentStatusRequest: agent = agent),
            SignOutAgentRequest::PATH => take!(SignOutAgentRequest: agent = agent),
            ReassignAgentRequest::PATH => take!(ReassignAgentRequest: agent = agent),
            PauseQueueRequest::PATH => take!(PauseQueueRequest: paused_queue = queue),
            ResumeQueueRequest::PATH => take!(ResumeQueueRequest: paused_queue = queue),
            // These handlers check or filter for themselves.
            ListQueuesRequest::PATH
            | GetQueueRequest::PATH
            | ListAgentsRequest::PATH
            | ListConversationsRequest::PATH
            | SearchArchiveRequest::PATH
            | GetConversationRequest::PATH
            | ExplainConversationRequest::PATH
            | SupervisorServiceGetTranscriptRequest::PATH => {}
            _ => return Ok(None),
        }
        Ok(Some(named))
    }
}

impl LeaderHandler {
    /// Sets the audit log in which staff reads are recorded.
    #[must_use]
    pub fn with_audit_log(self, audit: AuditLogSlot) -> Self {
        let audit = Some(audit);
        Self { audit, ..self }
    }

    /// Sets the service that is asked about private tickets.
    #[must_use]
    pub fn with_privacy(self, privacy: PrivacySlot) -> Self {
        Self { privacy: Some(privacy), ..self }
    }

    /// Refuses a conversation whose ticket is in a private queue that hides it from the caller.
    async fn check_privacy(&self, caller: &Principal, id: ConversationId) -> Result<(), Refusal> {
        let applies =
            self.adopted_config().is_some_and(|config| is_subject_to_privacy(&config, caller));
        let Some(slot) = self.privacy.as_ref().filter(|_| applies) else {
            return Ok(());
        };
        let tickets = slot.wait().await.upgrade().ok_or_else(|| not_leader(None))?;
        if tickets.is_private_from(caller, &id.to_string()).await? {
            return Err(missing(id));
        }
        Ok(())
    }

    /// Returns the routing configuration that this replica has adopted.
    pub(crate) fn adopted_config(&self) -> Option<Arc<RoutingConfig>> {
        let view = self.handle.view();
        view.with(|cell, _| cell.state().routing_config().cloned())
    }

    /// Returns the limits of a call's caller.
    pub(crate) fn scope_of(&self, call: &ForwardCall) -> StaffScope {
        let scope = StaffScope::of(call.principal.as_deref());
        match &self.peers {
            Some(peers) if !scope.is_unlimited() => {
                scope.with_residencies(peers.locator.residencies())
            }
            _ => scope,
        }
    }

    /// Asks [`may_see`] with the adopted configuration and the account's last residency.
    fn may_see(
        &self,
        setting: AgentVisibility,
        caller: &Principal,
        facts: RequestFacts<'_>,
    ) -> bool {
        let known = self.peers.as_ref().zip(AccountId::new(facts.account).ok());
        let history = known.and_then(|(peers, account)| peers.locator.account_history(&account));
        let last_residency = history.as_ref().map(|history| &history.residency);
        may_see(self.adopted_config().as_deref(), last_residency, setting, caller, &facts)
    }

    /// Checks the objects that a staff user's request names, and returns the handler that may run it.
    ///
    /// A write is checked without a barrier, and can then commit only in the term in which it was
    /// checked. A refusal has no commit to confirm it, so the check is repeated with a barrier.
    pub(crate) async fn authorize_staff_call(
        &self,
        call: &ForwardCall,
    ) -> Result<Cow<'_, Self>, Refusal> {
        let Some(check) = ObjectCheck::of(call)? else {
            return Ok(Cow::Borrowed(self));
        };
        if call.read_only {
            self.check_objects(&check, call).await?;
            return Ok(Cow::Borrowed(self));
        }

        let term = self.handle.serving_term().map_err(|error| action_error(&error))?;
        let leader = Self { handle: self.handle.in_term(term), ..self.clone() };
        let unconfirmed = Self { handle: leader.handle.reading_replica(), ..self.clone() };
        if unconfirmed.check_objects(&check, call).await.is_err() {
            leader.check_objects(&check, call).await?;
        }
        Ok(Cow::Owned(leader))
    }

    async fn check_objects(&self, check: &ObjectCheck, call: &ForwardCall) -> Result<(), Refusal> {
        match check {
            ObjectCheck::Note { conversation, agent } => {
                check_note_author(agent, &*self.find(*conversation).await?)
            }
            ObjectCheck::Pick(conversation) => self.authorize_pick(call, conversation).await,
            ObjectCheck::Whisper(conversation) => self.authorize_whisper(call, *conversation).await,
            ObjectCheck::Limits => self.check_limits(call).await,
        }
    }

    /// Refuses a limited supervisor what is outside their limits, and any method that has no rule.
    async fn check_limits(&self, call: &ForwardCall) -> Result<(), Refusal> {
        let (principal, scope) = (call.principal.as_deref(), self.scope_of(call));
        let Some(named) = RequestTargets::by(call)? else {
            return StaffScope::require(false, "this method");
        };
        if let Some(id) = &named.conversation {
            let found = self.find(validate::conversation(id)?).await?;
            if !scope.covers(self.adopted_config().as_deref(), &convert::request_facts(&found)) {
                return Err(missing(found.id));
            }
        }
        if let Some(agent) = &named.agent {
            let read = self.read_linearizable(|state| state.routing_config().cloned());
            let config = read.await?;
            StaffScope::require(scope.covers_agent(config.as_deref(), agent), "this agent")?;
            if let Some((config, caller)) = config.as_deref().zip(principal) {
                check_reassignment(config, caller, call)?;
            }
        }
        if let Some(site) = &named.to_site {
            StaffScope::require(scope.allows_site(site), "this site")?;
        }
        let may_transfer = named.to_queue.is_none_or(|to| scope.allows_queue(&to));
        let paused = named.paused_queue;
        let may_pause = paused.is_none_or(|queue| scope.controls_queue(&queue));
        StaffScope::require(may_transfer && may_pause, "this queue")
    }

    /// Returns true if the caller may see a conversation. Agents read the other conversations of their
    /// queues in the tickets.
    fn shows(&self, principal: &Principal, facts: RequestFacts<'_>, is_involved: bool) -> bool {
        let facts = RequestFacts { is_involved, ..facts };
        self.may_see(AgentVisibility::Own, principal, facts)
    }

    /// Returns true if the caller may see a conversation after they have changed it.
    pub(crate) async fn still_shows(&self, call: &ForwardCall, found: &Conversation) -> bool {
        let Some(principal) = call.principal.as_deref() else {
            return true;
        };
        let is_involved = handles(principal, found);
        if !self.shows(principal, convert::request_facts(found), is_involved) {
            return false;
        }
        let is_handling = is_involved && !found.phase.is_over();
        is_handling || self.check_privacy(principal, found.id).await.is_ok()
    }

    /// Checks that the caller may see a conversation that they are about to take without an offer.
    ///
    /// # Errors
    /// Returns `CONVERSATION_NOT_FOUND` if they may not.
    async fn authorize_pick(&self, call: &ForwardCall, id: &str) -> Result<(), Refusal> {
        let caller = call.principal.as_deref();
        let Some(principal) = caller.filter(|principal| !sees_everything(principal)) else {
            return Ok(());
        };
        let found = self.find(validate::conversation(id)?).await?;
        let preferred = match &found.phase {
            Phase::Queued(waiting) => waiting.prefer.as_ref(),
            _ => None,
        };
        let is_involved = handles(principal, &found)
            || preferred.is_some_and(|agent| agent.as_str() == principal.agent);
        let facts = RequestFacts { is_involved, ..convert::request_facts(&found) };
        let control = self.control_records.as_ref().map(|records| records());
        let setting = control.as_ref().map(AgentVisibility::from_replica).unwrap_or_default();
        if !self.may_see(setting, principal, facts) {
            return Err(missing(found.id));
        }
        self.check_privacy(principal, found.id).await
    }

    /// Checks that the caller may read a conversation, and records the read in the audit log unless
    /// they handle it or are a service.
    ///
    /// An agent may read the conversations that they handle or are offered, and the earlier ones of
    /// a customer whose request they handle. A supervisor may also read those within their limits.
    /// See also [`Self::is_guest`].
    ///
    /// # Errors
    /// Returns `CONVERSATION_NOT_FOUND` if the caller may not read it.
    pub(crate) async fn authorize_staff_read(
        &self,
        call: &ForwardCall,
        conversation: &Conversation,
    ) -> Result<(), Refusal> {
        let Some(principal) = call.principal.as_deref() else {
            return Ok(());
        };
        let mut facts = convert::request_facts(conversation);
        // The rules of its ticket may move an unrouted conversation into a private queue.
        if facts.is_unrouted && principal.role() == Role::Agent {
            return Err(missing(conversation.id));
        }
        if self.needs_to_finish(principal, &call.method, conversation) {
            // No queue hides it, but data residency still does.
            facts.queue = "";
        } else if conversation.phase.is_over() || !handles(principal, conversation) {
            // Routing takes any other conversation from an agent who may no longer see it.
            self.check_privacy(principal, conversation.id).await?;
        }
        if handles(principal, conversation) && self.shows(principal, facts, true) {
            return Ok(());
        }
        let is_involved = || {
            self.serves_same_customer(principal, conversation)
                || self.is_guest(principal, &call.method, conversation.id)
        };
        let is_allowed =
            self.shows(principal, facts, false) || self.shows(principal, facts, is_involved());
        if !is_allowed {
            return Err(missing(conversation.id));
        }
        let Some(slot) = self.audit.as_ref().filter(|_| !principal.is_service()) else {
            return Ok(());
        };
        // The log is gone only while the node shuts down.
        let log = slot.wait().await.upgrade().ok_or_else(|| not_leader(None))?;
        if !log.has_room_for_read(&principal.label()) {
            return Err(audit_buffer_full());
        }
        let event = AuditEvent {
            group: self.cell.0,
            principal: principal.label(),
            address: call.client_address.clone(),
            action: AuditEvent::action_of(&call.method),
            target: conversation.id.to_string(),
            is_periodic: true,
            ..AuditEvent::default()
        };
        log.record(event).await;
        Ok(())
    }

    /// Returns true if the caller cannot finish their call or their wrap-up without this read. That
    /// takes the summary, and never the transcript.
    fn needs_to_finish(&self, principal: &Principal, method: &str, found: &Conversation) -> bool {
        let is_owner = found.phase.owner().is_some_and(|owner| owner.as_str() == principal.agent);
        method == GetConversationRequest::PATH
            && (is_owner || self.has_detached_wrap_up(principal, found.id))
    }

    fn has_detached_wrap_up(&self, principal: &Principal, id: ConversationId) -> bool {
        let view = self.handle.view();
        AgentId::new(&principal.agent).is_ok_and(|agent| {
            view.with(|cell, _| cell.state().detached_wrap_up(&agent, id).is_some())
        })
    }

    /// Returns true if a grant or a wrap-up lets the caller read a conversation with `method`.
    ///
    /// A grant does not extend to the customer's history. An agent who wraps up a conversation that
    /// has left them may read its summary and routing, but not what was written since.
    fn is_guest(&self, principal: &Principal, method: &str, id: ConversationId) -> bool {
        match method {
            GetConversationRequest::PATH | ExplainConversationRequest::PATH => {
                self.has_grant(principal, id) || self.has_detached_wrap_up(principal, id)
            }
            SupervisorServiceGetTranscriptRequest::PATH => self.has_grant(principal, id),
            _ => false,
        }
    }

    /// Returns true if the caller is a staff user with an unexpired grant for the conversation.
    fn has_grant(&self, principal: &Principal, conversation: ConversationId) -> bool {
        let id = conversation_grant_id(&conversation.to_string(), &principal.name);
        let records = self.handle.view().records();
        let grant = records.get(&Key::new(CONVERSATION_GRANT, &id));
        let now_ms = self.handle.env().clock.now_ms();
        matches!(principal.role(), Role::Agent | Role::Supervisor)
            && grant.is_some_and(|grant| grant.expires_at_ms == 0 || now_ms < grant.expires_at_ms)
    }

    /// Checks that the caller may whisper. An agent needs a grant, and so does a supervisor outside
    /// their limits.
    ///
    /// # Errors
    /// Returns `CONVERSATION_NOT_FOUND` if they may not.
    async fn authorize_whisper(
        &self,
        call: &ForwardCall,
        id: ConversationId,
    ) -> Result<(), Refusal> {
        let principal = caller(call)?;
        let found = self.find(id).await?;
        let facts = convert::request_facts(&found);
        let is_allowed = self.shows(principal, facts, false)
            || self.shows(principal, facts, self.has_grant(principal, found.id));
        is_allowed.then_some(()).ok_or_else(|| missing(found.id))
    }

    /// Returns true if the caller handles an open request of the same customer. Staff can open an
    /// outbound conversation with anyone, so that does not count.
    fn serves_same_customer(&self, principal: &Principal, found: &Conversation) -> bool {
        self.handle.view().with(|cell, _| {
            let state = cell.state();
            let mut same_customer = state.customer_conversations(&found.account, &found.customer);
            same_customer.any(|other| {
                !other.phase.is_over() && handles(principal, other) && !convert::is_outbound(other)
            })
        })
    }

    /// Removes the conversations that are outside `scope`.
    pub(crate) fn retain_covered(&self, scope: &StaffScope, rows: &mut Vec<ConversationSummary>) {
        let config = self.adopted_config();
        rows.retain(|row| scope.covers(config.as_deref(), &RequestFacts::of(row)));
    }

    /// Removes the work and the routing decisions that are outside `scope`.
    pub(crate) fn filter_explanation(&self, scope: &StaffScope, of: &mut ExplainAgentResponse) {
        if scope.is_unlimited() {
            return;
        }
        of.work.retain(|work| scope.covers_queue(&work.queue));
        let config = self.adopted_config();
        self.handle.view().with(|cell, _| {
            of.routing_decisions.retain(|decision| {
                let id = validate::conversation(&decision.conversation_id).ok();
                let found = id.and_then(|id| cell.state().conversation(id));
                found.is_some_and(|found| {
                    scope.covers(config.as_deref(), &convert::request_facts(found))
                })
            });
        });
    }
}
