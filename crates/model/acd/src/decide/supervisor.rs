//! Supervisor actions: requeuing a conversation, assigning it to an agent, and pausing or resuming
//! a queue.
//!
//! Invariants: a conversation keeps its age and queue position, and ends up with exactly one owner
//! or in exactly one queue. Each action records the supervisor and their reason. See also
//! `transfer`, `close`, `agent` for status changes, and `handling` for release from quarantine.

use types::ids::{AgentId, Body, QueueId, RequestId, StaffId};

use super::assignment::route::{check_routed, record_transfer};
use super::assignment::transfer::{
    DirectRouting, check_may_serve, check_not_bound, detach_from_agents, direct_match,
    move_to_queue, route_to_named_agent, wait_for_agent,
};
use super::intake::active_queue_rules;
use super::wrap_up::{self, Exit};
use super::{cached_result, check_length, check_not_quarantined, find, request, wrong_state};
use crate::command::fingerprint::{Fingerprint, hash_assign};
use crate::command::idempotency::{Principal, find_reply};
use crate::command::refusal::Refusal;
use crate::command::reply::CommandResult;
use crate::command::{Actor, AgentTarget, Assign, QueueAction, Requeue};
use crate::conversation::transcript::{Author, ItemKind, RequeueReason};
use crate::conversation::{Conversation, Exclusivity, Phase, SkippedAgent, Waiting};
use crate::event::batch::{EventBatch, IdempotentRequest};
use crate::event::{Event, IdempotencyScope};
use crate::matching::routing_decisions::{RoutingDirective, RoutingMethod};
use crate::state::State;
use crate::state::queue_stats::{OfferOutcome, QueueOverride, QueueRecord};

/// Maximum length in bytes of a supervisor's reason.
pub(super) const SUPERVISOR_REASON_BYTES_MAX: usize = types::ids::REASON_BYTES_MAX;

/// Builds the record of a supervisor's action for the routing decision.
pub(super) fn supervisor_order(
    supervisor: &StaffId,
    why: &str,
    to: Option<&QueueId>,
) -> Box<RoutingDirective> {
    Box::new(RoutingDirective {
        by: Author::Supervisor(supervisor.clone()),
        reason: why.into(),
        to: to.cloned(),
        take_over: false,
    })
}

/// Adds a supervisor's reason as an internal note for the next agent. If the conversation has
/// reached its size limit, the note is skipped and only the routing decision records the reason.
pub(super) fn add_reason_remark(
    batch: &mut EventBatch<'_>,
    conversation: &Conversation,
    supervisor: &StaffId,
    why: &str,
) {
    if !why.is_empty() {
        let body = Body::plaintext(why);
        batch.push_remark(conversation, Author::Supervisor(supervisor.clone()), body);
    }
}

pub(super) fn requeue(
    batch: &mut EventBatch<'_>,
    action: &Requeue,
) -> Result<CommandResult, Refusal> {
    let conversation = find(batch.state, action.conversation)?;
    let hash = Fingerprint::new("requeue").text(&action.reason).hash();
    let actor = Actor::Supervisor { supervisor: action.supervisor.clone() };
    if let Some(done) = cached_result(conversation, &actor, &action.request_id, hash)? {
        return Ok(done);
    }
    check_not_quarantined(conversation)?;
    check_length("reason", action.reason.len(), SUPERVISOR_REASON_BYTES_MAX)?;
    check_has_agent(conversation)?;
    check_routed(conversation)?;
    conversation.check_room_for_change()?;
    add_reason_remark(batch, conversation, &action.supervisor, &action.reason);
    return_to_queue(batch, conversation)?;
    let ordered = supervisor_order(&action.supervisor, &action.reason, None);
    batch.record_decision(conversation, RoutingMethod::Requeued, None, ordered);
    let done = CommandResult::Nothing;
    batch.record_reply(request(conversation, &actor, &action.request_id, hash), &done)?;
    Ok(done)
}

/// Refuses to requeue a conversation unless it is owned by, offered to or waiting for a specific
/// agent.
fn check_has_agent(conversation: &Conversation) -> Result<(), Refusal> {
    match &conversation.phase {
        Phase::Queued(waiting) if waiting.prefer.is_some() => Ok(()),
        Phase::Offered(_) | Phase::Active(_) | Phase::OnHold(_) => Ok(()),
        _ => Err(wrong_state(conversation)),
    }
}

/// Takes a conversation away from its agents and makes it available to the whole queue.
///
/// Agents who owned it or had an offer are excluded for as long as after a decline. Otherwise it
/// would often go straight back to them as the longest idle agent.
fn return_to_queue(batch: &mut EventBatch<'_>, conversation: &Conversation) -> Result<(), Refusal> {
    let waiting = Waiting { prefer: None, exclusivity: Exclusivity::No };
    record_transfer(batch, conversation, None);
    match &conversation.phase {
        // A ticket gives up its assignee for a transfer, but never for a requeue.
        phase
            if conversation.keeps_assignee() && conversation.routing.assignee.agent().is_some() =>
        {
            let rules = active_queue_rules(batch.state, &conversation.queue)?;
            move_to_queue(batch, conversation, &conversation.queue, rules, waiting);
            if let Some(agent) = phase.holder() {
                exclude_agent(batch, conversation, agent)?;
            }
        }
        Phase::Offered(offered) => {
            batch.end_offers(conversation, offered, OfferOutcome::Rescinded);
            for offer in &offered.to {
                exclude_agent(batch, conversation, &offer.agent)?;
            }
            let epoch = batch.state.next_epoch(conversation);
            batch.set_phase(conversation, Phase::Queued(waiting), epoch);
        }
        Phase::Queued(_) => {
            let epoch = batch.state.next_epoch(conversation);
            batch.set_phase(conversation, Phase::Queued(waiting), epoch);
        }
        phase => {
            if let Some(agent) = phase.owner() {
                exclude_agent(batch, conversation, agent)?;
            }
            wrap_up::start_detached(batch, conversation, Exit::Other);
            batch.requeue(conversation, RequeueReason::BySupervisor, waiting);
        }
    }
    Ok(())
}

fn exclude_agent(
    batch: &mut EventBatch<'_>,
    conversation: &Conversation,
    agent: &AgentId,
) -> Result<(), Refusal> {
    let pause_ms = batch.rules(conversation)?.timers.missed_offer_backoff_max_ms;
    let passed = SkippedAgent { agent: agent.clone(), until: batch.now().plus_ms(pause_ms) };
    batch.push(Event::AgentSkipped {
        conversation: conversation.id,
        skipped: passed,
        reason: "".into(),
    });
    Ok(())
}

pub(super) fn assign(
    batch: &mut EventBatch<'_>,
    action: &Assign,
) -> Result<CommandResult, Refusal> {
    let conversation = find(batch.state, action.conversation)?;
    let hash = hash_assign(action);
    let actor = Actor::Supervisor { supervisor: action.supervisor.clone() };
    if let Some(done) = cached_result(conversation, &actor, &action.request_id, hash)? {
        return Ok(done);
    }
    check_not_quarantined(conversation)?;
    check_length("reason", action.reason.len(), SUPERVISOR_REASON_BYTES_MAX)?;
    check_assignable(conversation, &action.to.agent)?;
    check_routed(conversation)?;
    check_not_bound(conversation)?;
    conversation.check_room_for_change()?;
    let ordered = supervisor_order(&action.supervisor, &action.reason, None);
    let name = &action.to.agent;
    record_transfer(batch, conversation, Some(name));
    if conversation.keeps_assignee() {
        batch.push_item(conversation, ItemKind::TransferredToAgent { agent: name.clone() });
    }
    let epoch = batch.state.next_epoch(conversation);
    match route_to_named_agent(batch, conversation, &action.to)? {
        DirectRouting::Offer { units } => {
            let found = direct_match(batch, name, units, RoutingMethod::Assigned, ordered)?;
            detach_from_agents(batch, conversation);
            add_reason_remark(batch, conversation, &action.supervisor, &action.reason);
            batch.offer(conversation, epoch, found);
        }
        DirectRouting::Wait(held) => {
            detach_from_agents(batch, conversation);
            add_reason_remark(batch, conversation, &action.supervisor, &action.reason);
            wait_for_agent(batch, conversation, name, held);
            batch.record_decision(
                conversation,
                RoutingMethod::ToPersonalQueue,
                Some(name.clone()),
                ordered,
            );
        }
    }
    let done = CommandResult::Nothing;
    batch.record_reply(request(conversation, &actor, &action.request_id, hash), &done)?;
    Ok(done)
}

/// Checks that the conversation is waiting and not already offered to this agent. An owned
/// conversation must be transferred instead.
fn check_assignable(conversation: &Conversation, agent: &AgentId) -> Result<(), Refusal> {
    match &conversation.phase {
        Phase::Offered(offered) if offered.to_agent(agent).is_some() => Err(Refusal::NotAllowed {
            actor: "supervisor",
            action: "assign a conversation to an agent who already has an offer for it",
        }),
        Phase::Queued(_) | Phase::Offered(_) => Ok(()),
        _ => Err(wrong_state(conversation)),
    }
}

/// Refuses to offer a conversation that waits in a paused queue, even to a named agent.
///
/// An unknown or ineligible agent is reported first, because the caller may treat the paused
/// refusal as a reason to wait for that agent.
pub(super) fn check_not_paused(
    state: &State,
    conversation: &Conversation,
    to: &AgentTarget,
) -> Result<(), Refusal> {
    let queue = &conversation.queue;
    let waits = matches!(conversation.phase, Phase::Queued(_) | Phase::Offered(_));
    if !waits || !state.is_paused(queue) {
        return Ok(());
    }
    check_may_serve(state, conversation, to)?;
    let rules = state.queue_config(state.meta.config_version, queue);
    Err(Refusal::QueuePaused {
        queue: queue.clone(),
        text: rules.map_or(String::new(), |rules| rules.texts.paused.to_string()),
        by_config: state.is_paused_by_config_only(queue),
    })
}

fn queue_not_found(action: &QueueAction) -> Refusal {
    Refusal::QueueNotFound { queue: action.queue.clone() }
}

/// Validates a supervisor's action on a queue. Returns the queue record and, if the request is a
/// retry, its original result.
fn validate_queue_action<'s>(
    state: &'s State,
    action: &QueueAction,
    hash: u64,
) -> Result<(&'s QueueRecord, Option<CommandResult>), Refusal> {
    let record = state.queues.get(&action.queue).ok_or_else(|| queue_not_found(action))?;
    let principal = Principal::Supervisor(action.supervisor.clone());
    let cached = find_reply(&record.requests, &principal, &action.request_id, hash)?;
    if cached.is_none() {
        check_length("reason", action.reason.len(), SUPERVISOR_REASON_BYTES_MAX)?;
    }
    Ok((record, cached))
}

pub(super) fn pause(
    batch: &mut EventBatch<'_>,
    action: &QueueAction,
) -> Result<CommandResult, Refusal> {
    let hash = Fingerprint::new("pause").text(&action.reason).hash();
    let (record, cached) = validate_queue_action(batch.state, action, hash)?;
    if let Some(done) = cached {
        return Ok(done);
    }
    // Every cell must give the same answer, whether or not it still has a record of the queue.
    if record.retired {
        return Err(queue_not_found(action));
    }
    if let Some(overridden) = record.paused_by() {
        return Err(Refusal::QueueAlreadyPaused {
            queue: action.queue.clone(),
            by: overridden.by.clone(),
            reason: overridden.reason.to_string(),
        });
    }
    set_queue_override(batch, action, hash, record, true)
}

pub(super) fn resume(
    batch: &mut EventBatch<'_>,
    action: &QueueAction,
) -> Result<CommandResult, Refusal> {
    let hash = Fingerprint::new("resume queue").text(&action.reason).hash();
    let (record, cached) = validate_queue_action(batch.state, action, hash)?;
    if let Some(done) = cached {
        return Ok(done);
    }
    // A removed queue that is still paused can be resumed, so that its customers are served.
    if record.retired && record.paused_by().is_none() {
        return Err(queue_not_found(action));
    }
    if record.paused_by().is_none() {
        return Err(Refusal::QueueNotPaused {
            queue: action.queue.clone(),
            by_config: batch.state.is_paused_by_config(&action.queue),
        });
    }
    set_queue_override(batch, action, hash, record, false)
}

fn set_queue_override(
    batch: &mut EventBatch<'_>,
    action: &QueueAction,
    hash: u64,
    record: &QueueRecord,
    paused: bool,
) -> Result<CommandResult, Refusal> {
    let overridden = QueueOverride {
        paused,
        by: action.supervisor.clone(),
        reason: action.reason.as_str().into(),
        at: batch.now(),
        wall_ms: batch.state.meta.wall_ms,
    };
    batch.push(Event::QueueOverridden {
        queue: action.queue.clone(),
        queue_override: Box::new(overridden),
    });
    let done = CommandResult::Nothing;
    batch.record_reply(queue_request(record, action, &action.request_id, hash), &done)?;
    Ok(done)
}

fn queue_request<'r>(
    record: &'r QueueRecord,
    action: &QueueAction,
    id: &'r RequestId,
    payload_hash: u64,
) -> IdempotentRequest<'r> {
    IdempotentRequest {
        object: IdempotencyScope::Queue(action.queue.clone()),
        rows: &record.requests,
        principal: Principal::Supervisor(action.supervisor.clone()),
        id,
        payload_hash,
    }
}
