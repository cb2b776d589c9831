//! Asynchronous conversations, whose customer does not stay connected, and system notices.
//!
//! Invariant: a conversation that is asynchronous stays so. No timer ends it before a bot or an
//! agent has answered the customer's last message.

use std::sync::Arc;

use types::routing_config::QueueConfig;

use super::{cached_result, check_length, check_not_quarantined, find, request, wrong_state};
use crate::command::fingerprint::Fingerprint;
use crate::command::refusal::Refusal;
use crate::command::reply::{CommandResult, Sent};
use crate::command::{Actor, KeepWaiting, OutOfHours, PostNotice};
use crate::conversation::ticket_routing::Assignee;
use crate::conversation::transcript::{ItemKind, NoticeKind};
use crate::conversation::{Conversation, Phase, STAFF_LIMIT};
use crate::event::batch::EventBatch;
use crate::event::{CounterDelta, Event};

/// The notice of a closed queue that has no text of its own.
const DEFAULT_CLOSED_TEXT: &str = "We have received your message outside our opening hours and will reply when we are open again.";

pub(super) fn keep_waiting(
    batch: &mut EventBatch<'_>,
    keep: &KeepWaiting,
) -> Result<CommandResult, Refusal> {
    let conversation = find(batch.state, keep.conversation)?;
    let (by, hash) = (Actor::Customer, Fingerprint::new("keep-waiting").hash());
    if let Some(done) = cached_result(conversation, &by, &keep.request_id, hash)? {
        return Ok(done);
    }
    check_open(conversation)?;
    make_asynchronous(batch, conversation);
    let done = CommandResult::Nothing;
    batch.record_reply(request(conversation, &by, &keep.request_id, hash), &done)?;
    Ok(done)
}

/// Makes a conversation asynchronous. If it still waits for its first agent, the live chat counts as
/// one in which the customer left a message.
pub(super) fn make_asynchronous(batch: &mut EventBatch<'_>, conversation: &Conversation) {
    if conversation.asynchronous {
        return;
    }
    let waits = matches!(conversation.phase, Phase::Queued(_) | Phase::Offered(_));
    let left_message = waits && !conversation.answered;
    if left_message {
        let wait_ms = conversation.abandoned_at(batch.now()).since_ms(conversation.entered_at);
        batch.count(conversation, CounterDelta::LeftMessage { wait_ms });
    }
    batch.push(Event::MadeAsynchronous { conversation: conversation.id, left_message });
    if conversation.phase == Phase::Bot || conversation.is_call() {
        return;
    }
    // A live chat that its assignee has not taken, or has lost, stays released.
    let owner = conversation.phase.owner().filter(|_| conversation.routing.revision > 0).cloned();
    batch.update_routing(conversation, |routing| {
        routing.assignee = owner.map_or(Assignee::Anyone, Assignee::Agent);
    });
    if conversation.ends_with_reply() && conversation.pending_take_over().is_none() {
        super::answer::await_customer(batch, conversation);
    }
}

pub(super) fn post_notice(
    batch: &mut EventBatch<'_>,
    notice: &PostNotice,
) -> Result<CommandResult, Refusal> {
    let conversation = find(batch.state, notice.conversation)?;
    // Notices use the idempotency quota of bots, so that they cannot use up the customer's.
    let by = Actor::Bot { owner_epoch: conversation.owner_epoch };
    let hash = Fingerprint::new("notice").text(&notice.text).hash();
    if let Some(done) = cached_result(conversation, &by, &notice.request_id, hash)? {
        return Ok(done);
    }
    check_open(conversation)?;
    if notice.text.is_empty() {
        return Err(Refusal::MessageEmpty);
    }
    check_length("text", notice.text.len(), PostNotice::TEXT_BYTES_MAX)?;
    conversation.check_room(STAFF_LIMIT, notice.text.len())?;
    let item = ItemKind::Notice { kind: NoticeKind::Posted, text: notice.text.as_str().into() };
    let done = CommandResult::Sent(Sent {
        conversation: conversation.id,
        sequence: batch.push_item(conversation, item),
        at: batch.now(),
        wall_ms: batch.state.meta.wall_ms,
    });
    batch.record_reply(request(conversation, &by, &notice.request_id, hash), &done)?;
    Ok(done)
}

fn check_open(conversation: &Conversation) -> Result<(), Refusal> {
    check_not_quarantined(conversation)?;
    if conversation.phase.is_over() { Err(wrong_state(conversation)) } else { Ok(()) }
}

/// Acknowledges a conversation that was opened outside its queue's opening hours. Returns the text.
pub(super) fn add_closed_notice(
    batch: &mut EventBatch<'_>,
    conversation: &Conversation,
    rules: &QueueConfig,
    closed: &OutOfHours,
) -> Arc<str> {
    let text: Arc<str> = match &*rules.texts.closed {
        "" => DEFAULT_CLOSED_TEXT.into(),
        text => OutOfHours::insert_opening_time(text, closed.opens_local.as_deref()).into(),
    };
    let item = ItemKind::Notice { kind: NoticeKind::Closed, text: text.clone() };
    batch.push_item(conversation, item);
    text
}
