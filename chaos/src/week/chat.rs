//! Anonymous visitors who chat, with the widget's requests.
//!
//! A visitor waits for the answer to each message, however long it takes, and then ends the chat.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context as _, bail};
use console_page::script::Method;
use console_page::{Company as _, Connection, Failure};
use serde_json::{Value, json};
use tokio::sync::watch;

use super::ledger::{Channel, CustomerId, Outcome};
use super::office::{Office, Person, number, question, text};

/// The most messages of a visitor.
const MESSAGES_MAX: u64 = 6;
const STREAM: &str = "ConversationService/StreamConversation";
const ENDED_STATES: [&str; 3] =
    ["CONVERSATION_STATE_WRAP_UP", "CONVERSATION_STATE_CLOSED", "CONVERSATION_STATE_ABANDONED"];

struct Visitor {
    person: Person,
    connection: Connection,
    customer: CustomerId,
}

/// What the widget shows.
#[derive(Default)]
struct Screen {
    items: Vec<Value>,
    summary: Value,
}

/// Lets one visitor after another chat at a site, until the office closes.
pub(super) async fn keep_chatting(office: Arc<Office>, site: usize) {
    office.linger(office.pause).await;
    while office.is_open() {
        visit(office.clone(), site).await;
        office.linger(office.pause / 4).await;
    }
}

/// Plays one visitor's chat.
pub(super) async fn visit(office: Arc<Office>, site: usize) {
    let site_name = &office.sites[site].name;
    let customer = office.ledger.customer(Channel::Chat, site_name, &[]);
    let name = format!("visitor {customer:?} at {site_name}");
    let chatting = async {
        let person = Person { name: name.clone(), office: office.clone() };
        let visitor = Visitor { person, connection: office.connect(site)?, customer };
        tokio::select! {
            biased;
            ended = visitor.chat(site_name) => ended,
            never = visitor.connection.keep_probing() => match never {},
        }
    };
    if let Err(error) = chatting.await {
        office.violation(format!("{name}: {error:#}"));
    }
}

impl Visitor {
    async fn chat(&self, site: &str) -> anyhow::Result<()> {
        let account = json!({"account": format!("web-{site}")});
        let granted = self.connection.insist("AuthService/CreateVisitorToken", &account).await?;
        self.connection.authorize(text(&granted["token"]));
        let message = self.person.office.ledger.request(self.customer);
        let open = json!({"text": question(message), "language": "en", "displayName": "Ann"});
        let opened = self.person.change(&self.connection, "ConversationService/Open", open).await;
        self.person.office.ledger.settled(message, outcome(&opened));
        let opened = opened.context("the chat was refused")?;
        let id = text(&opened["conversationId"]);
        self.person.office.note(format!("{} has opened {id}", self.person.name));

        let screen = watch::Sender::default();
        tokio::select! {
            biased;
            talked = self.talk(id, screen.subscribe()) => talked.with_context(|| format!("in {id}")),
            refusal = self.follow(id, &screen) => bail!("the stream of {id} ended: {refusal}"),
        }
    }

    async fn follow(&self, id: &str, screen: &watch::Sender<Screen>) -> Failure {
        let method = match Method::find(STREAM) {
            Ok(method) => method,
            Err(failure) => return failure,
        };
        let cursor = AtomicU64::new(0);
        let request =
            || json!({"start": {"conversationId": id, "cursor": cursor.load(Ordering::Relaxed)}});
        let on_message = |message: &[u8]| {
            let response: Value = serde_json::from_slice(message).unwrap_or_default();
            let sequence = number(&response["item"]["sequence"]);
            screen.send_modify(|screen| {
                if cursor.fetch_max(sequence, Ordering::Relaxed) < sequence {
                    screen.items.push(response["item"].clone());
                }
                if let Some(summary) =
                    response.get("summary").or(response.pointer("/welcome/conversation"))
                {
                    screen.summary = summary.clone();
                }
            });
        };
        let on_break = |failure: &Failure| self.person.count_failure(STREAM, failure);
        self.connection.follow(&method, &request, &on_message, &on_break).await
    }

    async fn talk(&self, id: &str, mut screen: watch::Receiver<Screen>) -> anyhow::Result<()> {
        let office = &self.person.office;
        let mut items_read = 0;
        for left in (0..=office.random.below(MESSAGES_MAX)).rev() {
            if !self.read_until_reply(id, &mut screen, &mut items_read).await? {
                bail!("the chat has ended without an answer: {}", screen.borrow().summary);
            }
            office.linger(office.pause).await;
            if left == 0 || !office.is_open() {
                break;
            }
            self.send(id).await?;
        }
        let close = json!({"conversationId": id});
        self.person.change(&self.connection, "ConversationService/Close", close).await?;
        while self.read_until_reply(id, &mut screen, &mut items_read).await? {}
        Ok(())
    }

    async fn send(&self, id: &str) -> anyhow::Result<()> {
        let office = &self.person.office;
        let message = office.ledger.request(self.customer);
        let mut attachments = Vec::new();
        if let Some(file) = office.file_for(message) {
            let method = "AttachmentService/CreateUpload";
            let owner = json!({"conversationId": id});
            attachments.push(self.person.upload(&self.connection, method, owner, file).await?);
        }
        let send =
            json!({"conversationId": id, "text": question(message), "attachments": attachments});
        let sent = self.person.change(&self.connection, "ConversationService/Send", send).await;
        office.ledger.settled(message, outcome(&sent));
        sent.map(drop).context("a message was refused")
    }

    /// Reads on until a new reply. Returns false if the chat has ended without one.
    async fn read_until_reply(
        &self,
        id: &str,
        screen: &mut watch::Receiver<Screen>,
        items_read: &mut usize,
    ) -> anyhow::Result<bool> {
        loop {
            let has_more = |screen: &Screen| screen.items.len() > *items_read || screen.has_ended();
            let item = screen.wait_for(has_more).await?.items.get(*items_read).cloned();
            let Some(item) = item else { return Ok(false) };
            *items_read += 1;
            let message = &item["message"];
            if message["author"]["kind"] == "KIND_CUSTOMER" {
                continue;
            }
            let files = self.person.download(&self.connection, id, message).await;
            let files = files.context("a reply's file cannot be opened")?;
            let files = Vec::from_iter(files.iter().map(Vec::as_slice));
            let copy = text(&item["sequence"]);
            let ledger = &self.person.office.ledger;
            if ledger.customer_saw(self.customer, copy, text(&message["text"]), &files).is_some() {
                return Ok(true);
            }
        }
    }
}

impl Screen {
    /// Returns true if the chat has ended, and the screen shows all of it.
    fn has_ended(&self) -> bool {
        let shown = self.items.last().map_or(0, |item| number(&item["sequence"]));
        ENDED_STATES.contains(&text(&self.summary["state"]))
            && shown >= number(&self.summary["lastSequence"])
    }
}

/// Returns what a page tells the sender of a message.
pub(super) fn outcome(result: &Result<Value, Failure>) -> Outcome {
    match result {
        Ok(_) => Outcome::Acknowledged,
        // A caller who has lost the right to a call does not learn what became of an earlier attempt.
        Err(failure) if failure.reason == "UNAUTHENTICATED" => Outcome::Unknown,
        Err(_) => Outcome::Refused,
    }
}
