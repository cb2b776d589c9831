//! Simulated agents: they accept every offer and reply to customer messages, with one reply in
//! flight per conversation.
//!
//! Occasionally an agent also sends a reply with a stale owner epoch, which the server must refuse.
//! The customers are in `customers`.

use std::collections::BTreeMap;

use client::api::{Item, author, item::Content};
use client::{AgentDesk, DeskEvent, DeskHand, DeskLogin};
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use sim::load::agents::{Login, accept, late_reply, reply};
use sim::load::{Ctx, readers};

use super::Hall;
use super::customers::said;
use super::script::dialogue::Side;

/// One in this many replies is followed by a reply with the previous owner epoch.
const LATE_ONE_IN: u64 = 20;

/// Runs one agent until the load stops, signing in again whenever the session ends.
pub async fn run(ctx: Ctx, hall: Hall) {
    while !hall.is_over() {
        let login = DeskLogin {
            agent: ctx.name.clone(),
            ready: true,
            ..DeskLogin::default()
        };
        let logging_in = Login::begin(&ctx, &login);
        let desk = ctx.client.agent().desk(login);
        let seat = Seat {
            ctx: ctx.clone(),
            login: logging_in,
            hand: desk.hand(),
            hall: hall.clone(),
            held: BTreeMap::new(),
            acts: FuturesUnordered::new(),
        };
        seat.work(desk).await;
        ctx.pause().await;
    }
}

/// A conversation that is assigned to the agent.
struct Held {
    customer: String,
    epoch: u64,
    /// Number of customer messages that have no reply yet.
    unanswered: usize,
    is_answering: bool,
}

/// A completed agent action.
enum Acted {
    /// An attempt to accept an offer finished, successfully or not.
    Took,
    /// An attempt to reply in this conversation finished, successfully or not.
    Answered(String),
}

struct Seat {
    ctx: Ctx,
    login: Login,
    hand: DeskHand,
    hall: Hall,
    held: BTreeMap<String, Held>,
    acts: FuturesUnordered<BoxFuture<'static, Acted>>,
}

impl Seat {
    async fn work(mut self, mut desk: AgentDesk) {
        loop {
            let mut stop = self.hall.stop.clone();
            tokio::select! {
                biased;
                _ = stop.wait_for(|stop| *stop) => break,
                Some(acted) = self.acts.next() => self.acted(acted),
                event = desk.next() => match event {
                    None => break,
                    Some(event) => {
                        let is_over = matches!(event, DeskEvent::Ended(_));
                        self.on(event);
                        if is_over {
                            break;
                        }
                    }
                },
            }
        }
        // Wait for in-flight actions, because a call is only recorded in the history when it
        // finishes.
        let reading = async { while desk.next().await.is_some() {} };
        let acting = async { while self.acts.next().await.is_some() {} };
        tokio::select! {
            biased;
            () = acting => {}
            // Pending actions end by themselves when the session ends.
            () = async { reading.await; std::future::pending::<()>().await } => {}
        }
    }

    fn on(&mut self, event: DeskEvent) {
        self.login.hears(&event);
        match event {
            DeskEvent::Offer(offer) => {
                self.hand.offer_shown(&offer.offer_id);
                let (ctx, hand) = (self.ctx.clone(), self.hand.clone());
                self.acts.push(Box::pin(async move {
                    accept(&ctx, &hand, &offer).await;
                    Acted::Took
                }));
            }
            DeskEvent::Held(held) => {
                let Some(summary) = held.conversation else {
                    return;
                };
                let id = summary.conversation_id;
                readers::seen(&self.ctx, &id, &held.items);
                let is_asked = held.items.iter().rev().find_map(is_customers);
                let held = Held {
                    customer: summary.customer,
                    epoch: summary.owner_epoch,
                    unanswered: usize::from(is_asked.unwrap_or(false)),
                    is_answering: false,
                };
                self.held.insert(id.clone(), held);
                self.answer(&id);
            }
            DeskEvent::Item {
                conversation_id,
                item,
            } => {
                readers::seen(&self.ctx, &conversation_id, std::slice::from_ref(&item));
                let asked = usize::from(is_customers(&item).unwrap_or(false));
                if let Some(held) = self.held.get_mut(&conversation_id) {
                    held.unanswered += asked;
                }
                self.answer(&conversation_id);
            }
            DeskEvent::Summary(summary) => {
                if let Some(held) = self.held.get_mut(&summary.conversation_id) {
                    held.epoch = summary.owner_epoch;
                }
            }
            DeskEvent::Gone(gone) => {
                self.held.remove(&gone.conversation_id);
            }
            _ => {}
        }
    }

    fn acted(&mut self, acted: Acted) {
        if let Acted::Answered(id) = acted {
            if let Some(held) = self.held.get_mut(&id) {
                held.is_answering = false;
            }
            self.answer(&id);
        }
    }

    /// Replies to the conversation's unanswered messages, unless a reply is already in flight.
    fn answer(&mut self, id: &str) {
        let Some(held) = self.held.get_mut(id) else {
            return;
        };
        if held.is_answering || held.unanswered == 0 {
            return;
        }
        held.unanswered = 0;
        held.is_answering = true;
        let text = said(&self.ctx, &self.hall, Side::Agent, &held.customer);
        let (ctx, hand) = (self.ctx.clone(), self.hand.clone());
        let (id, epoch) = (id.to_owned(), held.epoch);
        let is_late_too = epoch > 0 && ctx.random.below(LATE_ONE_IN) == 0;
        self.acts.push(Box::pin(async move {
            reply(&ctx, &hand, (&id, epoch), &text).await;
            if is_late_too {
                late_reply(&ctx, &hand, &id, epoch - 1).await;
            }
            Acted::Answered(id)
        }));
    }
}

/// Returns whether a message was written by the customer, or `None` if the item is not a message.
fn is_customers(item: &Item) -> Option<bool> {
    match &item.content {
        Some(Content::Message(message)) => {
            let author = message.author.as_ref()?;
            Some(author.kind() == author::Kind::Customer)
        }
        _ => None,
    }
}
