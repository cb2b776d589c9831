//! Simulated readers of transcripts, conversation lists and stream items.
//!
//! The results are checked in `checker::guarantees`.

use std::time::Duration;

use client::Transcript;
use client::api::transcript_item::Content;
use client::api::{
    ConversationState, ConversationSummary, CustomerTranscriptItem, ListConversationsRequest,
    ListConversationsResponse, TranscriptItem, customer_transcript_item,
};
use platform::Env;
use serde_json::{Map, Value, json};
use tokio::time::{sleep, timeout};

use super::customers::messages;
use super::{ClientCtx, ClientProfile, WorkloadState};
use crate::checker::history::Outcome;
use crate::invariants::messages::customer_attributes::Attributes;
use crate::invariants::messages::{acknowledged_present, no_duplicates, stream_contiguous};
use crate::invariants::requests_answered::is_indirect;

/// Call timeout of a reader that is pinned to one node. It is shorter than the timeout that closes
/// a connection.
const STICKY_TIMEOUT: Duration = Duration::from_millis(700);
/// Maximum pause between the calls of a reader that is pinned to one node, in a run with heavy
/// traffic, in milliseconds.
const STICKY_PAUSE_MS_MAX: u64 = 600;
/// In a run with little traffic, the maximum pause of a reader that is pinned to one node is the
/// workload's mean pause divided by this value.
const STICKY_PACE_DIVISOR: u64 = 20;
/// One in this many calls by a reader that is pinned to one node lists the open conversations.
const LIST_ONE_IN: u64 = 8;
/// Page size for conversation lists.
const PAGE_SIZE: u32 = 50;
/// Maximum attempts to read each conversation at the end of a run.
const ATTEMPTS_MAX: usize = 6;

/// Repeatedly reads recent conversations through the reader's own site. Never returns.
pub(super) async fn run(ctx: ClientCtx) {
    loop {
        ctx.pause().await;
        if ctx.winding_down() {
            continue;
        }
        let draw = ctx.random.next_u64();
        if let Some(id) = ctx.checker().guarantees(|guarantees| guarantees.recent(draw)) {
            read(&ctx, &id).await;
        }
    }
}

/// Repeatedly reads recently acknowledged conversations from one node, to detect stale reads. Never
/// returns.
///
/// A slow call is abandoned and a new one is sent on the same connection, so a frozen node wakes up
/// to a read that is newer than the writes it missed. Most reads target the cell that this site
/// probably leads, assuming that the first site created the first cell.
pub(super) async fn run_sticky(ctx: ClientCtx, site: usize) {
    let pause_ms_max = STICKY_PAUSE_MS_MAX.max(ctx.pace_ms() / STICKY_PACE_DIVISOR);
    loop {
        sleep(Duration::from_millis(ctx.random.below(pause_ms_max) + 1)).await;
        if ctx.winding_down() {
            continue;
        }
        // A call that times out is recorded with an unknown outcome.
        if ctx.one_in(LIST_ONE_IN) {
            drop(timeout(STICKY_TIMEOUT, list(&ctx)).await);
            continue;
        }
        let draw = ctx.random.next_u64();
        let id = ctx.checker().guarantees(|guarantees| match draw % 4 {
            0 => guarantees.recent(draw / 4),
            1 => guarantees.latest((draw / 4) as usize),
            _ => guarantees.latest(site),
        });
        if let Some(id) = id {
            drop(timeout(STICKY_TIMEOUT, read(&ctx, &id)).await);
        }
    }
}

/// Returns true if the conversation no longer accepts messages.
fn has_ended(summary: &ConversationSummary) -> bool {
    matches!(
        summary.state(),
        ConversationState::WrapUp | ConversationState::Closed | ConversationState::Abandoned
    )
}

/// Lists open conversations as a supervisor and reports the result to the checker. Returns an empty
/// list on error.
pub(super) async fn list(ctx: &ClientCtx) -> Vec<ConversationSummary> {
    let request =
        ListConversationsRequest { page_size: PAGE_SIZE, ..ListConversationsRequest::default() };
    let reading = ctx.start_call("list", "", Value::Null);
    match ctx.client.supervisor().list_conversations(request).await {
        Ok(listed) => {
            reading.finish(Outcome::Ok, value_of_list(&listed));
            let all = listed.conversations.iter();
            all.for_each(|summary| check_attributes(ctx, summary));
            listed.conversations
        }
        Err(error) => {
            reading.finish_with::<()>(Err(&error));
            Vec::new()
        }
    }
}

/// Converts a conversation list to its JSON form in the history, including whether it is complete.
fn value_of_list(listed: &ListConversationsResponse) -> Value {
    let conversations: Map<String, Value> = listed
        .conversations
        .iter()
        .map(|found| {
            let shown = json!({ "ended": has_ended(found), "epoch": found.owner_epoch });
            (found.conversation_id.clone(), shown)
        })
        .collect();
    let is_complete = listed.next_page_token.is_empty() && listed.missing_cells.is_empty();
    json!({ "conversations": conversations, "whole": is_complete })
}

/// Converts a transcript to its JSON form in the history.
fn value_of_transcript(transcript: &Transcript, last: u64, found: &[(u64, String)]) -> Value {
    let summary = &transcript.conversation;
    json!({ "last": last, "messages": found, "ended": has_ended(summary), "epoch": summary.owner_epoch,
        "position": summary.position, "queue": summary.queue })
}

/// Checks the customer attributes in a conversation summary.
pub(super) fn check_attributes(ctx: &ClientCtx, summary: &ConversationSummary) {
    let id = &summary.conversation_id;
    let shown = summary.attributes.iter();
    let shown = shown.map(|attribute| (attribute.name.clone(), attribute.value.clone()));
    let shown: Attributes = shown.collect();
    let result = ctx
        .checker()
        .guarantees(|guarantees| guarantees.attributes.check(id, &summary.customer, &shown));
    ctx.check(id, result);
}

/// Reads a full transcript and reports it to the checker. Returns true if the read succeeded.
pub async fn read(ctx: &ClientCtx, id: &str) -> bool {
    let called_us = ctx.now_us();
    let reading = ctx.start_call("read", id, Value::Null);
    match ctx.client.supervisor().transcript(id).await {
        Ok(transcript) => {
            let last = transcript.items.last().map_or(0, |item| item.sequence);
            let found = messages(&transcript.items);
            let now_us = ctx.now_us();
            let result = ctx
                .checker()
                .guarantees(|guarantees| guarantees.read(called_us, now_us, id, last, &found));
            ctx.checker().check(result);
            check_no_duplicates(ctx, id, &transcript.items);
            let value = value_of_transcript(&transcript, last, &found);
            reading.finish(Outcome::Ok, value);
            true
        }
        Err(error) => {
            reading.finish_with::<()>(Err(&error));
            false
        }
    }
}

/// Checks a transcript for duplicates. Workload messages include a timestamp, so equal texts mean
/// that one message was stored twice.
fn check_no_duplicates(ctx: &ClientCtx, id: &str, items: &[TranscriptItem]) {
    let texts = items.iter().filter_map(|item| match &item.content {
        Some(Content::Message(message)) if message.text.contains(" at ") => Some(&*message.text),
        _ => None,
    });
    ctx.check(id, no_duplicates::check(texts));
}

/// Checks a stream item that should directly follow `cursor`.
pub(super) fn item(ctx: &ClientCtx, id: &str, cursor: u64, item: &CustomerTranscriptItem) {
    ctx.check(id, stream_contiguous::check(&ctx.name, cursor, item.sequence));
    if let Some(customer_transcript_item::Content::Message(message)) = &item.content
        && !message.request_id.is_empty()
        && !is_indirect(&message.text)
    {
        observed_message(ctx, id, item.sequence, &message.request_id);
    }
}

/// Reports the messages among `items` to the checker.
pub fn observed(ctx: &ClientCtx, id: &str, items: &[TranscriptItem]) {
    for (sequence, message) in messages(items) {
        observed_message(ctx, id, sequence, &message);
    }
}

fn observed_message(ctx: &ClientCtx, id: &str, sequence: u64, request_id: &str) {
    let result =
        ctx.checker().guarantees(|guarantees| guarantees.streamed(id, sequence, request_id));
    ctx.checker().check(result);
}

/// Reads every known conversation through the node at `address`, tries the revoked API keys there,
/// then calls `done`.
pub async fn read_everything(
    env: Env,
    shared: WorkloadState,
    address: String,
    done: impl FnOnce(),
) {
    let ctx = ClientCtx::new(&env, &[address], &shared, "reader", ClientProfile::Standard);
    for id in ctx.checker().guarantees(|guarantees| guarantees.conversations()) {
        let mut found = false;
        for _ in 0..ATTEMPTS_MAX {
            found = read(&ctx, &id).await;
            if found {
                break;
            }
            ctx.pause().await;
        }
        if !found {
            let observed =
                "the conversation cannot be read although all faults have ended".to_owned();
            ctx.check(&id, Err((acknowledged_present::RULE, observed)));
        }
    }
    super::credentials::check_revoked_keys(&ctx).await;
    done();
}
