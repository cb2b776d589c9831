//! Visitors who chat, with the widget's requests.
//!
//! A visitor waits for the answer to each message, however long it takes, and then ends the chat. They
//! either come by themselves and write at leisure, or occupy a [`Seat`] and write on its schedule.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use console_page::script::Method;
use console_page::{Company as _, Connection, Failure};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use crate::admin::{number, text};
use crate::ledger::{Channel, CustomerId};
use crate::office::{Office, Person, Presence, outcome};

/// The most messages of a visitor who writes at leisure.
const MESSAGES_MAX: u64 = 6;
/// The messages of a visitor in a seat.
const SEATED_MESSAGES: usize = 10;
/// One in this many visitors in a seat starts with the bot.
const BOT_STRIDE: usize = 20;
/// In every menu of the bot, this is the choice to talk to a person.
const ASK_FOR_AGENT: &str = "0";
/// How long a seat stays empty after a chat has failed.
const FAILURE_PAUSE: Duration = Duration::from_secs(1);
const STREAM: &str = "ConversationService/StreamConversation";
const ENDED_STATES: [&str; 3] =
    ["CONVERSATION_STATE_WRAP_UP", "CONVERSATION_STATE_CLOSED", "CONVERSATION_STATE_ABANDONED"];

/// A place in which one visitor follows another, so that the load is constant.
pub struct Seat {
    pub number: usize,
    pub site: usize,
    /// The connection of an integrator, which many seats share.
    pub gateway: Arc<Connection>,
    pub account: String,
    /// The account on which some of the visitors start instead.
    pub bot_account: String,
    pub turns: Turns,
}

/// The fixed times at which a seat's visitor writes, or leaves for the next one.
pub struct Turns {
    pub next: Instant,
    /// Must not be zero.
    pub period: Duration,
}

/// When a visitor writes.
enum Pace<'a> {
    Leisurely,
    Scheduled(&'a mut Turns),
}

struct Visitor {
    person: Person,
    connection: Arc<Connection>,
    customer: CustomerId,
    screen: watch::Sender<Screen>,
}

/// What the widget shows.
#[derive(Default)]
struct Screen {
    unread: VecDeque<Value>,
    /// The sequence number of the last item.
    cursor: u64,
    /// The sequence number with which the chat has ended.
    final_sequence: Option<u64>,
}

/// What a visitor reads.
#[derive(PartialEq, Eq)]
enum Heard {
    Agent,
    Bot,
    /// The chat has ended.
    Nothing,
}

/// Lets one visitor after another chat at a site, until the office closes.
pub async fn keep_chatting(office: Arc<Office>, site: usize) {
    office.linger(office.habits.pause).await;
    while office.is_open() {
        visit(office.clone(), site).await;
        office.linger(office.habits.pause / 4).await;
    }
}

/// Plays the chat of one anonymous visitor, on the account `web-SITE`.
pub async fn visit(office: Arc<Office>, site: usize) {
    let chatting = async {
        let visitor = Visitor::new(&office, site, Arc::new(office.connect(site)?));
        let account = json!({"account": format!("web-{}", office.sites[site].name)});
        let chat = async {
            let connection = &visitor.connection;
            let granted = connection.insist("AuthService/CreateVisitorToken", &account, &|_| {});
            connection.authorize(text(&granted.await?["token"]));
            let messages = 1 + office.random.below(MESSAGES_MAX) as usize;
            visitor.chat(json!({"displayName": "Ann"}), messages, Pace::Leisurely).await
        };
        let ended = tokio::select! {
            biased;
            ended = chat => ended,
            never = visitor.connection.keep_probing() => match never {},
        };
        ended.with_context(|| visitor.person.name.clone())
    };
    if let Err(error) = chatting.await {
        office.violation(format!("{error:#}"));
    }
}

impl Seat {
    /// Lets one visitor after another chat, until the office closes.
    pub async fn keep_occupied(mut self, office: Arc<Office>) {
        // The first chats have all lengths in equal shares, so that the same number ends in each round.
        let mut messages = 1 + self.number / office.sites.len() % SEATED_MESSAGES;
        let mut generation: usize = 0;
        while office.is_open() {
            let has_bot = generation > 0 && self.number % BOT_STRIDE == generation % BOT_STRIDE;
            let account = if has_bot { &self.bot_account } else { &self.account };
            let customer = format!("c{}-{generation}", self.number);
            let open = json!({"account": account, "customer": customer});

            let visitor = Visitor::new(&office, self.site, self.gateway.clone());
            let ended = visitor.chat(open, messages, Pace::Scheduled(&mut self.turns)).await;
            if let Err(error) = ended {
                office.violation(format!("{}: {error:#}", visitor.person.name));
                sleep(FAILURE_PAUSE).await;
            }
            messages = SEATED_MESSAGES;
            generation += 1;
        }
    }
}

impl Turns {
    /// Skips the turns that are over, and returns their number.
    fn skip_missed(&mut self) -> u64 {
        let now = Instant::now();
        let mut missed = 0;
        while self.next < now {
            self.next += self.period;
            missed += 1;
        }
        missed
    }

    async fn wait(&mut self) {
        sleep_until(self.next).await;
        self.next += self.period;
    }
}

impl Visitor {
    fn new(office: &Arc<Office>, site: usize, connection: Arc<Connection>) -> Self {
        let site_name = &office.sites[site].name;
        let customer = office.ledger.customer(Channel::Chat, site_name, &[]);
        let name = format!("visitor {customer:?} at {site_name}");
        let person = Person { name, office: office.clone() };
        Self { person, connection, customer, screen: watch::Sender::default() }
    }

    fn office(&self) -> &Office {
        &self.person.office
    }

    /// Opens a chat with the request `open`, and writes this many messages in all.
    async fn chat(&self, mut open: Value, messages: usize, pace: Pace<'_>) -> anyhow::Result<()> {
        let office = self.office();
        let message = office.ledger.request(self.customer);
        open["text"] = office.question(message).into();
        open["language"] = "en".into();
        let opened = self.person.change(&self.connection, "ConversationService/Open", open).await;
        office.ledger.settled(message, outcome(&opened));

        let id = text(&opened.context("the chat was refused")?["conversationId"]).to_owned();
        office.activity.lock().chats_opened += 1;
        office.note(format!("{} has opened {id}", self.person.name));
        tokio::select! {
            biased;
            talked = self.talk(&id, messages, pace) => talked.with_context(|| format!("in {id}")),
            refusal = self.follow(&id) => bail!("the stream of {id} ended: {refusal}"),
        }
    }

    async fn follow(&self, id: &str) -> Failure {
        let method = match Method::find(STREAM) {
            Ok(method) => method,
            Err(failure) => return failure,
        };
        let presence = Presence::new(&self.office().visitors);
        let request =
            || json!({"start": {"conversationId": id, "cursor": self.screen.borrow().cursor}});
        let on_message = |message: &[u8]| {
            presence.set(true);
            let response = serde_json::from_slice(message).unwrap_or_default();
            self.screen.send_modify(|screen| screen.apply(response));
        };
        let on_break = |failure: &Failure| {
            presence.set(false);
            self.person.count_failure(STREAM, failure);
        };
        self.connection.follow(&method, &request, &on_message, &on_break).await
    }

    async fn talk(&self, id: &str, messages: usize, mut pace: Pace<'_>) -> anyhow::Result<()> {
        let office = self.office();
        self.reach_agent(id).await?;
        let served = Presence::new(&office.served);
        served.set(true);

        for written in 1..=messages {
            match &mut pace {
                Pace::Leisurely => office.linger(office.habits.pause).await,
                Pace::Scheduled(turns) => {
                    office.activity.lock().turns_missed += turns.skip_missed();
                    turns.wait().await;
                }
            }
            if written == messages || !office.is_open() {
                break;
            }
            self.send(id).await?;
            if self.read(id).await? == Heard::Nothing {
                bail!("the chat has ended without an answer");
            }
        }

        let close = json!({"conversationId": id});
        self.person.change(&self.connection, "ConversationService/Close", close).await?;
        office.activity.lock().chats_closed += 1;
        while self.read(id).await? != Heard::Nothing {}
        Ok(())
    }

    /// Waits for the first reply of an agent, and asks for one if a bot answers.
    async fn reach_agent(&self, id: &str) -> anyhow::Result<()> {
        let activity = &self.office().activity;
        let mut has_asked = false;
        loop {
            match self.read(id).await? {
                Heard::Agent => break,
                Heard::Bot => activity.lock().bot_replies += 1,
                Heard::Nothing => bail!("the chat has ended without an answer"),
            }
            if !has_asked {
                let choice = json!({"conversationId": id, "text": ASK_FOR_AGENT});
                self.person.change(&self.connection, "ConversationService/Send", choice).await?;
                has_asked = true;
            }
        }

        let mut activity = activity.lock();
        activity.chats_answered += 1;
        activity.bot_handoffs += u64::from(has_asked);
        Ok(())
    }

    async fn send(&self, id: &str) -> anyhow::Result<()> {
        let office = self.office();
        let message = office.ledger.request(self.customer);
        let mut attachments = Vec::new();
        if let Some(file) = office.file_for(message) {
            let method = "AttachmentService/CreateUpload";
            let owner = json!({"conversationId": id});
            attachments.push(self.person.upload(&self.connection, method, owner, file).await?);
        }

        let question = office.question(message);
        let send = json!({"conversationId": id, "text": question, "attachments": attachments});
        let sent = self.person.change(&self.connection, "ConversationService/Send", send).await;
        office.ledger.settled(message, outcome(&sent));
        sent.map(drop).context("a message was refused")
    }

    /// Reads on until a new reply, a bot's message or the end of the chat.
    async fn read(&self, id: &str) -> anyhow::Result<Heard> {
        loop {
            let Some(item) = self.next_item().await? else { return Ok(Heard::Nothing) };
            let message = &item["message"];
            match text(&message["author"]["kind"]) {
                "KIND_CUSTOMER" => continue,
                "KIND_BOT" => return Ok(Heard::Bot),
                _ => {}
            }

            let files = self.person.download(&self.connection, id, message).await;
            let files = files.context("a reply's file cannot be opened")?;
            let files = Vec::from_iter(files.iter().map(Vec::as_slice));
            let copy = text(&item["sequence"]);
            let ledger = &self.office().ledger;
            if ledger.customer_saw(self.customer, copy, text(&message["text"]), &files).is_some() {
                return Ok(Heard::Agent);
            }
        }
    }

    /// Takes the next item from the screen. Returns `None` once the chat has ended and all is read.
    async fn next_item(&self) -> anyhow::Result<Option<Value>> {
        let mut changes = self.screen.subscribe();
        changes.wait_for(|screen| !screen.unread.is_empty() || screen.has_ended()).await?;
        let mut item = None;
        self.screen.send_modify(|screen| item = screen.unread.pop_front());
        Ok(item)
    }
}

impl Screen {
    fn apply(&mut self, mut response: Value) {
        if let Some(summary) = response.get("summary").or(response.pointer("/welcome/conversation"))
        {
            let has_ended = ENDED_STATES.contains(&text(&summary["state"]));
            self.final_sequence = has_ended.then(|| number(&summary["lastSequence"]));
        }
        let sequence = number(&response["item"]["sequence"]);
        if sequence > self.cursor {
            self.cursor = sequence;
            self.unread.push_back(response["item"].take());
        }
    }

    /// Returns true if the chat has ended, and the screen shows all of it.
    fn has_ended(&self) -> bool {
        self.final_sequence.is_some_and(|last| self.cursor >= last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn late_visitor_misses_turns_and_keeps_the_schedule() {
        let began = Instant::now();
        let period = Duration::from_secs(10);
        let mut turns = Turns { next: began + period, period };
        assert_eq!(turns.skip_missed(), 0);
        turns.wait().await;

        sleep(Duration::from_secs(25)).await;
        assert_eq!(turns.skip_missed(), 2);
        turns.wait().await;
        assert_eq!(began.elapsed(), 4 * period);
    }
}
