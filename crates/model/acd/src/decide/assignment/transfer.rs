//! Transfers a conversation to another queue, where it keeps its age, or to a specific agent.
//!
//! Invariant: after every step, the conversation has exactly one owner or is in exactly one queue.
//! Remote agent requests are in `cross_cell`.

use types::ids::{AgentId, ChannelId, QueueId};
use types::routing_config::{QueueConfig, Residency};

use super::eligibility::Work;
use super::route::{check_routed, record_transfer};
use crate::agent::capacity::can_take;
use crate::agent::{Agent, Shift};
use crate::command::fingerprint::{hash_assign, hash_transfer};
use crate::command::refusal::Refusal;
use crate::command::reply::CommandResult;
use crate::command::{Actor, AgentTarget, Command, Transfer, TransferTarget};
use crate::conversation::transcript::ItemKind;
use crate::conversation::{Conversation, Exclusivity, Phase, Waiting};
use crate::cross_cell::ReservationOutcome;
use crate::decide::close::count_handled_on_hold;
use crate::decide::intake::{active_queue_rules, check_not_full, check_queue};
use crate::decide::wrap_up::{self, Exit};
use crate::decide::{
    RETRY_MS, author_of, cached_result, check_body, check_length, check_not_quarantined,
    check_ownership, clear_missed_offers, find, request, supervisor, wrong_state,
};
use crate::event::batch::EventBatch;
use crate::event::{CounterDelta, Event};
use crate::matching::routing_decisions::{
    Exclusion, RoutingAlternatives, RoutingDirective, RoutingMethod,
};
use crate::matching::{Match, OfferTarget};
use crate::state::State;
use crate::state::queue_stats::OfferOutcome;

/// Time in milliseconds that a conversation transferred to an available remote agent waits for the
/// reservation. This is the timeout of a remote agent request plus a margin.
const REMOTE_REQUEST_WAIT_MS: u64 = 5_000;

pub(crate) fn transfer(
    batch: &mut EventBatch<'_>,
    transfer: &Transfer,
) -> Result<CommandResult, Refusal> {
    let conversation = find(batch.state, transfer.conversation)?;
    let hash = hash_transfer(transfer);
    if let Some(done) = cached_result(conversation, &transfer.by, &transfer.request_id, hash)? {
        return Ok(done);
    }
    check_not_quarantined(conversation)?;
    check_may_transfer(batch, conversation, &transfer.by)?;
    let ordered = transfer_order(transfer)?;
    conversation.check_room_for_change()?;
    match (&transfer.note, &transfer.by) {
        (_, Actor::Supervisor { supervisor }) => {
            supervisor::add_reason_remark(batch, conversation, supervisor, &ordered.reason)
        }
        (Some(body), _) => {
            check_body(body)?;
            batch.try_push_remark(conversation, author_of(&transfer.by), body.clone(), None)?;
        }
        (None, _) => {}
    }
    match &transfer.target {
        TransferTarget::Queue(queue) => {
            record_transfer(batch, conversation, None);
            transfer_to_queue(
                batch,
                conversation,
                queue,
                Waiting::FOR_ANY_AGENT,
                RoutingMethod::ToQueue,
                ordered,
            )?;
        }
        TransferTarget::Agent(to) => match batch.state.consultation(conversation, &to.agent) {
            // The colleague may be unable to serve the call's own queue.
            Some(consultation) if consultation.queue != conversation.queue => {
                let prefer = Some(to.agent.clone());
                let waiting = Waiting { prefer, exclusivity: Exclusivity::PersonalQueue };
                transfer_to_queue(
                    batch,
                    conversation,
                    &consultation.queue,
                    waiting,
                    RoutingMethod::ToQueue,
                    ordered,
                )?;
            }
            _ => transfer_to_agent(batch, conversation, to, ordered)?,
        },
    }
    batch.count(conversation, CounterDelta::Transferred);
    let done = CommandResult::Nothing;
    batch.record_reply(request(conversation, &transfer.by, &transfer.request_id, hash), &done)?;
    Ok(done)
}

/// Builds the record of who made a transfer. For a supervisor, the transfer note is the reason.
fn transfer_order(transfer: &Transfer) -> Result<Box<RoutingDirective>, Refusal> {
    let to = match &transfer.target {
        TransferTarget::Queue(queue) => Some(queue.clone()),
        TransferTarget::Agent(_) => None,
    };
    let why = match (&transfer.by, &transfer.note) {
        (Actor::Supervisor { .. }, Some(body)) => {
            check_length("reason", body.bytes.len(), supervisor::SUPERVISOR_REASON_BYTES_MAX)?;
            String::from_utf8_lossy(&body.bytes)
        }
        _ => "".into(),
    };
    Ok(Box::new(RoutingDirective {
        by: author_of(&transfer.by),
        reason: why.into(),
        to,
        take_over: matches!(&transfer.target, TransferTarget::Agent(to) if to.take_over),
    }))
}

fn check_may_transfer(
    batch: &mut EventBatch<'_>,
    conversation: &Conversation,
    by: &Actor,
) -> Result<(), Refusal> {
    if conversation.phase.is_over() || conversation.phase == Phase::Bot {
        return Err(wrong_state(conversation));
    }
    check_routed(conversation)?;
    check_not_bound(conversation)?;
    match by {
        Actor::Agent { agent, .. } => {
            check_ownership(batch.state, conversation, by)?;
            clear_missed_offers(batch, agent);
            Ok(())
        }
        Actor::Supervisor { .. } => Ok(()),
        Actor::Customer => Err(Refusal::NotAllowed { actor: "customer", action: "transfer" }),
        Actor::Bot { .. } => Err(Refusal::NotAllowed { actor: "bot", action: "transfer" }),
    }
}

/// Refuses to give another agent a call that is for one agent only.
pub(crate) fn check_not_bound(conversation: &Conversation) -> Result<(), Refusal> {
    if conversation.is_bound_to_agent() {
        return Err(Refusal::NotAllowed {
            actor: "staff member",
            action: "give a consultation or an unstarted outgoing call to another agent",
        });
    }
    Ok(())
}

/// Ends the conversation's current offers or handling. The caller must set the next phase.
pub(crate) fn detach_from_agents(batch: &mut EventBatch<'_>, conversation: &Conversation) {
    batch.end_work(conversation);
    wrap_up::start_detached(batch, conversation, Exit::Other);
    match &conversation.phase {
        Phase::Offered(offered) => {
            batch.end_offers(conversation, offered, OfferOutcome::Rescinded);
        }
        Phase::Active(active) => batch.agent_done(conversation, &active.agent, true),
        Phase::OnHold(hold) => count_handled_on_hold(batch, conversation, hold, false),
        _ => {}
    }
}

/// Moves a conversation from its current agent or queue into `queue`, keeping its age.
pub(crate) fn transfer_to_queue(
    batch: &mut EventBatch<'_>,
    conversation: &Conversation,
    queue: &QueueId,
    waiting: Waiting,
    found: RoutingMethod,
    ordered: Box<RoutingDirective>,
) -> Result<(), Refusal> {
    let state = batch.state;
    let config = state
        .routing_config()
        .ok_or(Refusal::RoutingConfigBehind { version: 0, retry_after_ms: RETRY_MS })?;
    let is_waiting_there = conversation.is_waiting() && conversation.queue == *queue;
    let rules = if is_waiting_there {
        config.queues.get(queue).ok_or_else(|| Refusal::QueueNotFound { queue: queue.clone() })?
    } else {
        check_queue(state, config, queue, conversation.asynchronous)?
    };
    move_to_queue(batch, conversation, queue, rules, waiting);
    batch.record_decision(conversation, found, None, ordered);
    Ok(())
}

/// Like [`transfer_to_queue`], even if the queue is paused or full. Records no routing decision.
pub(crate) fn move_to_queue(
    batch: &mut EventBatch<'_>,
    conversation: &Conversation,
    queue: &QueueId,
    rules: &QueueConfig,
    waiting: Waiting,
) {
    let state = batch.state;
    let epoch = state.next_epoch(conversation);
    detach_from_agents(batch, conversation);
    batch.push_item(conversation, ItemKind::TransferredToQueue { queue: queue.clone() });
    batch.set_phase(conversation, Phase::Queued(waiting), epoch);
    batch.push(Event::QueueEntered {
        conversation: conversation.id,
        queue: queue.clone(),
        pinned: state.meta.config_version,
        priority: conversation.priority_in(rules),
        boost_ms: conversation.requested_boost_ms.min(rules.boost_max_ms),
        first: false,
        at: batch.now(),
    });
    batch.set_owner(conversation, None, epoch);
    batch.count_in(queue, conversation, CounterDelta::Entered);
}

/// Transfers a conversation to a specific agent: offers it immediately, or makes it wait for that
/// agent.
fn transfer_to_agent(
    batch: &mut EventBatch<'_>,
    conversation: &Conversation,
    to: &AgentTarget,
    ordered: Box<RoutingDirective>,
) -> Result<(), Refusal> {
    let name = &to.agent;
    record_transfer(batch, conversation, Some(name));
    let item = ItemKind::TransferredToAgent { agent: name.clone() };
    let epoch = batch.state.next_epoch(conversation);
    match route_to_named_agent(batch, conversation, to)? {
        DirectRouting::Offer { units } => {
            let found = direct_match(batch, name, units, RoutingMethod::Named, ordered)?;
            detach_from_agents(batch, conversation);
            batch.push_item(conversation, item);
            batch.set_owner(conversation, None, epoch);
            batch.offer(conversation, epoch, found);
        }
        DirectRouting::Wait(held) => {
            check_queue_has_room(batch, conversation)?;
            detach_from_agents(batch, conversation);
            batch.push_item(conversation, item);
            wait_for_agent(batch, conversation, name, held);
            batch.set_owner(conversation, None, epoch);
            batch.record_decision(
                conversation,
                RoutingMethod::ToPersonalQueue,
                Some(name.clone()),
                ordered,
            );
        }
    }
    Ok(())
}

/// How a conversation reaches the agent named in a transfer or assignment.
pub(crate) enum DirectRouting {
    /// The agent gets an offer immediately.
    Offer {
        /// The capacity units that the offer reserves.
        units: u32,
    },
    /// The conversation waits for the agent.
    Wait(Exclusivity),
}

/// Decides whether a named agent gets an offer immediately or the conversation waits for them.
///
/// A remote agent is reached through a remote agent request. Their cell has already reported free
/// capacity. If that is no longer true, any agent may get the conversation.
///
/// # Errors
/// Returns a refusal if the agent cannot take the conversation, and waiting was not requested or
/// would not help.
pub(crate) fn route_to_named_agent(
    batch: &EventBatch<'_>,
    conversation: &Conversation,
    to: &AgentTarget,
) -> Result<DirectRouting, Refusal> {
    let state = batch.state;
    // Conversations never wait for an agent whose shift has ended.
    let is_off_shift = state.agents.get(&to.agent).is_some_and(|agent| agent.shift != Shift::On);
    let free = supervisor::check_not_paused(state, conversation, to)
        .and_then(|()| check_target(batch, conversation, to));
    let held = match free {
        Ok(_) if to.is_remote(state.meta.cell) && !to.wait => {
            Exclusivity::For { since: batch.now(), ms: REMOTE_REQUEST_WAIT_MS }
        }
        Ok(_) if to.is_remote(state.meta.cell) => Exclusivity::PersonalQueue,
        Ok(units) => return Ok(DirectRouting::Offer { units }),
        Err(refusal) if to.wait && can_wait(&refusal) && !is_off_shift => {
            Exclusivity::PersonalQueue
        }
        Err(refusal) => return Err(refusal),
    };
    check_can_ever_take(batch, conversation, &to.agent)?;
    Ok(DirectRouting::Wait(held))
}

/// Returns how a new conversation waits for the agent that its `Open` names.
///
/// It waits in the agent's personal queue. If they are signed out or have too little of their shift
/// left, any agent may take it, as if they had left afterward. A remote agent's cell reports that
/// in its reply to the remote agent request.
///
/// # Errors
/// Returns a refusal if the agent is unknown or could never take the conversation.
pub(crate) fn initial_wait_for_agent(
    batch: &EventBatch<'_>,
    conversation: &Conversation,
    to: &AgentTarget,
) -> Result<Waiting, Refusal> {
    let (state, queue) = (batch.state, &conversation.queue);
    let agent = find_agent(state, &to.agent)?;
    state.check_admitted(agent, state.work_of(conversation))?;
    if !state.is_skilled_for(&agent.profile, queue) {
        return Err(Refusal::AgentNotSkilled { agent: agent.name.clone(), queue: queue.clone() });
    }
    check_can_ever_take(batch, conversation, &agent.name)?;
    let is_working = agent.session.is_some() && agent.shift == Shift::On;
    // An agent who places a call picks it, which they may do until their shift is over.
    let is_placing = conversation.outgoing_call && !conversation.synthetic && !agent.is_off_shift();
    let exclusivity = if is_working || to.is_remote(state.meta.cell) {
        Exclusivity::PersonalQueue
    } else if conversation.outgoing_call {
        state.check_signed_in(agent, state.work_of(conversation))?;
        if !is_placing {
            return Err(Refusal::AgentNotReady { agent: agent.name.clone() });
        }
        Exclusivity::PersonalQueue
    } else {
        Exclusivity::No
    };
    Ok(Waiting { prefer: Some(agent.name.clone()), exclusivity })
}

/// Queues a conversation exclusively for one agent and raises its owner epoch, which fences out the
/// previous owner.
pub(crate) fn wait_for_agent(
    batch: &mut EventBatch<'_>,
    conversation: &Conversation,
    name: &AgentId,
    exclusivity: Exclusivity,
) {
    // A request that waits in the agent's cell would keep a pick from being answered at once.
    if exclusivity != Exclusivity::PersonalQueue
        && conversation.exclusive_agent() == Some(name)
        && let Some(offer) = batch.state.queued_remote_request(conversation)
    {
        batch.push(Event::RemoteRequestEnded { offer, outcome: ReservationOutcome::Released });
    }
    let waiting = Waiting { prefer: Some(name.clone()), exclusivity };
    let epoch = batch.state.next_epoch(conversation);
    batch.set_phase(conversation, Phase::Queued(waiting), epoch);
}

/// Builds the match that offers a conversation to a named agent.
pub(crate) fn direct_match(
    batch: &EventBatch<'_>,
    name: &AgentId,
    units: u32,
    method: RoutingMethod,
    ordered: Box<RoutingDirective>,
) -> Result<Match, Refusal> {
    let session = batch.state.agents.get(name).and_then(|agent| agent.session);
    let session = session.ok_or_else(|| Refusal::AgentNotLoggedIn { agent: name.clone() })?;
    Ok(Match {
        target: OfferTarget { agent: name.clone(), session, units },
        simultaneous: Vec::new(),
        method,
        alternatives: RoutingAlternatives::single_candidate(),
        directive: Some(ordered),
        remote_request: None,
        selection: None,
    })
}

/// Refuses a conversation that the agent could not take even with no other work.
fn check_can_ever_take(
    batch: &EventBatch<'_>,
    conversation: &Conversation,
    name: &AgentId,
) -> Result<(), Refusal> {
    let channel = batch.state.channel(&conversation.channel);
    let ever = batch
        .pending_agent(name)
        .is_some_and(|agent| agent.profile.takes_channel(&conversation.channel, channel));
    if ever {
        Ok(())
    } else {
        Err(crate::decide::handling::no_free_units_refusal(
            batch.state,
            name,
            &conversation.channel,
        ))
    }
}

/// Refuses if a live chat would enter a full queue. An agent's personal queue counts toward
/// the queue's limit, except for a call, whose caller is already on the line.
fn check_queue_has_room(
    batch: &EventBatch<'_>,
    conversation: &Conversation,
) -> Result<(), Refusal> {
    let rules = active_queue_rules(batch.state, &conversation.queue)?;
    if conversation.is_waiting() || conversation.asynchronous || conversation.is_call() {
        return Ok(());
    }
    check_not_full(batch.state, &conversation.queue, rules)
}

/// Returns true if the refusal is temporary, so that waiting for the agent may help. An unknown or
/// ineligible agent is always refused.
fn can_wait(refusal: &Refusal) -> bool {
    matches!(
        refusal,
        Refusal::AgentAtCapacity { .. }
            | Refusal::ContractFull { .. }
            | Refusal::AgentNotReady { .. }
            | Refusal::AgentUnreachable { .. }
            | Refusal::QueuePaused { .. }
    )
}

/// Checks that the target agent may serve the conversation. The agent must exist, not already have
/// it, be admitted and, if local, be logged in. They also need the required skills,
/// unless they are taking it over.
pub(crate) fn check_may_serve(
    state: &State,
    conversation: &Conversation,
    to: &AgentTarget,
) -> Result<(), Refusal> {
    let name = &to.agent;
    let agent = find_agent(state, name)?;
    let holds = match &conversation.phase {
        Phase::Offered(offered) => offered.to_agent(name).is_some(),
        phase => phase.owner() == Some(name),
    };
    if holds {
        return Err(Refusal::NotAllowed {
            actor: "transfer",
            action: "target the agent who already has the conversation",
        });
    }
    let work = state.work_of(conversation);
    // A remote agent's own cell has checked the rest. A supervisor may have reassigned them there.
    if to.is_remote(state.meta.cell) {
        state.check_admitted(agent, work)
    } else if to.take_over {
        state.check_signed_in(agent, work)
    } else {
        state.check_qualified(agent, work)
    }
}

pub(crate) fn find_agent<'s>(state: &'s State, name: &AgentId) -> Result<&'s Agent, Refusal> {
    let agent = state.agents.get(name).filter(|agent| !agent.retired);
    agent.map(|agent| &**agent).ok_or_else(|| Refusal::AgentNotFound { agent: name.clone() })
}

/// Returns the capacity units that the conversation needs from the target agent, or the reason for
/// refusing the transfer. Returns 0 for a remote agent, whose capacity is unknown here.
fn check_target(
    batch: &EventBatch<'_>,
    conversation: &Conversation,
    to: &AgentTarget,
) -> Result<u32, Refusal> {
    let state = batch.state;
    check_may_serve(state, conversation, to)?;
    if to.is_remote(state.meta.cell) {
        return Ok(0);
    }
    let (agent, work) = (find_agent(state, &to.agent)?, state.work_of(conversation));
    let load = state.load_of(&agent.name);
    let only_contract_is_full =
        can_take(state, agent, &load, work.channel) == Err(Exclusion::Contract);
    // The previous agent's wrap-up would keep counting toward the contract.
    let frees_previous = wrap_up::owed(batch, conversation, Exit::Other).is_none();
    if only_contract_is_full && frees_previous && state.shares_contract_with(agent, conversation) {
        return Ok(state.channel(work.channel).cost);
    }
    if to.take_over {
        state.check_can_take_over(agent, work, conversation.is_behind_live_chats())
    } else {
        state.check_can_take(agent, &load, work)
    }
}

impl State {
    /// Returns true if the request ID of this transfer or assignment was already processed, even
    /// with a different payload.
    pub fn is_request_processed(&self, command: &Command) -> bool {
        let (id, by, request_id, hash) = match command {
            Command::Transfer(action) => {
                let by = action.by.clone();
                (action.conversation, by, &action.request_id, hash_transfer(action))
            }
            Command::Assign(action) => {
                let supervisor = action.supervisor.clone();
                let by = Actor::Supervisor { supervisor };
                (action.conversation, by, &action.request_id, hash_assign(action))
            }
            _ => return false,
        };
        let found = find(self, id);
        found.is_ok_and(|found| !matches!(cached_result(found, &by, request_id, hash), Ok(None)))
    }

    /// Returns true if this transfer was already applied, with the same request ID and payload.
    pub fn is_transfer_applied(&self, transfer: &Transfer) -> bool {
        let (by, id, hash) = (&transfer.by, &transfer.request_id, hash_transfer(transfer));
        let found = find(self, transfer.conversation);
        found.is_ok_and(|found| matches!(cached_result(found, by, id, hash), Ok(Some(_))))
    }

    /// Returns the capacity units that a local agent would use for a conversation of `queue` on
    /// `channel`.
    ///
    /// # Errors
    /// Returns the reason why the agent cannot take the conversation.
    pub fn units_available_for(
        &self,
        name: &AgentId,
        queue: &QueueId,
        channel: &ChannelId,
    ) -> Result<u32, Refusal> {
        let agent = find_agent(self, name)?;
        let work = Work { queue, channel, residency: Residency::ANYWHERE };
        self.check_can_take(agent, &self.load_of(name), work)
    }

    /// Checks whether another cell may transfer a conversation to an agent of this cell.
    ///
    /// # Errors
    /// Returns a refusal if the agent cannot take the conversation, and waiting was not requested
    /// or would not help.
    pub fn check_may_transfer_to(
        &self,
        to: &AgentTarget,
        queue: &QueueId,
        channel: &ChannelId,
        is_deferred: bool,
    ) -> Result<(), Refusal> {
        if to.take_over {
            let work = Work { queue, channel, residency: Residency::ANYWHERE };
            let agent = find_agent(self, &to.agent)?;
            return self.check_can_take_over(agent, work, is_deferred).map(drop);
        }
        match self.units_available_for(&to.agent, queue, channel) {
            Err(refusal) if !to.wait || !can_wait(&refusal) => Err(refusal),
            _ => Ok(()),
        }
    }
}
