//! Simulated customers: some chat with an agent, some poll their queue position, and some join the
//! queue and disconnect.
//!
//! A customer never gives up. After a refusal or a timeout, they continue with the next message.
//! The agents are in `agents`.

use std::time::Duration;

use cli_services::support::dialogue::Speaker;
use client::ConversationEvent;
use client::api::customer_transcript_item::Content;
use client::api::{ConversationState, OpenResponse, conversation_change};
use demo::scripted::ScriptedCustomer;
use serde_json::Value;
use sim::checker::history::Outcome;
use sim::load::customers::{SendOutcome, close, connect, open, open_request, send};
use sim::load::{ClientCtx, readers};
use tokio::time::sleep;

use super::{LoadSignals, script};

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
    let Some(opened) = open_as(&ctx, &site, &ctx.name, Opening::Message, &signals).await else {
        return;
    };
    let mut customer = connect(&ctx, &opened);
    while !signals.is_stopped() {
        customer.listen_until(signals.interrupt(ctx.pause())).await;
        if signals.is_stopped() {
            return;
        }
        let text = next_message(&ctx, &signals, Speaker::Customer, &ctx.name);
        if send(&ctx, &mut customer, &text).await == SendOutcome::Ended {
            customer.reconnect();
        }
    }
}

/// Opens a conversation and polls its queue position until the load stops.
pub async fn wait(ctx: ClientCtx, site: String, mut signals: LoadSignals) {
    let Some(opened) = open_as(&ctx, &site, &ctx.name, Opening::Message, &signals).await else {
        return;
    };
    let id = opened.conversation_id;
    let mut customer = ScriptedCustomer::connect(&ctx.client, &id);
    while !signals.is_stopped() {
        let mut attempts = 0;
        while !readers::read(&ctx, &id).await && !signals.is_stopped() {
            attempts += 1;
            if attempts > 1 {
                ctx.pause().await;
            }
        }
        let pause = signals.interrupt(async {
            for _ in 0..PAUSES_PER_POLL {
                ctx.pause().await;
            }
        });
        tokio::pin!(pause);
        tokio::select! {
            biased;
            () = &mut pause => {}
            // Replace an ended stream at once, so that the conversation is not abandoned.
            _ = customer.wait_until(|_| false) => {
                customer.reconnect();
                pause.await;
            }
        }
    }
}

/// Repeatedly opens a conversation, sends a few messages and closes it. Each visit uses a new
/// customer ID, because one customer may only open a limited number of conversations.
pub async fn visit_briefly(ctx: ClientCtx, site: String, signals: LoadSignals) {
    let mut visit = 1;
    while let Some(mut customer) = open_visit(&ctx, &site, visit, Opening::Message, &signals).await
    {
        visit += 1;
        for _ in 0..MESSAGES_PER_VISIT {
            customer.listen_until(ctx.pause()).await;
            let text = next_message(&ctx, &signals, Speaker::Customer, &ctx.name);
            send(&ctx, &mut customer, &text).await;
        }
        close(&ctx, &customer.id).await;
    }
}

/// Repeatedly joins the queue and disconnects. The time until the conversation is abandoned is
/// recorded in the history. The customer writes nothing, because a message would keep waiting.
pub async fn leave(ctx: ClientCtx, site: String, signals: LoadSignals) {
    let mut visit = 1;
    while let Some(mut customer) = open_visit(&ctx, &site, visit, Opening::Silent, &signals).await {
        visit += 1;
        let stay = STAY_MIN + Duration::from_millis(ctx.random.below(STAY_JITTER_MS));
        customer.listen_until(sleep(stay)).await;
        let id = customer.id.clone();
        let gone = ctx.start_call("gone", &id, Value::Null);
        drop(customer);
        tokio::select! {
            biased;
            () = signals.stopped() => return,
            () = wait_until_abandoned(&ctx, &id) => gone.finish(Outcome::Ok, Value::Null),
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

/// Opens a conversation under a fresh customer ID, made of the client's name and its next visit
/// number.
async fn open_visit(
    ctx: &ClientCtx,
    site: &str,
    number: u32,
    opening: Opening,
    signals: &LoadSignals,
) -> Option<ScriptedCustomer> {
    let customer = format!("{}{}{number}", ctx.name, script::VISIT_SEPARATOR);
    let opened = open_as(ctx, site, &customer, opening, signals).await?;
    Some(connect(ctx, &opened))
}

/// Tries to open a conversation until it succeeds. Returns `None` if the load has stopped.
async fn open_as(
    ctx: &ClientCtx,
    site: &str,
    customer: &str,
    opening: Opening,
    signals: &LoadSignals,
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
