//! Agent presence leases: as a client's heartbeats stop or resume, moves the agent between alive,
//! suspect, lost and gone, and requeues their work or puts it on hold.
//!
//! Invariant: leases only affect liveness. Safety comes from the conversation's owner epoch, which
//! fences every action. Heartbeats are received by `cell::actors`.

use std::collections::BTreeSet;

use mutants::mutant;
use types::ids::{AgentId, Body, CellTime, ConversationId, LogIndex};
use types::routing_config::{AgentProfile, OnAgentLost};

use super::assignment::offer;
use super::find;
use super::handling::{awaits_customer, put_on_hold, resume_or_requeue};
use crate::agent::Shift;
use crate::agent::capacity::Load;
use crate::command::refusal::Refusal;
use crate::command::reply::CommandResult;
use crate::command::{Lease, LeaseState, SetShift};
use crate::conversation::transcript::{Author, HoldReason, RequeueReason};
use crate::conversation::{Active, Conversation, Ending, Exclusivity, OnHold, Phase, Waiting};
use crate::cross_cell::ReservationOutcome;
use crate::event::batch::EventBatch;
use crate::event::{Event, Warning};
use crate::matching::is_skipped;
use crate::state::State;
use crate::state::queue_stats::OfferOutcome;

/// Minimum number of agent heartbeat intervals that a new leader waits before it expires any
/// agent's presence lease.
const HEARTBEATS_MIN: u64 = 3;
/// Time in milliseconds after which an agent becomes suspect if the leader cannot reach their edge.
/// It is short so that open offers move to other agents quickly, but long enough for one heartbeat
/// to arrive through another edge.
const EDGE_DOWN_SUSPECT_MS: u64 = 6_000;

impl State {
    /// Returns each conversation with an open offer once. There are at most as many as there are
    /// open offers.
    pub(super) fn all_offered(&self) -> impl Iterator<Item = &Conversation> {
        let indexes: BTreeSet<_> = self.indexes.offers.values().collect();
        let found = indexes.into_iter();
        found.filter_map(|index| self.conversations.get(index).map(|found| &**found))
    }

    /// Returns the conversations with an open offer that prefer this agent. After an outage, all
    /// agents return at once, so this must not scan the other offers.
    fn offered_preferring(&self, name: &AgentId) -> impl Iterator<Item = &Conversation> {
        let keys = (name.clone(), LogIndex(0))..=(name.clone(), LogIndex(u64::MAX));
        let found = self.indexes.offered_preferring.range(keys);
        found.filter_map(|(_, index)| self.conversations.get(index).map(|found| &**found))
    }

    /// Returns how long, in milliseconds, an agent may be silent before the leader proposes
    /// `Suspect`. `our_fault` means that the agent's edge is unreachable.
    pub fn suspect_timeout_ms(&self, our_fault: bool) -> u64 {
        let usual =
            self.routing_config().map_or(15_000, |config| config.policy.agent_suspect_timeout_ms);
        if our_fault { usual.min(EDGE_DOWN_SUSPECT_MS) } else { usual }
    }

    /// Returns how long, in milliseconds, an agent may be silent before the leader proposes `Lost`.
    pub fn lost_timeout_ms(&self, name: &AgentId, our_fault: bool) -> u64 {
        self.effective_lost_timeout_ms(self.lost_after_ms(name), our_fault)
    }

    /// Returns true if the agent is lost and, assuming their edge is unreachable, the
    /// `on_agent_lost` policy is due for any of their conversations.
    pub fn is_lost_work_due(&self, name: &AgentId, now: CellTime) -> bool {
        let lost = self.agent(name);
        lost.filter(|agent| agent.lease == LeaseState::Lost).is_some_and(|agent| {
            !self.overdue_conversations(name, agent.silent_since, now, true).is_empty()
        })
    }

    /// Returns how long an agent may be silent before they count as lost: `usual_ms`, or the
    /// timeout for a site that is down if a server-side outage (`our_fault`) caused the silence and
    /// that is shorter.
    fn effective_lost_timeout_ms(&self, usual_ms: u64, our_fault: bool) -> u64 {
        let policy = self.routing_config().map(|config| &config.policy);
        match policy {
            Some(policy) if our_fault => usual_ms.min(policy.agent_lost_site_down_timeout_ms),
            _ => usual_ms,
        }
    }

    /// Returns the conversations of an unresponsive agent whose `on_agent_lost` timeout has
    /// expired.
    ///
    /// These are active conversations and, if the agent's site is down, conversations on hold whose
    /// customer awaits a reply. In other cases, the deadline index handles the timeout of
    /// conversations on hold.
    fn overdue_conversations(
        &self,
        name: &AgentId,
        silent_since: CellTime,
        now: CellTime,
        our_fault: bool,
    ) -> Vec<&Conversation> {
        let owned = self.local_conversations(name);
        let found = owned.filter_map(|index| self.conversations.get(index));
        let mut work: Vec<&Conversation> = found.map(|found| &**found).collect();
        work.retain(|conversation| {
            let is_pending = match &conversation.phase {
                Phase::Active(active) => !active.lost_handled,
                Phase::OnHold(_) => {
                    our_fault
                        && conversation.quarantined.is_none()
                        && self.should_requeue_when_agent_lost(conversation)
                }
                _ => false,
            };
            let usual_ms = self.rules(conversation).map_or(0, |rules| rules.timers.agent_lost_ms);
            let lost_ms = self.effective_lost_timeout_ms(usual_ms, our_fault);
            let due = self.meta.leader.extended_deadline(silent_since, lost_ms);
            is_pending && due <= now
        });
        work
    }

    /// Returns true if a conversation on hold should be requeued when its agent is lost: the
    /// customer awaits a reply and the policy is `Requeue`, or no timer would end the hold.
    pub(crate) fn should_requeue_when_agent_lost(&self, conversation: &Conversation) -> bool {
        conversation.is_held_indefinitely()
            || (self.lost_policy(conversation) == OnAgentLost::Requeue
                && conversation.is_held_awaiting_reply())
    }

    /// Returns the `on_agent_lost` policy of a conversation. Asynchronous work is always requeued,
    /// because no customer is there to notice that it is stuck. So is a call, whose caller cannot
    /// wait for the agent to return.
    fn lost_policy(&self, conversation: &Conversation) -> OnAgentLost {
        let rules = self
            .rules(conversation)
            .filter(|_| !conversation.asynchronous && !conversation.is_call());
        rules.map_or(OnAgentLost::Requeue, |rules| rules.on_agent_lost)
    }

    /// Returns the conversations that an agent has through a session in this cell.
    ///
    /// Conversations that they have as a remote agent are excluded. Another cell's leader receives
    /// those heartbeats, so a stale local session must not affect them.
    fn local_conversations(&self, name: &AgentId) -> impl Iterator<Item = &LogIndex> {
        let index = self.indexes.agents.get(name).into_iter();
        let has = index.flat_map(|index| index.conversations.iter());
        has.filter(|index| self.remote_agent(**index).is_none())
    }

    fn active_conversations_of(&self, name: &AgentId) -> Vec<(&Conversation, &Active)> {
        let owned = self.local_conversations(name);
        let found = owned.filter_map(|index| self.conversations.get(index));
        found
            .filter_map(|conversation| match &conversation.phase {
                Phase::Active(active) => Some((&**conversation, active)),
                _ => None,
            })
            .collect()
    }
}

pub(super) fn lease(batch: &mut EventBatch<'_>, lease: &Lease) -> Result<CommandResult, Refusal> {
    let name = &lease.agent;
    let Some(agent) = batch.pending_agent(name) else {
        return Ok(CommandResult::Nothing);
    };
    // A second `Lost` report means that the agent's edge has since become unreachable, so the
    // shorter site-down timeout now applies.
    let sooner = lease.state == LeaseState::Lost && lease.our_fault;
    if agent.session != Some(lease.session) || (agent.lease == lease.state && !sooner) {
        return Ok(CommandResult::Nothing);
    }
    // Suspicion takes no accepted work from an agent, and customers must not wait for a lost site.
    let is_site_suspect = lease.state == LeaseState::Suspect && lease.our_fault;
    if lease.state != LeaseState::Alive && !is_site_suspect {
        check_leader_grace_period(batch)?;
    }
    match lease.state {
        LeaseState::Alive => mark_alive(batch, name),
        LeaseState::Suspect if agent.lease == LeaseState::Lost => {}
        LeaseState::Suspect => mark_suspect(batch, name, lease.our_fault),
        LeaseState::Lost if agent.lease == LeaseState::Lost => apply_lost_policy(batch, name, true),
        LeaseState::Lost => mark_lost(batch, name, lease.our_fault),
        LeaseState::Gone => end_session(batch, name),
    }
    Ok(CommandResult::Nothing)
}

fn check_leader_grace_period(batch: &EventBatch<'_>) -> Result<(), Refusal> {
    let leader = &batch.state.meta.leader;
    let heartbeat_ms =
        batch.state.routing_config().map_or(5_000, |config| config.policy.heartbeat_ms);
    let earliest = leader.started_at.plus_ms(heartbeat_ms.saturating_mul(HEARTBEATS_MIN));
    let retry_after_ms = earliest.since_ms(batch.now());
    if leader.starts > 0 && retry_after_ms > 0 {
        Err(Refusal::LeaseTooEarly { retry_after_ms })
    } else {
        Ok(())
    }
}

fn conversations_of(batch: &EventBatch<'_>, name: &AgentId) -> Vec<ConversationId> {
    let cell = batch.state.meta.cell;
    let owned = batch.state.local_conversations(name);
    owned.map(|index| ConversationId { cell, index: *index }).collect()
}

/// Rescinds all open offers to the given agents.
pub(super) fn rescind_offers(batch: &mut EventBatch<'_>, names: &[&AgentId]) {
    let state = batch.state;
    let named = names.iter();
    let ids: BTreeSet<ConversationId> =
        named.flat_map(|name| conversations_of(batch, name)).collect();
    for conversation in ids.into_iter().filter_map(|id| find(state, id).ok()) {
        if let Phase::Offered(offered) = &conversation.phase {
            offer::rescind(batch, conversation, offered, names);
        }
    }
}

/// Rescinds the offers to an agent who is no longer ready, except those that they are taking over.
pub(super) fn withdraw_not_ready(batch: &mut EventBatch<'_>, name: &AgentId) {
    let state = batch.state;
    let ids: BTreeSet<ConversationId> = conversations_of(batch, name).into_iter().collect();
    for conversation in ids.into_iter().filter_map(|id| find(state, id).ok()) {
        if let Phase::Offered(offered) = &conversation.phase
            && conversation.pending_take_over().is_none()
        {
            offer::rescind(batch, conversation, offered, &[name]);
        }
    }
}

/// Rescinds an agent's offers, and releases the conversations that wait for them, in the queues
/// that their new `profile` may not serve. A take-over needs no skills, and is left alone.
pub(super) fn withdraw_unskilled(
    batch: &mut EventBatch<'_>,
    name: &AgentId,
    profile: &AgentProfile,
) {
    let state = batch.state;
    let is_unskilled = |found: &Conversation| {
        !state.is_skilled_for(profile, &found.queue) && found.pending_take_over().is_none()
    };
    let held = state.local_conversations(name);
    for conversation in held.filter_map(|index| state.conversations.get(index)) {
        if let Phase::Offered(offered) = &conversation.phase
            && is_unskilled(conversation)
        {
            offer::rescind(batch, conversation, offered, &[name]);
        }
    }
    release_waiting_where(batch, name, is_unskilled);
}

/// Selects which conversations stop waiting for a specific agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ReleaseScope {
    /// Only conversations that wait for the agent for a limited time.
    TimeLimited,
    /// All conversations that wait for the agent, including their personal queue.
    All,
}

/// Makes conversations that wait exclusively for this agent available to all agents.
pub(super) fn release_waiting(batch: &mut EventBatch<'_>, name: &AgentId, which: ReleaseScope) {
    release_waiting_where(batch, name, |conversation| {
        let is_time_limited = matches!(
            &conversation.phase,
            Phase::Queued(waiting) if matches!(waiting.exclusivity, Exclusivity::For { .. })
        );
        which == ReleaseScope::All || is_time_limited
    });
}

/// Makes conversations that wait exclusively for this agent available to all agents, if `wanted`
/// returns true for them.
pub(super) fn release_waiting_where(
    batch: &mut EventBatch<'_>,
    name: &AgentId,
    wanted: impl Fn(&Conversation) -> bool,
) {
    let state = batch.state;
    let waiting =
        state.indexes.agents.get(name).into_iter().flat_map(|index| index.personal_queue.iter());
    let cell = state.meta.cell;
    let waiting: Vec<ConversationId> =
        waiting.map(|key| ConversationId { cell, index: key.index }).collect();
    for conversation in waiting.into_iter().filter_map(|id| find(state, id).ok()) {
        let Phase::Queued(waiting) = &conversation.phase else {
            continue;
        };
        if wanted(conversation) {
            batch.return_to_queue(conversation, waiting.prefer.clone());
        }
    }
}

fn set_lease(batch: &mut EventBatch<'_>, name: &AgentId, state: LeaseState, our_fault: bool) {
    let now = batch.now();
    // The leader waited for the shortest timeout that applies to this agent. Some queues may have
    // longer ones.
    let silent_ms = match state {
        LeaseState::Alive | LeaseState::Gone => 0,
        LeaseState::Suspect => batch.state.suspect_timeout_ms(our_fault),
        LeaseState::Lost => batch.state.lost_timeout_ms(name, our_fault),
    };
    let since = CellTime(now.0.saturating_sub(silent_ms));
    if let Some(agent) = batch.agent_mut(name) {
        agent.silent_since = if agent.lease == LeaseState::Alive || state == LeaseState::Alive {
            since
        } else {
            agent.silent_since.min(since)
        };
        agent.lease = state;
        agent.lease_since = now;
    }
}

/// Marks an agent as suspect, because their client has been silent briefly. They get no new offers,
/// and their open offers are rescinded immediately.
fn mark_suspect(batch: &mut EventBatch<'_>, name: &AgentId, our_fault: bool) {
    set_lease(batch, name, LeaseState::Suspect, our_fault);
    rescind_offers(batch, &[name]);
    release_waiting(batch, name, ReleaseScope::TimeLimited);
    if mutant!(SlotFreedBySilence) {
        let (state, end) = (batch.state, ReservationOutcome::Released);
        for offer in state.reservations_of(name) {
            batch.push(Event::ReservationReleased { offer, outcome: end });
        }
    }
}

/// Marks an agent as lost, because their client has been silent for a long time. Each
/// conversation's `on_agent_lost` policy applies once its queue's timeout, or the timeout for a
/// site that is down, has expired.
fn mark_lost(batch: &mut EventBatch<'_>, name: &AgentId, our_fault: bool) {
    set_lease(batch, name, LeaseState::Lost, our_fault);
    rescind_offers(batch, &[name]);
    release_waiting(batch, name, ReleaseScope::All);
    apply_lost_policy(batch, name, our_fault);
}

fn apply_lost_policy(batch: &mut EventBatch<'_>, name: &AgentId, our_fault: bool) {
    let state = batch.state;
    let agent = batch.pending_agent(name);
    let silent_since = agent.map_or(batch.now(), |agent| agent.silent_since);
    for conversation in state.overdue_conversations(name, silent_since, batch.now(), our_fault) {
        match &conversation.phase {
            Phase::Active(active) => handle_owner_lost(batch, conversation, active),
            Phase::OnHold(hold) => handle_owner_lost_on_hold(batch, conversation, hold),
            _ => {}
        }
    }
}

/// Applies the queue's `on_agent_lost` policy to an active conversation.
pub(super) fn handle_owner_lost(
    batch: &mut EventBatch<'_>,
    conversation: &Conversation,
    active: &Active,
) {
    match batch.state.lost_policy(conversation) {
        OnAgentLost::Hold => put_on_hold(batch, conversation, active, HoldReason::AgentLost),
        OnAgentLost::Requeue => {
            let waiting =
                Waiting { prefer: Some(active.agent.clone()), exclusivity: Exclusivity::No };
            batch.requeue(conversation, RequeueReason::AgentLost, waiting);
        }
        OnAgentLost::Notify => batch.push(Event::Warned {
            conversation: conversation.id,
            agent: active.agent.clone(),
            warning: Warning::OwnerLost,
        }),
    }
}

/// Requeues a conversation on hold whose agent is lost, if the customer awaits a reply and the
/// queue's policy is `Requeue`.
pub(super) fn handle_owner_lost_on_hold(
    batch: &mut EventBatch<'_>,
    conversation: &Conversation,
    hold: &OnHold,
) {
    if batch.state.should_requeue_when_agent_lost(conversation) {
        let waiting = Waiting { prefer: Some(hold.agent.clone()), exclusivity: Exclusivity::No };
        batch.requeue(conversation, RequeueReason::AgentLost, waiting);
    }
}

/// Marks an agent as alive again, and resumes the conversations that were held for them as far as
/// they may be given work.
pub(super) fn mark_alive(batch: &mut EventBatch<'_>, name: &AgentId) {
    let lease = batch.pending_agent(name).map_or(LeaseState::Gone, |agent| agent.lease);
    if lease == LeaseState::Alive {
        return;
    }
    set_lease(batch, name, LeaseState::Alive, false);
    let state = batch.state;
    let mut load = batch.load(name);
    for conversation in
        conversations_of(batch, name).into_iter().filter_map(|id| find(state, id).ok())
    {
        if let Phase::OnHold(hold) = &conversation.phase
            && hold.reason == HoldReason::AgentLost
        {
            resume_or_requeue(batch, conversation, hold, &mut load);
        }
    }
    reclaim_offered(batch, name, load);
}

/// Returns true if a conversation is being offered to other agents only because this agent, its
/// previous owner, was unreachable.
fn is_offered_due_to_absence(state: &State, conversation: &Conversation, name: &AgentId) -> bool {
    let Phase::Offered(offered) = &conversation.phase else {
        return false;
    };
    let since = conversation.returned_at;
    let was_owner = offered.prefer.as_ref() == Some(name) && since > CellTime(0);
    let mut decisions = conversation.routing_decisions.iter();
    // If the agent has been offered it since, they had their chance and may have declined.
    let already_offered = decisions.any(|one| one.at > since && one.chosen.as_ref() == Some(name));
    // Ignore routing decisions that selected no agent, because they do not explain the current
    // offer.
    let mut newest_first = conversation.routing_decisions.iter().rev();
    let last = newest_first.find(|one| one.chosen.is_some());
    let by_person = last.is_some_and(|last| last.method.is_by_name());
    was_owner
        && conversation.routing.assignee.agent().is_none_or(|assignee| assignee == name)
        && !already_offered
        && !by_person
        && !is_skipped(conversation, name)
        && !state.is_paused(&conversation.queue)
}

/// Gives an agent who has reconnected the conversations that were requeued during their absence, if
/// other agents have been offered them but have not accepted. Does so as far as the agent's
/// capacity allows, and rescinds those offers.
fn reclaim_offered(batch: &mut EventBatch<'_>, name: &AgentId, mut load: Load) {
    let Some(agent) = batch.pending_agent(name).cloned() else {
        return;
    };
    let state = batch.state;
    for conversation in state.offered_preferring(name) {
        let Phase::Offered(offered) = &conversation.phase else {
            continue;
        };
        if !is_offered_due_to_absence(state, conversation, name) {
            continue;
        }
        if let Ok(units) = state.check_can_take(&agent, &load, state.work_of(conversation)) {
            load.take(&conversation.channel, units, conversation.is_behind_live_chats());
            batch.end_offers(conversation, offered, OfferOutcome::Rescinded);
            let waiting = batch.preference_for(conversation, name);
            batch.set_phase(conversation, Phase::Queued(waiting), conversation.owner_epoch);
        }
    }
}

/// Updates an agent's shift state. When the shift is ending, conversations stop waiting for this
/// agent. When it is over, the agent's work is requeued, and each active conversation gets a remark
/// that explains why.
pub(super) fn set_shift(batch: &mut EventBatch<'_>, set: &SetShift) -> CommandResult {
    let name = &set.agent;
    let known = batch.pending_agent(name);
    if known
        .is_none_or(|agent| agent.shift == set.shift && agent.no_time_queues == set.no_time_queues)
    {
        return CommandResult::Nothing;
    }
    if set.shift == Shift::Ending {
        release_waiting_where(batch, name, |_| true);
    }
    if set.shift == Shift::Over {
        let state = batch.state;
        for (conversation, _) in state.active_conversations_of(name) {
            add_shift_end_remark(batch, conversation, name);
        }
        hand_over(batch, name);
    }
    if let Some(agent) = batch.agent_mut(name) {
        agent.shift = set.shift;
        agent.no_time_queues.clone_from(&set.no_time_queues);
    }
    CommandResult::Nothing
}

/// Adds an internal note that tells the next agent that the previous agent's shift ended.
pub(super) fn add_shift_end_remark(
    batch: &mut EventBatch<'_>,
    conversation: &Conversation,
    name: &AgentId,
) {
    let text = format!("transferred automatically: the shift of {name} has ended");
    batch.push_remark(conversation, Author::System, Body::plaintext(&text));
}

/// Ends an agent's session and transfers their work.
pub(super) fn end_session(batch: &mut EventBatch<'_>, name: &AgentId) {
    hand_over(batch, name);
    let now = batch.now();
    if let Some(agent) = batch.agent_mut(name) {
        agent.session = None;
        agent.assignment_override = None;
        agent.devices.clear();
        agent.next_status = None;
        if let Some(set_by) = &mut agent.status_override {
            set_by.next_status = None;
        }
        agent.backoffs.clear();
        agent.lease = LeaseState::Gone;
        agent.lease_since = now;
        agent.silent_since = now;
    }
}

/// Rescinds an agent's offers, releases the conversations that wait for them, and requeues their
/// work.
fn hand_over(batch: &mut EventBatch<'_>, name: &AgentId) {
    rescind_offers(batch, &[name]);
    release_waiting(batch, name, ReleaseScope::All);
    super::wrap_up::end_detached(batch, name, |one| one.remote.is_none());
    let state = batch.state;
    for conversation in
        conversations_of(batch, name).into_iter().filter_map(|id| find(state, id).ok())
    {
        match &conversation.phase {
            Phase::Active(_) => {
                let waiting = Waiting { prefer: None, exclusivity: Exclusivity::No };
                batch.requeue(conversation, RequeueReason::AgentLeft, waiting);
            }
            Phase::OnHold(hold) => requeue_held(batch, conversation, hold),
            Phase::WrapUp(_) => super::handling::end_wrap_up(batch, conversation),
            _ => {}
        }
    }
}

/// Requeues a conversation on hold whose agent has left. It stays on hold if it is waiting for the
/// customer's reply, unless it was held because the agent was lost or no timer would end the hold.
pub(super) fn requeue_held(batch: &mut EventBatch<'_>, conversation: &Conversation, hold: &OnHold) {
    if hold.reason == HoldReason::AgentLost
        || conversation.is_held_indefinitely()
        || !awaits_customer(batch, conversation)
    {
        let waiting = Waiting { prefer: Some(hold.agent.clone()), exclusivity: Exclusivity::No };
        batch.requeue(conversation, RequeueReason::AgentLeft, waiting);
    }
}

/// Ends a conversation that has been on hold for too long.
pub(super) fn close_expired_hold(batch: &mut EventBatch<'_>, conversation: &Conversation) {
    super::close::end(batch, conversation, Ending::HoldTimedOut, Author::System);
}
