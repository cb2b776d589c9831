//! Reconstructs the timeline of one conversation from log entries: its offers, holds and transfers.
//!
//! Only human actions are recorded. The state machine's reactions are omitted, so a replay decides
//! them again, possibly under different rules. The customer, arrival time and wait are tracked in
//! `cell_history`.

use std::ops::Range;

use acd::command::{Actor, AgentTarget, Command, TransferTarget};
use acd::conversation::transcript::{Author, HoldReason, ItemKind, RequeueReason};
use acd::conversation::{Conversation, Ending, Phase};
use acd::event::Event;
use acd::state::queue_stats::OfferOutcome;
use types::ids::{AgentId, CellTime, ConversationId, LogIndex, OfferId};

use crate::workload::{
    ConversationScript, OfferResponseKind, ScriptedAction, ScriptedActionKind,
    ScriptedOfferResponse,
};

/// An offer made to an agent.
#[derive(Debug, Clone)]
struct RecordedOffer {
    offer: OfferId,
    at: CellTime,
    /// How many milliseconds the offer was open, and its outcome.
    outcome: Option<(u64, OfferOutcome)>,
}

/// A period of waiting, or of being handled by one agent.
#[derive(Debug, Clone)]
struct TimelineSegment {
    since: CellTime,
    /// The handling agent, or `None` for a wait.
    agent: Option<AgentId>,
    actions: Vec<ScriptedAction>,
    duration_ms: Option<u64>,
    /// How long the agent was busy with the conversation, counted from the offer, in milliseconds.
    busy_ms: u64,
}

impl TimelineSegment {
    fn new(since: CellTime, agent: Option<AgentId>) -> Self {
        Self { since, agent, actions: Vec::new(), duration_ms: None, busy_ms: 0 }
    }
}

/// The handling state of a conversation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum HandlingState {
    Waiting,
    Assigned,
    /// On hold until the customer writes. `written` is true once they have.
    OnHold {
        written: bool,
    },
    /// On hold until its agent reconnects.
    AgentLost,
    Ended,
}

/// The log entry that caused an event.
#[derive(Clone, Copy)]
pub(super) struct EventSource<'e> {
    pub(super) command: &'e Command,
    pub(super) index: LogIndex,
    pub(super) at: CellTime,
}

/// The durations to assume where the recording has no data.
pub(super) struct DefaultDurations {
    pub(super) accept_ms: u64,
    pub(super) work_ms: u64,
    pub(super) patience_ms: u64,
}

/// The recorded timeline of one conversation.
#[derive(Debug, Clone)]
pub(super) struct ConversationTimeline {
    offers: Vec<RecordedOffer>,
    /// The times to accept that a transcript shows, in milliseconds. Empty if `offers` is known.
    stored_accepts_ms: Vec<u64>,
    segments: Vec<TimelineSegment>,
    state: HandlingState,
    has_replied: bool,
    /// Why the conversation was requeued in the current entry.
    requeued: Option<RequeueReason>,
    /// The index of the last entry that transferred, assigned or requeued the conversation.
    last_routed_at: LogIndex,
}

impl ConversationTimeline {
    /// Creates the timeline of a customer who starts waiting at `since`.
    pub(super) fn new(since: CellTime) -> Self {
        Self {
            offers: Vec::new(),
            stored_accepts_ms: Vec::new(),
            segments: vec![TimelineSegment::new(since, None)],
            state: HandlingState::Waiting,
            has_replied: false,
            requeued: None,
            last_routed_at: LogIndex(0),
        }
    }

    pub(super) fn observe(&mut self, event: &Event, source: EventSource<'_>) {
        match event {
            Event::OfferMade(made) => {
                self.offers.push(RecordedOffer { offer: made.offer, at: source.at, outcome: None })
            }
            Event::OfferEnded { offer, outcome, .. } => {
                let mut recorded_offer = self.offers.iter_mut().rev();
                if let Some(recorded_offer) =
                    recorded_offer.find(|recorded_offer| recorded_offer.offer == *offer)
                {
                    recorded_offer.outcome =
                        Some((source.at.since_ms(recorded_offer.at), *outcome));
                }
            }
            Event::ItemAdded { item, .. } => self.on_item(&item.kind, source.at),
            // A remote agent resumes the conversation as soon as their cell responds.
            Event::RemoteRequestStarted { .. } => self.record_resume(source.at),
            Event::PhaseChanged { conversation, phase, .. } => {
                self.on_phase_change(*conversation, phase, source)
            }
            _ => {}
        }
    }

    /// Adds `ms` of agent work to the current segment of the timeline (one wait, or the time with
    /// one agent).
    pub(super) fn add_work(&mut self, ms: u64) {
        if let Some(segment) = self.segments.last_mut() {
            segment.busy_ms += ms;
        }
    }

    fn on_item(&mut self, kind: &ItemKind, at: CellTime) {
        match kind {
            ItemKind::Requeued { reason } => self.requeued = Some(*reason),
            ItemKind::Message(message) => match message.author {
                Author::Customer => self.record_resume(at),
                Author::Agent(_) if self.state == HandlingState::Assigned && !self.has_replied => {
                    self.has_replied = true;
                    self.push_action(ScriptedActionKind::AgentReply, at);
                }
                _ => {}
            },
            _ => {}
        }
    }

    /// Records the customer message that resumes a conversation on hold, unless one is already
    /// recorded.
    fn record_resume(&mut self, at: CellTime) {
        if self.state == (HandlingState::OnHold { written: false }) {
            self.state = HandlingState::OnHold { written: true };
            self.push_action(ScriptedActionKind::CustomerMessage, at);
        }
    }

    fn push_action(&mut self, kind: ScriptedActionKind, at: CellTime) {
        if let Some(segment) = self.segments.last_mut() {
            let after_ms = at.since_ms(segment.since);
            segment.actions.push(ScriptedAction { after_ms, kind });
        }
    }

    fn next_segment(&mut self, at: CellTime, agent: Option<AgentId>) {
        if let Some(segment) = self.segments.last_mut() {
            segment.duration_ms = Some(at.since_ms(segment.since));
        }
        self.segments.push(TimelineSegment::new(at, agent));
        self.has_replied = false;
    }

    fn on_phase_change(&mut self, id: ConversationId, phase: &Phase, source: EventSource<'_>) {
        let requeued = self.requeued.take();
        let at = source.at;
        match (self.state, phase) {
            (HandlingState::Ended, _) => {}
            (HandlingState::Waiting, Phase::Active(active)) => {
                self.next_segment(at, Some(active.agent.clone()));
                let last_accepted_ms = self.accepted_ms().next_back();
                self.add_work(last_accepted_ms.unwrap_or(0));
                self.state = HandlingState::Assigned;
            }
            (HandlingState::Waiting, Phase::Queued(_) | Phase::Offered(_)) => {
                if self.last_routed_at != source.index
                    && let Some(kind) = routing_action(source.command, id)
                {
                    self.last_routed_at = source.index;
                    self.push_action(kind, at);
                }
            }
            (HandlingState::Waiting, Phase::WrapUp(_) | Phase::Closed(_)) => {
                // Abandonment during the first wait is modeled by the customer's patience.
                if self.segments.len() > 1 {
                    self.push_action(ScriptedActionKind::CustomerLeave, at);
                }
                self.state = HandlingState::Ended;
            }
            // The conversation stays on hold when the agent's call begins or ends.
            (HandlingState::OnHold { .. }, Phase::OnHold(_)) => {}
            (_, Phase::OnHold(hold)) => {
                self.push_action(ScriptedActionKind::Hold, at);
                self.state = match hold.reason {
                    HoldReason::AgentLost => HandlingState::AgentLost,
                    HoldReason::ByAgent | HoldReason::CustomerSilent => {
                        HandlingState::OnHold { written: false }
                    }
                };
            }
            (_, Phase::Active(_)) => {
                if self.state == HandlingState::AgentLost {
                    self.push_action(ScriptedActionKind::CustomerMessage, at);
                }
                self.record_resume(at);
                self.state = HandlingState::Assigned;
            }
            (_, Phase::Queued(_) | Phase::Offered(_)) => {
                self.last_routed_at = source.index;
                if let Some(kind) = unassign_action(source.command, id, requeued) {
                    self.push_action(kind, at);
                }
                self.next_segment(at, None);
                self.state = HandlingState::Waiting;
            }
            (_, Phase::WrapUp(_) | Phase::Closed(_)) => {
                if let Some(kind) = ending(source.command, phase) {
                    self.push_action(kind, at);
                }
                self.state = HandlingState::Ended;
            }
            (_, Phase::Bot) => {}
        }
    }

    /// Returns how long each accepting agent took to accept, in milliseconds.
    pub(super) fn accepted_ms(&self) -> impl DoubleEndedIterator<Item = u64> {
        let ending = self.offers.iter().filter_map(|recorded_offer| recorded_offer.outcome);
        ending
            .filter(|(_, outcome)| *outcome == OfferOutcome::Accepted)
            .map(|(ms, _)| ms)
            .chain(self.stored_accepts_ms.iter().copied())
    }

    /// Returns each agent who handled the conversation and how long they were busy with it, in
    /// milliseconds.
    pub(super) fn busy_ms(&self) -> impl Iterator<Item = (&AgentId, u64)> {
        let segments = self.segments.iter();
        segments.filter_map(|segment| Some((segment.agent.as_ref()?, segment.busy_ms)))
    }

    /// Converts the timeline into a script for replay, using `defaults` for anything that was not
    /// observed.
    pub(super) fn to_script(&self, defaults: &DefaultDurations) -> ConversationScript {
        let answers = self.offers.iter().map(|recorded_offer| {
            // Assume that an agent whose offer was withdrawn would have accepted it later.
            let later_ms = |ms: u64| defaults.accept_ms.max(ms + 1);
            let (after_ms, response) = match recorded_offer.outcome {
                None => (defaults.accept_ms, OfferResponseKind::Accept),
                Some((ms, OfferOutcome::Accepted)) => (ms, OfferResponseKind::Accept),
                Some((ms, OfferOutcome::Declined)) => (ms, OfferResponseKind::Decline),
                Some((ms, OfferOutcome::Expired)) => (ms, OfferResponseKind::NoAnswer),
                Some((ms, OfferOutcome::Rescinded | OfferOutcome::Cancelled)) => {
                    (later_ms(ms), OfferResponseKind::Accept)
                }
            };
            ScriptedOfferResponse { after_ms, response }
        });
        let segments = self.segments.iter().enumerate();
        ConversationScript {
            bot_ms: 0,
            offer_responses: answers.collect(),
            segments: segments
                .map(|(nth, segment)| segment_actions(nth, segment, defaults))
                .collect(),
            abandons_silently: false,
            previous_agent: None,
            ticket: None,
        }
    }
}

/// Timelines of stored conversations, for which there is no log.
impl ConversationTimeline {
    /// Reconstructs a timeline from a transcript. Only the accepted offers are known.
    pub(super) fn from_transcript(conversation: &Conversation) -> Self {
        let mut timeline = Self::new(conversation.first_queued_at);
        let mut since = conversation.first_queued_at;
        for item in conversation.items.iter().filter(|item| item.at >= conversation.first_queued_at)
        {
            if timeline.state == HandlingState::Assigned {
                timeline.add_work(item.at.since_ms(since));
            }
            since = item.at;
            timeline.on_stored_item(conversation, &item.kind, item.at);
        }
        timeline
    }

    fn on_stored_item(&mut self, conversation: &Conversation, kind: &ItemKind, at: CellTime) {
        let (action, state) = match kind {
            ItemKind::Joined { agent, .. } => {
                if self.state != HandlingState::Waiting {
                    self.next_segment(at, None);
                }
                let waiting_since = self.segments.last().map_or(at, |wait| wait.since);
                let offered = conversation.routing_decisions.iter().rev().find(|decision| {
                    decision.chosen.as_ref() == Some(agent)
                        && (waiting_since..=at).contains(&decision.at)
                });
                self.next_segment(at, Some(agent.clone()));
                self.stored_accepts_ms.push(offered.map_or(0, |offer| at.since_ms(offer.at)));
                (None, HandlingState::Assigned)
            }
            ItemKind::Held { .. } => {
                (Some(ScriptedActionKind::Hold), HandlingState::OnHold { written: false })
            }
            ItemKind::Resumed => {
                self.record_resume(at);
                (None, HandlingState::Assigned)
            }
            ItemKind::TransferredToQueue { queue } => {
                (Some(ScriptedActionKind::TransferToQueue(queue.clone())), HandlingState::Waiting)
            }
            ItemKind::TransferredToAgent { agent } => {
                let (agent, wait) = (agent.clone(), false);
                (Some(ScriptedActionKind::TransferToAgent { agent, wait }), HandlingState::Waiting)
            }
            ItemKind::Requeued {
                reason: RequeueReason::NoFirstReply | RequeueReason::AgentBusy,
            } => (None, HandlingState::Waiting),
            ItemKind::Requeued { .. } => {
                (Some(ScriptedActionKind::Requeue), HandlingState::Waiting)
            }
            // Abandonment during the first wait is modeled by the customer's patience.
            ItemKind::Closed { .. } if self.segments.len() == 1 => (None, HandlingState::Ended),
            ItemKind::Closed { by, .. }
                if *by == Author::Customer || self.state == HandlingState::Waiting =>
            {
                (Some(ScriptedActionKind::CustomerLeave), HandlingState::Ended)
            }
            ItemKind::Closed { .. } => (Some(ScriptedActionKind::AgentClose), HandlingState::Ended),
            ItemKind::Message(_) | ItemKind::Notice { .. } => return self.on_item(kind, at),
        };
        if let Some(action) = action {
            self.push_action(action, at);
        }
        if state == HandlingState::Waiting && self.state != state {
            self.next_segment(at, None);
        }
        self.state = state;
    }

    /// Returns the first agent and the wait for them, in milliseconds.
    pub(super) fn first_answer(&self) -> Option<(&AgentId, u64)> {
        Some((self.segments.get(1)?.agent.as_ref()?, self.segments.first()?.duration_ms?))
    }

    /// Returns the time with agents, without holds, in milliseconds.
    pub(super) fn active_ms(&self) -> u64 {
        self.busy_ms().map(|(_, ms)| ms).sum()
    }

    pub(super) fn has_queue_transfer(&self) -> bool {
        let mut actions = self.segments.iter().flat_map(|segment| &segment.actions);
        actions.any(|action| matches!(action.kind, ScriptedActionKind::TransferToQueue(_)))
    }

    /// Returns each agent with the period from their offer to the end of their work, in milliseconds
    /// after the arrival. Holds are left out, because an agent may leave during one.
    pub(super) fn assignments(&self) -> impl Iterator<Item = (&AgentId, Range<u64>)> {
        let arrived = self.segments.first().map_or(CellTime(0), |wait| wait.since);
        let handled =
            self.segments.iter().filter_map(|segment| Some((segment.agent.as_ref()?, segment)));
        handled.zip(self.accepted_ms()).map(move |((agent, segment), accept_ms)| {
            let joined_ms = segment.since.since_ms(arrived);
            (agent, joined_ms.saturating_sub(accept_ms)..joined_ms + segment.busy_ms)
        })
    }
}

/// Returns the scripted actions of a segment (one wait, or the time with one agent). Adds a final
/// action in case the segment does not end the same way in the replay.
fn segment_actions(
    nth: usize,
    segment: &TimelineSegment,
    defaults: &DefaultDurations,
) -> Vec<ScriptedAction> {
    let mut segment_actions = segment.actions.clone();
    let last = segment_actions.last();
    let known_ms = segment.duration_ms.or(last.map(|action| action.after_ms));
    let (is_over, kind, more_ms) = match &segment.agent {
        // Abandonment during the first wait is modeled by the customer's patience.
        None if nth == 0 => return segment_actions,
        None => {
            let is_over =
                last.is_some_and(|action| action.kind == ScriptedActionKind::CustomerLeave);
            (is_over, ScriptedActionKind::CustomerLeave, defaults.patience_ms)
        }
        Some(_) => {
            let ends = |action: &ScriptedAction| {
                let kind = &action.kind;
                !matches!(
                    kind,
                    ScriptedActionKind::AgentReply
                        | ScriptedActionKind::Hold
                        | ScriptedActionKind::CustomerMessage
                )
            };
            (last.is_some_and(ends), ScriptedActionKind::AgentClose, defaults.work_ms)
        }
    };
    if !is_over {
        let after_ms = known_ms.unwrap_or(0).saturating_add(more_ms);
        segment_actions.push(ScriptedAction { after_ms, kind });
    }
    segment_actions
}

/// Converts a transfer, assign or requeue command that targets conversation `id` into a scripted
/// action.
fn routing_action(command: &Command, id: ConversationId) -> Option<ScriptedActionKind> {
    let to_agent = |to: &AgentTarget| ScriptedActionKind::TransferToAgent {
        agent: to.agent.clone(),
        wait: to.wait,
    };
    if command.conversation() != Some(id) {
        return None;
    }
    match command {
        Command::Transfer(action) => Some(match &action.target {
            TransferTarget::Queue(queue) => ScriptedActionKind::TransferToQueue(queue.clone()),
            TransferTarget::Agent(to) => to_agent(to),
        }),
        Command::Assign(action) => Some(to_agent(&action.to)),
        Command::Requeue(_) => Some(ScriptedActionKind::Requeue),
        _ => None,
    }
}

/// Returns the human action that took a conversation away from its agent, or `None` if the state
/// machine caused it and will do so again in the replay.
fn unassign_action(
    command: &Command,
    id: ConversationId,
    requeued: Option<RequeueReason>,
) -> Option<ScriptedActionKind> {
    let is_automatic = matches!(command, Command::SetShift(_))
        || matches!(requeued, Some(RequeueReason::NoFirstReply | RequeueReason::AgentBusy));
    let by_machine = || (!is_automatic).then_some(ScriptedActionKind::Requeue);
    routing_action(command, id).or_else(by_machine)
}

/// Returns the human action that ended an assigned conversation, or `None` if the state machine
/// caused it and will do so again in the replay.
fn ending(command: &Command, phase: &Phase) -> Option<ScriptedActionKind> {
    match (command, phase) {
        (_, Phase::Closed(closed)) if closed.how == Ending::HoldTimedOut => None,
        (Command::Close(close), _) if close.by == Actor::Customer => {
            Some(ScriptedActionKind::CustomerLeave)
        }
        _ => Some(ScriptedActionKind::AgentClose),
    }
}
