//! Stores messages exactly once and in order.
//!
//! Invariant: a retry with the same ID returns the original result and changes nothing, even after
//! the conversation has closed. A customer's first message is handled in `intake`.

use mutants::mutant;
use types::ids::Body;

use super::answer::{await_customer, await_staff, count_answered};
use super::{
    author_of, check_body, check_not_quarantined, check_ownership, clear_missed_offers, find,
    wrong_state,
};
use crate::command::refusal::Refusal;
use crate::command::reply::{CommandResult, Sent};
use crate::command::{Actor, Send};
use crate::conversation::transcript::{Author, HoldReason, ItemKind, Message};
use crate::conversation::{CUSTOMER_LIMIT, Conversation, CustomerDisconnect, Phase, STAFF_LIMIT};
use crate::defects;
use crate::event::batch::EventBatch;
use crate::event::{CounterDelta, Event};

pub(super) fn send(batch: &mut EventBatch<'_>, send: &Send) -> Result<CommandResult, Refusal> {
    let state = batch.state;
    defects::trip(defects::InjectionPoint::Decide, &send.body.bytes);
    let author = author_of(&send.author);
    let conversation = find(state, send.conversation)?;
    if let Some(sent) = find_sent_message(conversation, &send.request_id, &author, &send.body)? {
        return Ok(CommandResult::Sent(sent));
    }
    check_not_quarantined(conversation)?;
    if conversation.phase.is_over() {
        return Err(Refusal::ConversationClosed { conversation: conversation.id });
    }
    if !is_bot_reply_in_queue(conversation, &send.author) {
        check_ownership(state, conversation, &send.author)?;
        check_may_write(conversation, &send.author)?;
    }
    check_body(&send.body)?;
    if let Actor::Agent { agent, .. } = &send.author {
        clear_missed_offers(batch, agent);
    }
    let is_reply = author.is_staff();
    let message = Message {
        id: send.request_id.clone(),
        author,
        body: send.body.clone(),
        sent_ms: send.sent_ms,
        instance: send.instance.clone().map(Box::new),
    };
    let sent = store_message(batch, conversation, message)?;
    if is_reply && conversation.is_correspondence() {
        await_customer(batch, conversation);
    }
    Ok(CommandResult::Sent(sent))
}

/// Returns the original result if this conversation already contains the message. Refuses if the ID
/// was used with a different body.
pub(crate) fn find_sent_message(
    conversation: &Conversation,
    id: &types::ids::RequestId,
    author: &Author,
    body: &Body,
) -> Result<Option<Sent>, Refusal> {
    let Some(item) = conversation.find_message(id, author).filter(|_| !mutant!(ForgetMessageIds))
    else {
        return Ok(None);
    };
    // A redaction may have changed the stored body.
    if conversation.redactions == 0 && item.message().is_some_and(|message| message.body != *body) {
        return Err(Refusal::RequestIdReused { request_id: id.clone() });
    }
    let (mut sequence, at, wall_ms) = (item.sequence, item.at, item.wall_ms);
    sequence.0 += u64::from(mutant!(AnswerDiffers));
    Ok(Some(Sent { conversation: conversation.id, sequence, at, wall_ms }))
}

/// Returns true if a bot replies to a waiting customer and has seen the conversation's last change
/// of ownership, such as its own handoff.
fn is_bot_reply_in_queue(conversation: &Conversation, actor: &Actor) -> bool {
    matches!(conversation.phase, Phase::Queued(_) | Phase::Offered(_))
        && matches!(actor, Actor::Bot { owner_epoch } if *owner_epoch == conversation.owner_epoch)
}

fn check_may_write(conversation: &Conversation, actor: &Actor) -> Result<(), Refusal> {
    match (actor, &conversation.phase) {
        (Actor::Customer | Actor::Supervisor { .. }, _)
        | (Actor::Agent { .. }, Phase::Active(_))
        | (Actor::Bot { .. }, Phase::Bot) => Ok(()),
        (Actor::Agent { .. }, Phase::OnHold(hold)) if hold.during_call => Ok(()),
        _ => Err(wrong_state(conversation)),
    }
}

/// Stores a message, or refuses it if the conversation is full.
pub(super) fn store_message(
    batch: &mut EventBatch<'_>,
    conversation: &Conversation,
    message: Message,
) -> Result<Sent, Refusal> {
    let customer = message.author == Author::Customer;
    let limit = if customer { CUSTOMER_LIMIT } else { STAFF_LIMIT };
    conversation.check_room(limit, message.body.size_bytes())?;
    let is_reply = message.author.is_staff() && conversation.phase != Phase::Bot;
    let sequence = batch.push_item(conversation, ItemKind::Message(message));
    if is_reply && !conversation.is_call() {
        count_answered(batch, conversation);
    }
    if is_reply && conversation.first_response_at.is_none() {
        let ms = batch.now().since_ms(conversation.created_at);
        batch.count(conversation, CounterDelta::FirstResponse { ms });
    }
    if customer {
        on_customer_message(batch, conversation);
    }
    let (at, wall_ms) = (batch.now(), batch.state.meta.wall_ms);
    Ok(Sent { conversation: conversation.id, sequence, at, wall_ms })
}

/// Reacts to a customer message: restarts the abandon timeout, and resumes or requeues the
/// conversation if it is on hold.
fn on_customer_message(batch: &mut EventBatch<'_>, conversation: &Conversation) {
    if let Some(gone) = conversation.disconnect {
        let gone = Some(CustomerDisconnect { at: batch.now(), ..gone });
        batch.push(Event::CustomerPresence { conversation: conversation.id, disconnect: gone });
    }
    super::assignment::route::await_rules(batch, conversation);
    await_staff(batch, conversation);
    let Phase::OnHold(hold) = &conversation.phase else {
        return;
    };
    if hold.reason == HoldReason::AgentLost || hold.during_call {
        return;
    }
    if let Some(guest) = batch.state.remote_agent_of(conversation)
        && super::cross_cell::request_resume(batch, conversation, guest).is_ok()
    {
        return;
    }
    let mut load = batch.load(&hold.agent);
    super::handling::resume_or_requeue(batch, conversation, hold, &mut load);
}
