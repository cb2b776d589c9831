//! Simulated customers. They open conversations, send messages (some duplicated or concurrent),
//! disconnect, reconnect and close.
//!
//! The agents that serve them are in `agents`.

use client::api::item::Content;
use client::api::{
    CloseRequest, ConversationState, CustomerAttribute, ErrorReason, OpenRequest, OpenResponse,
    SendResponse,
};
use client::{CallError, Conversation, Event, Kind, Unsent, Writer};
use futures::future::join;
use serde_json::{Value, json};

use super::{Ctx, once, outcome_of, readers};
use crate::invariants::answered_once;
use crate::invariants::customer_known::Attributes;
use crate::invariants::stayed_served::Stay;
use crate::judge::history::Outcome;

/// Maximum number of send actions per visit.
const MESSAGES_MAX: u64 = 8;
/// Customer attributes that a web page may send. The routing configuration declares only the first
/// two.
const KNOWN: [(&str, &str); 4] = [
    ("level", "gold"),
    ("orders", "7"),
    ("level", "wood"),
    ("mood", "fine"),
];
/// Number of leading entries in `ATTRIBUTES` that are declared.
const DECLARED: usize = 2;

/// Runs one visit after another for a returning customer. Never returns.
pub(super) async fn run(ctx: Ctx, site: String) {
    loop {
        ctx.pause().await;
        if ctx.closing() {
            ctx.pause().await;
            continue;
        }
        if let Some(opened) = begin(&ctx, &site).await {
            visit(&ctx, &opened).await;
        }
    }
}

/// Simulates one-time customers who send a first message through a single site and then close.
/// While that site is isolated, it spools their messages.
///
/// Each visit uses a new customer ID, because one customer may open at most 64 conversations in ten
/// minutes.
pub(super) async fn pass_by(ctx: Ctx, site: String) {
    for visit in 1_u64.. {
        ctx.pause().await;
        if ctx.closing() {
            continue;
        }
        let mut request = opening(&ctx, &site);
        request.customer = format!("{}-{visit}", ctx.name);
        if let Some(opened) = open(&ctx, request).await {
            close(&ctx, &opened.conversation_id).await;
        }
    }
}

/// Opens a conversation, sometimes with a customer attribute.
async fn begin(ctx: &Ctx, site: &str) -> Option<OpenResponse> {
    let mut request = opening(ctx, site);
    let which = ctx.random.below(10 * KNOWN.len() as u64) as usize;
    // Most requests have no attribute, and a few have an undeclared one.
    let known = match which {
        0..5 => Some(0),
        5..10 => Some(1),
        10 | 11 => Some(which - 8),
        _ => None,
    };
    let is_declared = known.is_none_or(|which| which < DECLARED);
    let said = known.map(|which| KNOWN[which]).into_iter();
    let said: Attributes = said
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect();
    let attributes = said.iter().cloned();
    request.attributes = attributes
        .map(|(name, value)| CustomerAttribute { name, value })
        .collect();
    // An undeclared attribute is dropped without failing the request.
    let kept = if is_declared { said } else { Attributes::new() };
    ctx.judge()
        .promises(|promises| promises.known.says(&request.customer, &kept));
    let opened = open(ctx, request).await?;
    if !opened.existing {
        let id = &opened.conversation_id;
        ctx.judge()
            .promises(|promises| promises.known.begun(id, kept));
    }
    Some(opened)
}

/// Builds the request that opens a conversation for a customer of `site`.
pub fn opening(ctx: &Ctx, site: &str) -> OpenRequest {
    OpenRequest {
        request_id: ctx.client.request_id(),
        account: format!("web-{site}"),
        customer: ctx.name.clone(),
        display_name: ctx.name.clone(),
        language: "de".to_owned(),
        text: format!("hello of {} at {}", ctx.name, ctx.now_us()),
        ..OpenRequest::default()
    }
}

/// Opens a conversation, retrying on transient errors. Returns `None` if the call was refused or
/// its outcome is unknown.
pub async fn open(ctx: &Ctx, request: OpenRequest) -> Option<OpenResponse> {
    let _storing = ctx.storing();
    let request_id = request.request_id.clone();
    let called_us = ctx.now_us();
    let args = json!({ "id": request_id });
    for attempt in 1..=ctx.attempts_max {
        let answer = ctx.client.customer().open(request.clone()).await;
        if let Err(error) = &answer {
            ctx.may_be_stored(&request_id, error);
        }
        match answer {
            Ok(opened) => {
                let id = &opened.conversation_id;
                if opened.sequence > 0 {
                    ctx.acknowledged(id, opened.sequence, &request_id);
                }
                let value = json!({ "sequence": opened.sequence, "existing": opened.existing });
                ctx.ended("open", id, args, called_us, (Outcome::Ok, value));
                return Some(opened);
            }
            Err(error) if may_ask_again(&error) && attempt < ctx.attempts_max => ctx.pause().await,
            Err(error) => {
                ctx.ended(
                    "open",
                    "",
                    args,
                    called_us,
                    (outcome_of(&error), why(&error)),
                );
                return None;
            }
        }
    }
    None
}

/// A customer's read position in a conversation. It follows a full conversation that continues
/// under a new ID.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct At {
    /// The ID of the conversation.
    pub id: String,
    /// The last sequence number received.
    pub cursor: u64,
    /// The most recently reported state of the conversation.
    state: ConversationState,
}

impl At {
    /// Returns the position at the start of a newly opened conversation.
    pub fn of(opened: &OpenResponse) -> Self {
        Self {
            id: opened.conversation_id.clone(),
            cursor: 0,
            state: ConversationState::Unspecified,
        }
    }

    fn follow(&mut self, ctx: &Ctx, event: Event) {
        match event {
            Event::Item(item) => self.cursor = readers::item(ctx, &self.id, self.cursor, &item),
            Event::Summary(summary) => self.state = summary.state(),
            Event::Continued { conversation_id } => {
                self.id = conversation_id;
                self.cursor = 0;
                self.state = ConversationState::Unspecified;
            }
            _ => {}
        }
    }
}

async fn visit(ctx: &Ctx, opened: &OpenResponse) {
    let mut at = At::of(opened);
    let mut conversation = ctx.client.customer().attach(&at.id, at.cursor);
    for _ in 0..ctx.random.below(MESSAGES_MAX) + 1 {
        listen_until(ctx, (&mut conversation, &mut at), ctx.pause()).await;
        let text = format!("{} at {}", ctx.name, ctx.now_us());
        let both = (&mut conversation, &mut at);
        let sent = match ctx.random.below(8) {
            0 | 1 => send_two(ctx, both, &text).await,
            2 => send_beside(ctx, both, &text).await,
            _ => send(ctx, both, &text).await,
        };
        match sent {
            Sent::Done => {}
            Sent::Ended => return,
            Sent::GivenUp => break,
        }
        if ctx.once_in(8) {
            // Close the browser window and reopen it, resuming from the cursor.
            drop(conversation);
            ctx.pause().await;
            conversation = ctx.client.customer().attach(&at.id, at.cursor);
        }
        if ctx.once_in(6) {
            readers::read(ctx, &at.id).await;
        }
        if ctx.once_in(3) {
            once::say(ctx, &at.id).await;
        }
    }
    listen_until(ctx, (&mut conversation, &mut at), ctx.pause()).await;
    let leaves = ctx.random.below(4);
    if leaves == 1 {
        listen_until(ctx, (&mut conversation, &mut at), ctx.pause()).await;
    }
    match leaves {
        _ if ctx.closing() => {
            drop(conversation);
            stay(ctx, at).await;
        }
        // Leave without closing the conversation.
        0 | 1 => {}
        _ => close(ctx, &at.id).await,
    }
}

/// Waits in the queue until an agent accepts. Every customer does this after the fault phase, which
/// exposes any that are never served.
async fn stay(ctx: &Ctx, mut at: At) {
    let _waiting = ctx.waiting();
    // Discard the earlier state, because the customer may have been disconnected since.
    at.state = ConversationState::Unspecified;
    let mut conversation = ctx.client.customer().attach(&at.id, at.cursor);
    let mut seen = Stay::default();
    while !seen.is_over(at.state) {
        match conversation.next().await {
            Some(event) => at.follow(ctx, event),
            // A refused stream does not reconnect by itself, so reopen it as a person would.
            None => {
                ctx.pause().await;
                conversation = ctx.client.customer().attach(&at.id, at.cursor);
            }
        }
    }
    let calls = ctx
        .judge()
        .history(|history| history.of(&ctx.name, "close", &at.id));
    ctx.judged(&at.id, seen.check(calls, at.state));
}

/// Processes stream events until the `pause` future completes.
pub async fn listen_until(
    ctx: &Ctx,
    (conversation, at): (&mut Conversation, &mut At),
    pause: impl Future<Output = ()>,
) {
    tokio::pin!(pause);
    loop {
        let event = tokio::select! {
            biased;
            () = &mut pause => return,
            event = conversation.next() => event,
        };
        match event {
            Some(event) => at.follow(ctx, event),
            None => return pause.await,
        }
    }
}

/// The outcome of sending a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sent {
    /// The message was stored.
    Done,
    /// The conversation no longer accepts messages.
    Ended,
    /// The outcome is unknown.
    GivenUp,
}

/// Sends a message while continuing to read the stream. `text` must be unique within the run.
pub async fn send(ctx: &Ctx, (conversation, at): (&mut Conversation, &mut At), text: &str) -> Sent {
    let (writer, id) = (conversation.writer(), at.id.clone());
    let mut sent = Sent::GivenUp;
    let sending = async { sent = write(ctx, &writer, &id, text).await };
    listen_until(ctx, (conversation, at), sending).await;
    sent
}

/// Sends two messages, the second before the first is acknowledged.
async fn send_two(ctx: &Ctx, (conversation, at): (&mut Conversation, &mut At), text: &str) -> Sent {
    let (writer, id) = (conversation.writer(), at.id.clone());
    let next = format!("{text}, and more");
    let mut sent = (Sent::GivenUp, Sent::GivenUp);
    let sending = async {
        let (first, second) = (
            write(ctx, &writer, &id, text),
            write(ctx, &writer, &id, &next),
        );
        sent = join(first, second).await;
    };
    listen_until(ctx, (conversation, at), sending).await;
    match sent {
        (Sent::Done, Sent::Done) => Sent::Done,
        (Sent::Ended, _) | (_, Sent::Ended) => Sent::Ended,
        _ => Sent::GivenUp,
    }
}

/// Sends two messages concurrently on separate connections, as if from two browser windows. Either
/// may be stored first.
async fn send_beside(
    ctx: &Ctx,
    (conversation, at): (&mut Conversation, &mut At),
    text: &str,
) -> Sent {
    let id = at.id.clone();
    let sending = send(ctx, (conversation, at), text);
    let (sent, ()) = join(sending, once::say(ctx, &id)).await;
    sent
}

/// Sends a message with retries. The caller must read the stream concurrently, or no acknowledgment
/// arrives.
async fn write(ctx: &Ctx, writer: &Writer, id: &str, text: &str) -> Sent {
    let _storing = ctx.storing();
    let called_us = ctx.now_us();
    let mut is_kept = false;
    let mut sent = writer.send(text).await;
    for attempt in 1..=ctx.attempts_max {
        match sent {
            Ok(sent) => {
                acknowledged(ctx, id, called_us, &sent);
                if ctx.once_in(5) {
                    twice(ctx, id, &sent, text).await;
                }
                return Sent::Done;
            }
            Err(unsent) if may_ask_again(&unsent.error) && attempt < ctx.attempts_max => {
                is_kept |= unsent.error.reason == ErrorReason::StoredHere;
                ctx.may_be_stored(&unsent.draft.request_id, &unsent.error);
                ctx.pause().await;
                sent = writer.send_again(unsent.draft).await;
            }
            Err(unsent) => return refused(ctx, id, (called_us, is_kept), &unsent),
        }
    }
    Sent::GivenUp
}

pub(super) fn acknowledged(ctx: &Ctx, id: &str, called_us: u64, sent: &SendResponse) {
    ctx.acknowledged(&sent.conversation_id, sent.sequence, &sent.request_id);
    let args = json!({ "id": sent.request_id, "to": id });
    let value = json!({ "sequence": sent.sequence });
    let end = (Outcome::Ok, value);
    ctx.ended("send", &sent.conversation_id, args, called_us, end);
}

/// Records a failed send. If the message was spooled earlier, the outcome is unknown even after a
/// refusal, because it may still open a new conversation.
fn refused(ctx: &Ctx, id: &str, (called_us, is_kept): (u64, bool), unsent: &Unsent) -> Sent {
    let request_id = unsent.draft.request_id.clone();
    ctx.may_be_stored(&request_id, &unsent.error);
    let (outcome, sent) = match outcome_of(&unsent.error) {
        Outcome::Refused if is_kept => (Outcome::Unknown, Sent::Ended),
        Outcome::Refused => {
            ctx.not_stored(id, &request_id, &unsent.error);
            (Outcome::Refused, Sent::Ended)
        }
        Outcome::Ok | Outcome::Unknown => (Outcome::Unknown, Sent::GivenUp),
    };
    let args = json!({ "id": request_id });
    ctx.ended("send", id, args, called_us, (outcome, why(&unsent.error)));
    sent
}

/// Resends a message, as a client does after a lost response. It must get the same sequence number.
async fn twice(ctx: &Ctx, id: &str, sent: &SendResponse, text: &str) {
    let request = client::api::SendRequest {
        conversation_id: id.to_owned(),
        request_id: sent.request_id.clone(),
        text: text.to_owned(),
        ..Default::default()
    };
    let called_us = ctx.now_us();
    match ctx.client.customer().send(request).await {
        Ok(again) => acknowledged(ctx, id, called_us, &again),
        Err(error) => {
            let args = json!({ "id": sent.request_id });
            // A refused duplicate does not reveal the outcome of the original request.
            ctx.ended("send", id, args, called_us, (Outcome::Unknown, why(&error)));
        }
    }
}

/// Closes a conversation, retrying on transient errors.
pub async fn close(ctx: &Ctx, id: &str) {
    let request = CloseRequest {
        conversation_id: id.to_owned(),
        request_id: ctx.client.request_id(),
        ..CloseRequest::default()
    };
    let closing = ctx.calling("close", id, Value::Null);
    for attempt in 1..=ctx.attempts_max {
        match ctx.client.customer().close(request.clone()).await {
            Ok(_) => {
                ctx.closed(id);
                closing.ended((Outcome::Ok, Value::Null));
                if ctx.once_in(3) {
                    close_again(ctx, request).await;
                }
                return;
            }
            Err(error) if may_ask_again(&error) && attempt < ctx.attempts_max => ctx.pause().await,
            Err(error) => return closing.told::<()>(Err(&error)),
        }
    }
}

/// Repeats a successful close with the same request ID, as a client does after a lost response. The
/// duplicate must not be refused.
async fn close_again(ctx: &Ctx, request: CloseRequest) {
    let id = request.conversation_id.clone();
    let called_us = ctx.now_us();
    let again = ctx.client.customer().close(request).await;
    let Err(error) = again else { return };
    if outcome_of(&error) == Outcome::Refused {
        let seen = format!(
            "a close succeeded, but its retry was refused: {}",
            error.message
        );
        ctx.judged(&id, Err((answered_once::RULE, seen)));
    }
    // A refused duplicate does not reveal the outcome of the original request.
    let end = (Outcome::Unknown, why(&error));
    ctx.ended("close", &id, Value::Null, called_us, end);
}

fn may_ask_again(error: &CallError) -> bool {
    error.kind != Kind::Refused
}

/// Converts an error to its JSON form in the history.
pub(super) fn why(error: &CallError) -> Value {
    json!({ "reason": error.reason_name(), "message": error.message })
}

/// Returns the (sequence number, request ID) pairs of the messages in a transcript.
pub(super) fn messages(items: &[client::api::Item]) -> Vec<(u64, String)> {
    let message = |item: &client::api::Item| match &item.content {
        Some(Content::Message(message)) if !message.request_id.is_empty() => {
            Some((item.sequence, message.request_id.clone()))
        }
        _ => None,
    };
    items.iter().filter_map(message).collect()
}
