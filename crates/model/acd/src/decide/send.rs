//! Stores messages exactly once and in order. When a conversation is full, it is continued in a new
//! one.
//!
//! Invariant: a retry with the same ID returns the original result and changes nothing, even after
//! the conversation has closed. A customer's first message is handled in `intake`.

use std::borrow::Cow;

use mutants::mutant;

use super::{
    author_of, check_body, check_not_quarantined, check_ownership, clear_missed_offers, find,
    find_latest, wrong_state,
};
use crate::command::{Actor, Send};
use crate::conversation::{
    Closed, Conversation, CustomerDisconnect, Ending, Exclusivity, MESSAGE_BYTES_MAX, Phase,
    Waiting,
};
use crate::defects;
use crate::event::{CounterDelta, Event};
use crate::event_batch::{EventBatch, next_epoch};
use crate::items::Items;
use crate::queue_stats::OfferOutcome;
use crate::refusal::Refusal;
use crate::reply::{CommandResult, Sent};
use crate::routing_decisions::record_offer_outcome;
use crate::state::State;
use crate::transcript::{Author, HoldReason, ItemKind, Message, RequeueReason};
use types::ids::{Body, ConversationId};

/// Maximum number of earlier, full conversations that are searched for a message ID. Each holds
/// 2,000 messages, so this is far more than can be sent while a client is still retrying.
const CONTINUATIONS_MAX: usize = 64;

pub(super) fn send(batch: &mut EventBatch<'_>, send: &Send) -> Result<CommandResult, Refusal> {
    let state = batch.state;
    defects::trip(defects::InjectionPoint::Decide, &send.body.bytes);
    let author = author_of(&send.author);
    let named = find(state, send.conversation)?;
    if let Some(sent) = find_original_result(state, named, send, &author)? {
        return Ok(CommandResult::Sent(sent));
    }
    let conversation = find_latest(state, send.conversation)?;
    check_not_quarantined(conversation)?;
    if conversation.phase.is_over() {
        return Err(Refusal::ConversationClosed {
            conversation: conversation.id,
        });
    }
    check_ownership(state, conversation, &send.author)?;
    check_may_write(conversation, &send.author)?;
    check_body(&send.body)?;
    if let Actor::Agent { agent, .. } = &send.author {
        clear_missed_offers(batch, agent);
    }
    let message = Message {
        id: send.request_id.clone(),
        author,
        body: send.body.clone(),
        sent_ms: send.sent_ms,
        instance: send.instance.clone().map(Box::new),
    };
    let sent = store_message(batch, conversation, message);
    Ok(CommandResult::Sent(sent))
}

/// Returns the original result of a message with this ID. Also searches the earlier and later
/// conversations that are linked to this one because a transcript became full.
fn find_original_result(
    state: &State,
    named: &Conversation,
    send: &Send,
    author: &Author,
) -> Result<Option<Sent>, Refusal> {
    let mut next = Some(named);
    while let Some(conversation) = next {
        if let Some(sent) = find_sent_message(conversation, &send.request_id, author, &send.body)? {
            return Ok(Some(sent));
        }
        next = conversation
            .continued_to
            .and_then(|id| state.conversation(id))
            .map(|found| &**found);
    }
    let mut later = named;
    for _ in 0..CONTINUATIONS_MAX {
        let before = later.previous.and_then(|id| state.conversation(id));
        let Some(before) = before.filter(|before| before.continued_to == Some(later.id)) else {
            break;
        };
        if let Some(sent) = find_sent_message(before, &send.request_id, author, &send.body)? {
            return Ok(Some(sent));
        }
        later = before;
    }
    Ok(None)
}

/// Returns the original result if this conversation already contains the message. Refuses if the ID
/// was used with a different body.
pub(crate) fn find_sent_message(
    conversation: &Conversation,
    id: &types::ids::RequestId,
    author: &Author,
    body: &Body,
) -> Result<Option<Sent>, Refusal> {
    let Some(item) = conversation
        .find_message(id, author)
        .filter(|_| !mutant!(ForgetMessageIds))
    else {
        return Ok(None);
    };
    if item.message().is_some_and(|message| message.body != *body) {
        return Err(Refusal::RequestIdReused {
            request_id: id.clone(),
        });
    }
    let (mut sequence, at, wall_ms) = (item.sequence, item.at, item.wall_ms);
    sequence.0 += u64::from(mutant!(AnswerDiffers));
    Ok(Some(Sent {
        conversation: conversation.id,
        sequence,
        at,
        wall_ms,
    }))
}

fn check_may_write(conversation: &Conversation, actor: &Actor) -> Result<(), Refusal> {
    match (actor, &conversation.phase) {
        (Actor::Customer, _)
        | (Actor::Agent { .. }, Phase::Active(_))
        | (Actor::Bot { .. }, Phase::Bot) => Ok(()),
        (Actor::Supervisor { .. }, _) => Err(Refusal::NotAllowed {
            actor: "supervisor",
            action: "send a message to a customer",
        }),
        _ => Err(wrong_state(conversation)),
    }
}

/// Stores a message. If the conversation is full, starts a continuation and stores it there.
pub(super) fn store_message(
    batch: &mut EventBatch<'_>,
    conversation: &Conversation,
    message: Message,
) -> Sent {
    let bytes = conversation.message_bytes + message.body.bytes.len() as u64;
    if !conversation.is_full() && bytes <= MESSAGE_BYTES_MAX {
        return append(batch, conversation, message);
    }
    let next = start_continuation(batch, conversation);
    append(batch, &next, message)
}

fn append(batch: &mut EventBatch<'_>, conversation: &Conversation, message: Message) -> Sent {
    let customer = message.author == Author::Customer;
    let is_first_response =
        matches!(message.author, Author::Agent(_)) && conversation.first_response_at.is_none();
    let sequence = batch.push_item(conversation, ItemKind::Message(message));
    if is_first_response {
        let ms = batch.now().since_ms(conversation.created_at);
        batch.count(conversation, CounterDelta::FirstResponse { ms });
    }
    if customer {
        on_customer_message(batch, conversation);
    }
    let (at, wall_ms) = (batch.now(), batch.state.meta.wall_ms);
    Sent {
        conversation: conversation.id,
        sequence,
        at,
        wall_ms,
    }
}

/// Reacts to a customer message: restarts the abandon timeout, and resumes or requeues the
/// conversation if it is on hold.
fn on_customer_message(batch: &mut EventBatch<'_>, conversation: &Conversation) {
    if let Some(gone) = conversation.disconnect {
        let gone = Some(CustomerDisconnect {
            at: batch.now(),
            ..gone
        });
        batch.push(Event::CustomerPresence {
            conversation: conversation.id,
            disconnect: gone,
        });
    }
    let Phase::OnHold(hold) = &conversation.phase else {
        return;
    };
    if hold.reason == HoldReason::AgentLost {
        return;
    }
    if let Some(guest) = batch.state.remote_agent_of(conversation)
        && super::cross_cell::request_resume(batch, conversation, guest).is_ok()
    {
        return;
    }
    // An agent whose shift is over may still be logged in.
    let is_off = batch
        .pending_agent(&hold.agent)
        .is_some_and(|agent| agent.is_off_shift());
    match super::handling::units_to_resume(batch, conversation, hold) {
        Ok(units) if !is_off => super::handling::resume_handling(batch, conversation, hold, units),
        _ => {
            let waiting = batch.preference_for(conversation, &hold.agent);
            batch.requeue(conversation, RequeueReason::AgentBusy, waiting);
        }
    }
}

/// Returns a conversation with room for more transcript items: this one, or a new continuation if
/// it is full.
pub(super) fn continue_if_full<'c>(
    batch: &mut EventBatch<'_>,
    conversation: &'c Conversation,
) -> Cow<'c, Conversation> {
    if conversation.is_full() && !conversation.phase.is_over() {
        Cow::Owned(start_continuation(batch, conversation))
    } else {
        Cow::Borrowed(conversation)
    }
}

/// Closes a full conversation and opens its continuation, with the same owner, capacity units,
/// queue position and idempotency table.
fn start_continuation(batch: &mut EventBatch<'_>, conversation: &Conversation) -> Conversation {
    let to = ConversationId {
        cell: batch.state.meta.cell,
        index: batch.index(),
    };
    let epoch = next_epoch(conversation.owner_epoch);
    let mut routing_decisions = conversation.routing_decisions.clone();
    if let Phase::Offered(offered) = &conversation.phase {
        batch.end_offers(conversation, offered, OfferOutcome::Rescinded);
        for offer in &offered.to {
            record_offer_outcome(
                &mut routing_decisions,
                &offer.agent,
                OfferOutcome::Rescinded,
            );
        }
    }
    let next = Conversation {
        id: to,
        routing_decisions,
        previous: Some(conversation.id),
        continued_to: None,
        owner_epoch: epoch,
        phase: continuation_phase(&conversation.phase),
        items: Items::default(),
        remarks: Vec::new(),
        messages: 0,
        message_bytes: 0,
        handled_ms: 0,
        rating: None,
        deadline: None,
        ..conversation.clone()
    };
    batch.push_item(conversation, ItemKind::Continued { to });
    let by = Author::System;
    let agent = conversation.phase.owner().cloned();
    let closed = Closed {
        at: batch.now(),
        how: Ending::Continued,
        by,
        agent: agent.clone(),
        sealed: None,
    };
    batch.set_phase(conversation, Phase::Closed(closed), epoch);
    batch.push(Event::Opened {
        conversation: std::sync::Arc::new(next.clone()),
    });
    batch.push(Event::Continued {
        from: conversation.id,
        to,
    });
    batch.set_owner(&next, agent, epoch);
    batch.push(Event::Ended {
        conversation: conversation.id,
        how: Ending::Continued,
    });
    next
}

/// Returns the initial phase of the conversation that continues a full one. An offered conversation
/// is requeued, because its offers carry the old fencing token (owner epoch).
fn continuation_phase(phase: &Phase) -> Phase {
    match phase {
        Phase::Offered(offered) => Phase::Queued(Waiting {
            prefer: offered.prefer.clone(),
            exclusivity: Exclusivity::No,
        }),
        _ => phase.clone(),
    }
}
