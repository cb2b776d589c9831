//! Acts as the customers and the agents, and notes the time of each act on the test's clock.
//!
//! There is one chat at a time, and an agent is ready only from just before accepting it until
//! shortly after their part. The script therefore decides who answers, and when.

use std::collections::BTreeMap;

use auth::v1::{AddUserRequest, SignInRequest};
use channel_simulator::v1::{ListSimulatedMessagesRequest, SendSimulatedMessageRequest};
use channels::v1::{ChannelSettings, SetChannelRequest};
use client::api::{
    AgentStatus, CloseRequest, ConversationState, OpenRequest, RateRequest, Role, SendRequest,
};
use client::{AgentLogin, AgentSession, AgentSessionEvent, Client, TransferDestination};
use platform::memory::ManualClock;
use platform::{Env, WallClock as _};
use self_service::bots::v1::{Bot, SetBotRequest};
use server::dev::{DevCluster, DevOptions};
use tickets::v1::{self as api, Ticket, TicketStatus};
use tokio::time::timeout;

use super::expected::{Ending, Kind, Log, OPEN, Request, Visit};
use super::{ROUTING, pass};
use crate::engine::conversations::{
    WAIT, addresses_leader_last, anonymous_client_of, client_of, env_with_running_clock,
    formed_with, slow_heartbeat_options, texts,
};
use crate::help_desk::channel_failover::until;

const MAILBOX: &str = "mailbox";
const BOT_ACCOUNT: &str = "web-bot";
const PASSWORD: &str = "correct horse battery";
const ANSWER: &str = "Here is your answer.";

/// A mail thread.
pub(super) struct Thread {
    customer: &'static str,
    ticket_id: String,
    /// Its position in the log's requests.
    request: usize,
}

/// A cluster with a bot and a simulated mailbox.
pub(super) struct Center {
    pub(super) env: Env,
    pub(super) dev: DevCluster,
    /// A client of the nodes that survive the failover.
    pub(super) admin: Client,
    pub(super) log: Log,
    clock: ManualClock,
    followers: Vec<String>,
    leader: usize,
    sessions: BTreeMap<&'static str, AgentSession>,
    /// The owner epoch of the current chat.
    epoch: u64,
}

async fn configure(admin: &Client) {
    let bot = Some(Bot { enabled: true, ..Default::default() });
    let set = SetBotRequest { account: BOT_ACCOUNT.to_owned(), bot, ..Default::default() };
    admin.call(set).await.unwrap();
    let settings = Some(ChannelSettings {
        adapter: channel_simulator::ADAPTER.to_owned(),
        options: [("kind".to_owned(), "mailbox".to_owned())].into(),
        ..Default::default()
    });
    let set = SetChannelRequest { account: MAILBOX.to_owned(), settings, ..Default::default() };
    admin.call(set).await.unwrap();
    for name in ["ann", "bob", "cy"] {
        let add = AddUserRequest {
            name: name.to_owned(),
            role: Role::Agent.into(),
            agent: name.to_owned(),
            password: PASSWORD.to_owned(),
            ..Default::default()
        };
        admin.call(add).await.unwrap();
    }
}

async fn next_event(session: &mut AgentSession) -> AgentSessionEvent {
    timeout(WAIT, session.next()).await.expect("an event arrives").expect("the session is open")
}

impl Center {
    pub(super) async fn start(seed: u64) -> Self {
        let (env, clock) = env_with_running_clock(seed);
        let routing_config = Some(ROUTING.to_owned());
        let options = DevOptions { routing_config, ..slow_heartbeat_options() };
        let dev = formed_with(&env, options).await;
        let (addresses, leader) = addresses_leader_last(&dev).await;
        let followers = addresses[..2].to_vec();
        let admin = client_of(&env, &followers);
        configure(&admin).await;
        for address in addresses {
            let node = client_of(&env, &[address]);
            let known = async || {
                let staff = node.call(api::GetTicketSettingsRequest {}).await.ok()?.staff;
                staff.into_iter().find(|other| other.user == "cy")
            };
            until("every node has the settings", known).await;
        }
        let sessions = BTreeMap::new();
        Self { env, dev, admin, log: Log::default(), clock, followers, leader, sessions, epoch: 0 }
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.clock.now_ms()
    }

    pub(super) fn skip_to(&self, wall_ms: u64) {
        self.clock.advance_ms(wall_ms - self.now_ms());
    }

    /// Kills the cell's leader, and waits for the next one.
    pub(super) async fn kill_leader(&self) {
        let nodes = self.dev.nodes();
        nodes[self.leader].kill().await;
        let elected =
            async || (1..3_usize).find(|step| nodes[(self.leader + step) % 3].leads_a_cell());
        until("another node leads the cell", elected).await;
    }

    pub(super) async fn start_sessions(&mut self) {
        for agent in ["ann", "bob"] {
            let login = AgentLogin { agent: agent.to_owned(), ..Default::default() };
            let mut session = self.admin.agent().start_session(login);
            while !matches!(next_event(&mut session).await, AgentSessionEvent::Ready) {}
            self.sessions.insert(agent, session);
        }
    }

    async fn set_ready(&mut self, agent: &'static str, ready: bool) {
        let reason = if ready { "" } else { "break" }.to_owned();
        self.sessions[agent].set_status(AgentStatus { ready, reason }).await.unwrap();
        let now_ms = self.now_ms();
        if ready {
            self.log.ready.push((agent, now_ms..OPEN));
        } else {
            self.log.ready.last_mut().unwrap().1.end = now_ms;
        }
    }

    /// Returns the latest visit of the current chat.
    fn chat(&mut self) -> &mut Visit {
        self.log.visits.last_mut().unwrap()
    }

    /// Notes a new conversation that is also a new ticket.
    fn note_request(&mut self, visit: Visit, queue: &'static str) {
        let started_ms = self.now_ms();
        let mut request =
            Request { queue, is_mail: visit.kind == Kind::Mail, ..Default::default() };
        request.periods.push(started_ms..OPEN);
        self.log.requests.push(request);
        self.log.visits.push(Visit { is_first: true, started_ms, ..visit });
    }

    fn note_end(&mut self, ending: Ending) {
        let now_ms = self.now_ms();
        self.chat().ended_ms = Some(now_ms);
        self.chat().ending = ending;
        if matches!(ending, Ending::Closed | Ending::Abandoned) {
            let Visit { agent, queue, .. } = *self.chat();
            let request = self.log.requests.last_mut().unwrap();
            request.periods[0].end = now_ms;
            request.agent = agent;
            if !queue.is_empty() {
                request.queue = queue;
            }
        }
    }

    /// Notes that the current chat has left a visit for the next one.
    fn note_move(&mut self, ending: Ending, queue: &'static str) {
        self.note_end(ending);
        let started_ms = self.now_ms();
        let conversation_id = self.chat().conversation_id.clone();
        let customer = self.chat().customer;
        let next = Visit { conversation_id, customer, queue, started_ms, ..Default::default() };
        self.log.visits.push(next);
    }

    async fn open(&self, account: &str, customer: &'static str) -> Visit {
        let open = OpenRequest {
            account: account.to_owned(),
            customer: customer.to_owned(),
            language: "en".to_owned(),
            text: "Hello".to_owned(),
            ..Default::default()
        };
        let conversation_id = self.admin.customer().open(open).await.unwrap().conversation_id;
        Visit { conversation_id, customer, ..Default::default() }
    }

    pub(super) async fn open_chat(&mut self, customer: &'static str) {
        let visit = self.open("web", customer).await;
        self.note_request(Visit { queue: "triage", ..visit }, "triage");
    }

    pub(super) async fn open_chat_with_bot(&mut self, customer: &'static str) {
        let visit = self.open(BOT_ACCOUNT, customer).await;
        let id = visit.conversation_id.clone();
        self.note_request(Visit { kind: Kind::Bot, ..visit }, "triage");
        let greeted = async || texts(&self.admin, &id).await.into_iter().nth(1);
        until("the bot greets", greeted).await;
    }

    pub(super) async fn ask_for_a_person(&mut self) {
        let id = self.chat().conversation_id.clone();
        let text = "0".to_owned();
        let send = SendRequest { conversation_id: id.clone(), text, ..Default::default() };
        self.admin.call(send).await.unwrap();
        let queued = async || {
            let found = self.admin.supervisor().transcript(&id).await.unwrap().conversation;
            (found.state() == ConversationState::Queued).then_some(())
        };
        until("the bot hands off", queued).await;
        self.note_move(Ending::HandedOff, "triage");
    }

    /// Lets the customer end the chat before an agent has it. An admin resolves its ticket.
    pub(super) async fn leave(&mut self) {
        let conversation_id = self.chat().conversation_id.clone();
        let close = CloseRequest { conversation_id: conversation_id.clone(), ..Default::default() };
        self.admin.customer().close(close).await.unwrap();
        crate::engine::conversations::resolve(&self.admin, &conversation_id).await;
        let is_with_bot = self.chat().kind == Kind::Bot;
        self.note_end(if is_with_bot { Ending::Closed } else { Ending::Abandoned });
    }

    pub(super) async fn accept(&mut self, agent: &'static str) {
        self.set_ready(agent, true).await;
        let id = self.chat().conversation_id.clone();
        let session = self.sessions.get_mut(agent).unwrap();
        self.epoch = loop {
            match next_event(session).await {
                AgentSessionEvent::Offer(offer) => drop(session.accept(&offer).await.unwrap()),
                AgentSessionEvent::Assigned(held) => {
                    let summary = held.conversation.unwrap();
                    if summary.conversation_id == id {
                        break summary.owner_epoch;
                    }
                }
                _ => {}
            }
        };
        self.chat().accepted_ms = Some(self.now_ms());
        self.chat().agent = agent;
    }

    pub(super) async fn reply(&mut self) {
        let Visit { agent, conversation_id, .. } = self.chat().clone();
        self.sessions[agent].reply(&conversation_id, self.epoch, ANSWER).await.unwrap();
        self.chat().replied_ms = Some(self.now_ms());
    }

    /// Transfers the chat to an agent in the same queue, or to the queue `billing`.
    pub(super) async fn transfer(&mut self, to: TransferDestination) {
        let Visit { agent, queue, conversation_id, .. } = self.chat().clone();
        let queue = if matches!(to, TransferDestination::Agent { .. }) { queue } else { "billing" };
        self.set_ready(agent, false).await;
        self.sessions[agent].transfer(&conversation_id, self.epoch, to, "Yours").await.unwrap();
        self.note_move(Ending::Transferred, queue);
    }

    pub(super) async fn close(&mut self, wrap_up_s: u64) {
        let Visit { agent, conversation_id: id, .. } = self.chat().clone();
        let closed = self.sessions[agent].close_into_wrap_up(&id, self.epoch, "").await.unwrap();
        self.note_end(Ending::Closed);
        let closed_ms = self.now_ms();
        pass(wrap_up_s).await;
        let epoch = closed.owner_epoch.max(self.epoch);
        self.sessions[agent].finish_wrap_up(&id, epoch).await.unwrap();
        self.chat().wrap_up_ms = self.now_ms() - closed_ms;
        pass(3).await;
        self.set_ready(agent, false).await;
    }

    pub(super) async fn rate(&mut self, score: u32) {
        let conversation_id = self.chat().conversation_id.clone();
        self.log.ratings.push((conversation_id.clone(), score));
        let rate = RateRequest { conversation_id, score, ..Default::default() };
        self.admin.customer().rate(rate).await.unwrap();
    }

    /// Waits until a thread's ticket has an open conversation, or until it has none.
    async fn ticket(&self, thread: &Thread, has_conversation: bool) -> Ticket {
        let changed = async || {
            let ticket_id = thread.ticket_id.clone();
            let get = api::GetTicketRequest { ticket_id, ..Default::default() };
            let ticket = self.admin.call(get).await.unwrap().ticket;
            ticket.filter(|ticket| ticket.conversation_id.is_empty() != has_conversation)
        };
        until(&format!("the conversation of {} follows its ticket", thread.customer), changed).await
    }

    /// Returns the latest visit of a thread.
    fn visit(&mut self, thread: &Thread) -> &mut Visit {
        self.log.visits.iter_mut().rfind(|visit| visit.customer == thread.customer).unwrap()
    }

    /// Waits until a thread has a new conversation, and returns its visit.
    async fn next_visit(&self, thread: &Thread, kind: Kind) -> Visit {
        let conversation_id = self.ticket(thread, true).await.conversation_id;
        Visit {
            conversation_id,
            customer: thread.customer,
            kind,
            queue: "mail",
            started_ms: self.now_ms(),
            ..Default::default()
        }
    }

    pub(super) async fn receive_mail(&mut self, customer: &'static str) -> Thread {
        let send = SendSimulatedMessageRequest {
            account: MAILBOX.to_owned(),
            address: customer.to_owned(),
            subject: "Invoice".to_owned(),
            text: "I need a copy.".to_owned(),
            ..Default::default()
        };
        self.admin.call(send).await.unwrap();
        let listed = async || {
            let filter = Some(api::TicketFilter {
                account: MAILBOX.to_owned(),
                customer: customer.to_owned(),
                ..Default::default()
            });
            let list = api::ListTicketsRequest { filter, ..Default::default() };
            self.admin.call(list).await.unwrap().tickets.pop()
        };
        let ticket_id = until("the mail has a ticket", listed).await.ticket_id;
        let thread = Thread { customer, ticket_id, request: self.log.requests.len() };
        let visit = self.next_visit(&thread, Kind::Mail).await;
        self.note_request(visit, "mail");
        thread
    }

    /// Lets Cy answer from the inbox, without a session as an agent, and resolve the ticket.
    pub(super) async fn resolve_mail(&mut self, thread: &Thread) {
        let anonymous = anonymous_client_of(&self.env, &self.followers);
        let sign_in = SignInRequest {
            name: "cy".to_owned(),
            password: PASSWORD.to_owned(),
            ..Default::default()
        };
        let token = anonymous.call(sign_in).await.unwrap().token;
        let reply = api::ReplyToTicketRequest {
            ticket_id: thread.ticket_id.clone(),
            text: ANSWER.to_owned(),
            status: TicketStatus::Resolved.into(),
            seen_sequence: self.ticket(thread, true).await.last_sequence,
            ..Default::default()
        };
        let cy = anonymous.with_token(&token).unwrap();
        cy.call(reply).await.unwrap();
        let now_ms = self.now_ms();
        let request = &mut self.log.requests[thread.request];
        request.agent = "cy";
        request.replied_ms.get_or_insert(now_ms);
        request.periods.last_mut().unwrap().end = now_ms;
        self.visit(thread).agent = "cy";
        self.visit(thread).replied_ms = Some(now_ms);
        let own = self.log.visits.iter_mut().filter(|visit| visit.customer == thread.customer);
        for snoozed in own.filter(|visit| visit.replied_ms.is_none()) {
            snoozed.answered_later_ms.get_or_insert(now_ms);
        }
        self.await_end_of_visit(thread).await;
    }

    async fn await_end_of_visit(&mut self, thread: &Thread) {
        self.ticket(thread, false).await;
        self.visit(thread).ended_ms = Some(self.now_ms());
    }

    /// Lets the customer answer Cy's reply.
    pub(super) async fn reopen_mail(&mut self, thread: &Thread) {
        let customer = thread.customer;
        let delivered = async || {
            let list = ListSimulatedMessagesRequest {
                account: MAILBOX.to_owned(),
                address: customer.to_owned(),
            };
            let messages = self.admin.call(list).await.unwrap().messages;
            messages.into_iter().find(|message| message.text.contains(ANSWER))?.mail
        };
        let message_id = until("the customer has the reply", delivered).await.message_id;
        let send = SendSimulatedMessageRequest {
            account: MAILBOX.to_owned(),
            address: customer.to_owned(),
            raw: format!(
                "Authentication-Results: mx; dmarc=pass\r\n\
                 From: {customer}\r\nTo: help@example.com\r\nSubject: Re: Invoice\r\n\
                 Message-ID: <again@example.org>\r\nIn-Reply-To: <{message_id}>\r\n\r\n\
                 It has the wrong address.\r\n"
            ),
            ..Default::default()
        };
        self.admin.call(send).await.unwrap();
        let visit = self.next_visit(thread, Kind::Mail).await;
        self.log.requests[thread.request].periods.push(visit.started_ms..OPEN);
        self.log.visits.push(Visit { is_first: true, ..visit });
    }

    pub(super) async fn snooze_mail(&mut self, thread: &Thread, snoozed_until_wall_ms: u64) {
        let snooze = api::UpdateTicketRequest {
            ticket_id: thread.ticket_id.clone(),
            revision: self.ticket(thread, true).await.revision,
            changes: Some(api::TicketChanges {
                status: TicketStatus::Snoozed.into(),
                snoozed_until_wall_ms,
                ..Default::default()
            }),
            ..Default::default()
        };
        self.admin.call(snooze).await.unwrap();
        self.await_end_of_visit(thread).await;
    }

    pub(super) async fn await_end_of_snooze(&mut self, thread: &Thread) {
        let visit = self.next_visit(thread, Kind::Resumed).await;
        self.log.visits.push(visit);
    }
}
