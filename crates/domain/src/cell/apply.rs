//! Applies one log entry to a cell: runs the command in small isolated steps, then matches
//! conversations to agents.
//!
//! A panic while deciding a step is caught and affects only the conversation or agent that the step
//! concerns, identically on every replica. The business rules are in `decide`, and the state
//! changes are in `evolve`.

use std::panic::{AssertUnwindSafe, catch_unwind};

use mutants::{Mutant, planted};

use super::archive::SEALS_MAX;
use super::checkpoint::Digest;
use super::command::{Command, Entry, Tick};
use super::conversation::{Conversation, Phase};
use super::deadlines::TICK_MAX;
use super::decide::{self, subject_of};
use super::draft::Draft;
use super::event::{Alarm, Event, Subject};
use super::evolve::evolve;
use super::matching::{MATCHES_MAX, Note};
use super::refusal::Refusal;
use super::reply::{Done, Reply, Ticked};
use super::state::{PLANS_MAX, State};
use crate::ids::{AgentId, CellId, CellTime, ConversationId, LogIndex, PlanVersion};

/// Retry delay in milliseconds for a command that was refused because of a defect. It is long
/// because an operator has to investigate first.
pub const DEFECT_RETRY_MS: u64 = 30_000;
/// Maximum number of conversations that one entry moves to the routing classes of a new routing
/// configuration. The same limit applies to repinning conversations from an old configuration to
/// its successor.
pub const RECLASS_MAX: usize = 1_024;

/// The result of applying one log entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Applied {
    /// The reply to the entry's command.
    pub reply: Reply,
    /// The events that the entry produced, in order.
    pub events: Vec<Event>,
}

/// The ACD state machine of one cell.
#[derive(Debug, Clone, PartialEq)]
pub struct Cell {
    state: State,
}

impl Cell {
    /// Creates a cell that has applied no entries.
    pub fn new(cell: CellId) -> Self {
        Self {
            state: State::new(cell),
        }
    }

    pub(crate) fn from_state(state: State) -> Self {
        Self { state }
    }

    /// Returns the cell's state.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// Replaces the state machine's hash chain after an entry has been applied. Only
    /// `codec::cell::Applier` calls this.
    pub fn set_chain(&mut self, chain: Digest) {
        self.state.meta.chain = chain;
    }

    /// Returns the mutable state, so that tests can inject faults.
    #[cfg(any(test, feature = "defects"))]
    pub(super) fn plantable(&mut self) -> &mut State {
        &mut self.state
    }

    /// Applies one committed entry. Entries must be applied in log order. This never fails; an
    /// invalid command produces a refusal.
    ///
    /// Replicas and the verifier call this through `codec::cell::Applier`, which also advances the
    /// state machine's hash chain.
    pub fn apply(&mut self, index: LogIndex, entry: &Entry) -> Applied {
        let mut run = Run {
            state: &mut self.state,
            events: Vec::new(),
        };
        run.advance(index, entry);
        let reply = match &entry.command {
            Command::Tick(tick) => Ok(Done::Ticked(run.tick(tick))),
            Command::MatchMore => Ok(Done::Nothing),
            command => run.command(command),
        };
        let lines_left = run.reclass();
        let plans_left = run.repin();
        let aside_left = run.stand_aside();
        let came = matches!(entry.command, Command::LogIn(_) | Command::SetIntent(_));
        let matches_left = !(came && planted(Mutant::IdleBesideWork)) && run.matches();
        run.seal_early();
        let never = planted(Mutant::MatchingNeverEnds);
        run.state.meta.more_due = lines_left || plans_left || aside_left || matches_left || never;
        Applied {
            reply,
            events: run.events,
        }
    }
}

/// The context for applying one entry.
struct Run<'a> {
    state: &'a mut State,
    events: Vec<Event>,
}

impl Run<'_> {
    fn advance(&mut self, index: LogIndex, entry: &Entry) {
        let meta = &mut self.state.meta;
        let before = meta.now;
        meta.applied = index;
        meta.now = before.max(entry.at);
        // `LeaderStarted` compares its wall clock with the stored one, so the stored one is updated
        // later.
        if !matches!(entry.command, Command::LeaderStarted(_)) && entry.wall_ms > 0 {
            meta.wall_ms = entry.wall_ms;
        }
        let (now, wall_ms) = (meta.now, meta.wall_ms);
        self.state.note_busy((before, now), wall_ms);
    }

    fn evolve(&mut self, events: Vec<Event>) {
        for event in &events {
            evolve(self.state, event);
        }
        if self.events.is_empty() {
            self.events = events;
        } else {
            self.events.extend(events);
        }
    }

    fn command(&mut self, command: &Command) -> Reply {
        if let Command::Reserve(asked) = command {
            self.state.know_class(&asked.needs);
        }
        let state = &*self.state;
        let outcome = catch_unwind(AssertUnwindSafe(|| {
            let mut draft = Draft::new(state);
            let done = decide::decide(&mut draft, command)?;
            Ok((draft.finish(), done))
        }));
        match outcome {
            Ok(Ok((events, done))) => {
                self.evolve(events);
                if let Command::LeaderStarted(started) = command {
                    self.state.meta.wall_ms = self.state.meta.wall_ms.max(started.wall_ms);
                }
                Ok(done)
            }
            Ok(Err(refusal)) => Err(refusal),
            Err(_) => Err(self.defect(subject_of(self.state, command))),
        }
    }

    /// Handles a caught panic: quarantines the affected conversation, or raises an alarm if there
    /// is none.
    fn defect(&mut self, subject: Option<LogIndex>) -> Refusal {
        let index = self.state.meta.applied;
        let found = subject
            .and_then(|subject| self.state.conversations.get(&subject))
            .cloned();
        let events = match &found {
            Some(conversation) => self.set_aside(conversation),
            None => vec![Event::Alarm(Alarm::Defect { index })],
        };
        self.evolve(events);
        Refusal::MachineDefect {
            conversation: found.map(|found| found.id),
            index,
            retry_after_ms: DEFECT_RETRY_MS,
        }
    }

    /// Returns the events that quarantine a conversation. If producing them also panics, returns
    /// only the `Quarantined` event.
    fn set_aside(&self, conversation: &Conversation) -> Vec<Event> {
        let state = &*self.state;
        let outcome = catch_unwind(AssertUnwindSafe(|| {
            let mut draft = Draft::new(state);
            decide::quarantine(&mut draft, conversation);
            draft.finish()
        }));
        outcome.unwrap_or_else(|_| {
            vec![Event::Quarantined {
                conversation: conversation.id,
                index: state.meta.applied,
            }]
        })
    }

    /// Fires due deadlines, each in its own step.
    fn tick(&mut self, tick: &Tick) -> Ticked {
        let mut draft = Draft::new(self.state);
        decide::spikes_over(&mut draft);
        let over = draft.finish();
        self.evolve(over);
        let mut fired = 0;
        while fired < TICK_MAX {
            let Some(subject) = self.state.due_subject() else {
                break;
            };
            fired += 1;
            let state = &*self.state;
            let outcome = catch_unwind(AssertUnwindSafe(|| {
                let mut draft = Draft::new(state);
                decide::due(&mut draft, &subject, tick);
                draft.finish()
            }));
            match (outcome, subject) {
                (Ok(events), _) => self.evolve(events),
                (Err(_), Subject::Conversation(index)) => drop(self.defect(Some(index))),
                (Err(_), subject @ Subject::Agent(_)) => {
                    drop(self.defect(None));
                    self.evolve(vec![Event::DeadlineDropped { subject }]);
                }
            }
        }
        Ticked {
            fired: fired as u32,
            more_due: self.state.due_subject().is_some(),
        }
    }

    /// Seals the oldest ended conversations early while there are too many of them.
    fn seal_early(&mut self) {
        let (cell, index) = (self.state.meta.cell, self.state.meta.applied);
        for _ in 0..SEALS_MAX {
            let Some(oldest) = self.state.ended().too_many() else {
                return;
            };
            let conversation = ConversationId {
                cell,
                index: oldest,
            };
            self.evolve(vec![Event::Sealed {
                conversation,
                index,
            }]);
        }
    }

    /// Moves a batch of waiting conversations to the routing classes of the active routing
    /// configuration. Returns true if more remain.
    fn reclass(&mut self) -> bool {
        let conversations = self.state.to_reclass(RECLASS_MAX);
        if conversations.is_empty() {
            return false;
        }
        let plan = self.state.meta.plan;
        self.evolve(vec![Event::Reclassed {
            conversations,
            plan,
        }]);
        !self.state.to_reclass(1).is_empty()
    }

    /// Repins conversations from the oldest routing configurations to their successors while more
    /// than `ROUTING_CONFIGS_MAX` are retained. Returns true if there are still too many.
    fn repin(&mut self) -> bool {
        let mut room = RECLASS_MAX;
        while self.state.plans.len() > PLANS_MAX {
            let before = self.state.plans.len();
            if let Some((plan, conversations)) = self.state.to_repin(room) {
                room -= conversations.len();
                self.evolve(vec![Event::Repinned {
                    conversations,
                    plan,
                }]);
            }
            self.state.drop_plans();
            if room == 0 || self.state.plans.len() == before {
                return self.state.plans.len() > PLANS_MAX;
            }
        }
        false
    }

    /// Parks or unparks a batch of conversations in queues that a supervisor paused or resumed.
    /// Returns true if more remain.
    fn stand_aside(&mut self) -> bool {
        if let Some((queue, from)) = self.state.next_aside(RECLASS_MAX)
            && !planted(Mutant::PauseForgotten)
        {
            self.evolve(vec![Event::StoodAside { queue, from }]);
        }
        !self.state.derived.to_stand_aside.is_empty()
    }

    /// Makes at most 64 matches, each in its own step. Returns true if more remain.
    fn matches(&mut self) -> bool {
        let mut steps = 0;
        while self.state.may_match() {
            let note = Note::new(None);
            let state = &*self.state;
            let outcome = catch_unwind(AssertUnwindSafe(|| {
                let search = state.match_next(&note);
                let mut draft = Draft::new(state);
                if let Some((index, found)) = search.hit
                    && let Some(conversation) = state.conversations.get(&index)
                {
                    if planted(Mutant::TwoOffers) {
                        draft.offer(conversation, conversation.owner_epoch, found.clone());
                    }
                    draft.offer(conversation, conversation.owner_epoch, found);
                }
                if let Some((offer, slot)) = search.slot {
                    draft.push(Event::SlotAnswered {
                        offer,
                        settled_below: 0,
                        slot: Some(slot),
                    });
                }
                (search.closed, search.closed_lines, draft.finish())
            }));
            match outcome {
                Ok((_, _, events)) if steps >= MATCHES_MAX && !events.is_empty() => return true,
                Ok((closed, closed_lines, events)) => {
                    self.state.derived.classes.close(&closed);
                    for agent in &closed_lines {
                        self.state.derived.own_lines_open.remove(agent);
                    }
                    let idle = events.is_empty();
                    self.evolve(events);
                    if idle {
                        return false;
                    }
                }
                Err(_) if steps >= MATCHES_MAX => return true,
                Err(_) => drop(self.defect(note.get())),
            }
            steps += 1;
        }
        false
    }
}

impl State {
    /// Returns the agent or conversation with the earliest deadline, if that deadline is due.
    pub(crate) fn due_subject(&self) -> Option<Subject> {
        let (at, subject) = self.first_deadline()?;
        (at <= self.meta.now).then_some(subject)
    }

    /// Returns the agents whose offers would expire if the next tick were applied at time `by`.
    pub fn lapsing(&self, by: CellTime) -> Vec<AgentId> {
        let due = self
            .derived
            .deadlines
            .range(..=(by, LogIndex(u64::MAX)))
            .take(TICK_MAX);
        let found = due.filter_map(|(_, index)| self.conversations.get(index));
        found
            .flat_map(|conversation| match &conversation.phase {
                Phase::Offered(offered) => &offered.to[..],
                _ => &[],
            })
            .map(|offer| offer.agent.clone())
            .collect()
    }

    /// Returns the earliest entry in the deadline indexes.
    pub(crate) fn first_deadline(&self) -> Option<(CellTime, Subject)> {
        let agent = self.derived.agent_deadlines.first();
        let agent = agent.map(|(at, name)| (*at, Subject::Agent(name.clone())));
        let conversation = self.derived.deadlines.first();
        let conversation = conversation.map(|(at, index)| (*at, Subject::Conversation(*index)));
        match (agent, conversation) {
            (Some(agent), Some(conversation)) => Some(agent.min(conversation)),
            (agent, conversation) => agent.or(conversation),
        }
    }

    /// Returns the second-oldest routing configuration version and up to `limit` conversations
    /// pinned to the oldest, or `None` if there are none.
    fn to_repin(&self, limit: usize) -> Option<(PlanVersion, Vec<ConversationId>)> {
        let mut versions = self.plans.keys().copied();
        let (oldest, next) = (versions.next()?, versions.next()?);
        // A snapshot may contain configuration versions that are aliases of another.
        let read_as = self.meta.aliases.iter();
        let read_as = read_as
            .filter(|(_, to)| **to == oldest)
            .map(|(from, _)| *from);
        let named = read_as.chain([oldest]).flat_map(|version| {
            let all = (version, LogIndex(0))..=(version, LogIndex(u64::MAX));
            self.derived.pinned.range(all)
        });
        let cell = self.meta.cell;
        let found: Vec<ConversationId> = named
            .take(limit)
            .map(|(_, index)| ConversationId {
                cell,
                index: *index,
            })
            .collect();
        (!found.is_empty()).then_some((next, found))
    }

    /// Returns up to `limit` waiting conversations that are classified under older routing
    /// configurations, oldest first.
    ///
    /// This includes conversations whose queue is missing from the active configuration. Such a
    /// queue is no longer paused and keeps its last rules.
    pub(crate) fn to_reclass(&self, limit: usize) -> Vec<ConversationId> {
        let before = (self.meta.plan, LogIndex(0));
        let older = self
            .derived
            .classed
            .range(..before)
            .map(|(_, index)| *index);
        let cell = self.meta.cell;
        older
            .take(limit)
            .map(|index| ConversationId { cell, index })
            .collect()
    }
}
