//! An agent who works in the console: on chats, on mails and with searches.
//!
//! The soak benchmark's agent decides what to do in chats, and the desk does it with the console's
//! requests. The desk shows one thread at a time, so it opens a chat again to answer in it. Most
//! desks show the view "Mine". The others show "Unassigned", and each mail belongs to one of those,
//! which answers it when the stream of changes announces its ticket.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use client::api::AgentSessionResponse;
use client::api::agent_session_request::Request;
use client::api::agent_session_response::Response;
use client::api::author::Kind;
use client::api::transcript_item::Content;
use demo::scripted::ScriptedAgent;
use futures::future::join3;
use futures::{FutureExt as _, StreamExt as _};
use parking_lot::Mutex;
use platform::WallClock as _;
use platform::real::SystemClock;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::time::sleep;
use tokio_stream::wrappers::ReceiverStream;

use super::mailbox;
use super::page::{ListedTicket, Messages, Page};
use super::script::{DeskScript, Variables, variables};
use crate::history::data;
use crate::soak::agent::SoakAgent;
use crate::soak::state::{Failure, RETRY_DELAY};

/// The most actions of one kind that wait or run at a desk. Only a stalled desk reaches it.
const ACTIONS_MAX: usize = 1_024;
/// The time in which an agent notices an offer or a mail.
const REACTION_TIME: Duration = Duration::from_secs(1);
/// The time in which an agent reads a mail and writes the answer. Its draft is saved once.
const WRITING_TIME: Duration = Duration::from_secs(2);
/// One in this many desks shows the unassigned tickets, and answers mail.
const MAIL_DESK_RATIO: usize = 10;

/// One agent's page.
pub struct Desk {
    page: Page,
    index: usize,
    screen: Mutex<Screen>,
}

#[derive(Default)]
struct Screen {
    /// The conversation that is shown, or empty if no chat is.
    shown: String,
    /// What the page knows about each of the agent's chats, by conversation ID.
    chats: BTreeMap<String, Variables>,
    /// The conversation of each offer that is not accepted yet.
    offers: BTreeMap<String, String>,
}

impl Desk {
    /// Creates the desk of the agent with this index.
    pub fn new(page: Page, index: usize) -> Self {
        Self { page, index, screen: Mutex::default() }
    }

    fn script(&self) -> &DeskScript {
        &self.page.company.script.desk
    }

    fn mail_desks(&self) -> usize {
        self.page.company.desks.div_ceil(MAIL_DESK_RATIO)
    }

    /// Sets the focus of later requests to the desk's view and the threads with these IDs.
    fn set_focus(&self, ids: &[&str]) {
        let view = if self.index < self.mail_desks() { "unassigned" } else { "mine" };
        self.page.set("focus", json!({"viewIds": [view], "ids": ids}));
    }

    /// Opens the inbox, and works until the task is aborted.
    pub async fn run(self: Arc<Self>) {
        let company = &self.page.company;
        let permit = company.soak.connecting.acquire().await;
        self.page.perform(&company.script.open_console, Variables::new()).await;
        self.page.perform(&self.script().open, Variables::new()).await;
        drop(permit);
        self.set_focus(&[]);
        let (mails, mut waiting) = mpsc::channel(ACTIONS_MAX);
        let on_ticket = |ticket: ListedTicket| {
            if let Some(mail) = mailbox::number_of(&ticket.subject)
                && mail % self.mail_desks() == self.index
                && company.mailbox.claim(mail)
            {
                mails.try_send((mail, ticket.ticket_id)).ok();
            }
        };
        let answering = async {
            while let Some((mail, ticket_id)) = waiting.recv().await {
                self.answer_mail(mail, ticket_id).await;
            }
        };
        let changes = self.page.follow_changes(&on_ticket);
        tokio::join!(changes, answering, self.keep_session().boxed());
    }

    /// Searches for an order number, a rare word, a topic, or a topic and a common word.
    pub async fn search(&self, round: u64, tickets: u32) {
        // Multiplying by a prime scatters the searches over the history.
        let ticket = round * 7_919 % u64::from(tickets);
        let query = match round % 4 {
            0 => data::order_number(ticket),
            1 => data::rare_word(ticket),
            2 => data::topic(ticket).to_owned(),
            _ => format!("{} {}", data::topic(ticket), data::COMMON_WORD),
        };
        self.page.perform(&self.script().search, variables(json!({"query": query}))).await;
    }

    async fn answer_mail(&self, mail: usize, ticket_id: String) {
        sleep(REACTION_TIME).await;
        self.screen.lock().shown.clear();
        self.set_focus(&[&ticket_id]);
        let known = mailbox::variables_of(mail, &ticket_id);
        self.page.perform(&self.script().open_view, Variables::new()).await;
        let known = self.page.perform(&self.script().open_mail, known).await;
        sleep(WRITING_TIME).await;
        let known = self.page.perform(&self.script().save_draft, known).await;
        let known = self.page.perform(&self.script().answer_mail, known).await;
        if known.contains_key("answered") {
            self.page.company.mailbox.log.lock().acknowledged.insert(mail);
        }
    }

    /// Holds the agent's session, and resumes it if its stream fails.
    async fn keep_session(&self) {
        let soak = &self.page.company.soak;
        loop {
            let failure = match self.log_in().await {
                Ok(messages) => {
                    soak.state().agents.now += 1;
                    let failure = self.serve(messages).await;
                    soak.state().agents.remove_one();
                    failure
                }
                Err(failure) => {
                    self.page.set("session", "0".into());
                    failure
                }
            };
            soak.count_failure("agent stream", failure);
            sleep(RETRY_DELAY).await;
        }
    }

    async fn log_in(&self) -> Result<Messages, Failure> {
        let _permit = self.page.company.soak.connecting.acquire().await;
        let mut messages = self.page.stream(&self.script().session).await?;
        let Some(Response::Welcome(welcome)) = next_response(&mut messages).await? else {
            return Err(Failure::ended(None));
        };
        self.page.set("session", welcome.session.to_string().into());
        self.page.perform(&self.script().go_ready, Variables::new()).await;
        Ok(messages)
    }

    /// Handles the session's responses and the agent's actions until the stream fails.
    async fn serve(&self, mut messages: Messages) -> Failure {
        let (requests, actions) = mpsc::channel(ACTIONS_MAX);
        let chats = SoakAgent::new(&self.page.company.soak, requests);
        let mut agent = ScriptedAgent::new(&chats);
        let (seen, mut unread) = mpsc::channel(ACTIONS_MAX);
        let reading = async {
            loop {
                let next = agent.act_until(next_response(&mut messages)).await?;
                let Some(response) = next else { continue };
                if let Some(chat) = self.note(&response) {
                    seen.try_send(chat).ok();
                }
                chats.on_response(response, &mut agent);
            }
        };
        let acting = ReceiverStream::new(actions)
            .for_each_concurrent(ACTIONS_MAX, |action| self.act(action.request).boxed())
            .boxed();
        let confirming = async {
            while let Some(chat) = unread.recv().await {
                self.page.perform(&self.script().read_message, chat).await;
            }
        };
        let working = join3(acting, confirming, self.page.poll(&self.script().polls));
        tokio::select! {
            biased;
            read = reading => {
                let Err(failure): Result<Infallible, Failure> = read;
                failure
            }
            _ = working => Failure::ended(None),
        }
    }

    /// Updates the screen. Returns the shown chat if the response is a customer's message in it.
    fn note(&self, response: &Response) -> Option<Variables> {
        let mut screen = self.screen.lock();
        match response {
            Response::Offer(offer) => {
                let summary = offer.conversation.as_ref()?;
                screen.offers.insert(offer.offer_id.clone(), summary.conversation_id.clone());
                let chat = variables(json!({
                    "conversationId": summary.conversation_id,
                    "sequence": summary.last_sequence,
                    "nextTicketId": "",
                }));
                screen.chats.insert(summary.conversation_id.clone(), chat);
            }
            Response::Removed(removed) => {
                screen.chats.remove(&removed.conversation_id);
            }
            Response::Item(added) => {
                let item = added.item.as_ref()?;
                let Some(Content::Message(message)) = &item.content else { return None };
                let is_shown = screen.shown == added.conversation_id;
                let chat = screen.chats.get_mut(&added.conversation_id)?;
                if message.author.as_ref()?.kind() == Kind::Customer {
                    chat.insert("sequence".to_owned(), item.sequence.into());
                    return is_shown.then(|| chat.clone());
                }
            }
            _ => {}
        }
        None
    }

    /// Returns what the page knows about a chat, together with the members of `more`.
    fn chat(&self, id: &str, more: Value) -> Variables {
        let mut chat = self.screen.lock().chats.get(id).cloned().unwrap_or_default();
        chat.insert("conversationId".to_owned(), id.into());
        chat.extend(variables(more));
        chat
    }

    /// Opens a chat, unless it is shown.
    async fn show(&self, id: &str) {
        if std::mem::replace(&mut self.screen.lock().shown, id.to_owned()) == id {
            return;
        }
        self.set_focus(&[id]);
        let learned = self.page.perform(&self.script().open_chat, self.chat(id, Value::Null)).await;
        if let Some(chat) = self.screen.lock().chats.get_mut(id) {
            for (name, value) in learned {
                chat.entry(name).or_insert(value);
            }
        }
    }

    async fn act(&self, action: Option<Request>) {
        let (page, script) = (&self.page, self.script());
        match action {
            Some(Request::AckOffer(ack)) => {
                page.perform(&script.see_offer, variables(json!({"offerId": ack.offer_id}))).await;
            }
            Some(Request::Accept(accept)) => {
                sleep(REACTION_TIME).await;
                let id = self.screen.lock().offers.remove(&accept.offer_id).unwrap_or_default();
                let epoch = accept.owner_epoch.to_string();
                let offer = json!({"offerId": accept.offer_id, "ownerEpoch": epoch});
                page.perform(&script.accept_offer, self.chat(&id, offer)).await;
                self.show(&id).await;
            }
            Some(Request::Reply(reply)) => {
                let message = json!({
                    "messageId": reply.request_id,
                    "ownerEpoch": reply.owner_epoch.to_string(),
                    "text": reply.text,
                    "sentMs": SystemClock.now_ms(),
                });
                let chat = self.chat(&reply.conversation_id, message);
                // A person opens the chat first, but that time is no part of the delivery.
                let answering = page.perform(&script.answer_chat, chat);
                let (known, ()) = tokio::join!(answering, self.show(&reply.conversation_id));
                if known.contains_key("answered") {
                    page.company.soak.state().on_acknowledgment(&reply.request_id);
                }
            }
            Some(Request::FinishWrapUp(finish)) => {
                let epoch = json!({"ownerEpoch": finish.owner_epoch.to_string()});
                page.perform(&script.finish_chat, self.chat(&finish.conversation_id, epoch)).await;
            }
            // The chats' customers close them.
            _ => {}
        }
    }
}

pub async fn next_response(messages: &mut Messages) -> Result<Option<Response>, Failure> {
    let json = serde_json::from_slice(&messages.next().await?);
    let json = json.map_err(|error| Failure::new("JSON", &error))?;
    let parsed =
        cli_services::support::json::parse::<AgentSessionResponse>("AgentSessionResponse", json);
    let parsed = parsed.map_err(|error| Failure::new("JSON", &error.message))?;
    match parsed.response {
        Some(Response::Ended(ended)) => Err(Failure::ended(Some(&ended))),
        response => Ok(response),
    }
}
