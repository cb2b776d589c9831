//! Simulated agents: they accept every offer and reply to customer messages, with one reply in
//! flight per conversation. They close the request of a visitor who has left.
//!
//! Occasionally an agent also sends a reply with a stale owner epoch (the conversation's fencing
//! token), which the server must refuse. The customers are in `customers`.

use std::collections::BTreeMap;
use std::time::Duration;

use cli_core::dialogue::Speaker;
use client::api::{TranscriptItem, author, transcript_item::Content};
use client::{AgentLogin, AgentSession, AgentSessionEvent, AgentSessionHandle};
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use sim::load::agents::{LoginCall, accept, reply, stale_reply};
use sim::load::{ClientCtx, readers};
use tokio::time::{Instant, sleep_until};

use super::LoadSignals;
use super::customers::next_message;

/// One in this many replies is followed by a reply with an outdated owner epoch (the conversation's
/// fencing token), which the server must refuse.
const LATE_ONE_IN: u64 = 20;

/// Runs one agent until the load stops, signing in again whenever the session ends.
pub async fn run(ctx: ClientCtx, signals: LoadSignals) {
    while !signals.is_stopped() {
        let login = AgentLogin { agent: ctx.name.clone(), ready: true, ..AgentLogin::default() };
        let logging_in = LoginCall::begin(&ctx, &login);
        let session = ctx.client.agent().start_session(login);
        let agent = SimulatedAgent {
            ctx: ctx.clone(),
            login: logging_in,
            handle: session.handle(),
            signals: signals.clone(),
            assigned: BTreeMap::new(),
            actions: FuturesUnordered::new(),
        };
        agent.work(session).await;
        // A pause can be longer than the time that the clients get to stop.
        let mut stop = signals.stop.clone();
        tokio::select! {
            biased;
            _ = stop.wait_for(|stop| *stop) => {}
            () = ctx.pause() => {}
        }
    }
}

/// A conversation that is assigned to the agent.
struct Assignment {
    customer: String,
    epoch: u64,
    /// Number of customer messages that have no reply yet.
    unanswered: usize,
    is_answering: bool,
}

/// A completed agent action.
enum CompletedAction {
    /// An attempt to accept an offer finished, successfully or not.
    Accepted,
    /// An attempt to close a conversation finished, successfully or not.
    Closed,
    /// An attempt to reply in this conversation finished, successfully or not.
    Answered(String),
}

struct SimulatedAgent {
    ctx: ClientCtx,
    login: LoginCall,
    handle: AgentSessionHandle,
    signals: LoadSignals,
    assigned: BTreeMap<String, Assignment>,
    actions: FuturesUnordered<BoxFuture<'static, CompletedAction>>,
}

impl SimulatedAgent {
    async fn work(mut self, mut session: AgentSession) {
        let period = self.signals.follow_up.unwrap_or_default();
        // A random start keeps the agents from writing at the same time.
        let offset_ms = self.ctx.random.below(period.as_millis() as u64 + 1);
        let (mut due, mut turn) = (Instant::now() + Duration::from_millis(offset_ms), 0);
        loop {
            let mut stop = self.signals.stop.clone();
            tokio::select! {
                biased;
                _ = stop.wait_for(|stop| *stop) => break,
                Some(acted) = self.actions.next() => self.on_completed(acted),
                () = sleep_until(due), if !period.is_zero() => {
                    self.follow_up(turn);
                    (due, turn) = (Instant::now() + period, turn + 1);
                }
                event = session.next() => match event {
                    None => break,
                    Some(event) => {
                        let is_over = matches!(event, AgentSessionEvent::Ended(_));
                        self.on_event(event);
                        if is_over {
                            break;
                        }
                    }
                },
            }
        }
        // Wait for in-flight actions, because a call is only recorded in the history when it
        // finishes.
        let reading = async { while session.next().await.is_some() {} };
        let acting = async { while self.actions.next().await.is_some() {} };
        tokio::select! {
            biased;
            () = acting => {}
            // Pending actions end by themselves when the session ends.
            () = async { reading.await; std::future::pending::<()>().await } => {}
        }
    }

    fn on_event(&mut self, event: AgentSessionEvent) {
        self.login.on_event(&event);
        match event {
            AgentSessionEvent::Offer(offer) => {
                self.handle.ack_offer(&offer.offer_id);
                let (ctx, handle) = (self.ctx.clone(), self.handle.clone());
                self.actions.push(Box::pin(async move {
                    accept(&ctx, &handle, &offer).await;
                    CompletedAction::Accepted
                }));
            }
            AgentSessionEvent::Assigned(held) => {
                let Some(summary) = held.conversation else {
                    return;
                };
                let id = summary.conversation_id;
                readers::observed(&self.ctx, &id, &held.items);
                if summary.asynchronous && summary.account.starts_with("web-") {
                    return self.close(id, summary.owner_epoch);
                }
                let last_is_from_customer = held.items.iter().rev().find_map(is_from_customer);
                let held = Assignment {
                    customer: summary.customer,
                    epoch: summary.owner_epoch,
                    unanswered: usize::from(last_is_from_customer.unwrap_or(false)),
                    is_answering: false,
                };
                self.assigned.insert(id.clone(), held);
                self.answer(&id);
            }
            AgentSessionEvent::Item { conversation_id, item } => {
                readers::observed(&self.ctx, &conversation_id, std::slice::from_ref(&item));
                let new_messages = usize::from(is_from_customer(&item).unwrap_or(false));
                if let Some(held) = self.assigned.get_mut(&conversation_id) {
                    held.unanswered += new_messages;
                }
                self.answer(&conversation_id);
            }
            AgentSessionEvent::Summary(summary) => {
                if let Some(held) = self.assigned.get_mut(&summary.conversation_id) {
                    held.epoch = summary.owner_epoch;
                }
            }
            AgentSessionEvent::Removed(gone) => {
                self.assigned.remove(&gone.conversation_id);
            }
            _ => {}
        }
    }

    fn on_completed(&mut self, acted: CompletedAction) {
        if let CompletedAction::Answered(id) = acted {
            if let Some(held) = self.assigned.get_mut(&id) {
                held.is_answering = false;
            }
            self.answer(&id);
        }
    }

    /// Closes a conversation that has no visitor, and would otherwise take a chat's place until the
    /// end of the run. The history allows a conversation to end at any time, so it omits the call.
    fn close(&mut self, id: String, epoch: u64) {
        let handle = self.handle.clone();
        self.actions.push(Box::pin(async move {
            handle.close(&id, epoch, "the visitor has left").await.ok();
            CompletedAction::Closed
        }));
    }

    /// Writes to one customer without being asked. Successive turns visit every conversation.
    fn follow_up(&mut self, turn: usize) {
        let index = turn % self.assigned.len().max(1);
        if let Some((id, held)) = self.assigned.iter_mut().nth(index) {
            held.unanswered += 1;
            let id = id.clone();
            self.answer(&id);
        }
    }

    /// Replies to the conversation's unanswered messages, unless a reply is already in flight.
    fn answer(&mut self, id: &str) {
        let Some(held) = self.assigned.get_mut(id) else {
            return;
        };
        if held.is_answering || held.unanswered == 0 {
            return;
        }
        held.unanswered = 0;
        held.is_answering = true;
        let text = next_message(&self.ctx, &self.signals, Speaker::Agent, &held.customer);
        let (ctx, handle) = (self.ctx.clone(), self.handle.clone());
        let (id, epoch) = (id.to_owned(), held.epoch);
        let is_late_too = epoch > 0 && ctx.random.below(LATE_ONE_IN) == 0;
        self.actions.push(Box::pin(async move {
            reply(&ctx, &handle, (&id, epoch), &text).await;
            if is_late_too {
                stale_reply(&ctx, &handle, &id, epoch - 1).await;
            }
            CompletedAction::Answered(id)
        }));
    }
}

/// Returns whether a message was written by the customer, or `None` if the item is not a message.
fn is_from_customer(item: &TranscriptItem) -> Option<bool> {
    match &item.content {
        Some(Content::Message(message)) => {
            let author = message.author.as_ref()?;
            Some(author.kind() == author::Kind::Customer)
        }
        _ => None,
    }
}
