//! Tests of conversations through the SDK on a three-node in-process cluster, and helpers that
//! other cluster tests share.

use std::sync::Arc;
use std::time::Duration;

use client::api::OpenRequest;
use client::api::customer_transcript_item::Content;
use client::{
    AgentLogin, AgentSession, AgentSessionEvent, BoxIo, Client, ClientDeps, Conversation,
    ConversationEvent, Options,
};
use platform::Env;
use platform::memory::{self, ManualClock};
use server::dev::{DevCluster, DevOptions, dev};
use server::{Node, TimingProfile};
use tickets::v1::{GetTicketRequest, TicketChanges, TicketStatus, UpdateTicketRequest};
use tokio::time::timeout;

use crate::credentials::{current_admin_token, use_cluster_of};
use crate::help_desk::channel_failover::until;

/// The default test timeout: one minute of virtual time, well above every internal deadline.
pub(crate) const WAIT: Duration = Duration::from_secs(60);

/// Returns a client that authenticates as an admin of the cluster that the test started last.
pub(crate) fn client_of(env: &Env, addresses: &[String]) -> Client {
    let client = anonymous_client_of(env, addresses);
    client.with_token(&current_admin_token()).unwrap()
}

/// Returns a client without a credential. `Client::with_token` adds one.
pub(crate) fn anonymous_client_of(env: &Env, addresses: &[String]) -> Client {
    let (network, random, executor) = (env.network.clone(), env.random.fork(), env.edge.clone());
    let seams = ClientDeps {
        dial: Arc::new(move |address: String| {
            let network = network.clone();
            async move { Ok(Box::new(network.dial(&address).await?) as BoxIo) }
        }),
        random: Arc::new(move || random.next_u64()),
        spawn: Arc::new(move |name: &'static str, task| executor.spawn(name, task).detach()),
    };
    Client::connect_with(addresses.to_vec(), Options::default(), seams).unwrap()
}

/// Returns an environment whose wall clock follows the paused clock, and can be advanced further.
pub(crate) fn env_with_running_clock(seed: u64) -> (Env, ManualClock) {
    let clock = ManualClock::default();
    let env = Env { clock: Arc::new(clock.clone()), ..memory::env(seed) };
    let running = clock.clone();
    let tick = async move {
        loop {
            tokio::time::sleep(Duration::from_millis(100)).await;
            running.advance_ms(100);
        }
    };
    env.edge.spawn("wall clock", tick).detach();
    (env, clock)
}

pub(crate) async fn formed(env: &Env, wan: bool) -> DevCluster {
    let options = DevOptions { wan, ..DevOptions::default() };
    formed_with(env, options).await
}

/// Returns options for tests that let much virtual time pass. Heartbeats are half as frequent, so
/// the tests run faster.
pub(crate) fn slow_heartbeat_options() -> DevOptions {
    DevOptions { profile: Some(TimingProfile::Global), ..DevOptions::default() }
}

pub(crate) async fn formed_with(env: &Env, options: DevOptions) -> DevCluster {
    let options = DevOptions { port: 0, ..options };
    let dev = dev(env.clone(), options).await.unwrap();
    wait_ready(&dev).await;
    dev
}

/// Waits until every node is ready to serve clients.
pub(crate) async fn wait_ready(dev: &DevCluster) {
    use_cluster_of(&dev.nodes()[0]);
    timeout(WAIT, dev.ready()).await.expect("three nodes form a cluster");
}

/// Returns the API addresses with the cell's leader last, and the leader's index in `dev`.
pub(crate) async fn addresses_leader_last(dev: &DevCluster) -> (Vec<String>, usize) {
    let leader = async {
        loop {
            if let Some(at) = dev.nodes().iter().position(Node::leads_a_cell) {
                return at;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    let at = timeout(WAIT, leader).await.expect("a node leads the cell");
    let mut order = dev.api_addresses();
    let leader = order.remove(at);
    order.push(leader);
    (order, at)
}

/// Signs in every English-speaking agent.
pub(crate) fn start_agent_sessions(client: &Client) -> Vec<AgentSession> {
    let config = codec::routing_toml::parse(codec::routing_toml::SAMPLE).unwrap();
    let names = config
        .agents
        .iter()
        .filter(|(_, agent)| agent.languages.keys().any(|tag| tag.as_str() == "en"));
    let login = |name: &str| AgentLogin {
        agent: name.to_owned(),
        device_id: String::new(),
        session: 0,
        ready: true,
    };
    names.map(|(name, _)| client.agent().start_session(login(name.as_str()))).collect()
}

/// Waits until one of the agents accepts the conversation. Returns that agent's session and the
/// conversation's owner epoch (its fencing token).
pub(crate) async fn accept_by_any(
    sessions: Vec<AgentSession>,
    env: &Env,
    conversation: &str,
) -> (AgentSession, u64) {
    let (found, mut first) = platform::tasks::mailbox::bounded("test", 64);
    for mut session in sessions {
        let (found, wanted) = (found.clone(), conversation.to_owned());
        let watching = async move {
            while let Some(event) = session.next().await {
                let AgentSessionEvent::Offer(offer) = event else {
                    continue;
                };
                if offer
                    .conversation
                    .as_ref()
                    .is_some_and(|summary| summary.conversation_id == wanted)
                    && session.accept(&offer).await.is_ok()
                {
                    let _ = found.try_send((session, offer.owner_epoch));
                    return;
                }
            }
        };
        env.edge.spawn("desk", watching).detach();
    }
    let (mut session, _) =
        timeout(WAIT, first.recv()).await.expect("an agent is offered the conversation").unwrap();
    let epoch =
        timeout(WAIT, held(&mut session)).await.expect("the conversation is assigned to the agent");
    (session, epoch)
}

async fn held(session: &mut AgentSession) -> u64 {
    loop {
        if let Some(AgentSessionEvent::Assigned(held)) = session.next().await {
            return held.conversation.map(|summary| summary.owner_epoch).unwrap_or_default();
        }
    }
}

/// Reads the customer's stream until a message with `text` arrives.
pub(crate) async fn read_until(conversation: &mut Conversation, text: &str) {
    let reading = async {
        while let Some(event) = conversation.next().await {
            if let ConversationEvent::Item(item) = event
                && let Some(Content::Message(message)) = item.content
                && message.text == text
            {
                return;
            }
        }
        panic!("the stream ended before {text:?} arrived");
    };
    timeout(WAIT, reading).await.expect("the message arrives");
}

pub(crate) async fn open_conversation(client: &Client) -> String {
    open_conversation_as(client, "ann").await
}

pub(crate) async fn open_conversation_as(client: &Client, customer: &str) -> String {
    let request = OpenRequest {
        account: "web-us".to_owned(),
        customer: customer.to_owned(),
        language: "en".to_owned(),
        text: "hello".to_owned(),
        ..OpenRequest::default()
    };
    client.customer().open(request).await.unwrap().conversation_id
}

/// Resolves a conversation's ticket, and waits until that has ended the conversation.
pub(crate) async fn resolve(client: &Client, conversation: &str) {
    let get = GetTicketRequest { conversation_id: conversation.to_owned(), ..Default::default() };
    let read = async || client.call(get.clone()).await.unwrap().ticket.unwrap();
    let ticket = read().await;
    let changes = TicketChanges { status: TicketStatus::Resolved.into(), ..Default::default() };
    let update = UpdateTicketRequest {
        ticket_id: ticket.ticket_id,
        revision: ticket.revision,
        changes: Some(changes),
        ..Default::default()
    };
    client.call(update).await.unwrap();
    let ended = async || read().await.conversation_id.is_empty().then_some(());
    until("the ticket ends its conversation", ended).await;
}

pub(crate) async fn texts(client: &Client, conversation: &str) -> Vec<String> {
    let transcript = client.customer().transcript(conversation).await.unwrap();
    let message = |item: client::api::CustomerTranscriptItem| match item.content {
        Some(Content::Message(message)) => Some(message.text),
        _ => None,
    };
    transcript.items.into_iter().filter_map(message).collect()
}

#[tokio::test(start_paused = true)]
async fn conversation_across_two_nodes_is_readable_on_the_third() {
    let env = memory::env(11);
    let dev = formed(&env, false).await;
    let (order, _) = addresses_leader_last(&dev).await;
    let (customers, agents, readers) =
        (client_of(&env, &order[..1]), client_of(&env, &order[1..2]), client_of(&env, &order[2..]));
    let sessions = start_agent_sessions(&agents);
    let id = open_conversation(&customers).await;
    let mut conversation = customers.customer().stream_conversation(&id, 0);
    let (session, epoch) = accept_by_any(sessions, &env, &id).await;
    session.reply(&id, epoch, "how can I help?").await.unwrap();
    read_until(&mut conversation, "how can I help?").await;
    conversation.send("where is my parcel?").await.unwrap();
    assert_eq!(texts(&readers, &id).await, ["hello", "how can I help?", "where is my parcel?"]);
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn conversation_survives_leader_failure() {
    let env = memory::env(12);
    let dev = formed(&env, false).await;
    let (order, leader) = addresses_leader_last(&dev).await;
    let customers = client_of(&env, &order[..2]);
    let id = open_conversation(&customers).await;
    let mut conversation = customers.customer().stream_conversation(&id, 0);
    read_until(&mut conversation, "hello").await;
    for turn in 0..5 {
        conversation.send(&format!("before {turn}")).await.unwrap();
    }
    dev.nodes()[leader].kill().await;
    for turn in 0..5 {
        timeout(WAIT, conversation.send(&format!("after {turn}")))
            .await
            .expect("the message is acknowledged")
            .unwrap();
    }
    let sent = (0..5)
        .map(|turn| format!("before {turn}"))
        .chain((0..5).map(|turn| format!("after {turn}")));
    let expected: Vec<String> = std::iter::once("hello".to_owned()).chain(sent).collect();
    assert_eq!(texts(&customers, &id).await, expected);
}

#[tokio::test(start_paused = true)]
async fn stream_on_draining_node_resumes_elsewhere_without_gaps_or_duplicates() {
    let env = memory::env(13);
    let dev = formed(&env, false).await;
    let (order, leader) = addresses_leader_last(&dev).await;
    let customers = client_of(&env, &order[2..]);
    let id = open_conversation(&customers).await;
    let mut conversation = customers.customer().stream_conversation(&id, 0);
    read_until(&mut conversation, "hello").await;
    let draining = dev.nodes()[leader].clone();
    let drain = env.edge.spawn("drain", async move { draining.shutdown().await });
    for turn in 0..20 {
        timeout(WAIT, conversation.send(&format!("{turn}")))
            .await
            .expect("the message is acknowledged")
            .unwrap();
        read_until(&mut conversation, &format!("{turn}")).await;
    }
    timeout(WAIT, drain).await.expect("the drain finishes").unwrap();
    let expected: Vec<String> =
        std::iter::once("hello".to_owned()).chain((0..20).map(|turn| turn.to_string())).collect();
    assert_eq!(texts(&customers, &id).await, expected);
}

#[tokio::test(start_paused = true)]
async fn cluster_with_wan_latency_forms_and_serves() {
    let env = memory::env(14);
    let dev = formed(&env, true).await;
    assert_eq!(dev.nodes()[0].identity().profile, "global");
    let (order, _) = addresses_leader_last(&dev).await;
    let customers = client_of(&env, &order[..1]);
    let id = open_conversation(&customers).await;
    assert_eq!(texts(&customers, &id).await, ["hello"]);
    dev.shutdown().await;
}
