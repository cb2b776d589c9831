//! What the entries of one cell tell: who came when and with what, who took work, and what became of them.
//! Promise: read from what entries did; of texts the first message alone is kept; bounded by the customers of the time that is asked for.
//! Not here: the cells together (`recorded`).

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

/// Who served a customer, and what the customer came for, is known for so long before the time that is kept, in milliseconds: a
/// week.
pub(crate) const KNOWN_MS: u64 = 7 * 86_400_000;

/// What customers bring who are alike.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Brings {
    pub(super) cell: CellId,
    pub(super) account: AccountId,
    pub(super) site: SiteId,
    pub(super) language: Option<LanguageId>,
    pub(super) topics: Vec<String>,
    pub(super) attributes: Vec<CustomerAttribute>,
    /// The queue that the client named.
    pub(super) asked: Option<QueueId>,
    /// What the company's own service said.
    pub(super) decided: Option<Decided>,
    /// The queue that it came to.
    pub(super) queue: QueueId,
    /// The class that was asked for it there.
    pub(super) urgency: Option<Urgency>,
    /// The boost that was asked for it there beside the account's own, in milliseconds.
    pub(super) boost_ms: u64,
}

impl Brings {
    /// What a customer asks for who comes to this queue.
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

/// One customer's way, as far as it is known.
#[derive(Debug, Clone)]
pub(super) struct Visit {
    pub(super) brings: Brings,
    /// When the customer entered a line, Unix milliseconds; `None` while a bot answers.
    pub(super) came_ms: Option<u64>,
    /// From then on.
    pub(super) way: Way,
    /// Until an agent took it, or the customer left.
    pub(super) waited_ms: Option<u64>,
    /// The customer's client was gone before the machine gave up waiting.
    pub(super) left_silently: bool,
    /// The first agent who had it.
    pub(super) agent: Option<AgentId>,
    pub(super) handle_ms: u64,
    pub(super) wrap_up_ms: u64,
    pub(super) served_before: Option<ServedBefore>,
    /// What the customer wrote first, where that could still find the queue.
    pub(super) first_words: Option<Body>,
    /// The customer's conversations before this one.
    pub(super) earlier: Vec<Earlier>,
}

impl Visit {
    /// One that begins.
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

/// Where an agent of the cell stands.
#[derive(Debug)]
pub(super) struct Seat {
    pub(super) site: SiteId,
    /// Since when, Unix milliseconds.
    pub(super) since_ms: u64,
    turn: Turn,
    /// Offers were missed, and the agent has done nothing since.
    has_missed: bool,
}

/// One cell, heard from its first entry on.
#[derive(Debug)]
pub(super) struct Heard {
    /// Customers who come then are kept, Unix milliseconds.
    kept: Range<u64>,
    /// Later plans are not looked at.
    plans_until_ms: u64,
    is_begun: bool,
    /// From when on it was heard, Unix milliseconds; 0 for from its foundation on.
    pub(super) begins_ms: u64,
    /// The latest wall clock that an entry names, Unix milliseconds.
    pub(super) wall_ms: u64,
    /// Up to when its node followed the cluster, Unix milliseconds: where nothing happens nothing is written.
    pub(super) ends_ms: u64,
    /// The last entry.
    pub(super) applied: LogIndex,
    /// What it has heard of the logs of other cells.
    pub(super) others: Marks,
    pub(super) visits: BTreeMap<ConversationId, Visit>,
    /// Customers who were not let in and have not come again since.
    pub(super) refused: BTreeMap<(AccountId, CustomerKey), Visit>,
    /// Who served each customer the last time, and when that was over, Unix milliseconds.
    served: BTreeMap<(AccountId, CustomerKey), (AgentId, u64)>,
    /// What customers came for.
    pasts: Pasts,
    /// When conversations ended that a bot had alone, Unix milliseconds.
    pub(super) by_bot: Vec<u64>,
    /// Who came, paused or went, in their order.
    pub(super) duties: Vec<(u64, AgentId, Turn)>,
    /// Queues that supervisors paused, or let go on, in their order.
    pub(super) pauses: Vec<(u64, QueueId, bool)>,
    /// Agents whom supervisors put into other groups, or back, in their order.
    pub(super) groups: Vec<(u64, AgentId, Group)>,
    /// Agents who were ever logged in here.
    pub(super) agents: BTreeMap<AgentId, Seat>,
    /// The floor plan that was in force last.
    pub(super) plan: Option<(PlanVersion, Arc<FloorPlan>)>,
    /// Every one that was, with the time from which it was known to be.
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

    /// How much of the time that is asked for was heard, in milliseconds, and up to when.
    pub(super) fn reach(&self) -> (u64, u64) {
        let begins_ms = self.begins_ms.max(self.kept.start);
        let ends_ms = self.wall_ms.min(self.kept.end);
        (ends_ms.saturating_sub(begins_ms), self.wall_ms)
    }

    /// What one entry did, and the state to which it led.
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

    /// A log whose beginning is gone begins with a floor at work.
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

    /// Another floor plan is in force, and all agents are in its groups again.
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
            // Chosen for after the present work.
            Some(_) if agent.intent == Intent::Ready => Turn::Pauses,
            Some(_) => Turn::Stops,
        };
        let has_missed = !agent.channels.is_empty();
        let known = self.agents.get_mut(&agent.name);
        let before = known.as_ref().map_or(Turn::Leaves, |seat| seat.turn);
        // What was chosen for after the present work holds by itself.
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
        // Who comes to work later may still serve a customer of that time.
        self.agents.insert(agent.name.clone(), seat);
        if self.wall_ms < self.kept.end {
            let duty = (self.wall_ms, agent.name.clone(), turn);
            self.duties.push(duty);
        }
    }

    /// A supervisor may have put an agent into another group, or that has ended.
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

    /// Lets the conversation hear of it that an event is about.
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

    /// A customer whom the floor did not take at that moment.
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

    /// Who comes again is known by a conversation that has ended, and may wait for its agent.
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

    /// Who served a customer the last time. A leader has found that out where the queue goes by it.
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

    /// A visit that begins, with what is known of its customer.
    fn visit(&self, state: &State, open: &Open, (brings, came_ms): (Brings, Option<u64>)) -> Visit {
        Visit {
            served_before: self.served_before(state, open, &brings.queue),
            first_words: open.body.clone(),
            earlier: self.pasts.of(open, self.wall_ms),
            ..Visit::of(brings, came_ms, state.now())
        }
    }

    /// Who opened without a word may have written by now.
    fn written(&mut self, state: &State, id: ConversationId) {
        let silent = self.visits.get_mut(&id);
        let Some(visit) = silent.filter(|visit| visit.first_words.is_none()) else {
            return;
        };
        let first = state.conversation(id).and_then(|found| found.first_words());
        visit.first_words = first.and_then(|item| Some(item.message()?.body.clone()));
    }

    /// More is known of a customer. One whose first words found the queue counts as one who came to it with them.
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

    /// The first wait may be over.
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
                // Ended by our side.
                _ => drop(self.visits.remove(&id)),
            },
            _ => {}
        }
    }
}

/// The boost that was asked for a conversation beside its account's own, in milliseconds.
fn boost_ms(state: &State, found: &Conversation) -> u64 {
    let plan = state.plan();
    let account = plan.and_then(|plan| plan.accounts.get(&found.account));
    let own_ms = account.map_or(0, |account| account.boost_ms);
    found.boost_asked_ms.saturating_sub(own_ms)
}
