//! Simulated customers: some chat with an agent, some poll their queue position, and some join the
//! queue and disconnect.
//!
//! A customer never gives up. After a refusal or a timeout, they continue with the next message.
//! The agents are in `agents`.

use std::time::Duration;

use cli_core::dialogue::Speaker;
use client::api::customer_transcript_item::Content;
use client::api::{ConversationState, OpenResponse, conversation_change};
use client::{Conversation, ConversationEvent};
use serde_json::Value;
use sim::checker::history::Outcome;
use sim::load::customers::{
    SendOutcome, StreamPosition, close, listen_until, open, open_request, send,
};
use sim::load::{ClientCtx, readers};
use tokio::time::sleep;

use super::LoadSignals;
use super::script;

/// Number of messages that a short-lived customer sends.
const MESSAGES_PER_VISIT: usize = 3;
/// The interval at which a waiting customer polls their queue position, as a multiple of the pause
/// between chat messages.
const PAUSES_PER_POLL: usize = 5;
/// Minimum time that a customer stays in the queue before disconnecting, so that the cell registers
/// their presence.
const STAY_MIN: Duration = Duration::from_secs(1);
/// Maximum random extra time that a customer stays in the queue before disconnecting. It staggers
/// the disconnects, so that abandon timers are running throughout the run.
const STAY_JITTER_MS: u64 = 10_000;

/// Whether a conversation starts with a message.
#[derive(Clone, Copy)]
enum Opening {
    Message,
    Silent,
}

/// Opens a conversation and sends messages until the load stops.
pub async fn talk(ctx: ClientCtx, site: String, mut signals: LoadSignals) {
    let Some(opened) = opened(&ctx, &site, &mut signals).await else {
        return;
    };
    let mut at = StreamPosition::start(&opened);
    let mut conversation = ctx.client.customer().stream_conversation(&at.id, at.cursor);
    while !signals.is_stopped() {
        let pause = async {
            tokio::select! {
                biased;
                () = signals.fault_or_stop() => {}
                () = ctx.pause() => {}
            }
        };
        listen_until(&ctx, (&mut conversation, &mut at), pause).await;
        if signals.is_stopped() {
            return;
        }
        let text = next_message(&ctx, &signals, Speaker::Customer, &ctx.name);
        let sent = send(&ctx, (&mut conversation, &mut at), &text).await;
        if sent == SendOutcome::Ended {
            // A refused stream ends permanently, so open a new one, as a person would by reopening
            // the chat window.
            conversation = ctx.client.customer().stream_conversation(&at.id, at.cursor);
        }
    }
}

/// Opens a conversation and polls its queue position until the load stops.
pub async fn wait(ctx: ClientCtx, site: String, mut signals: LoadSignals) {
    let Some(opened) = opened(&ctx, &site, &mut signals).await else {
        return;
    };
    let id = opened.conversation_id;
    let mut conversation = ctx.client.customer().stream_conversation(&id, 0);
    while !signals.is_stopped() {
        let mut attempts = 0;
        while !readers::read(&ctx, &id).await && !signals.is_stopped() {
            attempts += 1;
            if attempts > 1 {
                ctx.pause().await;
            }
        }
        let pause = async {
            for _ in 0..PAUSES_PER_POLL {
                ctx.pause().await;
            }
        };
        let pause = async {
            tokio::select! {
                biased;
                () = signals.fault_or_stop() => {}
                () = pause => {}
            }
        };
        tokio::pin!(pause);
        loop {
            tokio::select! {
                biased;
                () = &mut pause => break,
                event = conversation.next() => match event {
                    Some(ConversationEvent::Ended(_)) | None => {
                        conversation = ctx.client.customer().stream_conversation(&id, 0);
                        pause.await;
                        break;
                    }
                    Some(_) => {}
                },
            }
        }
    }
}

/// Repeatedly opens a conversation, sends a few messages and closes it. Each visit uses a new
/// customer ID, because one customer may only open a limited number of conversations.
pub async fn visit_briefly(ctx: ClientCtx, site: String, mut signals: LoadSignals) {
    let mut visit = 0;
    while !signals.is_stopped() {
        visit += 1;
        let visit_opened = open_visit(&ctx, (&site, visit), Opening::Message, &mut signals).await;
        let Some((mut conversation, mut at)) = visit_opened else {
            return;
        };
        for _ in 0..MESSAGES_PER_VISIT {
            listen_until(&ctx, (&mut conversation, &mut at), ctx.pause()).await;
            let text = next_message(&ctx, &signals, Speaker::Customer, &ctx.name);
            send(&ctx, (&mut conversation, &mut at), &text).await;
        }
        close(&ctx, &at.id).await;
    }
}

/// Repeatedly joins the queue and disconnects. The time until the conversation is abandoned is
/// recorded in the history. The customer writes nothing, because a message would keep waiting.
pub async fn leave(ctx: ClientCtx, site: String, mut signals: LoadSignals) {
    let mut stop = signals.stop.clone();
    let mut visit = 0;
    while !signals.is_stopped() {
        visit += 1;
        let visit_opened = open_visit(&ctx, (&site, visit), Opening::Silent, &mut signals).await;
        let Some((mut conversation, mut at)) = visit_opened else {
            return;
        };
        let stay = STAY_MIN + Duration::from_millis(ctx.random.below(STAY_JITTER_MS));
        listen_until(&ctx, (&mut conversation, &mut at), sleep(stay)).await;
        let gone = ctx.start_call("gone", &at.id, Value::Null);
        drop(conversation);
        tokio::select! {
            biased;
            _ = stop.wait_for(|stop| *stop) => return,
            () = wait_until_abandoned(&ctx, &at.id) => gone.finish((Outcome::Ok, Value::Null)),
        }
    }
}

/// Waits until the server marks a disconnected customer's conversation as abandoned. It watches
/// through a read-only stream, which does not count as the customer being connected.
async fn wait_until_abandoned(ctx: &ClientCtx, id: &str) {
    loop {
        let mut watching = ctx.client.customer().observe(id, 0);
        while let Some(event) = watching.next().await {
            if is_abandoned(&event) {
                return;
            }
        }
        ctx.pause().await;
    }
}

fn is_abandoned(event: &ConversationEvent) -> bool {
    match event {
        ConversationEvent::Summary(summary) => summary.state() == ConversationState::Abandoned,
        ConversationEvent::Item(item) => match &item.content {
            Some(Content::Change(changed)) => {
                changed.kind() == conversation_change::Kind::Abandoned
            }
            _ => false,
        },
        _ => false,
    }
}

async fn opened(ctx: &ClientCtx, site: &str, signals: &mut LoadSignals) -> Option<OpenResponse> {
    open_as(ctx, (site, &ctx.name), Opening::Message, signals).await
}

/// Opens a conversation under a fresh customer ID, made of the client's name and its next visit
/// number.
async fn open_visit(
    ctx: &ClientCtx,
    (site, number): (&str, u32),
    opening: Opening,
    signals: &mut LoadSignals,
) -> Option<(Conversation, StreamPosition)> {
    let customer = format!("{}{}{number}", ctx.name, script::VISIT_SEPARATOR);
    let opened = open_as(ctx, (site, &customer), opening, signals).await?;
    let at = StreamPosition::start(&opened);
    let conversation = ctx.client.customer().stream_conversation(&at.id, at.cursor);
    Some((conversation, at))
}

async fn open_as(
    ctx: &ClientCtx,
    (site, customer): (&str, &str),
    opening: Opening,
    signals: &mut LoadSignals,
) -> Option<OpenResponse> {
    while !signals.is_stopped() {
        let mut request = open_request(ctx, site);
        customer.clone_into(&mut request.customer);
        request.text = match opening {
            Opening::Message => next_message(ctx, signals, Speaker::Customer, &ctx.name),
            Opening::Silent => String::new(),
        };
        if let Some(opened) = open(ctx, request).await {
            return Some(opened);
        }
        ctx.pause().await;
    }
    None
}

/// Returns the next line that `side` (customer or agent) speaks in the customer's scripted
/// dialogue. The sender and a timestamp are appended to make it unique.
pub fn next_message(
    ctx: &ClientCtx,
    signals: &LoadSignals,
    side: Speaker,
    customer: &str,
) -> String {
    let text = signals.scripts.next(customer, side);
    format!("{text} ({} at {})", ctx.name, ctx.now_us())
}
