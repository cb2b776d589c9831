//! What an agent's session stream shows, merged as the console's `inbox/agent/store.js` does.
//!
//! Everything that appears or disappears is entered in the ledger.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::admin::{items, number, text};
use crate::ledger::{Act, DeskState, Ledger, MessageId};
use crate::office::{Office, Presence};

/// Something for the agent to do.
pub(super) enum Task {
    GoReady,
    Accept(Value),
    /// Works on the conversation with this ID, for as long as `Screen::next_step` returns it.
    Attend(String),
}

/// A conversation on the desk.
#[derive(Clone, Default)]
pub(super) struct Work {
    pub(super) summary: Value,
    /// The sequence number of the last item.
    pub(super) last_sequence: u64,
    /// The customer's messages that neither this agent nor an earlier one has answered, each with its
    /// sequence number.
    pub(super) unanswered: Vec<(u64, Value)>,
    pub(super) last_request: Option<MessageId>,
    /// False until the agent has attended to it once.
    has_looked: bool,
    is_follow_up_due: bool,
    is_attended: bool,
}

/// One agent's screen.
pub(super) struct Screen {
    agent: String,
    ledger: Ledger,
    presence: Presence,
    /// The session's ID, or null while there is none.
    pub(super) session: Value,
    pub(super) is_leaving: bool,
    has_signed_out: bool,
    /// The IDs of the open offers.
    pub(super) offers: BTreeSet<String>,
    pub(super) work: BTreeMap<String, Work>,
    /// The conversations that the current stream has sent.
    confirmed: BTreeSet<String>,
}

impl Work {
    pub(super) fn is_asynchronous(&self) -> bool {
        self.summary["asynchronous"] == true
    }

    pub(super) fn is_in_wrap_up(&self) -> bool {
        !["CONVERSATION_STATE_ACTIVE", "CONVERSATION_STATE_ON_HOLD"]
            .contains(&text(&self.summary["state"]))
    }

    /// Returns the unanswered messages. A follow-up answers the last request again.
    pub(super) fn text_to_answer(&self) -> String {
        if self.unanswered.is_empty() && self.is_follow_up_due {
            return self.last_request.map(MessageId::marker).unwrap_or_default();
        }
        self.unanswered.iter().map(|(_, message)| text(&message["text"])).collect()
    }

    fn needs_agent(&self) -> bool {
        let has_news = !self.has_looked || !self.unanswered.is_empty();
        has_news || self.is_follow_up_due || self.is_in_wrap_up()
    }
}

impl Screen {
    pub(super) fn new(agent: &str, office: &Office) -> Self {
        Self {
            agent: agent.to_owned(),
            ledger: office.ledger.clone(),
            presence: Presence::new(&office.desks),
            session: Value::Null,
            is_leaving: false,
            has_signed_out: false,
            offers: BTreeSet::new(),
            work: BTreeMap::new(),
            confirmed: BTreeSet::new(),
        }
    }

    /// Shows a response, and returns what the agent must do about it.
    pub(super) fn apply(&mut self, response: &Value) -> Vec<Task> {
        let mut tasks = Vec::new();
        if let Some(welcome) = response.get("welcome") {
            self.session = welcome["session"].clone();
            self.confirmed.clear();
        }
        if let Some(agent) = response.get("agent").or(response.pointer("/welcome/agent")) {
            let is_ready = agent["status"]["ready"] == true
                && items(&agent["notRespondingChannels"]).next().is_none();
            self.report(if is_ready { DeskState::Ready } else { DeskState::NotReady });
            tasks.extend((!is_ready).then_some(Task::GoReady));
        }
        if let Some(offer) = response.get("offer")
            && self.offers.insert(text(&offer["offerId"]).to_owned())
        {
            tasks.push(Task::Accept(offer.clone()));
        }
        self.offers.remove(text(&response["offerEnded"]["offerId"]));
        self.update_work(response);
        tasks.extend(self.start_attending());
        tasks
    }

    /// Makes a message to each customer due, and returns the tasks that write them.
    pub(super) fn follow_up(&mut self) -> Vec<Task> {
        self.work.values_mut().for_each(|work| work.is_follow_up_due = true);
        self.start_attending()
    }

    /// Returns a task for each conversation that needs the agent, and has none.
    fn start_attending(&mut self) -> Vec<Task> {
        let mut tasks = Vec::new();
        for (id, work) in &mut self.work {
            if work.needs_agent() && !std::mem::replace(&mut work.is_attended, true) {
                tasks.push(Task::Attend(id.clone()));
            }
        }
        tasks
    }

    fn update_work(&mut self, response: &Value) {
        if let Some(assigned) = response.get("conversation") {
            let id = text(&assigned["conversation"]["conversationId"]);
            self.confirmed.insert(id.to_owned());
            if !self.work.contains_key(id) {
                self.ledger.acted(&self.agent, id, Act::Accepted);
            }
            self.ledger.assigned(&self.agent, id, number(&assigned["conversation"]["ownerEpoch"]));
            self.work.entry(id.to_owned()).or_default().summary = assigned["conversation"].clone();
            items(&assigned["items"]).for_each(|item| self.add_item(id, item));
        }
        if let Some(work) = self.work.get_mut(text(&response["summary"]["conversationId"])) {
            work.summary = response["summary"].clone();
        }
        self.add_item(text(&response["item"]["conversationId"]), &response["item"]["item"]);
        let removed = &response["removed"];
        self.remove(text(&removed["reason"]), |id| removed["conversationId"] == id);
        if let Some(complete) = response.get("snapshotComplete") {
            let unknown =
                Vec::from_iter(items(&complete["missingCells"]).map(|it| format!("c{it}-")));
            let confirmed = self.confirmed.clone();
            self.remove("missing from the snapshot", |id| {
                !confirmed.contains(id) && !unknown.iter().any(|cell| id.starts_with(cell))
            });
        }
    }

    fn add_item(&mut self, id: &str, item: &Value) {
        let Some(work) = self.work.get_mut(id) else { return };
        let sequence = number(&item["sequence"]);
        if sequence <= work.last_sequence {
            return;
        }
        work.last_sequence = sequence;

        let message = &item["message"];
        if let Some(request) = self.ledger.desk_saw(text(&message["text"])).pop() {
            work.last_request = Some(request);
        }
        match text(&message["author"]["kind"]) {
            "KIND_CUSTOMER" => work.unanswered.push((sequence, message.clone())),
            // The agent's own reply answers only what they had read, which `mark_answered` says.
            "KIND_AGENT" if !work.has_looked && !work.is_attended => work.unanswered.clear(),
            _ => {}
        }
    }

    fn remove(&mut self, reason: &str, has_left: impl Fn(&str) -> bool) {
        for (id, _) in self.work.extract_if(.., |id, _| has_left(id)) {
            self.ledger.acted(&self.agent, &id, Act::Left(reason.to_owned()));
        }
    }

    /// Returns a conversation if it needs the agent. Otherwise its task ends.
    pub(super) fn next_step(&mut self, id: &str) -> Option<Work> {
        let work = self.work.get_mut(id)?;
        work.is_attended = work.needs_agent();
        work.is_attended.then(|| work.clone())
    }

    pub(super) fn mark_answered(&mut self, id: &str, sequence: u64) {
        if let Some(work) = self.work.get_mut(id) {
            work.unanswered.retain(|(later, _)| *later > sequence);
            work.has_looked = true;
            work.is_follow_up_due = false;
        }
    }

    pub(super) fn report(&self, state: DeskState) {
        if !self.has_signed_out {
            self.presence.set(matches!(state, DeskState::Ready | DeskState::NotReady));
            self.ledger.desk(&self.agent, state);
        }
    }

    /// Records that the agent is about to sign out.
    pub(super) fn sign_out(&mut self) {
        self.report(DeskState::SignedOut);
        self.has_signed_out = true;
        self.remove("signed out", |_| true);
    }

    /// Records that the session has ended, which takes all work from the agent.
    pub(super) fn end_session(&mut self, reason: &str) {
        self.report(DeskState::Disconnected);
        self.session = Value::Null;
        self.offers.clear();
        self.remove(&format!("the session has ended: {reason}"), |_| true);
    }
}
