//! Demo traffic for `antiphon dev`: plays sample dialogues so that the contact center shows
//! activity.
//!
//! The demo uses only the public API and runs until the process exits. See `replay` for playing
//! recorded dialogues. Unlike a replay, the demo does not mark its traffic as synthetic, because its
//! purpose is to fill the statistics of a development cluster.

mod sample;

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use client::{
    AgentLogin, AgentSessionEvent, AgentSessionHandle, Client, ConversationEvent, Options, api,
};
use platform::Executor;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use sample::{DemoDialogue, DemoSpeaker};

/// Interval between new conversations.
const ARRIVAL_INTERVAL: Duration = Duration::from_secs(4);
/// Pause between two turns of a dialogue.
const TURN_PAUSE: Duration = Duration::from_millis(1_500);
/// Delay before a demo agent accepts an offer, to simulate reading it.
const ACCEPT_PAUSE: Duration = Duration::from_millis(800);
/// How long a demo customer waits for an agent before giving up.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(120);
/// Number of demo agents per language. The remaining agents are free for users to experiment with.
const AGENTS_PER_LANGUAGE: usize = 2;
/// The prefix of the IDs of the demo's simulated customers.
const CUSTOMER_PREFIX: &str = "demo-";

/// The session of the agent that accepted a conversation, and the owner epoch (fencing token) that
/// the agent's actions must carry.
type DemoAssignment = (AgentSessionHandle, u64);

/// The demo customers that are waiting for an agent, by customer key.
#[derive(Clone, Default)]
struct WaitingCustomers(Arc<Mutex<HashMap<String, oneshot::Sender<DemoAssignment>>>>);

impl WaitingCustomers {
    fn register(&self, customer: &str) -> oneshot::Receiver<DemoAssignment> {
        let (assigned, wait) = oneshot::channel();
        let mut waiting = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        waiting.insert(customer.to_owned(), assigned);
        wait
    }

    fn take(&self, customer: &str) -> Option<oneshot::Sender<DemoAssignment>> {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .remove(customer)
    }
}

/// Signs in the demo agents and plays the sample dialogues in an endless loop.
pub async fn play(addresses: Vec<String>, executor: Executor) {
    let client = Client::connect(addresses, Options::default());
    let client = match client.and_then(|client| client.with_token(auth::DEV_TOKEN)) {
        Ok(client) => client,
        Err(error) => return tracing::error!(%error, "cannot start the demo"),
    };
    let waiting = WaitingCustomers::default();
    match client.supervisor().agents("").await {
        Ok(all) => sign_in_agents(&client, all.agents, &waiting, &executor),
        Err(error) => return tracing::error!(%error, "cannot list agents for the demo"),
    }
    for (count, dialogue) in sample::DIALOGUES.iter().cycle().enumerate() {
        let play = run_dialogue(client.clone(), dialogue, count, waiting.clone());
        executor.spawn("demo dialogue", play).detach();
        sleep(ARRIVAL_INTERVAL).await;
    }
}

/// Starts sessions for the first `AGENTS_PER_LANGUAGE` agents of each language.
fn sign_in_agents(
    client: &Client,
    agents: Vec<api::AgentSummary>,
    waiting: &WaitingCustomers,
    executor: &Executor,
) {
    let mut signed_in: HashMap<String, usize> = HashMap::new();
    for agent in agents {
        let needed = agent
            .languages
            .keys()
            .any(|language| signed_in.get(language).copied().unwrap_or(0) < AGENTS_PER_LANGUAGE);
        if needed {
            for language in agent.languages.keys() {
                *signed_in.entry(language.clone()).or_default() += 1;
            }
            let work = run_agent(
                client.clone(),
                agent.agent,
                waiting.clone(),
                executor.clone(),
            );
            executor.spawn("demo agent", work).detach();
        }
    }
}

async fn run_agent(client: Client, agent: String, waiting: WaitingCustomers, executor: Executor) {
    let mut session = client.agent().start_session(AgentLogin {
        agent,
        ready: true,
        ..AgentLogin::default()
    });
    while let Some(event) = session.next().await {
        if let AgentSessionEvent::Offer(offer) = event {
            let summary = offer.conversation.clone().unwrap_or_default();
            if summary.customer.starts_with(CUSTOMER_PREFIX) {
                executor
                    .spawn(
                        "demo accept",
                        accept(session.handle(), offer, waiting.clone()),
                    )
                    .detach();
            }
        }
    }
}

async fn accept(handle: AgentSessionHandle, offer: api::Offer, waiting: WaitingCustomers) {
    handle.ack_offer(&offer.offer_id);
    sleep(ACCEPT_PAUSE).await;
    let Ok(done) = handle.accept(&offer).await else {
        return; // The offer expired or was withdrawn.
    };
    let customer = offer.conversation.unwrap_or_default().customer;
    if let Some(assigned) = waiting.take(&customer) {
        assigned.send((handle, done.owner_epoch)).ok();
    }
}

async fn run_dialogue(
    client: Client,
    dialogue: &'static DemoDialogue,
    count: usize,
    waiting: WaitingCustomers,
) {
    let customer = format!("{CUSTOMER_PREFIX}{count}-{}", client.request_id());
    let wait = waiting.register(&customer);
    if let Err(error) = play_turns(&client, dialogue, &customer, wait).await {
        tracing::info!(%error, "a demo dialogue ended early");
    }
    waiting.take(&customer);
}

async fn play_turns(
    client: &Client,
    dialogue: &DemoDialogue,
    customer: &str,
    wait: oneshot::Receiver<DemoAssignment>,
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
    let mut stream = customers.stream_conversation(id, 0);
    let writer = stream.writer();
    let reading = async {
        while !matches!(
            stream.next().await,
            None | Some(ConversationEvent::Ended(_))
        ) {}
    };
    let talking = async {
        let (handle, epoch) = timeout(ACCEPT_TIMEOUT, wait).await??;
        for (side, text) in dialogue.turns {
            sleep(TURN_PAUSE).await;
            match side {
                DemoSpeaker::Customer => drop(writer.send(text).await?),
                DemoSpeaker::Agent => drop(handle.reply(id, epoch, text).await?),
            }
        }
        sleep(TURN_PAUSE).await;
        handle.close(id, epoch, "answered").await?;
        handle.finish_wrap_up(id, epoch).await.ok(); // The queue may have no wrap-up.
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
