//! Agent leases: moves an agent between alive, suspect, lost and gone, and requeues or holds their
//! work.
//!
//! Invariant: leases only affect liveness. Safety comes from the owner epoch, which fences every
//! action. Heartbeats are received by the `actors` crate.

use std::collections::BTreeSet;

use mutants::{Mutant, planted};

use super::own::{awaits_customer, put_on_hold, take_up, units_beside};
use super::{find, offer};
use crate::cell::across::SlotEnd;
use crate::cell::agent::Shift;
use crate::cell::capacity::{Load, can_take};
use crate::cell::command::{Lease, LeaseState, SetShift};
use crate::cell::conversation::{Active, Conversation, Ending, Held, OnHold, Phase, Waiting};
use crate::cell::draft::Draft;
use crate::cell::event::{Event, Warning};
use crate::cell::floor::OfferOutcome;
use crate::cell::matching::is_passed;
use crate::cell::refusal::Refusal;
use crate::cell::reply::Done;
use crate::cell::state::State;
use crate::cell::transcript::{Author, HoldReason, RequeueReason};
use crate::cell::version::RETURNS_SINCE;
use crate::ids::{AgentId, Body, CellTime, ConversationId, LogIndex};
use crate::plan::OnAgentLost;

/// Minimum number of heartbeat intervals that a new leader waits before it expires any lease.
const HEARTBEATS_MIN: u64 = 3;
/// Time in milliseconds after which an agent becomes suspect if the leader cannot reach their edge.
/// It is short so that open offers move to other agents quickly, but long enough for one heartbeat
/// to arrive through another edge.
const FAULT_SUSPECT_MS: u64 = 6_000;

impl State {
    /// Returns each conversation with an open offer once. There are at most as many as there are
    /// open offers.
    pub(super) fn all_offered(&self) -> impl Iterator<Item = &Conversation> {
        let indexes: BTreeSet<_> = self.derived.offers.values().collect();
        let found = indexes.into_iter();
        found.filter_map(|index| self.conversations.get(index).map(|found| &**found))
    }

    /// Returns how long, in milliseconds, an agent may be silent before the leader proposes
    /// `Suspect`. `our_fault` means that the agent's edge is unreachable.
    pub fn suspect_silence_ms(&self, our_fault: bool) -> u64 {
        let usual = self.plan().map_or(15_000, |plan| plan.policy.suspect_ms);
        if our_fault {
            usual.min(FAULT_SUSPECT_MS)
        } else {
            usual
        }
    }

    /// Returns how long, in milliseconds, an agent may be silent before the leader proposes `Lost`.
    pub fn lost_silence_ms(&self, name: &AgentId, our_fault: bool) -> u64 {
        self.lost_for_ms(self.lost_after_ms(name), our_fault)
    }

    /// Returns true if the agent is lost and, assuming their edge is unreachable, the
    /// `on_agent_lost` policy is due for any of their conversations.
    pub fn is_lost_work_due(&self, name: &AgentId, now: CellTime) -> bool {
        let lost = self.agent(name);
        lost.filter(|agent| agent.lease == LeaseState::Lost)
            .is_some_and(|agent| {
                !self
                    .lost_work(name, (agent.silent_since, now), true)
                    .is_empty()
            })
    }

    /// Returns the lost timeout `usual_ms`, or the site-down timeout if `our_fault` is set and that
    /// is shorter.
    fn lost_for_ms(&self, usual_ms: u64, our_fault: bool) -> u64 {
        let policy = self.plan().map(|plan| &plan.policy);
        match policy {
            Some(policy) if our_fault => usual_ms.min(policy.lost_site_down_ms),
            _ => usual_ms,
        }
    }

    /// Returns the agent's conversations whose lost timeout has expired.
    ///
    /// These are active conversations and, if the agent's site is down, conversations on hold whose
    /// customer awaits a reply. In other cases, the deadline index handles the timeout of
    /// conversations on hold.
    fn lost_work(
        &self,
        name: &AgentId,
        (silent_since, now): (CellTime, CellTime),
        our_fault: bool,
    ) -> Vec<&Conversation> {
        let owned = self.own_work(name);
        let found = owned.filter_map(|index| self.conversations.get(index));
        let mut work: Vec<&Conversation> = found.map(|found| &**found).collect();
        work.retain(|conversation| {
            let is_left = match &conversation.phase {
                Phase::Active(active) => !active.lost_handled,
                Phase::OnHold(_) => {
                    our_fault
                        && conversation.quarantined.is_none()
                        && self.is_passed_on(conversation)
                }
                _ => false,
            };
            let usual_ms = self
                .rules(conversation)
                .map_or(0, |rules| rules.timers.agent_lost_ms);
            let lost_ms = self.lost_for_ms(usual_ms, our_fault);
            let due = self.meta.leader.renewed(silent_since, lost_ms);
            is_left && due <= now
        });
        work
    }

    /// Returns true if a conversation on hold should be requeued when its agent is lost: the
    /// customer awaits a reply and the queue's policy is `Requeue`.
    fn is_passed_on(&self, conversation: &Conversation) -> bool {
        let rules = self.rules(conversation);
        let policy = rules.map_or(OnAgentLost::Requeue, |rules| rules.on_agent_lost);
        policy == OnAgentLost::Requeue && conversation.is_owed_an_answer()
    }

    /// Returns the conversations that an agent has through a session in this cell.
    ///
    /// Conversations that they have as a remote agent are excluded. Another cell's leader receives
    /// those heartbeats, so a stale local session must not affect them.
    fn own_work(&self, name: &AgentId) -> impl Iterator<Item = &LogIndex> {
        let index = self.derived.agents.get(name).into_iter();
        let has = index.flat_map(|index| index.conversations.iter());
        has.filter(|index| self.guest(**index).is_none())
    }

    fn active_of(&self, name: &AgentId) -> Vec<(&Conversation, &Active)> {
        let owned = self.own_work(name);
        let found = owned.filter_map(|index| self.conversations.get(index));
        found
            .filter_map(|conversation| match &conversation.phase {
                Phase::Active(active) => Some((&**conversation, active)),
                _ => None,
            })
            .collect()
    }
}

pub(super) fn lease(draft: &mut Draft<'_>, lease: &Lease) -> Result<Done, Refusal> {
    let name = &lease.agent;
    let Some(agent) = draft.agent_now(name) else {
        return Ok(Done::Nothing);
    };
    // A second `Lost` report means that the agent's edge has since become unreachable, so the
    // shorter site-down timeout now applies.
    let sooner = lease.state == LeaseState::Lost && lease.our_fault;
    if agent.session != Some(lease.session) || (agent.lease == lease.state && !sooner) {
        return Ok(Done::Nothing);
    }
    if lease.state != LeaseState::Alive {
        check_heard_long_enough(draft)?;
    }
    match lease.state {
        LeaseState::Alive => come_back(draft, name),
        LeaseState::Suspect if agent.lease == LeaseState::Lost => {}
        LeaseState::Suspect => suspect(draft, name, lease.our_fault),
        LeaseState::Lost if agent.lease == LeaseState::Lost => lose_work(draft, name, true),
        LeaseState::Lost => lose(draft, name, lease.our_fault),
        LeaseState::Gone => leave(draft, name),
    }
    Ok(Done::Nothing)
}

fn check_heard_long_enough(draft: &Draft<'_>) -> Result<(), Refusal> {
    let leader = &draft.state.meta.leader;
    let heartbeat_ms = draft
        .state
        .plan()
        .map_or(5_000, |plan| plan.policy.heartbeat_ms);
    let earliest = leader
        .started_at
        .plus_ms(heartbeat_ms.saturating_mul(HEARTBEATS_MIN));
    let retry_after_ms = earliest.since_ms(draft.now());
    if leader.starts > 0 && retry_after_ms > 0 {
        Err(Refusal::LeaseTooEarly { retry_after_ms })
    } else {
        Ok(())
    }
}

fn conversations_of(draft: &Draft<'_>, name: &AgentId) -> Vec<ConversationId> {
    let cell = draft.state.meta.cell;
    let owned = draft.state.own_work(name);
    owned
        .map(|index| ConversationId {
            cell,
            index: *index,
        })
        .collect()
}

/// Rescinds all open offers to the given agents.
pub(super) fn rescind_offers(draft: &mut Draft<'_>, names: &[&AgentId]) {
    let state = draft.state;
    let named = names.iter();
    let of_all: BTreeSet<ConversationId> = named
        .flat_map(|name| conversations_of(draft, name))
        .collect();
    for conversation in of_all.into_iter().filter_map(|id| find(state, id).ok()) {
        if let Phase::Offered(offered) = &conversation.phase {
            offer::rescind(draft, conversation, offered, names);
        }
    }
}

/// Selects which conversations stop waiting for a specific agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LetGo {
    /// Only conversations that wait for the agent for a limited time.
    HeldForAWhile,
    /// All conversations that wait for the agent, including their personal queue.
    All,
}

/// Makes conversations that wait exclusively for this agent available to all agents.
pub(super) fn let_go(draft: &mut Draft<'_>, name: &AgentId, which: LetGo) {
    let_go_where(draft, name, |conversation| {
        let held_for_a_while = matches!(
            &conversation.phase,
            Phase::Queued(waiting) if matches!(waiting.held, Held::For { .. })
        );
        which == LetGo::All || held_for_a_while
    });
}

/// Makes conversations that wait exclusively for this agent available to all agents, if `wanted`
/// returns true for them.
pub(super) fn let_go_where(
    draft: &mut Draft<'_>,
    name: &AgentId,
    wanted: impl Fn(&Conversation) -> bool,
) {
    let state = draft.state;
    let waiting = state
        .derived
        .agents
        .get(name)
        .into_iter()
        .flat_map(|index| index.own_line.iter());
    let cell = state.meta.cell;
    let waiting: Vec<ConversationId> = waiting
        .map(|key| ConversationId {
            cell,
            index: key.index,
        })
        .collect();
    for conversation in waiting.into_iter().filter_map(|id| find(state, id).ok()) {
        let Phase::Queued(waiting) = &conversation.phase else {
            continue;
        };
        if wanted(conversation) {
            draft.back_to_line(conversation, waiting.prefer.clone());
        }
    }
}

fn set_lease(draft: &mut Draft<'_>, name: &AgentId, state: LeaseState, our_fault: bool) {
    let now = draft.now();
    // The leader waited for the shortest timeout that applies to this agent. Some queues may have
    // longer ones.
    let silent_ms = match state {
        LeaseState::Alive | LeaseState::Gone => 0,
        LeaseState::Suspect => draft.state.suspect_silence_ms(our_fault),
        LeaseState::Lost => draft.state.lost_silence_ms(name, our_fault),
    };
    let since = CellTime(now.0.saturating_sub(silent_ms));
    if let Some(agent) = draft.agent(name) {
        agent.silent_since = if agent.lease == LeaseState::Alive || state == LeaseState::Alive {
            since
        } else {
            agent.silent_since.min(since)
        };
        agent.lease = state;
        agent.lease_since = now;
    }
}

/// Marks an agent as suspect. They get no new offers, and their open offers are rescinded
/// immediately.
fn suspect(draft: &mut Draft<'_>, name: &AgentId, our_fault: bool) {
    set_lease(draft, name, LeaseState::Suspect, our_fault);
    rescind_offers(draft, &[name]);
    let_go(draft, name, LetGo::HeldForAWhile);
    if planted(Mutant::SlotFreedBySilence) {
        let (state, end) = (draft.state, SlotEnd::Released);
        for offer in state.slots_of(name) {
            draft.push(Event::SlotFreed { offer, end });
        }
    }
}

/// Marks an agent as lost. Each conversation's `on_agent_lost` policy applies once its queue's
/// timeout, or the site-down timeout, has expired.
fn lose(draft: &mut Draft<'_>, name: &AgentId, our_fault: bool) {
    set_lease(draft, name, LeaseState::Lost, our_fault);
    rescind_offers(draft, &[name]);
    let_go(draft, name, LetGo::All);
    lose_work(draft, name, our_fault);
}

fn lose_work(draft: &mut Draft<'_>, name: &AgentId, our_fault: bool) {
    let state = draft.state;
    let agent = draft.agent_now(name);
    let silent_since = agent.map_or(draft.now(), |agent| agent.silent_since);
    for conversation in state.lost_work(name, (silent_since, draft.now()), our_fault) {
        match &conversation.phase {
            Phase::Active(active) => owner_lost(draft, conversation, active),
            Phase::OnHold(hold) => holder_lost(draft, conversation, hold),
            _ => {}
        }
    }
}

/// Applies the queue's `on_agent_lost` policy to an active conversation.
pub(super) fn owner_lost(draft: &mut Draft<'_>, conversation: &Conversation, active: &Active) {
    let policy = draft
        .state
        .rules(conversation)
        .map_or(OnAgentLost::Requeue, |rules| rules.on_agent_lost);
    match policy {
        OnAgentLost::Hold => put_on_hold(draft, conversation, active, HoldReason::AgentLost),
        OnAgentLost::Requeue => {
            let waiting = Waiting {
                prefer: Some(active.agent.clone()),
                held: Held::No,
            };
            draft.requeue(conversation, RequeueReason::AgentLost, waiting);
        }
        OnAgentLost::Notify => draft.push(Event::Warned {
            conversation: conversation.id,
            agent: active.agent.clone(),
            warning: Warning::OwnerLost,
        }),
    }
}

/// Requeues a conversation on hold whose agent is lost, if the customer awaits a reply and the
/// queue's policy is `Requeue`.
pub(super) fn holder_lost(draft: &mut Draft<'_>, conversation: &Conversation, hold: &OnHold) {
    if draft.state.is_passed_on(conversation) {
        let waiting = Waiting {
            prefer: Some(hold.agent.clone()),
            held: Held::No,
        };
        draft.requeue(conversation, RequeueReason::AgentLost, waiting);
    }
}

/// Marks an agent as alive again, and resumes the conversations that were held for them as far as
/// their capacity allows.
pub(super) fn come_back(draft: &mut Draft<'_>, name: &AgentId) {
    let lease = draft
        .agent_now(name)
        .map_or(LeaseState::Gone, |agent| agent.lease);
    if lease == LeaseState::Alive {
        return;
    }
    set_lease(draft, name, LeaseState::Alive, false);
    let state = draft.state;
    let mut load = draft.load(name);
    for conversation in conversations_of(draft, name)
        .into_iter()
        .filter_map(|id| find(state, id).ok())
    {
        if let Phase::OnHold(hold) = &conversation.phase
            && hold.reason == HoldReason::AgentLost
        {
            take_up_or_requeue(draft, conversation, hold, &mut load);
        }
    }
    have_back(draft, name, load);
}

/// Returns true if a conversation is being offered to other agents only because this agent, its
/// previous owner, was unreachable.
fn is_missed_by(state: &State, conversation: &Conversation, name: &AgentId) -> bool {
    let Phase::Offered(offered) = &conversation.phase else {
        return false;
    };
    let since = conversation.returned_at;
    let had = offered.prefer.as_ref() == Some(name) && since > CellTime(0);
    let mut receipts = conversation.receipts.iter();
    // If the agent has been offered it since, they had their chance and may have declined.
    let asked = receipts.any(|one| one.at > since && one.chosen.as_ref() == Some(name));
    // Ignore routing decisions that selected no agent, because they do not explain the current
    // offer.
    let mut newest_first = conversation.receipts.iter().rev();
    let last = newest_first.find(|one| one.chosen.is_some());
    let by_person = last.is_some_and(|last| last.found.is_by_name());
    // A newer routing configuration may no longer allow the agent's site to serve this customer.
    let agent = state.agents.get(name);
    let may_serve = agent.is_some_and(|one| state.may_serve_at(&one.profile.site, conversation));
    had && !asked
        && !by_person
        && (may_serve || !state.is_since(RETURNS_SINCE))
        && !is_passed(conversation, name)
        && !state.is_paused(&conversation.queue)
}

/// Returns an agent's former conversations to them if those are only offered to other agents and
/// not yet accepted. Rescinds the offers, as far as the agent's capacity allows.
fn have_back(draft: &mut Draft<'_>, name: &AgentId, mut load: Load) {
    let Some(agent) = draft.agent_now(name).cloned() else {
        return;
    };
    let state = draft.state;
    for conversation in state.all_offered() {
        let Phase::Offered(offered) = &conversation.phase else {
            continue;
        };
        if !is_missed_by(state, conversation, name) {
            continue;
        }
        if let Ok(units) = can_take(state, &agent, &load, &conversation.channel) {
            load.take(&conversation.channel, units);
            draft.end_offers(conversation, offered, OfferOutcome::Rescinded);
            let waiting = draft.waiting_for(conversation, name);
            draft.phase(
                conversation,
                Phase::Queued(waiting),
                conversation.owner_epoch,
            );
        }
    }
}

/// Resumes a conversation on hold if the agent has capacity for it, and requeues it otherwise.
/// `load` includes the conversations already resumed in this step.
fn take_up_or_requeue(
    draft: &mut Draft<'_>,
    conversation: &Conversation,
    hold: &OnHold,
    load: &mut Load,
) {
    if let Ok(units) = units_beside(draft, conversation, hold, load) {
        take_up(draft, conversation, hold, units);
        load.take(&conversation.channel, units);
    } else {
        let waiting = draft.waiting_for(conversation, &hold.agent);
        draft.requeue(conversation, RequeueReason::AgentBusy, waiting);
    }
}

/// Updates an agent's shift state. When the shift is ending, conversations stop waiting for this
/// agent. When it is over, the agent's work is requeued, and each active conversation gets a remark
/// that explains why.
pub(super) fn shift(draft: &mut Draft<'_>, set: &SetShift) -> Done {
    let name = &set.agent;
    let known = draft.agent_now(name);
    if known.is_none_or(|agent| agent.shift == set.shift && agent.too_long == set.too_long) {
        return Done::Nothing;
    }
    if set.shift == Shift::Ending {
        let_go(draft, name, LetGo::All);
    }
    if set.shift == Shift::Over {
        let state = draft.state;
        for (conversation, _) in state.active_of(name) {
            say_off_shift(draft, conversation, name);
        }
        hand_over(draft, name);
    }
    if let Some(agent) = draft.agent(name) {
        agent.shift = set.shift;
        agent.too_long.clone_from(&set.too_long);
    }
    Done::Nothing
}

/// Adds a remark that tells the next agent that the previous agent's shift ended.
pub(super) fn say_off_shift(draft: &mut Draft<'_>, conversation: &Conversation, name: &AgentId) {
    let said = format!("handed over: the shift of {name} is over");
    draft.remark(conversation, Author::Machine, Body::clear(&said));
}

/// Ends an agent's session and hands over their work.
pub(super) fn leave(draft: &mut Draft<'_>, name: &AgentId) {
    hand_over(draft, name);
    let now = draft.now();
    if let Some(agent) = draft.agent(name) {
        agent.session = None;
        agent.moved = None;
        agent.devices.clear();
        agent.next = None;
        if let Some(set_by) = &mut agent.set_by {
            set_by.next = None;
        }
        agent.channels.clear();
        agent.lease = LeaseState::Gone;
        agent.lease_since = now;
        agent.silent_since = now;
    }
}

/// Rescinds an agent's offers, releases the conversations that wait for them, and requeues their
/// work.
fn hand_over(draft: &mut Draft<'_>, name: &AgentId) {
    rescind_offers(draft, &[name]);
    let_go(draft, name, LetGo::All);
    let state = draft.state;
    for conversation in conversations_of(draft, name)
        .into_iter()
        .filter_map(|id| find(state, id).ok())
    {
        match &conversation.phase {
            Phase::Active(_) => {
                let waiting = Waiting {
                    prefer: None,
                    held: Held::No,
                };
                draft.requeue(conversation, RequeueReason::AgentLeft, waiting);
            }
            Phase::OnHold(hold) => pass_on_held(draft, conversation, hold),
            Phase::WrapUp(_) => super::own::end_wrap_up(draft, conversation),
            _ => {}
        }
    }
}

/// Requeues a conversation on hold whose agent has left. It stays on hold if it is waiting for the
/// customer's reply, unless it was held because the agent was lost.
pub(super) fn pass_on_held(draft: &mut Draft<'_>, conversation: &Conversation, hold: &OnHold) {
    if hold.reason == HoldReason::AgentLost || !awaits_customer(draft, conversation) {
        let waiting = Waiting {
            prefer: Some(hold.agent.clone()),
            held: Held::No,
        };
        draft.requeue(conversation, RequeueReason::AgentLeft, waiting);
    }
}

/// Ends a conversation that has been on hold for too long.
pub(super) fn hold_over(draft: &mut Draft<'_>, conversation: &Conversation) {
    super::close::end(draft, conversation, Ending::HoldOver, Author::Machine);
}
