//! Simulated customers. They open conversations, send messages (some duplicated or concurrent),
//! disconnect, reconnect and close.
//!
//! The agents that serve them are in `agents`.

use client::api::transcript_item::Content;
use client::api::{
    CloseRequest, ConversationState, CustomerAttribute, ErrorReason, OpenRequest, OpenResponse,
    SendResponse,
};
use client::{CallError, CallErrorKind, ConversationWriter, UnsentMessage};
use demo::scripted::ScriptedCustomer;
use futures::future::{join, ready};
use serde_json::{Value, json};

use super::{ClientCtx, outcome_of, readers, single_attempt};
use crate::checker::history::Outcome;
use crate::invariants::messages::customer_attributes::Attributes;
use crate::invariants::messages::idempotent_requests;
use crate::invariants::requests_answered::is_indirect;
use crate::invariants::routing::waiting_served::CustomerWait;

/// Maximum number of send actions in one conversation of a simulated customer.
const MESSAGES_MAX: u64 = 8;
/// Customer attributes that a web page may send. The routing configuration declares only the first
/// two.
const ATTRIBUTES: [(&str, &str); 4] =
    [("level", "gold"), ("orders", "7"), ("level", "wood"), ("mood", "fine")];
/// Number of leading entries in `ATTRIBUTES` that the routing configuration declares.
const DECLARED: usize = 2;
/// One in this many one-time customers is not test traffic, and so gets a ticket.
const TICKET_ONE_IN: u64 = 8;

/// Simulates a returning customer who has one conversation after another. Never returns.
pub(super) async fn run(ctx: ClientCtx, site: String) {
    loop {
        ctx.pause().await;
        if ctx.winding_down() {
            ctx.pause().await;
            continue;
        }
        if let Some(opened) = open_with_attributes(&ctx, &site).await {
            visit(&ctx, &opened).await;
        }
    }
}

/// Simulates one-time customers who send a first message through a single site and then close.
/// While that site is isolated, it spools their messages.
///
/// Each visit uses a new customer ID, because one customer may open at most 64 conversations in ten
/// minutes. Most visits are test traffic, because the ticket of an unanswered message opens another
/// conversation, and that much work would crowd out the rest of the load.
pub(super) async fn run_one_time(ctx: ClientCtx, site: String) {
    for visit in 1_u64.. {
        ctx.pause().await;
        if ctx.winding_down() {
            continue;
        }
        let mut request = open_request(&ctx, &site);
        request.customer = format!("{}-{visit}", ctx.name);
        request.synthetic = !ctx.one_in(TICKET_ONE_IN);
        if let Some(opened) = open(&ctx, request).await {
            close(&ctx, &opened.conversation_id).await;
        }
    }
}

/// Opens a conversation, sometimes with a customer attribute.
async fn open_with_attributes(ctx: &ClientCtx, site: &str) -> Option<OpenResponse> {
    let mut request = open_request(ctx, site);
    let which = ctx.random.below(10 * ATTRIBUTES.len() as u64) as usize;
    // Most requests have no attribute, and a few have an undeclared one.
    let known = match which {
        0..5 => Some(0),
        5..10 => Some(1),
        10 | 11 => Some(which - 8),
        _ => None,
    };
    let is_declared = known.is_none_or(|which| which < DECLARED);
    let sent = known.map(|which| ATTRIBUTES[which]).into_iter();
    let sent: Attributes = sent.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    let attributes = sent.iter().cloned();
    request.attributes =
        attributes.map(|(name, value)| CustomerAttribute { name, value }).collect();
    // An undeclared attribute is dropped without failing the request.
    let kept = if is_declared { sent } else { Attributes::new() };
    ctx.checker()
        .guarantees(|guarantees| guarantees.attributes.record_sent(&request.customer, &kept));
    let opened = open(ctx, request).await?;
    if !opened.existing {
        let id = &opened.conversation_id;
        ctx.checker().guarantees(|guarantees| guarantees.attributes.opened_with(id, kept));
    }
    Some(opened)
}

/// Builds the request that opens a conversation for a customer of `site`.
pub fn open_request(ctx: &ClientCtx, site: &str) -> OpenRequest {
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
pub async fn open(ctx: &ClientCtx, request: OpenRequest) -> Option<OpenResponse> {
    let _storing = ctx.storing();
    let request_id = request.request_id.clone();
    let called_us = ctx.now_us();
    let args = json!({ "id": request_id });
    for attempt in 1..=ctx.attempts_max {
        let answer = ctx.client.customer().open(request.clone()).await;
        if let Err(error) = &answer
            && !request.text.is_empty()
        {
            ctx.record_if_spooled(&request_id, error);
        }
        match answer {
            Ok(opened) => {
                let id = &opened.conversation_id;
                if opened.sequence > 0 {
                    ctx.record_acknowledged(id, opened.sequence, &request_id);
                }
                let value = json!({ "sequence": opened.sequence, "existing": opened.existing });
                ctx.record_call("open", id, args, called_us, Outcome::Ok, value);
                return Some(opened);
            }
            Err(error) if is_retryable(&error) && attempt < ctx.attempts_max => ctx.pause().await,
            Err(error) => {
                ctx.record_call(
                    "open",
                    "",
                    args,
                    called_us,
                    outcome_of(&error),
                    error_value(&error),
                );
                return None;
            }
        }
    }
    None
}

/// Connects a customer who reports every item that they receive to the checker.
pub fn connect(ctx: &ClientCtx, opened: &OpenResponse) -> ScriptedCustomer {
    let ctx = ctx.clone();
    let id = opened.conversation_id.clone();
    let customer = ScriptedCustomer::connect(&ctx.client, &id);
    customer.with_check(move |cursor, item| readers::item(&ctx, &id, cursor, item))
}

async fn visit(ctx: &ClientCtx, opened: &OpenResponse) {
    let mut customer = connect(ctx, opened);
    for _ in 0..ctx.random.below(MESSAGES_MAX) + 1 {
        customer.listen_until(ctx.pause()).await;
        let text = format!("{} at {}", ctx.name, ctx.now_us());
        let sent = match ctx.random.below(8) {
            0 | 1 => send_two(ctx, &mut customer, &text).await,
            2 => send_concurrently(ctx, &mut customer, &text).await,
            _ => send(ctx, &mut customer, &text).await,
        };
        match sent {
            SendOutcome::Stored => {}
            SendOutcome::Ended => return,
            SendOutcome::Unknown => break,
        }
        if ctx.one_in(8) {
            // Close the browser window and reopen it, resuming from the cursor.
            customer = customer.reconnect_after(ctx.pause()).await;
        }
        if ctx.one_in(6) {
            readers::read(ctx, &customer.id).await;
        }
        if ctx.one_in(3) {
            single_attempt::send(ctx, &customer.id).await;
        }
    }
    customer.listen_until(ctx.pause()).await;
    let leaves = ctx.random.below(4);
    if leaves == 1 {
        customer.listen_until(ctx.pause()).await;
    }
    match leaves {
        _ if ctx.winding_down() => wait_for_agent(ctx, customer).await,
        // Leave without closing the conversation.
        0 | 1 => {}
        _ => close(ctx, &customer.id).await,
    }
}

/// Waits in the queue until an agent accepts. Every customer does this after the fault phase, which
/// exposes any that are never served.
async fn wait_for_agent(ctx: &ClientCtx, customer: ScriptedCustomer) {
    let _waiting = ctx.waiting();
    let mut customer = customer.reconnect_after(ready(())).await;
    // Discard the earlier state, because the customer may have been disconnected since.
    customer.state = ConversationState::Unspecified;
    let mut seen = CustomerWait::default();
    while !customer.wait_until(|now| seen.is_over(now.state, now.is_asynchronous)).await {
        ctx.pause().await;
        customer.reconnect();
    }
    let calls =
        ctx.checker().history(|history| history.count_calls(&ctx.name, "close", &customer.id));
    ctx.check(&customer.id, seen.check(calls, customer.state));
}

/// The outcome of sending a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SendOutcome {
    /// The message was stored.
    Stored,
    /// The conversation no longer accepts messages.
    Ended,
    /// The outcome is unknown.
    Unknown,
}

/// Sends a message while continuing to read the stream. `text` must be unique within the run.
pub async fn send(ctx: &ClientCtx, customer: &mut ScriptedCustomer, text: &str) -> SendOutcome {
    let writer = customer.writer();
    let id = customer.id.clone();
    customer.listen_until(write(ctx, &writer, &id, text)).await
}

/// Sends two messages, the second before the first is acknowledged.
async fn send_two(ctx: &ClientCtx, customer: &mut ScriptedCustomer, text: &str) -> SendOutcome {
    let writer = customer.writer();
    let id = customer.id.clone();
    let next = format!("{text}, and more");
    let sending = join(write(ctx, &writer, &id, text), write(ctx, &writer, &id, &next));
    match customer.listen_until(sending).await {
        (SendOutcome::Stored, SendOutcome::Stored) => SendOutcome::Stored,
        (SendOutcome::Ended, _) | (_, SendOutcome::Ended) => SendOutcome::Ended,
        _ => SendOutcome::Unknown,
    }
}

/// Sends two messages concurrently on separate connections, as if from two browser windows. Either
/// may be stored first.
async fn send_concurrently(
    ctx: &ClientCtx,
    customer: &mut ScriptedCustomer,
    text: &str,
) -> SendOutcome {
    let id = customer.id.clone();
    let sending = send(ctx, customer, text);
    let (sent, ()) = join(sending, single_attempt::send(ctx, &id)).await;
    sent
}

/// Sends a message with retries. The caller must read the stream concurrently, or no acknowledgment
/// arrives.
async fn write(ctx: &ClientCtx, writer: &ConversationWriter, id: &str, text: &str) -> SendOutcome {
    let _storing = ctx.storing();
    let called_us = ctx.now_us();
    let mut is_spooled = false;
    let mut sent = writer.send(text).await;
    for attempt in 1..=ctx.attempts_max {
        match sent {
            Ok(sent) => {
                record_acknowledged(ctx, id, called_us, &sent);
                if ctx.one_in(5) {
                    resend(ctx, id, &sent, text).await;
                }
                return SendOutcome::Stored;
            }
            Err(unsent) if is_retryable(&unsent.error) && attempt < ctx.attempts_max => {
                is_spooled |= unsent.error.reason == ErrorReason::Spooled;
                ctx.record_if_spooled(&unsent.draft.request_id, &unsent.error);
                ctx.pause().await;
                sent = writer.resend(unsent.draft).await;
            }
            Err(unsent) => return record_failure(ctx, id, called_us, is_spooled, &unsent),
        }
    }
    SendOutcome::Unknown
}

pub(super) fn record_acknowledged(ctx: &ClientCtx, id: &str, called_us: u64, sent: &SendResponse) {
    ctx.record_acknowledged(id, sent.sequence, &sent.request_id);
    let args = json!({ "id": sent.request_id });
    let value = json!({ "sequence": sent.sequence });
    ctx.record_call("send", id, args, called_us, Outcome::Ok, value);
}

/// Records a failed send. If an isolated site stored the message earlier for later delivery, the
/// outcome is unknown even after a refusal, because that copy may still open a new conversation.
fn record_failure(
    ctx: &ClientCtx,
    id: &str,
    called_us: u64,
    is_spooled: bool,
    unsent: &UnsentMessage,
) -> SendOutcome {
    let request_id = unsent.draft.request_id.clone();
    ctx.record_if_spooled(&request_id, &unsent.error);
    let (outcome, sent) = match outcome_of(&unsent.error) {
        Outcome::Refused if is_spooled => (Outcome::Unknown, SendOutcome::Ended),
        Outcome::Refused => {
            ctx.record_if_refused(id, &request_id, &unsent.error);
            (Outcome::Refused, SendOutcome::Ended)
        }
        Outcome::Ok | Outcome::Unknown => (Outcome::Unknown, SendOutcome::Unknown),
    };
    let args = json!({ "id": request_id });
    ctx.record_call("send", id, args, called_us, outcome, error_value(&unsent.error));
    sent
}

/// Resends a message, as a client does after a lost response. It must get the same sequence number.
async fn resend(ctx: &ClientCtx, id: &str, sent: &SendResponse, text: &str) {
    let request = client::api::SendRequest {
        conversation_id: id.to_owned(),
        request_id: sent.request_id.clone(),
        text: text.to_owned(),
        ..Default::default()
    };
    let called_us = ctx.now_us();
    match ctx.client.customer().send(request).await {
        Ok(again) => record_acknowledged(ctx, id, called_us, &again),
        Err(error) => {
            let args = json!({ "id": sent.request_id });
            // A refused duplicate does not reveal the outcome of the original request.
            ctx.record_call("send", id, args, called_us, Outcome::Unknown, error_value(&error));
        }
    }
}

/// Closes a conversation, retrying on transient errors.
pub async fn close(ctx: &ClientCtx, id: &str) {
    let request = CloseRequest {
        conversation_id: id.to_owned(),
        request_id: ctx.client.request_id(),
        ..CloseRequest::default()
    };
    let closing = ctx.start_call("close", id, Value::Null);
    for attempt in 1..=ctx.attempts_max {
        match ctx.client.customer().close(request.clone()).await {
            Ok(_) => {
                ctx.record_closed(id);
                closing.finish(Outcome::Ok, Value::Null);
                if ctx.one_in(3) {
                    close_again(ctx, request).await;
                }
                return;
            }
            Err(error) if is_retryable(&error) && attempt < ctx.attempts_max => ctx.pause().await,
            Err(error) => return closing.finish_with::<()>(Err(&error)),
        }
    }
}

/// Repeats a successful close with the same request ID, as a client does after a lost response. The
/// duplicate must not be refused.
async fn close_again(ctx: &ClientCtx, request: CloseRequest) {
    let id = request.conversation_id.clone();
    let called_us = ctx.now_us();
    let again = ctx.client.customer().close(request).await;
    let Err(error) = again else { return };
    if outcome_of(&error) == Outcome::Refused {
        let seen = format!("a close succeeded, but its retry was refused: {}", error.message);
        ctx.check(&id, Err((idempotent_requests::RULE, seen)));
    }
    // A refused duplicate does not reveal the outcome of the original request.
    ctx.record_call("close", &id, Value::Null, called_us, Outcome::Unknown, error_value(&error));
}

fn is_retryable(error: &CallError) -> bool {
    error.kind != CallErrorKind::Refused
}

/// Converts an error to its JSON form in the history.
pub(super) fn error_value(error: &CallError) -> Value {
    json!({ "reason": error.reason_name(), "message": error.message })
}

/// Returns the (sequence number, request ID) pairs of the messages that clients have sent to a
/// transcript themselves.
pub(super) fn messages(items: &[client::api::TranscriptItem]) -> Vec<(u64, String)> {
    let message = |item: &client::api::TranscriptItem| match &item.content {
        Some(Content::Message(message))
            if !message.request_id.is_empty() && !is_indirect(&message.text) =>
        {
            Some((item.sequence, message.request_id.clone()))
        }
        _ => None,
    };
    items.iter().filter_map(message).collect()
}
