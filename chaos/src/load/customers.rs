//! Simulated customers: some chat with an agent, some poll their queue position, and some join the
//! queue and disconnect.
//!
//! A customer never gives up. After a refusal or a timeout, they continue with the next message.
//! The agents are in `agents`.

use std::time::Duration;

use client::api::item::Content;
use client::api::{ConversationState, OpenResponse, change};
use client::{Conversation, Event};
use serde_json::Value;
use sim::judge::history::Outcome;
use sim::load::customers::{At, Sent, close, listen_until, open, opening, send};
use sim::load::{Ctx, readers};
use tokio::time::sleep;

use super::Hall;
use super::script::{self, dialogue::Side};

/// Number of messages that a short-lived customer sends.
const MESSAGES_OF_A_VISIT: usize = 3;
/// A waiting customer polls their queue position once per this many message pauses.
const LOOKS_PER_PAUSE: usize = 5;
/// Minimum time that a customer stays in the queue before disconnecting, so that the cell registers
/// their presence.
const STAY: Duration = Duration::from_secs(1);
/// Maximum random extra time in the queue, so that abandon timers are running throughout the run.
const STAY_MORE_MS: u64 = 10_000;

/// Opens a conversation and sends messages until the load stops.
pub async fn talk(ctx: Ctx, site: String, mut hall: Hall) {
    let Some(opened) = opened(&ctx, &site, &mut hall).await else {
        return;
    };
    let mut at = At::of(&opened);
    let mut conversation = ctx.client.customer().attach(&at.id, at.cursor);
    while !hall.is_over() {
        let pause = async {
            tokio::select! {
                biased;
                () = hall.called() => {}
                () = ctx.pause() => {}
            }
        };
        listen_until(&ctx, (&mut conversation, &mut at), pause).await;
        if hall.is_over() {
            return;
        }
        let text = said(&ctx, &hall, Side::Customer, &ctx.name);
        let sent = send(&ctx, (&mut conversation, &mut at), &text).await;
        if sent == Sent::Ended {
            // A refused stream ends permanently, so open a new one, as a person would by reopening
            // the chat window.
            conversation = ctx.client.customer().attach(&at.id, at.cursor);
        }
    }
}

/// Opens a conversation and polls its queue position until the load stops.
pub async fn wait(ctx: Ctx, site: String, mut hall: Hall) {
    let Some(opened) = opened(&ctx, &site, &mut hall).await else {
        return;
    };
    let id = opened.conversation_id;
    let mut conversation = ctx.client.customer().attach(&id, 0);
    while !hall.is_over() {
        let mut attempts = 0;
        while !readers::read(&ctx, &id).await && !hall.is_over() {
            attempts += 1;
            if attempts > 1 {
                ctx.pause().await;
            }
        }
        let pause = async {
            for _ in 0..LOOKS_PER_PAUSE {
                ctx.pause().await;
            }
        };
        let pause = async {
            tokio::select! {
                biased;
                () = hall.called() => {}
                () = pause => {}
            }
        };
        tokio::pin!(pause);
        loop {
            tokio::select! {
                biased;
                () = &mut pause => break,
                event = conversation.next() => match event {
                    Some(Event::Ended(_)) | None => {
                        conversation = ctx.client.customer().attach(&id, 0);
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
pub async fn pass(ctx: Ctx, site: String, mut hall: Hall) {
    let mut visit = 0;
    while !hall.is_over() {
        visit += 1;
        let come = visitor(&ctx, (&site, visit), &mut hall).await;
        let Some((mut conversation, mut at)) = come else {
            return;
        };
        for _ in 0..MESSAGES_OF_A_VISIT {
            listen_until(&ctx, (&mut conversation, &mut at), ctx.pause()).await;
            let text = said(&ctx, &hall, Side::Customer, &ctx.name);
            send(&ctx, (&mut conversation, &mut at), &text).await;
        }
        close(&ctx, &at.id).await;
    }
}

/// Repeatedly joins the queue and disconnects. The time until the conversation is abandoned is
/// recorded in the history.
pub async fn leave(ctx: Ctx, site: String, mut hall: Hall) {
    let mut stop = hall.stop.clone();
    let mut visit = 0;
    while !hall.is_over() {
        visit += 1;
        let come = visitor(&ctx, (&site, visit), &mut hall).await;
        let Some((mut conversation, mut at)) = come else {
            return;
        };
        let stay = STAY + Duration::from_millis(ctx.random.below(STAY_MORE_MS));
        listen_until(&ctx, (&mut conversation, &mut at), sleep(stay)).await;
        let gone = ctx.calling("gone", &at.id, Value::Null);
        drop(conversation);
        tokio::select! {
            biased;
            _ = stop.wait_for(|stop| *stop) => return,
            () = given_up(&ctx, &at.id) => gone.ended((Outcome::Ok, Value::Null)),
        }
    }
}

/// Waits until the conversation of a disconnected customer is abandoned. An observer stream does
/// not count as customer presence.
async fn given_up(ctx: &Ctx, id: &str) {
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

fn is_abandoned(event: &Event) -> bool {
    match event {
        Event::Summary(summary) => summary.state() == ConversationState::Abandoned,
        Event::Item(item) => match &item.content {
            Some(Content::Change(changed)) => changed.kind() == change::Kind::Abandoned,
            _ => false,
        },
        _ => false,
    }
}

async fn opened(ctx: &Ctx, site: &str, hall: &mut Hall) -> Option<OpenResponse> {
    opened_by(ctx, (site, &ctx.name), hall).await
}

/// Opens a conversation under the customer ID of this client's next visit.
async fn visitor(
    ctx: &Ctx,
    (site, number): (&str, u32),
    hall: &mut Hall,
) -> Option<(Conversation, At)> {
    let customer = format!("{}{}{number}", ctx.name, script::AFTER_NAME);
    let opened = opened_by(ctx, (site, &customer), hall).await?;
    let at = At::of(&opened);
    let conversation = ctx.client.customer().attach(&at.id, at.cursor);
    Some((conversation, at))
}

async fn opened_by(
    ctx: &Ctx,
    (site, customer): (&str, &str),
    hall: &mut Hall,
) -> Option<OpenResponse> {
    while !hall.is_over() {
        let mut request = opening(ctx, site);
        customer.clone_into(&mut request.customer);
        request.text = said(ctx, hall, Side::Customer, &ctx.name);
        if let Some(opened) = open(ctx, request).await {
            return Some(opened);
        }
        ctx.pause().await;
    }
    None
}

/// Returns the next line for `side` in the customer's dialogue, with the sender and a timestamp
/// appended.
pub fn said(ctx: &Ctx, hall: &Hall, side: Side, customer: &str) -> String {
    let text = hall.scripts.next(customer, side);
    format!("{text} ({} at {})", ctx.name, ctx.now_us())
}
