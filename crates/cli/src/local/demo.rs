//! Demo traffic for `antiphon dev`: plays sample dialogues so that the contact center shows
//! activity.
//!
//! The demo uses only the public API and runs until the process exits. See `replay` for playing
//! recorded dialogues.

mod sample;

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use client::{Client, DeskEvent, DeskHand, DeskLogin, Event, Options, api};
use runtime::Lane;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use sample::{Dialogue, Side};

/// Interval between new conversations.
const EVERY: Duration = Duration::from_secs(4);
/// Pause between two turns of a dialogue.
const TURN_PAUSE: Duration = Duration::from_millis(1_500);
/// Delay before a demo agent accepts an offer, to simulate reading it.
const ACCEPT_PAUSE: Duration = Duration::from_millis(800);
/// How long a demo customer waits for an agent before giving up.
const ACCEPT_WAIT: Duration = Duration::from_secs(120);
/// Number of demo agents per language. The remaining agents are free for users to experiment with.
const AGENTS_PER_LANGUAGE: usize = 2;
/// The prefix of the demo's customer keys.
const CUSTOMER: &str = "demo-";

/// The session of the agent that accepted a conversation, and the owner epoch for its actions.
type Taken = (DeskHand, u64);

/// The demo customers that are waiting for an agent, by customer key.
#[derive(Clone, Default)]
struct Waiting(Arc<Mutex<HashMap<String, oneshot::Sender<Taken>>>>);

impl Waiting {
    fn enter(&self, customer: &str) -> oneshot::Receiver<Taken> {
        let (taken, wait) = oneshot::channel();
        let mut waiting = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        waiting.insert(customer.to_owned(), taken);
        wait
    }

    fn take(&self, customer: &str) -> Option<oneshot::Sender<Taken>> {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .remove(customer)
    }
}

/// Signs in the demo agents and plays the sample dialogues in an endless loop.
pub async fn play(addresses: Vec<String>, lane: Lane) {
    let client = match Client::connect(addresses, Options::default()) {
        Ok(client) => client,
        Err(error) => return tracing::error!(%error, "cannot start the demo"),
    };
    let waiting = Waiting::default();
    match client.supervisor().agents("").await {
        Ok(all) => seat(&client, all.agents, &waiting, &lane),
        Err(error) => return tracing::error!(%error, "cannot list agents for the demo"),
    }
    for (count, dialogue) in sample::DIALOGUES.iter().cycle().enumerate() {
        let play = one(client.clone(), dialogue, count, waiting.clone());
        lane.spawn("demo dialogue", play).detach();
        sleep(EVERY).await;
    }
}

/// Starts sessions for the first `AGENTS_PER_LANGUAGE` agents of each language.
fn seat(client: &Client, agents: Vec<api::AgentSummary>, waiting: &Waiting, lane: &Lane) {
    let mut seated: HashMap<String, usize> = HashMap::new();
    for agent in agents {
        let needed = agent
            .languages
            .keys()
            .any(|language| seated.get(language).copied().unwrap_or(0) < AGENTS_PER_LANGUAGE);
        if needed {
            for language in agent.languages.keys() {
                *seated.entry(language.clone()).or_default() += 1;
            }
            let work = work(client.clone(), agent.agent, waiting.clone(), lane.clone());
            lane.spawn("demo agent", work).detach();
        }
    }
}

async fn work(client: Client, agent: String, waiting: Waiting, lane: Lane) {
    let mut desk = client.agent().desk(DeskLogin {
        agent,
        ready: true,
        ..DeskLogin::default()
    });
    while let Some(event) = desk.next().await {
        if let DeskEvent::Offer(offer) = event {
            let summary = offer.conversation.clone().unwrap_or_default();
            if summary.customer.starts_with(CUSTOMER) {
                lane.spawn("demo accept", accept(desk.hand(), offer, waiting.clone()))
                    .detach();
            }
        }
    }
}

async fn accept(hand: DeskHand, offer: api::Offer, waiting: Waiting) {
    hand.offer_shown(&offer.offer_id);
    sleep(ACCEPT_PAUSE).await;
    let Ok(done) = hand.accept(&offer).await else {
        return; // The offer expired or was withdrawn.
    };
    let customer = offer.conversation.unwrap_or_default().customer;
    if let Some(taken) = waiting.take(&customer) {
        taken.send((hand, done.owner_epoch)).ok();
    }
}

async fn one(client: Client, dialogue: &'static Dialogue, count: usize, waiting: Waiting) {
    let customer = format!("{CUSTOMER}{count}-{}", client.request_id());
    let wait = waiting.enter(&customer);
    if let Err(error) = talk(&client, dialogue, &customer, wait).await {
        tracing::info!(%error, "a demo dialogue ended early");
    }
    waiting.take(&customer);
}

async fn talk(
    client: &Client,
    dialogue: &Dialogue,
    customer: &str,
    wait: oneshot::Receiver<Taken>,
) -> anyhow::Result<()> {
    let customers = client.customer();
    let opened = customers
        .open(api::OpenRequest {
            account: dialogue.account.to_owned(),
            customer: customer.to_owned(),
            display_name: dialogue.name.to_owned(),
            language: dialogue.language.to_owned(),
            topics: vec![dialogue.topic.to_owned()],
            text: dialogue.opening.to_owned(),
            ..Default::default()
        })
        .await?;
    let id = &opened.conversation_id;
    let mut followed = customers.attach(id, 0);
    let writer = followed.writer();
    let reading = async { while !matches!(followed.next().await, None | Some(Event::Ended(_))) {} };
    let talking = async {
        let (hand, epoch) = timeout(ACCEPT_WAIT, wait).await??;
        for (side, text) in dialogue.turns {
            sleep(TURN_PAUSE).await;
            match side {
                Side::Customer => drop(writer.send(text).await?),
                Side::Agent => drop(hand.reply(id, epoch, text).await?),
            }
        }
        sleep(TURN_PAUSE).await;
        hand.close(id, epoch, "answered").await?;
        hand.finish_wrap_up(id, epoch).await.ok(); // The queue may have no wrap-up.
        let rate = api::RateRequest {
            conversation_id: id.clone(),
            score: 5,
            ..Default::default()
        };
        customers.rate(rate).await?;
        anyhow::Ok(())
    };
    tokio::select! {
        biased;
        done = talking => done,
        () = reading => Ok(()),
    }
}
