//! Simulated readers of transcripts, conversation lists and stream items.
//!
//! The results are checked in `checker::guarantees`.

use std::time::Duration;

use client::Transcript;
use client::api::item::Content;
use client::api::{
    ConversationState, ConversationSummary, Item, ListConversationsRequest,
    ListConversationsResponse, change,
};
use runtime::Env;
use serde_json::{Map, Value, json};
use tokio::time::{sleep, timeout};

use super::customers::messages;
use super::{Ctx, Shared, Temper};
use crate::invariants::customer_known::Attributes;
use crate::invariants::{acknowledged_present, said_once, stream_whole};
use crate::judge::history::Outcome;

/// Call timeout of a reader that is pinned to one node. It is shorter than the timeout that closes
/// a connection.
const STICKY_PATIENCE: Duration = Duration::from_millis(700);
/// Maximum pause between a pinned reader's calls in a busy run, in milliseconds.
const STICKY_PAUSE_MS_MAX: u64 = 600;
/// In a quiet run, a pinned reader's maximum pause is the workload's mean pause divided by this
/// value.
const STICKY_PART_OF_PACE: u64 = 20;
/// One in this many calls by a pinned reader lists the open conversations.
const LIST_ONE_IN: u64 = 8;
/// Page size for conversation lists.
const PAGE: u32 = 50;
/// Maximum attempts to read each conversation at the end of a run.
const ATTEMPTS_MAX: usize = 6;

/// Repeatedly reads recent conversations through the reader's own site. Never returns.
pub(super) async fn run(ctx: Ctx) {
    loop {
        ctx.pause().await;
        if ctx.closing() {
            continue;
        }
        let draw = ctx.random.next_u64();
        if let Some(id) = ctx.judge().promises(|promises| promises.recent(draw)) {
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
pub(super) async fn run_sticky(ctx: Ctx, site: usize) {
    let pause_ms_max = STICKY_PAUSE_MS_MAX.max(ctx.pace_ms() / STICKY_PART_OF_PACE);
    loop {
        sleep(Duration::from_millis(ctx.random.below(pause_ms_max) + 1)).await;
        if ctx.closing() {
            continue;
        }
        // A call that times out is recorded with an unknown outcome.
        if ctx.once_in(LIST_ONE_IN) {
            drop(timeout(STICKY_PATIENCE, list(&ctx)).await);
            continue;
        }
        let draw = ctx.random.next_u64();
        let id = ctx.judge().promises(|promises| match draw % 4 {
            0 => promises.recent(draw / 4),
            1 => promises.latest((draw / 4) as usize),
            _ => promises.latest(site),
        });
        if let Some(id) = id {
            drop(timeout(STICKY_PATIENCE, read(&ctx, &id)).await);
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
pub(super) async fn list(ctx: &Ctx) -> Vec<ConversationSummary> {
    let request = ListConversationsRequest {
        page_size: PAGE,
        ..ListConversationsRequest::default()
    };
    let reading = ctx.calling("list", "", Value::Null);
    match ctx.client.supervisor().list_conversations(request).await {
        Ok(listed) => {
            reading.ended((Outcome::Ok, value_of_list(&listed)));
            let all = listed.conversations.iter();
            all.for_each(|summary| known(ctx, summary));
            listed.conversations
        }
        Err(error) => {
            reading.told::<()>(Err(&error));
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
    let is_whole = listed.next_page_token.is_empty() && listed.missing_cells.is_empty();
    json!({ "conversations": conversations, "whole": is_whole })
}

/// Converts a transcript to its JSON form in the history.
fn value_of(transcript: &Transcript, last: u64, found: &[(u64, String)]) -> Value {
    let summary = &transcript.conversation;
    let goes_on = transcript.items.iter().any(|item| {
        let Some(Content::Change(changed)) = &item.content else {
            return false;
        };
        changed.kind() == change::Kind::Continued
    });
    json!({ "last": last, "messages": found, "ended": has_ended(summary), "goes_on": goes_on, "epoch": summary.owner_epoch,
        "position": summary.position, "queue": summary.queue })
}

/// Checks the customer attributes in a conversation summary.
pub(super) fn known(ctx: &Ctx, summary: &ConversationSummary) {
    let id = &summary.conversation_id;
    let shown = summary.attributes.iter();
    let shown = shown.map(|known| (known.name.clone(), known.value.clone()));
    let shown: Attributes = shown.collect();
    let judged = ctx
        .judge()
        .promises(|promises| promises.known.shown((id, &summary.customer), &shown));
    ctx.judged(id, judged);
}

/// Reads a full transcript and reports it to the checker. Returns true if the read succeeded.
pub async fn read(ctx: &Ctx, id: &str) -> bool {
    let called_us = ctx.now_us();
    let reading = ctx.calling("read", id, Value::Null);
    match ctx.client.customer().transcript(id).await {
        Ok(transcript) => {
            let last = transcript.items.last().map_or(0, |item| item.sequence);
            let found = messages(&transcript.items);
            let now_us = ctx.now_us();
            let judged = ctx
                .judge()
                .promises(|promises| promises.read((called_us, now_us), id, last, &found));
            ctx.judge().check(judged);
            said_once(ctx, id, &transcript.items);
            let value = value_of(&transcript, last, &found);
            reading.ended((Outcome::Ok, value));
            true
        }
        Err(error) => {
            reading.told::<()>(Err(&error));
            false
        }
    }
}

/// Checks a transcript for duplicates. Workload messages include a timestamp, so equal texts mean
/// that one message was stored twice.
fn said_once(ctx: &Ctx, id: &str, items: &[Item]) {
    let said = items.iter().filter_map(|item| match &item.content {
        Some(Content::Message(message)) if message.text.contains(" at ") => Some(&*message.text),
        _ => None,
    });
    ctx.judged(id, said_once::check(said));
}

/// Checks a stream item that should directly follow `cursor`, and returns the new cursor.
pub(super) fn item(ctx: &Ctx, id: &str, cursor: u64, item: &Item) -> u64 {
    ctx.judged(id, stream_whole::check(&ctx.name, cursor, item.sequence));
    seen(ctx, id, std::slice::from_ref(item));
    item.sequence
}

/// Reports the messages among `items` to the checker.
pub fn seen(ctx: &Ctx, id: &str, items: &[Item]) {
    for (place, message) in messages(items) {
        let judged = ctx
            .judge()
            .promises(|promises| promises.seen(id, (place, &message)));
        ctx.judge().check(judged);
    }
}

/// Reads every known conversation through the node at `address`, then calls `done`.
pub async fn read_everything(env: Env, shared: Shared, address: String, done: impl FnOnce()) {
    let ctx = Ctx::new(&env, &[address], &shared, ("reader", Temper::Plain));
    for id in ctx.judge().promises(|promises| promises.conversations()) {
        let mut found = false;
        for _ in 0..ATTEMPTS_MAX {
            found = read(&ctx, &id).await;
            if found {
                break;
            }
            ctx.pause().await;
        }
        if !found {
            let seen = "the conversation cannot be read although all faults have ended".to_owned();
            ctx.judged(&id, Err((acknowledged_present::RULE, seen)));
        }
    }
    done();
}
