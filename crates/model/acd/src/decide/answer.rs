//! What a reply by staff means for a conversation, for every author and every API.
//!
//! Invariant: answered correspondence is offered to no one and ends without wrap-up, but never over a
//! message of the customer that the author had not read.

use super::close::{Closing, end_without_wrap_up};
use super::send::{find_sent_message, store_message};
use super::{author_of, check_body, check_not_quarantined, find, wrong_state};
use crate::command::Answer;
use crate::command::refusal::Refusal;
use crate::command::reply::CommandResult;
use crate::conversation::ticket_routing::ANSWERED_REASON;
use crate::conversation::transcript::{Author, Message};
use crate::conversation::{Conversation, Ending, Phase};
use crate::event::CounterDelta;
use crate::event::batch::EventBatch;
use crate::state::queue_stats::OfferOutcome;

pub(super) fn answer(
    batch: &mut EventBatch<'_>,
    answer: &Answer,
) -> Result<CommandResult, Refusal> {
    let author = author_of(&answer.author);
    let has_read_all = |found: &Conversation| {
        answer.unless_unread_after.is_none_or(|read| !found.has_unread_after(read))
    };
    let Some(body) = &answer.body else {
        if let Some(conversation) = batch.state.conversation(answer.conversation)
            && conversation.is_correspondence()
            && !conversation.phase.is_over()
            && has_read_all(conversation)
        {
            end_answered(batch, conversation, author);
        }
        return Ok(CommandResult::Nothing);
    };
    let conversation = find(batch.state, answer.conversation)?;
    if let Some(sent) = find_sent_message(conversation, &answer.request_id, &author, body)? {
        return Ok(CommandResult::Sent(sent));
    }
    check_not_quarantined(conversation)?;
    if conversation.phase.is_over() {
        return Err(wrong_state(conversation));
    }
    check_body(body)?;
    let id = answer.request_id.clone();
    let message = Message { id, author, body: body.clone(), sent_ms: 0, instance: None };
    let sent = store_message(batch, conversation, message)?;
    if conversation.is_correspondence() && has_read_all(conversation) {
        await_customer(batch, conversation);
    }
    Ok(CommandResult::Sent(sent))
}

/// Ends a conversation in which nothing is left to answer.
pub(super) fn end_answered(batch: &mut EventBatch<'_>, conversation: &Conversation, by: Author) {
    let closing = Closing { by, reason: Some(ANSWERED_REASON), read_sequence: None };
    end_without_wrap_up(batch, conversation, Ending::Closed, closing);
}

/// Counts the end of a customer's wait in the current queue, unless it has ended before.
pub(super) fn count_answered(batch: &mut EventBatch<'_>, conversation: &Conversation) {
    if conversation.answered {
        return;
    }
    let wait_ms = batch.now().since_ms(conversation.entered_at);
    let rules = batch.state.rules(conversation);
    let within = rules.is_some_and(|rules| wait_ms <= rules.service_level.threshold_ms);
    batch.count(conversation, CounterDelta::Answered { wait_ms, within });
}

/// Stops offering correspondence that staff have answered, and starts the timer that ends it.
pub(super) fn await_customer(batch: &mut EventBatch<'_>, conversation: &Conversation) {
    if conversation.phase == Phase::Bot {
        return;
    }
    let now = batch.now();
    batch.update_routing(conversation, |routing| routing.answered_at = Some(now));
    if let Phase::Offered(offered) = &conversation.phase {
        batch.end_offers(conversation, offered, OfferOutcome::Rescinded);
    }
    if conversation.phase.owner().is_none() {
        batch.return_to_queue(conversation, None);
    }
}

/// Undoes [`await_customer`], because the customer has written.
pub(super) fn await_staff(batch: &mut EventBatch<'_>, conversation: &Conversation) {
    if batch.routing_of(conversation).answered_at.is_none() {
        return;
    }
    batch.update_routing(conversation, |routing| routing.answered_at = None);
    if conversation.is_withheld() {
        batch.return_to_queue(conversation, None);
    }
}
