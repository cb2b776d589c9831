//! Reconstructs the timeline of one conversation from log entries: its offers, holds and transfers.
//!
//! Only human actions are recorded. The state machine's reactions are omitted, so a replay decides
//! them again, possibly under different rules. The customer, arrival time and wait are tracked in
//! `cell_history`.

use domain::cell::command::{Actor, AgentTarget, Command, Target};
use domain::cell::conversation::{Ending, Phase};
use domain::cell::event::Event;
use domain::cell::floor::OfferOutcome;
use domain::cell::transcript::{Author, HoldReason, ItemKind, RequeueReason};
use domain::ids::{AgentId, CellTime, ConversationId, LogIndex, OfferId};

use crate::people::{Act, Answer, Course, Deed, Says};

/// An offer made to an agent.
#[derive(Debug, Clone)]
struct Asked {
    offer: OfferId,
    at: CellTime,
    /// How many milliseconds the offer was open, and its outcome.
    ended: Option<(u64, OfferOutcome)>,
}

/// A period of waiting, or of being handled by one agent.
#[derive(Debug, Clone)]
struct Stretch {
    since: CellTime,
    /// The handling agent, or `None` for a wait.
    agent: Option<AgentId>,
    acts: Vec<Act>,
    lasted_ms: Option<u64>,
    /// How long the agent was busy with the conversation, counted from the offer, in milliseconds.
    busy_ms: u64,
}

impl Stretch {
    fn new(since: CellTime, agent: Option<AgentId>) -> Self {
        Self {
            since,
            agent,
            acts: Vec::new(),
            lasted_ms: None,
            busy_ms: 0,
        }
    }
}

/// The handling state of a conversation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Hands {
    Waits,
    Agent,
    /// On hold until the customer writes. `written` is true once they have.
    Held {
        written: bool,
    },
    /// On hold until its agent reconnects.
    Lost,
    Over,
}

/// The log entry that caused an event.
#[derive(Clone, Copy)]
pub(super) struct Cause<'e> {
    pub(super) command: &'e Command,
    pub(super) index: LogIndex,
    pub(super) at: CellTime,
}

/// The durations to assume where the recording has no data.
pub(super) struct Usual {
    pub(super) accept_ms: u64,
    pub(super) work_ms: u64,
    pub(super) patience_ms: u64,
}

/// The recorded timeline of one conversation.
#[derive(Debug, Clone)]
pub(super) struct Way {
    asked: Vec<Asked>,
    stretches: Vec<Stretch>,
    hands: Hands,
    has_replied: bool,
    /// Why the conversation was requeued in the current entry.
    requeued: Option<RequeueReason>,
    /// The index of the last entry that transferred, assigned or requeued the conversation.
    steered_at: LogIndex,
}

impl Way {
    /// Creates the timeline of a customer who starts waiting at `since`.
    pub(super) fn new(since: CellTime) -> Self {
        Self {
            asked: Vec::new(),
            stretches: vec![Stretch::new(since, None)],
            hands: Hands::Waits,
            has_replied: false,
            requeued: None,
            steered_at: LogIndex(0),
        }
    }

    pub(super) fn hear(&mut self, event: &Event, cause: Cause<'_>) {
        match event {
            Event::OfferMade(made) => self.asked.push(Asked {
                offer: made.offer,
                at: cause.at,
                ended: None,
            }),
            Event::OfferEnded { offer, outcome, .. } => {
                let mut asked = self.asked.iter_mut().rev();
                if let Some(asked) = asked.find(|asked| asked.offer == *offer) {
                    asked.ended = Some((cause.at.since_ms(asked.at), *outcome));
                }
            }
            Event::ItemAdded { item, .. } => self.item(&item.kind, cause.at),
            // A remote agent resumes the conversation as soon as their cell responds.
            Event::ClaimStarted { .. } => self.goes_on(cause.at),
            Event::PhaseChanged {
                conversation,
                phase,
                ..
            } => self.moved(*conversation, phase, cause),
            _ => {}
        }
    }

    /// Adds `ms` of agent work to the current segment.
    pub(super) fn worked(&mut self, ms: u64) {
        if let Some(stretch) = self.stretches.last_mut() {
            stretch.busy_ms += ms;
        }
    }

    fn item(&mut self, kind: &ItemKind, at: CellTime) {
        match kind {
            ItemKind::Requeued { reason } => self.requeued = Some(*reason),
            ItemKind::Message(message) => match message.author {
                Author::Customer => self.goes_on(at),
                Author::Agent(_) if self.hands == Hands::Agent && !self.has_replied => {
                    self.has_replied = true;
                    self.act(Deed::Replies, at);
                }
                _ => {}
            },
            _ => {}
        }
    }

    /// Records the customer message that resumes a conversation on hold, unless one is already
    /// recorded.
    fn goes_on(&mut self, at: CellTime) {
        if self.hands == (Hands::Held { written: false }) {
            self.hands = Hands::Held { written: true };
            self.act(Deed::Writes, at);
        }
    }

    fn act(&mut self, deed: Deed, at: CellTime) {
        if let Some(stretch) = self.stretches.last_mut() {
            let after_ms = at.since_ms(stretch.since);
            stretch.acts.push(Act { after_ms, deed });
        }
    }

    fn next_stretch(&mut self, at: CellTime, agent: Option<AgentId>) {
        if let Some(stretch) = self.stretches.last_mut() {
            stretch.lasted_ms = Some(at.since_ms(stretch.since));
        }
        self.stretches.push(Stretch::new(at, agent));
        self.has_replied = false;
    }

    fn moved(&mut self, id: ConversationId, phase: &Phase, cause: Cause<'_>) {
        let requeued = self.requeued.take();
        let at = cause.at;
        match (self.hands, phase) {
            // The timeline continues in the successor conversation.
            (_, Phase::Closed(closed)) if closed.how == Ending::Continued => {}
            (Hands::Over, _) => {}
            (Hands::Waits, Phase::Active(active)) => {
                self.next_stretch(at, Some(active.agent.clone()));
                let asked_ms = self.accepted_ms().next_back();
                self.worked(asked_ms.unwrap_or(0));
                self.hands = Hands::Agent;
            }
            (Hands::Waits, Phase::Queued(_) | Phase::Offered(_)) => {
                if self.steered_at != cause.index
                    && let Some(deed) = steered(cause.command, id)
                {
                    self.steered_at = cause.index;
                    self.act(deed, at);
                }
            }
            (Hands::Waits, Phase::WrapUp(_) | Phase::Closed(_)) => {
                // Abandonment during the first wait is modeled by the customer's patience.
                if self.stretches.len() > 1 {
                    self.act(Deed::Leaves, at);
                }
                self.hands = Hands::Over;
            }
            (_, Phase::OnHold(hold)) => {
                self.act(Deed::Holds, at);
                self.hands = match hold.reason {
                    HoldReason::AgentLost => Hands::Lost,
                    HoldReason::ByAgent | HoldReason::CustomerSilent => {
                        Hands::Held { written: false }
                    }
                };
            }
            (_, Phase::Active(_)) => {
                if self.hands == Hands::Lost {
                    self.act(Deed::Writes, at);
                }
                self.goes_on(at);
                self.hands = Hands::Agent;
            }
            (_, Phase::Queued(_) | Phase::Offered(_)) => {
                self.steered_at = cause.index;
                if let Some(deed) = taken_away(cause.command, id, requeued) {
                    self.act(deed, at);
                }
                self.next_stretch(at, None);
                self.hands = Hands::Waits;
            }
            (_, Phase::WrapUp(_) | Phase::Closed(_)) => {
                if let Some(deed) = ended(cause.command, phase) {
                    self.act(deed, at);
                }
                self.hands = Hands::Over;
            }
            (_, Phase::Bot) => {}
        }
    }

    /// Returns how long each accepting agent took to accept, in milliseconds.
    pub(super) fn accepted_ms(&self) -> impl DoubleEndedIterator<Item = u64> {
        let ended = self.asked.iter().filter_map(|asked| asked.ended);
        ended
            .filter(|(_, outcome)| *outcome == OfferOutcome::Accepted)
            .map(|(ms, _)| ms)
    }

    /// Returns each agent who handled the conversation and how long they were busy with it, in
    /// milliseconds.
    pub(super) fn busy_ms(&self) -> impl Iterator<Item = (&AgentId, u64)> {
        let stretches = self.stretches.iter();
        stretches.filter_map(|stretch| Some((stretch.agent.as_ref()?, stretch.busy_ms)))
    }

    /// Converts the timeline into a script for replay, using `defaults` for anything that was not
    /// observed.
    pub(super) fn course(&self, usual: &Usual) -> Course {
        let answers = self.asked.iter().map(|asked| {
            // Assume that an agent whose offer was withdrawn would have accepted it later.
            let later_ms = |ms: u64| usual.accept_ms.max(ms + 1);
            let (after_ms, says) = match asked.ended {
                None => (usual.accept_ms, Says::Accepts),
                Some((ms, OfferOutcome::Accepted)) => (ms, Says::Accepts),
                Some((ms, OfferOutcome::Declined)) => (ms, Says::Declines),
                Some((ms, OfferOutcome::Expired)) => (ms, Says::Nothing),
                Some((ms, OfferOutcome::Rescinded | OfferOutcome::Cancelled)) => {
                    (later_ms(ms), Says::Accepts)
                }
            };
            Answer { after_ms, says }
        });
        let stretches = self.stretches.iter().enumerate();
        Course {
            answers: answers.collect(),
            stretches: stretches.map(|at| acts(at, usual)).collect(),
            leaves_silently: false,
            served_before: None,
        }
    }
}

/// Returns the actions of a segment. Adds a final action in case the segment does not end the same
/// way in the replay.
fn acts((nth, stretch): (usize, &Stretch), usual: &Usual) -> Vec<Act> {
    let mut acts = stretch.acts.clone();
    let last = acts.last();
    let known_ms = stretch.lasted_ms.or(last.map(|act| act.after_ms));
    let (is_over, deed, more_ms) = match &stretch.agent {
        // Abandonment during the first wait is modeled by the customer's patience.
        None if nth == 0 => return acts,
        None => {
            let is_over = last.is_some_and(|act| act.deed == Deed::Leaves);
            (is_over, Deed::Leaves, usual.patience_ms)
        }
        Some(_) => {
            let ends = |act: &Act| {
                let deed = &act.deed;
                !matches!(deed, Deed::Replies | Deed::Holds | Deed::Writes)
            };
            (last.is_some_and(ends), Deed::Ends, usual.work_ms)
        }
    };
    if !is_over {
        let after_ms = known_ms.unwrap_or(0).saturating_add(more_ms);
        acts.push(Act { after_ms, deed });
    }
    acts
}

/// Converts a transfer, assign or requeue command that targets conversation `id` into a scripted
/// action.
fn steered(command: &Command, id: ConversationId) -> Option<Deed> {
    let to_agent = |to: &AgentTarget| Deed::ToAgent {
        agent: to.agent.clone(),
        waits: to.wait,
    };
    if command.conversation() != Some(id) {
        return None;
    }
    match command {
        Command::Transfer(act) => Some(match &act.target {
            Target::Queue(queue) => Deed::ToQueue(queue.clone()),
            Target::Agent(to) => to_agent(to),
        }),
        Command::Assign(act) => Some(to_agent(&act.to)),
        Command::Requeue(_) => Some(Deed::BackToLine),
        _ => None,
    }
}

/// Returns the action that took a conversation away from its agent, or `None` if the state machine
/// will repeat it on its own.
fn taken_away(
    command: &Command,
    id: ConversationId,
    requeued: Option<RequeueReason>,
) -> Option<Deed> {
    let is_again = matches!(command, Command::SetShift(_))
        || matches!(
            requeued,
            Some(RequeueReason::NoFirstReply | RequeueReason::AgentBusy)
        );
    let by_machine = || (!is_again).then_some(Deed::BackToLine);
    steered(command, id).or_else(by_machine)
}

/// Returns the action that ended an assigned conversation, or `None` if the state machine will
/// repeat it on its own.
fn ended(command: &Command, phase: &Phase) -> Option<Deed> {
    match (command, phase) {
        (_, Phase::Closed(closed)) if closed.how == Ending::HoldOver => None,
        (Command::Close(close), _) if close.by == Actor::Customer => Some(Deed::Leaves),
        _ => Some(Deed::Ends),
    }
}
