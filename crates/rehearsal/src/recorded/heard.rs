//! Extracts customer arrivals, agent availability and outcomes from the log of one cell.
//!
//! Everything is derived from the results of log entries, and the only message text kept is each
//! customer's first. Memory use is bounded by the customers in the requested period. The parent
//! module combines the cells.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use domain::cell::agent::Agent as Record;
use domain::cell::command::{Command, Decided, Entry, Group, Intent, Open};
use domain::cell::conversation::{Conversation, Ending, Phase};
use domain::cell::event::{Event, Tally};
use domain::cell::refusal::Refusal;
use domain::cell::{Applied, State};
use domain::ids::{
    AccountId, AgentId, Body, CellId, CellTime, ConversationId, CustomerKey, LanguageId, LogIndex,
    PlanVersion, QueueId, SiteId,
};
use domain::plan::{CustomerAttribute, FloorPlan, Urgency};
use router::words::Earlier;

use super::Decisions;
use super::past::Pasts;
use super::way::{Cause, Way};
use super::whole::Marks;
use crate::people::{ServedBefore, Turn};

/// How long before the recorded period a customer's previous agents and topics are tracked, in
/// milliseconds (one week).
pub(crate) const KNOWN_MS: u64 = 7 * 86_400_000;

/// A customer's routing inputs. Customers with equal inputs share a contact profile.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Brings {
    pub(super) cell: CellId,
    pub(super) account: AccountId,
    pub(super) site: SiteId,
    pub(super) language: Option<LanguageId>,
    pub(super) topics: Vec<String>,
    pub(super) attributes: Vec<CustomerAttribute>,
    /// The queue that the client requested.
    pub(super) asked: Option<QueueId>,
    /// The decision of the company's routing hook.
    pub(super) decided: Option<Decided>,
    /// The queue that the conversation entered.
    pub(super) queue: QueueId,
    /// The priority class requested for the conversation.
    pub(super) urgency: Option<Urgency>,
    /// The priority boost requested in addition to the channel account's own, in milliseconds.
    pub(super) boost_ms: u64,
}

impl Brings {
    /// Extracts the routing inputs from an open command that targets `queue`.
    fn of(state: &State, open: &Open, queue: QueueId) -> Self {
        Self {
            cell: state.meta().cell,
            account: open.account.clone(),
            site: open.site.clone(),
            language: open.language.clone(),
            topics: open.topics.clone(),
            attributes: open.attributes.clone(),
            asked: open.queue.clone(),
            decided: open.decided.as_deref().cloned(),
            queue,
            urgency: None,
            boost_ms: 0,
        }
    }
}

/// The recorded history of one customer contact.
#[derive(Debug, Clone)]
pub(super) struct Visit {
    pub(super) brings: Brings,
    /// When the customer entered a queue, in Unix milliseconds. `None` while a bot is handling the
    /// conversation.
    pub(super) came_ms: Option<u64>,
    /// What happened after the customer entered the queue.
    pub(super) way: Way,
    /// The time until an agent accepted or the customer abandoned, in milliseconds.
    pub(super) waited_ms: Option<u64>,
    /// Whether the customer disconnected without closing, so that the abandon timeout ended the
    /// conversation.
    pub(super) left_silently: bool,
    /// The first agent who handled the conversation.
    pub(super) agent: Option<AgentId>,
    pub(super) handle_ms: u64,
    pub(super) wrap_up_ms: u64,
    pub(super) served_before: Option<ServedBefore>,
    /// The customer's first message, if it could still affect queue selection.
    pub(super) first_words: Option<Body>,
    /// The customer's earlier conversations.
    pub(super) earlier: Vec<Earlier>,
}

impl Visit {
    /// Creates the record of a new contact.
    fn of(brings: Brings, came_ms: Option<u64>, at: CellTime) -> Self {
        Self {
            brings,
            came_ms,
            way: Way::new(at),
            waited_ms: None,
            left_silently: false,
            agent: None,
            handle_ms: 0,
            wrap_up_ms: 0,
            served_before: None,
            first_words: None,
            earlier: Vec::new(),
        }
    }
}

/// The latest recorded state of an agent in this cell.
#[derive(Debug)]
pub(super) struct Seat {
    pub(super) site: SiteId,
    /// When the agent's status last changed, in Unix milliseconds.
    pub(super) since_ms: u64,
    turn: Turn,
    /// Whether the agent has missed offers and shown no activity since.
    has_missed: bool,
}

/// The history extracted from one cell's log.
#[derive(Debug)]
pub(super) struct Heard {
    /// The arrival times for which customers are recorded, in Unix milliseconds.
    kept: Range<u64>,
    /// Routing configurations adopted after this time are ignored.
    plans_until_ms: u64,
    is_begun: bool,
    /// When the available log starts, in Unix milliseconds, or 0 if it starts at the cell's
    /// creation.
    pub(super) begins_ms: u64,
    /// The latest wall-clock time in any entry, in Unix milliseconds.
    pub(super) wall_ms: u64,
    /// The time until which the source node was following the cluster, in Unix milliseconds. This
    /// can be later than the last entry, because an idle cell writes nothing.
    pub(super) ends_ms: u64,
    /// The index of the last entry.
    pub(super) applied: LogIndex,
    /// What this cell's log reveals about the progress of other cells' logs.
    pub(super) others: Marks,
    pub(super) visits: BTreeMap<ConversationId, Visit>,
    /// Customers who were refused and have not returned since.
    pub(super) refused: BTreeMap<(AccountId, CustomerKey), Visit>,
    /// Each customer's last agent and when that conversation ended, in Unix milliseconds.
    served: BTreeMap<(AccountId, CustomerKey), (AgentId, u64)>,
    /// Each customer's earlier conversations and their topics.
    pasts: Pasts,
    /// The end times of conversations that a bot handled without an agent, in Unix milliseconds.
    pub(super) by_bot: Vec<u64>,
    /// Agent duty changes, in log order.
    pub(super) duties: Vec<(u64, AgentId, Turn)>,
    /// Queue pauses and resumptions by supervisors, in log order.
    pub(super) pauses: Vec<(u64, QueueId, bool)>,
    /// Agent reassignments by supervisors, and their reversals, in log order.
    pub(super) groups: Vec<(u64, AgentId, Group)>,
    /// Every agent who has logged in to this cell.
    pub(super) agents: BTreeMap<AgentId, Seat>,
    /// The most recent active routing configuration.
    pub(super) plan: Option<(PlanVersion, Arc<FloorPlan>)>,
    /// Every routing configuration version that was active, with the time at which it was first
    /// observed.
    pub(super) plans: Vec<(u64, PlanVersion)>,
    pub(super) decisions: Decisions,
}

impl Heard {
    pub(super) fn new(kept: Range<u64>, asked: &Range<u64>) -> Self {
        Self {
            kept,
            plans_until_ms: asked.end,
            is_begun: false,
            begins_ms: 0,
            wall_ms: 0,
            ends_ms: u64::MAX,
            applied: LogIndex(0),
            others: Marks::default(),
            visits: BTreeMap::new(),
            refused: BTreeMap::new(),
            served: BTreeMap::new(),
            pasts: Pasts::default(),
            by_bot: Vec::new(),
            duties: Vec::new(),
            pauses: Vec::new(),
            groups: Vec::new(),
            agents: BTreeMap::new(),
            plan: None,
            plans: Vec::new(),
            decisions: Decisions::default(),
        }
    }

    /// Returns how many milliseconds of the recorded period this log covers, and its latest
    /// wall-clock time.
    pub(super) fn reach(&self) -> (u64, u64) {
        let begins_ms = self.begins_ms.max(self.kept.start);
        let ends_ms = self.wall_ms.min(self.kept.end);
        (ends_ms.saturating_sub(begins_ms), self.wall_ms)
    }

    /// Records one applied entry and the resulting state.
    pub(super) fn hear(&mut self, state: &State, entry: &Entry, applied: &Applied) {
        self.wall_ms = self.wall_ms.max(entry.wall_ms);
        let wall_ms = self.wall_ms;
        self.applied = state.meta().applied;
        self.others.hear(&entry.command, wall_ms);
        let is_first = !std::mem::replace(&mut self.is_begun, true);
        if is_first {
            self.begin(state, &entry.command);
        }
        if is_first || matches!(entry.command, Command::AdoptPlan(_)) {
            self.adopt(state);
        }
        if let Command::StartClaim(claim) = &entry.command
            && let Some(choice) = &claim.choice
        {
            self.decisions.choices += 1;
            let is_other = choice.chosen() != Some(claim.agent_cell);
            self.decisions.choices_otherwise += u64::from(is_other);
        }
        if let (Command::Open(open), Err(refusal)) = (&entry.command, &applied.reply) {
            self.turned_away(state, open, (refusal, wall_ms));
        }
        let cause = Cause {
            command: &entry.command,
            index: state.meta().applied,
            at: state.now(),
        };
        let mut worked = None;
        for event in &applied.events {
            self.tell(event, cause);
            match event {
                Event::AgentChanged { agent } => {
                    self.duty(agent);
                    self.group(state, &agent.name);
                }
                Event::QueueSteered { queue, steered } if wall_ms < self.kept.end => {
                    self.pauses.push((wall_ms, queue.clone(), steered.paused));
                }
                Event::OfferMade(_) => self.decisions.offers += 1,
                Event::WorkEnded { conversation, .. } => worked = Some(*conversation),
                Event::Counted {
                    tally: Tally::Worked { ms, wrap_up },
                    ..
                } => self.work(worked.take(), *ms, *wrap_up),
                _ => self.follow(state, (entry, wall_ms), event),
            }
        }
    }

    /// Captures the initial state. If the start of the log is missing, agents may already be logged
    /// in and queues paused.
    fn begin(&mut self, state: &State, command: &Command) {
        let wall_ms = self.wall_ms;
        let is_founded = match command {
            Command::LeaderStarted(_) => state.meta().leader.starts == 1,
            _ => state.meta().applied == LogIndex(1),
        };
        if !is_founded {
            self.begins_ms = wall_ms;
        }
        for agent in state.agents() {
            self.duty(agent);
        }
        let paused = state.queues().filter(|queue| queue.paused_by().is_some());
        self.pauses
            .extend(paused.map(|queue| (wall_ms, queue.name.clone(), true)));
    }

    /// Records a new routing configuration, which also resets all agent reassignments.
    fn adopt(&mut self, state: &State) {
        if self.wall_ms < self.plans_until_ms {
            let version = state.meta().plan;
            if let Some(plan) = state.plan() {
                self.plans.push((self.wall_ms, version));
                self.plan = Some((version, plan.clone()));
            }
        }
        for agent in state.agents() {
            self.group(state, &agent.name);
        }
    }

    fn duty(&mut self, agent: &Record) {
        let turn = match agent.session {
            None => Turn::Leaves,
            Some(_) if !agent.is_reachable() => Turn::Stops,
            Some(_) if agent.wants_work() => Turn::Begins,
            // The agent chose to become not ready after their current work.
            Some(_) if agent.intent == Intent::Ready => Turn::Pauses,
            Some(_) => Turn::Stops,
        };
        let has_missed = !agent.channels.is_empty();
        let known = self.agents.get_mut(&agent.name);
        let before = known.as_ref().map_or(Turn::Leaves, |seat| seat.turn);
        // A pending status change takes effect on its own during the replay.
        let is_same = before == turn || (before, turn) == (Turn::Pauses, Turn::Stops);
        let missed = known.map(|seat| std::mem::replace(&mut seat.has_missed, has_missed));
        let is_back = turn == Turn::Begins && missed == Some(true) && !has_missed;
        if is_same && !is_back {
            return;
        }
        let seat = Seat {
            site: agent.profile.site.clone(),
            since_ms: self.wall_ms,
            turn,
            has_missed,
        };
        // Track agents who log in after the period too, because they may serve a customer who
        // arrived during it.
        self.agents.insert(agent.name.clone(), seat);
        if self.wall_ms < self.kept.end {
            let duty = (self.wall_ms, agent.name.clone(), turn);
            self.duties.push(duty);
        }
    }

    /// Records a change to an agent's assignment override, if there is one.
    fn group(&mut self, state: &State, name: &AgentId) {
        let moved = state.agent(name).and_then(|agent| agent.moved.as_deref());
        let group = moved.map(|moved| moved.group.clone()).unwrap_or_default();
        let mut known = self.groups.iter().rev();
        let known = known.find(|(_, of, _)| of == name).map(|(.., group)| group);
        let is_same = match known {
            Some(known) => *known == group,
            None => group == Group::default(),
        };
        if !is_same && self.wall_ms < self.kept.end {
            self.groups.push((self.wall_ms, name.clone(), group));
        }
    }

    /// Passes an event to the timeline of the conversation that it concerns.
    fn tell(&mut self, event: &Event, cause: Cause<'_>) {
        let id = match event {
            Event::OfferMade(made) => &made.conversation,
            Event::OfferEnded { conversation, .. }
            | Event::ItemAdded { conversation, .. }
            | Event::ClaimStarted { conversation, .. }
            | Event::PhaseChanged { conversation, .. } => conversation,
            _ => return,
        };
        if let Some(visit) = self.visits.get_mut(id) {
            visit.way.hear(event, cause);
        }
    }

    /// Records a customer who was refused because the queue was full, paused or closed.
    fn turned_away(&mut self, state: &State, open: &Open, (why, wall_ms): (&Refusal, u64)) {
        let (Refusal::QueueFull { queue, .. }
        | Refusal::QueuePaused { queue, .. }
        | Refusal::QueueClosed { queue, .. }) = why
        else {
            return;
        };
        if self.kept.contains(&wall_ms) {
            let brings = Brings::of(state, open, queue.clone());
            let visit = self.visit(state, open, (brings, Some(wall_ms)));
            let who = (open.account.clone(), open.customer.clone());
            self.refused.insert(who, visit);
        }
    }

    fn work(&mut self, of: Option<ConversationId>, ms: u64, wrap_up: bool) {
        let visit = of.and_then(|id| self.visits.get_mut(&id));
        if let Some(visit) = visit {
            visit.way.worked(ms);
            match wrap_up {
                true => visit.wrap_up_ms += ms,
                false => visit.handle_ms += ms,
            }
        }
    }

    fn follow(&mut self, state: &State, (entry, wall_ms): (&Entry, u64), event: &Event) {
        match event {
            Event::Opened { conversation } => self.opened(state, conversation, (entry, wall_ms)),
            Event::Continued { from, to } => {
                if let Some(visit) = self.visits.remove(from) {
                    self.visits.insert(*to, visit);
                }
            }
            Event::QueueEntered {
                conversation,
                queue,
                first: true,
                ..
            } => {
                let is_kept = self.kept.contains(&wall_ms);
                match self.visits.get_mut(conversation) {
                    Some(visit) if is_kept => {
                        visit.came_ms = Some(wall_ms);
                        visit.way = Way::new(state.now());
                        visit.brings.queue = queue.clone();
                    }
                    _ => drop(self.visits.remove(conversation)),
                }
            }
            Event::ItemAdded { conversation, .. } => self.written(state, *conversation),
            Event::Described { conversation } => {
                self.described(state, conversation.id, &entry.command);
            }
            Event::PhaseChanged {
                conversation,
                phase,
                ..
            } => {
                self.ended(state, *conversation, phase);
                self.moved(state, *conversation, (phase, &entry.command));
            }
            _ => {}
        }
    }

    /// Remembers an ended conversation and its agent, for routing the customer if they return.
    fn ended(&mut self, state: &State, id: ConversationId, phase: &Phase) {
        let agent = match phase {
            Phase::WrapUp(wrap_up) => Some(&wrap_up.agent),
            Phase::Closed(closed) => closed.agent.as_ref(),
            _ => None,
        };
        let is_known = self.wall_ms.saturating_add(KNOWN_MS) >= self.kept.start;
        let Some(found) = state.conversation(id).filter(|_| is_known) else {
            return;
        };
        if phase.is_over() {
            self.pasts.note(found);
        }
        if let Some(agent) = agent {
            let who = (found.account.clone(), found.customer.clone());
            self.served.insert(who, (agent.clone(), self.wall_ms));
        }
    }

    /// Returns the customer's previous agent. For queues with last-agent routing, this uses the
    /// value that the leader looked up.
    fn served_before(&self, state: &State, open: &Open, queue: &QueueId) -> Option<ServedBefore> {
        let known = self
            .served
            .get(&(open.account.clone(), open.customer.clone()));
        let rules = state.plan().and_then(|plan| plan.queues.get(queue));
        let agent = match rules.is_some_and(|rules| rules.sticky.is_some()) {
            true => open.served_by.as_ref()?,
            false => &known?.0,
        };
        let over_ms = known.filter(|(of, _)| of == agent).map(|(_, at_ms)| *at_ms);
        Some(ServedBefore {
            agent: agent.clone(),
            ago_ms: over_ms.map_or(0, |at_ms| self.wall_ms.saturating_sub(at_ms)),
        })
    }

    fn opened(
        &mut self,
        state: &State,
        conversation: &Conversation,
        (entry, wall_ms): (&Entry, u64),
    ) {
        let Command::Open(open) = &entry.command else {
            return;
        };
        let who = (open.account.clone(), open.customer.clone());
        self.refused.remove(&who);
        let came_ms = match conversation.phase {
            Phase::Bot => None,
            Phase::Queued(_) if self.kept.contains(&wall_ms) => Some(wall_ms),
            _ => return,
        };
        let brings = Brings {
            urgency: conversation.urgency_asked,
            boost_ms: boost_ms(state, conversation),
            ..Brings::of(state, open, conversation.queue.clone())
        };
        let visit = self.visit(state, open, (brings, came_ms));
        self.visits.insert(conversation.id, visit);
    }

    /// Creates a contact record that includes the customer's history.
    fn visit(&self, state: &State, open: &Open, (brings, came_ms): (Brings, Option<u64>)) -> Visit {
        Visit {
            served_before: self.served_before(state, open, &brings.queue),
            first_words: open.body.clone(),
            earlier: self.pasts.of(open, self.wall_ms),
            ..Visit::of(brings, came_ms, state.now())
        }
    }

    /// Captures the first message of a customer who opened the conversation without one.
    fn written(&mut self, state: &State, id: ConversationId) {
        let silent = self.visits.get_mut(&id);
        let Some(visit) = silent.filter(|visit| visit.first_words.is_none()) else {
            return;
        };
        let first = state.conversation(id).and_then(|found| found.first_words());
        visit.first_words = first.and_then(|item| Some(item.message()?.body.clone()));
    }

    /// Updates a customer's routing inputs. A customer whose first message selected the queue is
    /// treated as having arrived in that queue with that message.
    fn described(&mut self, state: &State, id: ConversationId, command: &Command) {
        let found = state.conversation(id);
        let served_before = match (found, command) {
            (Some(found), Command::Sort(sort)) => {
                self.served_before(state, &sort.open, &found.queue)
            }
            _ => None,
        };
        let (Some(visit), Some(found)) = (self.visits.get_mut(&id), found) else {
            return;
        };
        let brings = &mut visit.brings;
        brings.language = found.language.clone();
        brings.topics = found.topics.iter().map(ToString::to_string).collect();
        brings.attributes = found.attributes.to_vec();
        if let Command::Sort(sort) = command {
            brings.decided = sort.open.decided.as_deref().cloned();
            if brings.queue != found.queue {
                visit.served_before = served_before;
            }
            brings.queue = found.queue.clone();
            brings.urgency = found.urgency_asked;
            brings.boost_ms = boost_ms(state, found);
        }
    }

    /// Handles a phase change, which may end the customer's first wait.
    fn moved(&mut self, state: &State, id: ConversationId, (phase, command): (&Phase, &Command)) {
        let (Some(visit), Some(found)) = (self.visits.get_mut(&id), state.conversation(id)) else {
            return;
        };
        match phase {
            Phase::Closed(closed) if visit.came_ms.is_none() && closed.how != Ending::Continued => {
                self.by_bot.push(self.wall_ms);
                self.visits.remove(&id);
            }
            Phase::Active(active) if visit.agent.is_none() => {
                visit.agent = Some(active.agent.clone());
                visit.waited_ms = Some(active.since.since_ms(found.aged_from));
            }
            Phase::Closed(closed) if visit.agent.is_none() => match closed.how {
                Ending::Abandoned { .. } => {
                    let left_at = found.left_at(closed.at);
                    visit.waited_ms = Some(left_at.since_ms(found.aged_from));
                    let said_so = matches!(command, Command::Close(_));
                    visit.left_silently = found.gone.is_some() && !said_so;
                }
                Ending::Continued => {}
                // The contact center ended the conversation, so it counts as neither answered nor
                // abandoned.
                _ => drop(self.visits.remove(&id)),
            },
            _ => {}
        }
    }
}

/// Returns the priority boost requested for a conversation in addition to its channel account's
/// own, in milliseconds.
fn boost_ms(state: &State, found: &Conversation) -> u64 {
    let plan = state.plan();
    let account = plan.and_then(|plan| plan.accounts.get(&found.account));
    let own_ms = account.map_or(0, |account| account.boost_ms);
    found.boost_asked_ms.saturating_sub(own_ms)
}
