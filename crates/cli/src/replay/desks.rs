//! The simulated agents of a replay, each with its own agent session stream.
//!
//! An agent acknowledges and accepts offers from a replay immediately, declines all others, and
//! signs in again if its stream ends. It closes conversations left over from earlier replays and
//! leaves other assigned conversations alone. Sessions that the replay started are ended when it
//! finishes.
//!
//! `player` sends the agents' messages, and `event_router` delivers the agents' events to it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use client::api::{self, work_request::Request};
use client::{AgentDesk, Client, DeskEvent, DeskHand, DeskLogin};
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use runtime::{Lane, Stop, StopSource, Task};
use tokio::sync::watch;
use tokio::time::Instant;

use super::switchboard::{News, Seen, Switchboard};

/// The prefix of replayed customers' keys. A conversation with this prefix that is not part of the
/// current replay is left over from an earlier one.
pub const CUSTOMER_PREFIX: &str = "replay-";
/// Delay before an agent signs in again after its stream ends.
const PAUSE: Duration = Duration::from_millis(500);

/// All simulated agents of a replay.
pub struct Desks {
    seats: Vec<Arc<Seat>>,
    tasks: Vec<Task<()>>,
    stop: StopSource,
}

/// The state of one simulated agent.
struct Seat {
    index: usize,
    agent: String,
    /// Whether the agent was already signed in before the replay. If so, only this device signs out
    /// at the end.
    was_here: bool,
    device_id: String,
    hand: watch::Sender<Option<DeskHand>>,
    switchboard: Arc<Switchboard>,
}

type Acting = FuturesUnordered<BoxFuture<'static, ()>>;

impl Desks {
    /// Spawns a task for each of `agents` that signs in and handles offers.
    pub fn open(
        client: &Client,
        lane: &Lane,
        agents: &[api::AgentSummary],
        switchboard: &Arc<Switchboard>,
    ) -> Self {
        let stop = StopSource::new();
        let mut seats = Vec::new();
        let mut tasks = Vec::new();
        for (index, agent) in agents.iter().enumerate() {
            let member = Arc::new(Seat {
                index,
                agent: agent.agent.clone(),
                was_here: agent.session != 0,
                device_id: client.request_id(),
                hand: watch::Sender::new(None),
                switchboard: switchboard.clone(),
            });
            let attend = member.clone().attend(client.clone(), stop.token());
            tasks.push(lane.spawn("seat", attend));
            seats.push(member);
        }
        Self { seats, tasks, stop }
    }

    /// Returns the name of the agent at `agent_index`.
    pub fn agent(&self, seat: usize) -> &str {
        &self.seats[seat].agent
    }

    /// Returns the agent's session handle, waiting until a session exists.
    pub async fn hand(&self, seat: usize) -> DeskHand {
        let mut hands = self.seats[seat].hand.subscribe();
        loop {
            if let Some(hand) = hands.borrow_and_update().clone() {
                return hand;
            }
            if hands.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Ends all sessions and waits for their tasks to finish.
    pub async fn close(self) {
        self.stop.stop();
        for task in self.tasks {
            // The executor has already logged any panic in the task.
            task.await.ok();
        }
    }
}

impl Seat {
    async fn attend(self: Arc<Self>, client: Client, stop: Stop) {
        while !stop.is_stopped() {
            let desk = client.agent().desk(DeskLogin {
                agent: self.agent.clone(),
                device_id: self.device_id.clone(),
                session: 0,
                ready: true,
            });
            self.hand.send_replace(Some(desk.hand()));
            self.serve(desk, &stop).await;
            self.hand.send_replace(None);
            tokio::select! {
                biased;
                () = stop.stopped() => {}
                () = tokio::time::sleep(PAUSE) => {}
            }
        }
    }

    /// Handles session events until the session ends or the replay stops.
    async fn serve(&self, mut desk: AgentDesk, stop: &Stop) {
        let hand = desk.hand();
        let mut acting = Acting::new();
        let mut customers = BTreeMap::new();
        loop {
            tokio::select! {
                biased;
                () = stop.stopped() => break,
                Some(()) = acting.next() => {}
                event = desk.next() => match event {
                    None => return,
                    Some(DeskEvent::Ended(error)) => {
                        tracing::warn!(agent = self.agent, %error, "agent session ended");
                        return;
                    }
                    Some(event) => self.on(event, &hand, &mut acting, &mut customers).await,
                },
            }
        }
        self.leave(&hand).await;
    }

    async fn leave(&self, hand: &DeskHand) {
        let device_id = match self.was_here {
            true => self.device_id.clone(),
            false => String::new(),
        };
        let leave = Request::LogOut(api::LogOutRequest {
            device_id,
            ..Default::default()
        });
        if let Err(error) = hand.act(leave).await {
            tracing::debug!(agent = self.agent, %error, "failed to sign out");
        }
    }

    async fn on(
        &self,
        event: DeskEvent,
        hand: &DeskHand,
        acting: &mut Acting,
        customers: &mut BTreeMap<String, String>,
    ) {
        match event {
            DeskEvent::Offer(offer) => self.on_offer(offer, hand, acting),
            DeskEvent::Held(held) => self.on_held(held, hand, acting, customers).await,
            DeskEvent::Item {
                conversation_id,
                item,
            } => {
                let sequence = item.sequence;
                let customer = customers.get(&conversation_id);
                self.tell(customer, Seen::Item { sequence }).await;
            }
            DeskEvent::Gone(gone) => {
                let customer = customers.remove(&gone.conversation_id);
                self.tell(customer.as_ref(), Seen::Gone).await;
            }
            DeskEvent::Agent(agent) => self.on_agent(&agent, hand, acting),
            _ => {}
        }
    }

    fn on_offer(&self, offer: api::Offer, hand: &DeskHand, acting: &mut Acting) {
        let customer = offer.conversation.as_ref().map_or("", |it| &it.customer);
        let ours = customer.starts_with(CUSTOMER_PREFIX);
        hand.offer_shown(&offer.offer_id);
        let (hand, seat) = (hand.clone(), self.index);
        let (customer, switchboard) = (customer.to_owned(), self.switchboard.clone());
        acting.push(Box::pin(async move {
            if !ours {
                let why = "not part of this replay";
                let declined = hand.decline(&offer.offer_id, why).await;
                return log("decline", declined.err());
            }
            match hand.accept(&offer).await {
                Ok(done) => {
                    let epoch = done.owner_epoch;
                    let (at, what) = (Instant::now(), Seen::Accepted { epoch });
                    switchboard.tell(&customer, News { seat, at, what }).await;
                }
                Err(failed) => log("accept", Some(failed)),
            }
        }));
    }

    async fn on_held(
        &self,
        held: api::HeldConversation,
        hand: &DeskHand,
        acting: &mut Acting,
        customers: &mut BTreeMap<String, String>,
    ) {
        let Some(conversation) = held.conversation else {
            return;
        };
        let customer = conversation.customer;
        let (id, epoch) = (conversation.conversation_id, conversation.owner_epoch);
        if self.switchboard.knows(&customer) {
            let last_sequence = held.items.last().map_or(0, |item| item.sequence);
            let seen = Seen::Held {
                epoch,
                last_sequence,
            };
            self.tell(Some(&customer), seen).await;
            customers.insert(id, customer);
        } else if customer.starts_with(CUSTOMER_PREFIX) {
            let hand = hand.clone();
            acting.push(Box::pin(async move {
                // The close is refused if the conversation is already in wrap-up. Only the second
                // step is needed then.
                log(
                    "close",
                    hand.close(&id, epoch, "left over from an earlier replay")
                        .await
                        .err(),
                );
                log("wrap-up", hand.finish_wrap_up(&id, epoch).await.err());
            }));
        }
    }

    fn on_agent(&self, agent: &api::AgentSummary, hand: &DeskHand, acting: &mut Acting) {
        let ready = agent.intent.as_ref().is_some_and(|intent| intent.ready);
        if agent.session != 0 && !ready {
            let hand = hand.clone();
            let intent = api::Intent {
                ready: true,
                reason: String::new(),
            };
            acting.push(Box::pin(async move {
                log("ready", hand.set_intent(intent).await.err());
            }));
        }
    }

    async fn tell(&self, customer: Option<&String>, what: Seen) {
        if let Some(customer) = customer {
            let (seat, at) = (self.index, Instant::now());
            self.switchboard
                .tell(customer, News { seat, at, what })
                .await;
        }
    }
}

fn log(act: &str, failed: Option<client::ActFailed>) {
    if let Some(error) = failed {
        tracing::debug!(act, %error, "agent action failed");
    }
}
