//! The `segment.updated` and `segment.wrapped_up` events, from which reports are recorded.
//!
//! A segment is one visit to a queue together with the part of the agent who answered it. The bot's
//! part is segment 0, and the visits count from 1. A transfer to a queue starts the next segment, and
//! so does any other way of taking a conversation from its agent. Overflow, a declined offer and
//! assigning a waiting conversation do not, because the customer is still in the same wait.
//!
//! `segment.updated` is emitted when a segment starts, is accepted, gets its first reply and ends,
//! and when its customer leaves a message. `docs/internals/record-store.md` lists the facts.
//!
//! Invariant: segments are derived from the transcript, and the state holds nothing for them.
//! Durations are in cell time.

use types::ids::{AgentId, CellTime, QueueId, RoutingConfigVersion};

use super::{Facts, build, last_writer};
use crate::agent::Agent;
use crate::command::{Command, TransferTarget};
use crate::conversation::transcript::{Author, Item, ItemKind};
use crate::conversation::{Conversation, Ending, Phase};
use crate::event::Event;
use crate::state::State;

const WRAPPED_UP: &str = "segment.wrapped_up";

/// The latest segment of a transcript.
#[derive(Debug, Clone, Default)]
struct Segment {
    index: u32,
    started_at: CellTime,
    started_wall_ms: u64,
    /// The agent who accepted it, and when.
    accepted: Option<(AgentId, CellTime)>,
    /// When an agent or a supervisor first wrote in it.
    responded_at: Option<CellTime>,
    /// The first agent who wrote in it.
    responder: Option<AgentId>,
    /// The handle time before `active_since`.
    handled_ms: u64,
    active_since: Option<CellTime>,
    /// True if staff wrote in an earlier segment.
    has_earlier_response: bool,
    /// True if the customer has written since staff last did.
    awaits_reply: bool,
}

impl Segment {
    /// Returns the segment that a conversation is in.
    fn current(found: &Conversation) -> Self {
        let with_bot_ms = found.first_queued_at.since_ms(found.created_at);
        let mut segment = Self {
            index: u32::from(found.phase != Phase::Bot),
            started_at: found.first_queued_at,
            started_wall_ms: found.created_wall_ms.saturating_add(with_bot_ms),
            ..Self::default()
        };
        for item in &found.items {
            segment.add(&item);
        }
        segment
    }

    /// Returns the segment that follows this one.
    fn next(&self, started_at: CellTime, started_wall_ms: u64) -> Self {
        Self {
            index: self.index + 1,
            started_at,
            started_wall_ms,
            has_earlier_response: self.has_earlier_response || self.responded_at.is_some(),
            awaits_reply: self.awaits_reply,
            ..Self::default()
        }
    }

    fn is_ended_by(&self, item: &Item) -> bool {
        match item.kind {
            ItemKind::TransferredToQueue { .. } => true,
            // Quarantine takes a conversation from its agent without an item, so another can join.
            ItemKind::TransferredToAgent { .. }
            | ItemKind::Requeued { .. }
            | ItemKind::Joined { .. } => self.accepted.is_some(),
            _ => false,
        }
    }

    fn add(&mut self, item: &Item) {
        if self.is_ended_by(item) {
            *self = self.next(item.at, item.wall_ms);
        }
        match &item.kind {
            ItemKind::Joined { agent, .. } => {
                self.accepted = Some((agent.clone(), item.at));
                self.active_since = Some(item.at);
            }
            ItemKind::Resumed => self.active_since = Some(item.at),
            ItemKind::Held { .. } => {
                self.handled_ms = self.handle_ms(item.at);
                self.active_since = None;
            }
            ItemKind::Message(message) => self.add_message(&message.author, item.at),
            ItemKind::Closed { by, .. } if item.replier().is_some() => {
                self.add_message(by, item.at)
            }
            _ => {}
        }
    }

    fn add_message(&mut self, author: &Author, at: CellTime) {
        match author {
            Author::Customer => self.awaits_reply = true,
            // Staff wrote while the bot had the conversation.
            Author::Agent(_) | Author::Supervisor(_) if at < self.started_at => {}
            Author::Agent(_) | Author::Supervisor(_) => {
                self.awaits_reply = false;
                self.responded_at.get_or_insert(at);
                if let Author::Agent(agent) = author {
                    self.responder.get_or_insert_with(|| agent.clone());
                }
            }
            Author::Bot | Author::System => {}
        }
    }

    /// Returns the handle time until `now`, without holds.
    fn handle_ms(&self, now: CellTime) -> u64 {
        let active_ms = self.active_since.map_or(0, |since| now.since_ms(since));
        self.handled_ms.saturating_add(active_ms)
    }
}

/// Builds the events of one conversation.
#[derive(Clone, Copy)]
struct Reporter<'a> {
    state: &'a State,
    found: &'a Conversation,
    cause: Option<&'a Command>,
    queue: &'a QueueId,
    /// The version of the queue's rules.
    pinned: RoutingConfigVersion,
}

/// Returns the events about segments for an event that is about to be applied to `state`.
pub(crate) fn segment_events(
    state: &State,
    event: &Event,
    cause: Option<&Command>,
) -> Vec<records::Event> {
    let found = match event {
        Event::Opened { conversation } => Some(conversation),
        Event::ItemAdded { conversation, item } if may_change_segment(item) => {
            state.conversation(*conversation)
        }
        Event::QueueEntered { conversation, .. }
        | Event::MadeAsynchronous { conversation, .. }
        | Event::PhaseChanged {
            conversation, phase: Phase::WrapUp(_) | Phase::Closed(_), ..
        } => state.conversation(*conversation),
        Event::AgentChanged { agent } => return detached_wrap_ups(state, agent, cause),
        _ => None,
    };
    let Some(found) = found else {
        return Vec::new();
    };
    let reporter = Reporter { state, found, cause, queue: &found.queue, pinned: found.pinned };
    match event {
        Event::Opened { .. } => vec![reporter.opened()],
        Event::ItemAdded { item, .. } => reporter.item_added(item),
        Event::QueueEntered { queue, pinned, first, .. } => {
            Reporter { queue, pinned: *pinned, ..reporter }.queue_entered(*first)
        }
        Event::MadeAsynchronous { .. } => Vec::from_iter(reporter.left_message()),
        Event::PhaseChanged { phase, .. } => Vec::from_iter(reporter.ended_in(phase)),
        _ => Vec::new(),
    }
}

fn may_change_segment(item: &Item) -> bool {
    match &item.kind {
        ItemKind::Message(_) => super::is_reply(item),
        ItemKind::Joined { .. }
        | ItemKind::Requeued { .. }
        | ItemKind::TransferredToQueue { .. }
        | ItemKind::TransferredToAgent { .. } => true,
        _ => false,
    }
}

fn flag(name: &'static str, is_set: bool) -> Option<(&'static str, String)> {
    is_set.then(|| (name, "true".to_owned()))
}

impl Reporter<'_> {
    fn opened(self) -> records::Event {
        let mut segment = Segment::current(self.found);
        // The first message follows in the same step. A caller asks for an answer without one.
        segment.awaits_reply = matches!(
            self.cause,
            Some(Command::Open(open))
                if open.body.is_some() || (self.found.is_call() && open.agent.is_none())
        );
        let mut facts = self.start_facts(&segment, "opened");
        facts.extend(self.found.previous.map(|id| ("previous", id.to_string())));
        self.report(&segment, facts)
    }

    fn item_added(self, item: &Item) -> Vec<records::Event> {
        let has_replied = matches!(&self.found.phase, Phase::Active(active) if active.replied);
        if item.message().is_some() && has_replied {
            return Vec::new();
        }
        let mut segment = Segment::current(self.found);
        let mut events = Vec::new();
        let mut facts = Facts::new();
        if segment.is_ended_by(item) {
            let outcome = match item.kind {
                ItemKind::Requeued { .. } | ItemKind::Joined { .. } => "requeued",
                _ => self.transfer_kind(),
            };
            events.push(self.report(&segment, self.end_facts(&segment, outcome)));
            // The next segment's rules are known only when it enters its queue.
            if matches!(item.kind, ItemKind::TransferredToQueue { .. }) {
                return events;
            }
            facts = self.start_facts(&segment, outcome);
        } else if matches!(item.kind, ItemKind::TransferredToAgent { .. }) {
            return events;
        }
        segment.add(item);
        events.push(self.report(&segment, facts));
        events
    }

    /// Names the transfer that the current command makes.
    fn transfer_kind(self) -> &'static str {
        match self.cause {
            Some(Command::Classify(_)) => "classified",
            Some(Command::Route(_)) => "routed",
            Some(Command::Transfer(transfer)) => match &transfer.target {
                TransferTarget::Agent(to) if to.take_over => "taken_over",
                _ => "transferred",
            },
            _ => "transferred",
        }
    }

    fn queue_entered(self, is_handoff: bool) -> Vec<records::Event> {
        let segment = Segment::current(self.found);
        if !is_handoff {
            return vec![self.report(&segment, self.start_facts(&segment, self.transfer_kind()))];
        }
        let next = segment.next(self.state.now(), self.state.meta.wall_ms);
        vec![
            self.report(&segment, self.end_facts(&segment, "handed_off")),
            self.report(&next, self.start_facts(&next, "handed_off")),
        ]
    }

    /// Reports that a waiting customer has stopped waiting for a live answer.
    fn left_message(self) -> Option<records::Event> {
        if !matches!(self.found.phase, Phase::Queued(_) | Phase::Offered(_)) {
            return None;
        }
        let segment = Segment::current(self.found);
        let wait_ms = self.found.abandoned_at(self.state.now()).since_ms(segment.started_at);
        let facts = vec![("leftMessage", "true".to_owned()), ("waitMs", wait_ms.to_string())];
        self.answered_at(&segment).is_none().then(|| self.report(&segment, facts))
    }

    /// Reports the end of the conversation for the customer, or the end of its wrap-up.
    fn ended_in(self, after: &Phase) -> Option<records::Event> {
        let found = self.found;
        match &found.phase {
            Phase::Closed(_) => return None,
            Phase::WrapUp(wrap_up) => {
                let facts = wrap_up_facts(self.state, &wrap_up.agent, &found.queue, wrap_up.since);
                let subject = found.id.to_string();
                return Some(build(WRAPPED_UP, subject, self.cause, facts, found.synthetic));
            }
            _ => {}
        }
        let (outcome, is_short) = match after {
            Phase::Closed(closed) => match closed.how {
                Ending::Abandoned { short } => ("abandoned", short),
                Ending::Closed | Ending::HoldTimedOut => ("closed", false),
            },
            _ => ("closed", false),
        };
        let segment = Segment::current(found);
        let mut facts = self.end_facts(&segment, outcome);
        facts.extend(flag("shortAbandon", is_short));
        facts.extend(flag("last", true));
        facts.extend(last_writer(found));
        Some(self.report(&segment, facts))
    }

    /// Returns the facts of a start. `segment` is the new segment, or the one that just ended.
    fn start_facts(self, segment: &Segment, origin: &str) -> Facts {
        let mut facts = vec![("origin", origin.to_owned())];
        let is_due = if self.found.is_call() && origin != "opened" {
            !self.found.outgoing_call
        } else {
            segment.awaits_reply
        };
        facts.extend(flag("noReplyDue", self.found.asynchronous && !is_due));
        facts.extend(self.topic());
        facts
    }

    fn end_facts(self, segment: &Segment, outcome: &str) -> Facts {
        let now = self.state.now();
        let duration_ms = now.since_ms(segment.started_at);
        let mut facts =
            vec![("outcome", outcome.to_owned()), ("durationMs", duration_ms.to_string())];
        if segment.accepted.is_some() {
            facts.push(("handleMs", segment.handle_ms(now).to_string()));
        } else if segment.index != 0 && self.answered_at(segment).is_none() {
            let until = if outcome == "abandoned" { self.found.abandoned_at(now) } else { now };
            facts.push(("waitMs", until.since_ms(segment.started_at).to_string()));
        }
        facts.extend(self.topic());
        facts
    }

    fn topic(self) -> Option<(&'static str, String)> {
        let topic = self.found.topics.iter().find(|topic| !topic.is_empty())?;
        Some((records::TOPIC_FACT, topic.to_string()))
    }

    /// Builds `segment.updated` from the facts of this step and those that every step has.
    fn report(self, segment: &Segment, mut facts: Facts) -> records::Event {
        let found = self.found;
        let config = self.state.routing_config_at(self.pinned);
        let account = config.and_then(|config| config.channel_accounts.get(&found.account));
        let region = account.map_or(&found.site, |account| &account.site);
        facts.extend([
            ("segment", segment.index.to_string()),
            ("startedWallMs", segment.started_wall_ms.to_string()),
            ("queue", self.queue.to_string()),
            ("account", found.account.to_string()),
            ("channel", found.channel.to_string()),
            ("region", region.to_string()),
            ("site", found.site.to_string()),
        ]);
        facts.extend(flag("asynchronous", found.asynchronous));
        facts.extend(flag("call", found.is_call()));
        let rules = self.state.queue_config(self.pinned, self.queue);
        if let Some(rules) = rules.filter(|_| segment.index != 0) {
            let level = &rules.service_level;
            facts.push(("thresholdMs", level.threshold_ms.to_string()));
            facts.push(("definition", level.definition.number().to_string()));
        }
        self.add_handling(segment, &mut facts);
        let subject = found.id.to_string();
        build("segment.updated", subject, self.cause, facts.into_iter(), found.synthetic)
    }

    /// Returns when the customer's wait in a segment ended: with an accept, or with an earlier reply.
    fn answered_at(self, segment: &Segment) -> Option<CellTime> {
        let accepted_at = segment.accepted.as_ref().map(|(_, at)| *at);
        let counts_replies = segment.index != 0 && !self.found.is_call();
        accepted_at.into_iter().chain(segment.responded_at.filter(|_| counts_replies)).min()
    }

    fn add_handling(self, segment: &Segment, facts: &mut Facts) {
        // Taking a call answers it. It has no times of written replies.
        let is_written = !self.found.is_call();
        let accepted_at = segment.accepted.as_ref().map(|(_, at)| *at);
        if let Some(at) = if is_written { segment.responded_at } else { accepted_at } {
            facts.push(("responseMs", at.since_ms(segment.started_at).to_string()));
            if is_written && !segment.has_earlier_response {
                let first_ms = at.since_ms(self.found.first_queued_at);
                facts.push(("firstResponseMs", first_ms.to_string()));
            }
        }
        let Some(answered_at) = self.answered_at(segment) else {
            return;
        };
        facts.push(("waitMs", answered_at.since_ms(segment.started_at).to_string()));
        let replied_at = segment.responded_at.filter(|_| is_written);
        facts.extend(replied_at.map(|at| ("replyMs", at.since_ms(answered_at).to_string())));
        let acceptor = segment.accepted.as_ref().map(|(agent, _)| agent);
        let Some(agent) = acceptor.or(segment.responder.as_ref()) else {
            return;
        };
        facts.push(("agent", agent.to_string()));
        if let Some(profile) = self.state.agent(agent).map(|record| &record.profile) {
            facts.push(("agentSite", profile.site.to_string()));
            facts.extend((!profile.team.is_empty()).then(|| ("team", profile.team.clone())));
        }
    }
}

/// Reports the wrap-ups that an agent has ended after their conversations had moved on.
fn detached_wrap_ups(state: &State, after: &Agent, cause: Option<&Command>) -> Vec<records::Event> {
    let before = state.agent(&after.name).map_or(&[][..], |agent| &agent.wrap_ups);
    let mut events = Vec::new();
    for wrap_up in before {
        if !after.wrap_ups.iter().any(|other| other.conversation == wrap_up.conversation) {
            let facts = wrap_up_facts(state, &after.name, &wrap_up.queue, wrap_up.since);
            let subject = wrap_up.conversation.to_string();
            events.push(build(WRAPPED_UP, subject, cause, facts, wrap_up.synthetic));
        }
    }
    events
}

fn wrap_up_facts(
    state: &State,
    agent: &AgentId,
    queue: &QueueId,
    since: CellTime,
) -> std::array::IntoIter<(&'static str, String), 3> {
    let wrap_up_ms = state.now().since_ms(since);
    let facts = [
        ("queue", queue.to_string()),
        ("agent", agent.to_string()),
        ("wrapUpMs", wrap_up_ms.to_string()),
    ];
    facts.into_iter()
}
