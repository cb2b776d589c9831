//! The actions of a live chat.

use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use client::api::agent_session_response::Response;
use client::api::{AgentSessionResponse, CloseRequest, OpenRequest, SendRequest};
use client::{Client, Options};
use console_page::script::{Variables, variables};
use console_page::{Company as _, Messages};
use platform::Env;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use workload::env::client_deps;
use workload::office::Site;

use super::{ADMIN_TOKEN, Bench, Desk, HOME, Page, SETTLE, SHOWN_TIMEOUT, timed};
use crate::soak::routing_config;

/// The messages of a chat. The customer and the agent take turns.
const MESSAGES: u64 = 20;
/// The time between two of them.
const PAUSE: Duration = Duration::from_secs(1);
/// The responses of the agent's session that can wait to be read.
const RESPONSES_MAX: usize = 1_024;

/// A customer, and the agent who serves them.
struct Parties<'a> {
    env: Env,
    customer: Client,
    page: &'a Page,
    responses: mpsc::Receiver<Response>,
}

fn client(env: &Env, site: &Site) -> anyhow::Result<Client> {
    let options = Options { learn_endpoints: false, ..Options::default() };
    let client = Client::connect_with(site.addresses.clone(), options, client_deps(env))?;
    Ok(client.with_token(ADMIN_TOKEN)?)
}

/// Returns the next response of an agent's session. Its end is a failure.
async fn next_response(session: &mut Messages) -> anyhow::Result<Option<Response>> {
    let json = serde_json::from_slice(&session.next().await?)?;
    let parsed =
        cli_services::support::json::parse::<AgentSessionResponse>("AgentSessionResponse", json);
    match parsed.map_err(|error| anyhow!("{}", error.message))?.response {
        Some(Response::Ended(ended)) => bail!("the session has ended: {:?}", ended.reason()),
        response => Ok(response),
    }
}

fn with(known: &Variables, more: Value) -> Variables {
    known.clone().into_iter().chain(variables(more)).collect()
}

impl Parties<'_> {
    /// Opens a chat, and waits until the agent has seen its offer. Returns what their page then knows.
    async fn offer(&mut self, customer: &str) -> anyhow::Result<Variables> {
        let request = OpenRequest {
            account: routing_config::account(0, false),
            customer: customer.to_owned(),
            text: "Hello".to_owned(),
            ..OpenRequest::default()
        };
        let id = self.customer.call(request).await?.conversation_id;
        let mut stream = self.customer.customer().stream_conversation(&id, 0);
        let reading = async move { while stream.next().await.is_some() {} };
        self.env.edge.spawn("customer", reading).detach();
        let offer = loop {
            match timeout(SHOWN_TIMEOUT, self.responses.recv()).await {
                Ok(Some(Response::Offer(offer))) => break offer,
                Ok(Some(_)) => {}
                Ok(None) | Err(_) => bail!("the chat was not offered"),
            }
        };
        let script = &self.page.company.script().desk;
        let known = variables(json!({
            "conversationId": id,
            "offerId": offer.offer_id,
            "ownerEpoch": offer.owner_epoch.to_string(),
            "sequence": offer.conversation.context("the offer is empty")?.last_sequence,
            "nextTicketId": "",
        }));
        let known = self.page.perform(&script.see_offer, known).await;
        sleep(PAUSE).await;
        Ok(known)
    }

    /// Plays a whole chat, and returns the longest time that a message took.
    async fn play(&mut self, customer: &str) -> anyhow::Result<Duration> {
        let mut known = self.offer(customer).await?;
        let script = &self.page.company.script().desk;
        known = self.page.perform(&script.accept_offer, known).await;
        known = self.page.perform(&script.open_chat, known).await;
        let id = known["conversationId"].as_str().unwrap_or_default().to_owned();
        let mut longest = Duration::ZERO;
        for number in 2..=MESSAGES {
            sleep(PAUSE).await;
            let text = format!("Message {number}");
            if number % 2 == 0 {
                let reply =
                    json!({"messageId": format!("{id}-{number}"), "text": text, "sentMs": 0});
                let answering = self.page.perform(&script.answer_chat, with(&known, reply));
                longest = longest.max(timed(answering).await.0);
            } else {
                let message =
                    SendRequest { conversation_id: id.clone(), text, ..SendRequest::default() };
                let (waited, sent) = timed(self.customer.call(message)).await;
                longest = longest.max(waited);
                known = with(&known, json!({"sequence": sent?.sequence}));
                self.page.perform(&script.read_message, known.clone()).await;
            }
        }
        self.customer.call(CloseRequest { conversation_id: id, ..CloseRequest::default() }).await?;
        sleep(PAUSE).await;
        self.page.perform(&script.finish_chat, known).await;
        Ok(longest)
    }
}

impl Bench {
    /// Measures a whole chat, the first look at a new customer's chat, and a return to that.
    pub(super) async fn chat(&mut self, desk: &Desk) -> anyhow::Result<()> {
        let page = &*desk.page;
        let script = &page.company.script().desk;
        let mut session = page.stream(&script.session).await?;
        let Some(Response::Welcome(welcome)) = next_response(&mut session).await? else {
            bail!("the agent's session did not begin");
        };
        page.set("session", welcome.session.to_string().into());
        let (sender, responses) = mpsc::channel(RESPONSES_MAX);
        let polling = desk.page.clone();
        let holding = async move {
            let reading = async {
                while let Ok(response) = next_response(&mut session).await {
                    response.and_then(|response| sender.try_send(response).ok());
                }
            };
            tokio::join!(reading, polling.poll(&polling.company.script().desk.polls));
        };
        let _holding = self.env.edge.spawn("agent session", holding).abort_on_drop();
        page.perform(&script.go_ready, Variables::new()).await;
        sleep(SETTLE).await;

        let mut parties = Parties {
            env: self.env.clone(),
            customer: client(&self.env, &self.office.sites[HOME])?,
            page,
            responses,
        };
        let playing = async { Ok((parties.play("kim").await?, ())) };
        self.measure("whole_chat", SETTLE, Box::pin(playing)).await?;
        let known = parties.offer("lee").await?;
        // The last step creates the profile. In a browser, it follows the opening of the thread.
        let (panels, accepting) = script.accept_offer.split_last().context("no step accepts")?;
        let opening = async {
            let known = page.perform(accepting, known).await;
            let (waited, known) = timed(page.perform(&script.open_chat, known)).await;
            Ok((waited, page.perform(std::slice::from_ref(panels), known).await))
        };
        let known = self.measure("open_new_chat", SETTLE, opening).await?;
        let switching = page.perform(&script.open_chat, known);
        self.measure("switch_chat", SETTLE, async { Ok(timed(switching).await) }).await.map(drop)
    }
}
