//! Tests that three distant sites route as one queue would. All times are virtual.

use std::collections::BTreeMap;
use std::time::Duration;

use client::api::{ExplainConversationRequest, OpenRequest};
use client::{AgentSessionEvent, Client, Conversation, ConversationEvent};
use futures::future::join_all;
use platform::Env;
use platform::tasks::mailbox;
use server::dev::{DevCluster, DevOptions};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::engine::conversations::{WAIT, client_of, env_with_running_clock, formed_with};
use crate::engine::multi_cell::sign_in;

const SHANGHAI: usize = 0;
const FRANKFURT: usize = 1;
const VIRGINIA: usize = 2;
/// An agent of `travel-en` at each site. Each can take four chats.
const AGENTS: [&str; 3] = ["yang-jie", "felix-braun", "james-carter"];

/// Three sites with WAN delays, whose agents accept every offer.
struct Sites {
    env: Env,
    dev: DevCluster,
    offered: mailbox::Sender<(String, &'static str)>,
    offers: mailbox::Receiver<(String, &'static str)>,
}

impl Sites {
    async fn start(seed: u64) -> Self {
        let (env, _) = env_with_running_clock(seed);
        let options = DevOptions { wan: true, one_cell: false, ..DevOptions::default() };
        let dev = formed_with(&env, options).await;
        timeout(WAIT, dev.all_cells_running()).await.expect("every site has a cell");
        let (offered, offers) = mailbox::bounded("offers", 64);
        Self { env, dev, offered, offers }
    }

    /// Returns a client that can only reach one site.
    fn client(&self, site: usize) -> Client {
        client_of(&self.env, &self.dev.api_addresses()[site..=site])
    }

    /// Signs a site's agent in, and waits for the reports that announce them to the other cells.
    async fn staff(&self, site: usize) {
        let agent = AGENTS[site];
        let (mut session, offered) = (sign_in(&self.client(site), agent), self.offered.clone());
        timeout(WAIT, session.next()).await.expect("the agent signs in");
        let desk = async move {
            while let Some(event) = session.next().await {
                if let AgentSessionEvent::Offer(offer) = event {
                    let id = offer.conversation.as_ref().unwrap().conversation_id.clone();
                    offered.try_send((id, agent)).unwrap();
                    session.accept(&offer).await.unwrap();
                }
            }
        };
        self.env.edge.spawn("desk", desk).detach();
        sleep(Duration::from_secs(3)).await;
    }

    async fn open(&self, site: usize, account: &str, customer: usize) -> String {
        let request = OpenRequest {
            account: account.to_owned(),
            customer: format!("traveller-{customer}"),
            language: "en".to_owned(),
            topics: vec!["flights".to_owned()],
            text: "hello".to_owned(),
            ..OpenRequest::default()
        };
        self.client(site).customer().open(request).await.unwrap().conversation_id
    }

    /// Returns the conversation and the agent of the next offer.
    async fn next_offer(&mut self) -> (String, &'static str) {
        timeout(WAIT, self.offers.recv()).await.expect("an agent gets an offer").unwrap()
    }

    async fn stop(self) {
        for node in self.dev.nodes() {
            node.kill().await;
        }
    }
}

async fn first_position(stream: &mut Conversation) -> u32 {
    let reading = async {
        loop {
            if let ConversationEvent::Summary(summary) = stream.next().await.unwrap()
                && summary.position > 0
            {
                return summary.position;
            }
        }
    };
    timeout(WAIT, reading).await.expect("the customer receives a position")
}

#[tokio::test(start_paused = true)]
async fn chats_of_one_website_are_shared_equally() {
    for pause in [Duration::ZERO, Duration::from_secs(5)] {
        let mut sites = Sites::start(61).await;
        for site in [SHANGHAI, FRANKFURT, VIRGINIA] {
            sites.staff(site).await;
        }
        for customer in 0..6 {
            sites.open(FRANKFURT, "web-de", customer).await;
            sleep(pause).await;
        }
        let mut chats = BTreeMap::new();
        for _ in 0..6 {
            *chats.entry(sites.next_offer().await.1).or_insert(0) += 1;
        }
        assert_eq!(chats, BTreeMap::from(AGENTS.map(|agent| (agent, 2))), "{pause:?} apart");
        sites.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn position_and_order_count_the_chats_of_all_sites() {
    let mut sites = Sites::start(62).await;
    let mut older = Vec::new();
    for customer in 0..10 {
        older.push(sites.open(FRANKFURT, "web-de", customer).await);
    }
    sleep(Duration::from_secs(3)).await;
    let id = sites.open(VIRGINIA, "web-us", 10).await;
    let mut stream = sites.client(VIRGINIA).customer().stream_conversation(&id, 0);
    assert_eq!(first_position(&mut stream).await, 11);
    let explain = ExplainConversationRequest { conversation_id: id };
    let explained = sites.client(VIRGINIA).call(explain).await.unwrap();
    assert_eq!((explained.conversation.unwrap().position, explained.queue_depth), (11, 11));

    sites.staff(SHANGHAI).await;
    for _ in 0..4 {
        let (offered, _) = sites.next_offer().await;
        assert!(older[..4].contains(&offered), "{offered} is not among the first of {older:?}");
    }
    sites.stop().await;
}

#[tokio::test(start_paused = true)]
async fn customer_of_a_burst_who_gets_no_agent_receives_a_position() {
    let sites = Sites::start(65).await;
    sites.staff(SHANGHAI).await;
    sites.staff(FRANKFURT).await;
    let ids = join_all((0..9).map(|customer| sites.open(FRANKFURT, "web-de", customer))).await;
    let customers = sites.client(FRANKFURT).customer();
    let mut streams = Vec::from_iter(ids.iter().map(|id| customers.stream_conversation(id, 0)));
    sleep(Duration::from_secs(10)).await;
    let mut positions = Vec::new();
    for stream in &mut streams {
        let mut latest = 0;
        while let Ok(Some(event)) = timeout(Duration::from_millis(100), stream.next()).await {
            if let ConversationEvent::Summary(summary) = event {
                latest = summary.position;
            }
        }
        positions.push(latest);
    }
    positions.sort_unstable();
    assert_eq!(positions, [0, 0, 0, 0, 0, 0, 0, 0, 1]);
    sites.stop().await;
}

#[tokio::test(start_paused = true)]
async fn chat_of_a_site_that_was_lost_with_its_agents_is_offered_elsewhere() {
    let mut sites = Sites::start(63).await;
    // Frankfurt's agent has been idle for longest, and would get the chat.
    for site in [FRANKFURT, SHANGHAI, VIRGINIA] {
        sites.staff(site).await;
    }
    sites.dev.nodes()[FRANKFURT].kill().await;
    let lost_at = Instant::now();
    let id = sites.open(VIRGINIA, "web-de", 0).await;
    assert_eq!(sites.next_offer().await.0, id);
    assert!(lost_at.elapsed() <= Duration::from_secs(8), "{:?}", lost_at.elapsed());
    sites.stop().await;
}

#[tokio::test(start_paused = true)]
async fn dead_site_hardly_delays_a_local_offer() {
    let mut sites = Sites::start(64).await;
    // Shanghai's agent has been idle for longer, and would get the chat.
    sites.staff(SHANGHAI).await;
    sites.staff(VIRGINIA).await;
    sites.dev.nodes()[SHANGHAI].kill().await;
    let lost_at = Instant::now();
    // The later chats arrive around the election of a new leader for Shanghai's cell.
    for (customer, after_ms) in [0, 3_000, 4_000, 5_000].into_iter().enumerate() {
        sleep_until(lost_at + Duration::from_millis(after_ms)).await;
        let id = sites.open(VIRGINIA, "web-us", customer).await;
        let opened_at = Instant::now();
        assert_eq!(sites.next_offer().await, (id, AGENTS[VIRGINIA]));
        assert!(opened_at.elapsed() <= Duration::from_secs(3), "{:?}", opened_at.elapsed());
    }
    sites.stop().await;
}
