//! The `decide` step of the ACD: validates one command against the current state.
//!
//! It never modifies the state. The outcome is either a batch of events or a typed refusal.
//! `evolve` applies the events.

mod across;
mod agent;
mod attributes;
mod away;
mod checkpoint;
mod close;
mod due;
mod intake;
mod leader;
mod lease;
mod moves;
mod offer;
mod own;
mod plan;
mod quarantine;
mod send;
mod sort;
mod staff;
mod transfer;
mod widen;

pub(crate) use due::due;
pub(crate) use offer::spikes_over;
pub(crate) use quarantine::quarantine;
pub(crate) use send::recall_message;

use std::sync::Arc;

use mutants::{Mutant, planted};

use super::archive::{ArchivedUpto, LOOK_AGAIN_MS};
use super::command::{Actor, Command};
use super::conversation::{Conversation, ITEMS_MAX, MESSAGE_BYTES_MAX, Phase};
use super::draft::{Draft, Request};
use super::event::Object;
use super::refusal::Refusal;
use super::reply::Done;
use super::requests::{Principal, recall};
use super::state::State;
use super::transcript::Author;
use crate::ids::{AgentId, ConversationId, LogIndex, RequestId, Session};

/// Maximum size in bytes of a message or remark.
pub const BODY_BYTES_MAX: usize = 64 * 1_024;
/// Default retry delay for refusals, in milliseconds.
pub(crate) const RETRY_MS: u64 = 1_000;

/// Validates a command, adds the resulting events to the batch, and returns the result or a
/// refusal.
pub(crate) fn decide(draft: &mut Draft<'_>, command: &Command) -> Result<Done, Refusal> {
    match command {
        Command::LeaderStarted(started) => Ok(leader::started(draft, started)),
        Command::Tick(_) | Command::MatchMore => Ok(Done::Nothing),
        Command::RaiseVersion(version) => Ok(leader::raise(draft, *version)),
        Command::HoldBuckets(buckets) => Ok(leader::hold_buckets(draft, buckets)),
        Command::AdoptPlan(plan) => Ok(plan::adopt(draft, plan)),
        Command::Open(open) => intake::open(draft, open),
        Command::Sort(sort) => sort::sort(draft, sort),
        Command::Send(send) => send::send(draft, send),
        Command::CustomerPresence(presence) => own::presence(draft, presence),
        Command::Close(close) => close::close(draft, close),
        Command::Rate(rate) => close::rate(draft, rate),
        Command::HandOff(hand_off) => intake::hand_off(draft, hand_off),
        Command::LogIn(log_in) => agent::log_in(draft, log_in),
        Command::LogOut(log_out) => agent::log_out(draft, log_out),
        Command::SetIntent(set) => agent::set_intent(draft, set),
        Command::SetNextStatus(set) => agent::set_next(draft, set),
        Command::SetGroup(act) => agent::set_group(draft, act),
        Command::Lease(lease) => lease::lease(draft, lease),
        Command::OfferShown(shown) => offer::shown(draft, shown),
        Command::Accept(accept) => offer::accept(draft, accept),
        Command::Decline(decline) => offer::decline(draft, decline),
        Command::Note(note) => own::note(draft, note),
        Command::Hold(act) => own::hold(draft, act),
        Command::Resume(act) => own::resume(draft, act),
        Command::Transfer(transfer) => transfer::transfer(draft, transfer),
        Command::FinishWrapUp(act) => own::finish_wrap_up(draft, act),
        Command::Release(release) => own::release(draft, release),
        Command::ArchivedUpto(next) => archived(draft, next),
        Command::Checkpoint(mark) => Ok(checkpoint::checkpoint(draft, *mark)),
        Command::Requeue(act) => staff::requeue(draft, act),
        Command::Assign(act) => staff::assign(draft, act),
        Command::PauseQueue(act) => staff::pause(draft, act),
        Command::ResumeQueue(act) => staff::resume(draft, act),
        Command::SetShift(set) => Ok(lease::shift(draft, set)),
        Command::WidenQueue(act) => Ok(widen::widen(draft, act)),
        Command::StartClaim(act) => across::start(draft, act),
        Command::ClaimAnswered(said) => Ok(across::answered(draft, said)),
        Command::AbandonClaim(offer) => Ok(across::abandon(draft, *offer)),
        Command::ClaimSettled(offer) => Ok(across::settled(draft, *offer)),
        Command::Reserve(asked) => across::reserve(draft, asked),
        Command::Settle(said) => across::settle(draft, said),
        Command::AgentAway(said) => Ok(away::away(draft, said)),
        Command::GiveRegion(region) => Ok(moves::give_region(draft, region)),
        Command::TakeRegion(taken) => Ok(moves::take_region(draft, taken)),
        Command::GiveAgents(given) => Ok(moves::give_agents(draft, given)),
    }
}

fn archived(draft: &mut Draft<'_>, next: &ArchivedUpto) -> Result<Done, Refusal> {
    for event in super::archive::archived(draft.state, next)? {
        draft.push(event);
    }
    Ok(Done::Nothing)
}

/// Returns the conversation that a command will act on, so that it can be recorded before the step
/// starts. If the command names a conversation that was continued, this is the latest continuation.
pub(crate) fn subject_of(state: &State, command: &Command) -> Option<LogIndex> {
    let of_offer = |offer| state.conversation_of(offer).map(|id| id.index);
    let of_claim = |offer| state.across.claim(offer).map(|claim| claim.conversation);
    let exact = |id| find(state, id).ok().map(|found| found.id.index);
    let named = match command {
        Command::FinishWrapUp(act) => return exact(act.conversation),
        Command::Release(release) => return exact(release.conversation),
        Command::OfferShown(shown) => return of_offer(shown.offer),
        Command::Accept(accept) => return of_offer(accept.offer.offer),
        Command::Decline(decline) => return of_offer(decline.offer.offer),
        Command::ClaimAnswered(said) => return of_claim(said.offer),
        Command::AbandonClaim(offer) => return of_claim(*offer),
        Command::Open(open) => state
            .customer(&open.account, &open.customer)
            .and_then(|record| record.open),
        command => command.conversation(),
    };
    named
        .and_then(|id| find_last(state, id).ok())
        .map(|found| found.id.index)
}

/// Looks up a conversation by ID. If it is missing but may have been archived, the refusal tells
/// the caller to retry.
pub(crate) fn find(state: &State, id: ConversationId) -> Result<&Arc<Conversation>, Refusal> {
    state.conversation(id).ok_or_else(|| {
        if state.may_have_left(id) {
            Refusal::LookAgain {
                conversation: id,
                retry_after_ms: LOOK_AGAIN_MS,
            }
        } else {
            Refusal::ConversationNotFound { conversation: id }
        }
    })
}

/// Refuses changes to a sealed conversation.
pub(crate) fn check_unsealed(conversation: &Conversation) -> Result<(), Refusal> {
    if conversation.is_sealed() {
        return Err(wrong_state(conversation));
    }
    Ok(())
}

/// Looks up a conversation by ID and follows it to its latest continuation.
pub(crate) fn find_last(state: &State, id: ConversationId) -> Result<&Arc<Conversation>, Refusal> {
    find(state, id).map(|found| state.last_of(found))
}

/// Refuses the command if the conversation is quarantined.
pub(crate) fn check_sound(conversation: &Conversation) -> Result<(), Refusal> {
    match conversation.quarantined {
        None => Ok(()),
        Some(index) => Err(Refusal::MachineDefect {
            conversation: Some(conversation.id),
            index,
            retry_after_ms: super::apply::DEFECT_RETRY_MS,
        }),
    }
}

/// Builds the refusal for a command that the conversation's current phase does not allow.
pub(crate) fn wrong_state(conversation: &Conversation) -> Refusal {
    if conversation.phase.is_over() {
        return Refusal::ConversationClosed {
            conversation: conversation.id,
        };
    }
    Refusal::WrongState {
        conversation: conversation.id,
        state: conversation.phase.word(),
    }
}

/// Checks that `session` is the agent's current session, either in this cell or as a remote agent.
pub(crate) fn check_session(
    state: &State,
    agent: &AgentId,
    session: Session,
) -> Result<(), Refusal> {
    let record = state
        .agents
        .get(agent)
        .ok_or_else(|| Refusal::AgentNotFound {
            agent: agent.clone(),
        })?;
    if record.session == Some(session) || state.is_guest_session(agent, session) {
        return Ok(());
    }
    Err(Refusal::StaleSession {
        agent: agent.clone(),
        session,
        current: record.session.unwrap_or(Session(0)),
    })
}

/// Converts an actor to the author recorded in the transcript.
pub(crate) fn author_of(actor: &Actor) -> Author {
    match actor {
        Actor::Customer => Author::Customer,
        Actor::Agent { agent, .. } => Author::Agent(agent.clone()),
        Actor::Bot { .. } => Author::Bot,
        Actor::Staff { staff } => Author::Staff(staff.clone()),
    }
}

/// Converts an actor to the principal recorded in the idempotency table.
pub(crate) fn principal_of(actor: &Actor) -> Principal {
    match actor {
        Actor::Customer => Principal::Customer,
        Actor::Agent { agent, .. } => Principal::Agent(agent.clone()),
        Actor::Bot { .. } => Principal::Bot,
        Actor::Staff { staff } => Principal::Staff(staff.clone()),
    }
}

/// Fences agents and bots: checks that the actor has the current owner epoch and owns the
/// conversation. Customers and supervisors always pass.
pub(crate) fn check_voice(
    state: &State,
    conversation: &Conversation,
    actor: &Actor,
) -> Result<(), Refusal> {
    let stale = |given| Refusal::StaleOwnerEpoch {
        given,
        current: conversation.owner_epoch,
        owner: conversation.phase.owner().cloned(),
    };
    match actor {
        Actor::Customer | Actor::Staff { .. } => Ok(()),
        Actor::Bot { owner_epoch } => {
            let speaks =
                conversation.phase == Phase::Bot && *owner_epoch == conversation.owner_epoch;
            if speaks {
                Ok(())
            } else {
                Err(stale(*owner_epoch))
            }
        }
        Actor::Agent {
            agent,
            session,
            owner_epoch,
        } => {
            check_session(state, agent, *session)?;
            if *owner_epoch != conversation.owner_epoch && !planted(Mutant::SkipOwnerEpoch) {
                return Err(stale(*owner_epoch));
            }
            if conversation.phase.owner() == Some(agent) {
                return Ok(());
            }
            Err(Refusal::NotOwner {
                agent: agent.clone(),
                owner: conversation.phase.owner().cloned(),
            })
        }
    }
}

/// Returns the original result if this request is a retry of one that the conversation has already
/// processed.
pub(crate) fn copy_of(
    conversation: &Conversation,
    actor: &Actor,
    id: &RequestId,
    payload_hash: u64,
) -> Result<Option<Done>, Refusal> {
    recall(
        &conversation.requests,
        &principal_of(actor),
        id,
        payload_hash,
    )
}

/// Describes a request to be recorded in the conversation's idempotency table.
pub(crate) fn request<'r>(
    conversation: &'r Conversation,
    actor: &Actor,
    id: &'r RequestId,
    payload_hash: u64,
) -> Request<'r> {
    Request {
        object: Object::Conversation(conversation.id),
        rows: &conversation.requests,
        principal: principal_of(actor),
        id,
        payload_hash,
    }
}

/// Clears an agent's missed-offer counts, backoffs and not-responding state. Any action by the
/// agent shows that they are present.
pub(crate) fn heal(draft: &mut Draft<'_>, name: &AgentId) {
    let missed = draft
        .agent_now(name)
        .is_some_and(|agent| !agent.channels.is_empty());
    if missed && let Some(agent) = draft.agent(name) {
        agent.channels.clear();
    }
}

/// Refuses a field whose length exceeds `limit`.
pub(crate) fn check_length(
    field: &'static str,
    length: usize,
    limit: usize,
) -> Result<(), Refusal> {
    if length <= limit {
        Ok(())
    } else {
        Err(Refusal::FieldTooLong {
            field,
            limit: limit as u64,
        })
    }
}

/// Refuses a message or remark that is empty or larger than `BODY_BYTES_MAX`.
pub(crate) fn check_body(body: &crate::ids::Body) -> Result<(), Refusal> {
    if body.bytes.is_empty() {
        return Err(Refusal::MessageEmpty);
    }
    if body.bytes.len() > BODY_BYTES_MAX {
        let bytes = body.bytes.len() as u64;
        return Err(Refusal::MessageTooLarge {
            bytes,
            limit: BODY_BYTES_MAX as u64,
        });
    }
    Ok(())
}

/// Refuses a remark if the conversation is full. Unlike a message, a remark does not start a
/// continuation.
pub(crate) fn check_remark_fits(
    conversation: &Conversation,
    body: &crate::ids::Body,
) -> Result<(), Refusal> {
    if conversation.is_full() {
        return Err(Refusal::FieldTooLong {
            field: "conversation",
            limit: ITEMS_MAX as u64,
        });
    }
    let bytes = conversation.message_bytes + body.bytes.len() as u64;
    if bytes <= MESSAGE_BYTES_MAX {
        return Ok(());
    }
    Err(Refusal::FieldTooLong {
        field: "conversation",
        limit: MESSAGE_BYTES_MAX,
    })
}
