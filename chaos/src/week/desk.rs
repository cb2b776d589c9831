//! An agent at their desk, who accepts every offer and answers every message.
//!
//! The page makes the console's requests, and `screen` keeps what the session's stream shows. As in the
//! console, a live chat is answered in its conversation, and a mail or a message through its ticket,
//! after its draft has been saved.

mod screen;

use std::sync::Arc;
use std::time::Duration;

use console_page::script::{DeskScript, Variables, variables};
use console_page::{Company as _, Failure, Page};
use futures::{FutureExt as _, StreamExt as _, stream};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::{Notify, mpsc};
use tokio::time::{sleep, timeout};

use self::screen::{Screen, Task, Work};
use super::chat::outcome;
use super::correspondents::MAILBOX;
use super::history::order_number;
use super::ledger::{Act, DeskState, MessageId};
use super::office::{Office, Person, number, text};
use crate::admin::{AGENT_PASSWORD, POLL_INTERVAL, items};

/// The time in which an agent notices something.
const REACTION_TIME: Duration = Duration::from_secs(1);
/// The time in which an agent writes a reply.
const WRITING_TIME: Duration = Duration::from_secs(2);
/// The time between two searches of an agent.
const SEARCH_INTERVAL: Duration = Duration::from_secs(90);
/// How long an agent stays after their shift to finish their work.
const OVERTIME: Duration = Duration::from_secs(15);
/// The most tasks that wait or run at a desk. Only a stalled desk reaches it.
const TASKS_MAX: usize = 1_024;
/// The index of the agent's own site among a page's addresses. It follows the public name.
const OWN_SITE: usize = 1;

/// One agent's page, from signing in until signing out.
pub(super) struct Desk {
    page: Page<Person>,
    screen: Mutex<Screen>,
    shift_ended: Notify,
}

impl Desk {
    /// Signs an agent in at their site.
    pub(super) async fn sign_in(
        office: Arc<Office>,
        name: String,
        site: usize,
    ) -> anyhow::Result<Arc<Self>> {
        let connection = office.connect(site)?;
        let screen = Mutex::new(Screen::new(&name, &office.ledger));
        let person = Arc::new(Person { name: name.clone(), office });
        let agent = Some(name.clone());
        let page = Page::sign_in(&person, connection, &name, AGENT_PASSWORD, agent).await?;
        Ok(Arc::new(Self { page, screen, shift_ended: Notify::new() }))
    }

    pub(super) fn name(&self) -> &str {
        &self.page.company.name
    }

    /// Returns the number of conversations on the desk.
    pub(super) fn load(&self) -> usize {
        self.screen.lock().work.len()
    }

    /// Makes the agent finish their work and sign out.
    pub(super) fn end_shift(&self) {
        self.shift_ended.notify_one();
    }

    fn office(&self) -> &Office {
        &self.page.company.office
    }

    fn script(&self) -> &DeskScript {
        &self.page.company.script().desk
    }

    /// Works until the agent has signed out or was removed. `tickets` is the size of the history.
    pub(super) async fn run(self: Arc<Self>, tickets: usize) {
        let page = &self.page;
        let (tasks, mut waiting) = mpsc::channel(TASKS_MAX);
        let working = async {
            page.set("focus", json!({"viewIds": ["mine"], "ids": []}));
            page.perform(&page.company.script().open_console, Variables::new()).await;
            let performing = stream::poll_fn(|context| waiting.poll_recv(context))
                .for_each_concurrent(TASKS_MAX, |task| self.perform(task).boxed());
            tokio::select! {
                biased;
                () = self.keep_session(&tasks) => {}
                () = performing => {}
                () = page.follow_changes(&|_| {}) => {}
                () = self.browse(tickets) => {}
            }
        };
        tokio::select! {
            biased;
            () = self.leave() => {}
            () = working.boxed() => {}
            never = page.connection.keep_probing() => match never {},
            never = page.connection.keep_returning(OWN_SITE).boxed() => match never {},
        }
    }

    /// Opens the inbox, and searches the history from time to time.
    async fn browse(&self, tickets: usize) {
        self.page.perform(&self.script().open, Variables::new()).await;
        loop {
            self.office().linger(SEARCH_INTERVAL).await;
            let query = order_number(self.office().random.below(tickets as u64) as usize);
            self.page.perform(&self.script().search, variables(json!({"query": query}))).await;
        }
    }

    async fn leave(&self) {
        self.shift_ended.notified().await;
        self.screen.lock().is_leaving = true;
        self.act("AgentService/SetStatus", json!({"status": {"ready": false}})).await.ok();
        let finishing = async {
            while self.load() > 0 {
                sleep(POLL_INTERVAL).await;
            }
        };
        timeout(OVERTIME, finishing).await.ok();
        self.screen.lock().sign_out();
        self.act("AgentService/LogOut", json!({})).await.ok();
    }

    /// Holds the session. If it ends, the agent starts another, unless they can no longer sign in.
    async fn keep_session(&self, tasks: &mpsc::Sender<Task>) {
        let call = &self.script().session;
        let on_message = |message: &[u8]| {
            let response: Value = serde_json::from_slice(message).unwrap_or_default();
            if let Some(session) = response.pointer("/welcome/session") {
                self.page.set("session", session.clone());
            }
            for task in self.screen.lock().apply(&response) {
                if tasks.try_send(task).is_err() {
                    self.office().violation(format!("the desk of {} has stalled", self.name()));
                }
            }
        };
        let on_break = || self.screen.lock().report(DeskState::Disconnected);
        loop {
            let heartbeats = async {
                while self.screen.lock().session.is_null() {
                    sleep(POLL_INTERVAL).await;
                }
                self.page.poll(&self.script().polls).await;
            };
            let ended = tokio::select! {
                biased;
                ended = self.page.follow(call, &on_message, &on_break) => ended,
                () = heartbeats => return,
            };
            self.page.set("session", "0".into());
            self.screen.lock().end_session(&ended.reason);
            if ["UNAUTHENTICATED", "AGENT_NOT_FOUND"].contains(&ended.reason.as_str()) {
                return;
            }
            sleep(5 * REACTION_TIME).await;
        }
    }

    async fn change(&self, method: &str, request: Value) -> Result<Value, Failure> {
        self.page.company.change(&self.page.connection, method, request).await
    }

    /// Calls a method of the agent's session.
    async fn act(&self, method: &str, mut request: Value) -> Result<Value, Failure> {
        request["agent"] = self.name().into();
        request["session"] = self.screen.lock().session.clone();
        self.change(method, request).await
    }

    async fn perform(&self, task: Task) {
        match task {
            Task::GoReady => {
                self.office().linger(REACTION_TIME).await;
                if !self.screen.lock().is_leaving {
                    self.act("AgentService/SetStatus", json!({"status": {"ready": true}}))
                        .await
                        .ok();
                }
            }
            Task::Accept(offer) => self.accept(&offer).await,
            Task::Attend(id) => {
                while let Some(work) = { self.screen.lock().next_step(&id) } {
                    if self.attend(&id, &work).await.is_err() {
                        self.office().linger(WRITING_TIME).await;
                    }
                }
            }
        }
    }

    async fn accept(&self, offer: &Value) {
        let summary = &offer["conversation"];
        let known = variables(json!({
            "offerId": offer["offerId"],
            "ownerEpoch": offer["ownerEpoch"],
            "conversationId": summary["conversationId"],
            "sequence": summary["lastSequence"],
        }));
        let seeing = self.page.perform(&self.script().see_offer, known.clone());
        tokio::join!(seeing, self.office().linger(REACTION_TIME));
        if self.screen.lock().offers.contains(text(&offer["offerId"])) {
            let id = text(&summary["conversationId"]);
            self.office().ledger.acted(self.name(), id, Act::Accepting);
            self.page.perform(&self.script().accept_offer, known).await;
        }
    }

    /// Does what a conversation needs next.
    async fn attend(&self, id: &str, work: &Work) -> Result<(), Failure> {
        let person = &self.page.company;
        let connection = &self.page.connection;
        let known = variables(json!({
            "conversationId": id,
            "ownerEpoch": work.summary["ownerEpoch"],
            "sequence": work.last_sequence(),
            "nextTicketId": "",
        }));
        self.page.set("focus", json!({"viewIds": ["mine"], "ids": [id]}));
        for message in work.unanswered() {
            // The agent answers even if a file does not open.
            person.download(connection, id, message).await.ok();
        }
        if work.summary["asynchronous"] == true && !work.is_in_wrap_up() {
            self.answer_ticket(id, work).await?;
        } else {
            let known = self.page.perform(&self.script().open_chat, known).await;
            if work.is_in_wrap_up() {
                self.page.perform(&self.script().finish_chat, known).await;
                sleep(WRITING_TIME).await;
                return Ok(());
            }
            self.page.perform(&self.script().read_message, known).await;
            self.answer_chat(id, work).await?;
        }
        self.screen.lock().mark_answered(id, work.last_sequence());
        Ok(())
    }

    async fn answer_chat(&self, id: &str, work: &Work) -> Result<(), Failure> {
        let office = self.office();
        office.linger(WRITING_TIME).await;
        let Some(reply) = office.ledger.reply(self.name(), &work.unanswered_text()) else {
            return Ok(());
        };
        let owner = json!({"conversationId": id});
        let request = json!({
            "conversationId": id,
            "ownerEpoch": work.summary["ownerEpoch"],
            "text": answer(reply),
            "attachments": self.attach(reply, "AttachmentService/CreateUpload", owner).await?,
        });
        let sent = self.act("AgentService/Reply", request).await;
        office.ledger.settled(reply, outcome(&sent));
        sent.map(drop)
    }

    async fn answer_ticket(&self, id: &str, work: &Work) -> Result<(), Failure> {
        let office = self.office();
        let request = json!({
            "ticket": {"conversationId": id, "hasStream": true},
            "conversationId": id,
            "language": "en",
            "withArticles": true,
        });
        let method = "InboxPageService/GetThread";
        let person = &self.page.company;
        let connection = &self.page.connection;
        let ticket_request = request["ticket"].clone();
        let mut page = person.call(connection, method, request).await?["ticket"].take();
        // The thread omits a part that is late, and the console then reads it by itself.
        if page.is_null() {
            page = person.call(connection, "TicketService/GetTicket", ticket_request).await?;
        }
        let ticket = &page["ticket"];
        if ticket["awaitsReply"] != true && work.unanswered().next().is_none() {
            return Ok(());
        }
        let entries = items(&page["entries"]).map(|entry| text(&entry["text"]));
        let read = Vec::from_iter(entries).join("\n") + &work.unanswered_text();
        office.linger(WRITING_TIME).await;
        let Some(reply) = office.ledger.reply(self.name(), &read) else { return Ok(()) };
        let draft = json!({
            "ticketId": ticket["ticketId"],
            "versionId": office.random.uuid(),
            "content": json!({"text": answer(reply)}).to_string(),
            "savedWallMs": number(&page["drafts"][0]["savedWallMs"]),
        });
        let save = json!({"draft": draft, "recipients": [ticket["customer"]]});
        // Without a copy in the cluster, the draft stays in the browser.
        self.change("DraftService/SaveDraft", save).await.ok();
        let statuses = ["TICKET_STATUS_RESOLVED", "TICKET_STATUS_PENDING"];
        let mut request = json!({
            "ticketId": ticket["ticketId"],
            "text": answer(reply),
            "status": statuses.get(office.random.below(3) as usize),
            "fromDraft": true,
            "seenSequence": ticket["lastSequence"],
            "seenConversationSequence": work.last_sequence(),
        });
        if ticket["account"] == MAILBOX {
            let owner = json!({"ticketId": ticket["ticketId"]});
            let files = self.attach(reply, "TicketService/CreateTicketUpload", owner).await?;
            request["attachmentIds"] = files.iter().map(|file| file["id"].clone()).collect();
            request["text"] = "".into();
            let html = format!("<div>{}</div>", answer(reply));
            request["mail"] = json!({"to": [ticket["customer"]], "html": html});
        }
        let sent = self.change("TicketService/ReplyToTicket", request).await;
        office.ledger.settled(reply, outcome(&sent));
        sent.map(drop)
    }

    /// Uploads the files of a reply, if it has any.
    async fn attach(
        &self,
        reply: MessageId,
        method: &str,
        owner: Value,
    ) -> Result<Vec<Value>, Failure> {
        let Some(file) = self.office().file_for(reply) else { return Ok(Vec::new()) };
        Ok(vec![self.page.company.upload(&self.page.connection, method, owner, file).await?])
    }
}

/// Returns the words of a reply.
fn answer(reply: MessageId) -> String {
    format!("It is on its way, and will arrive tomorrow. {}", reply.marker())
}
