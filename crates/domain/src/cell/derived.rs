//! In-memory indexes over the stored state: queue order, deadlines, available agents, per-agent
//! work and gauges.
//!
//! The indexes are not part of a snapshot, and rebuilding them from the stored state gives the same
//! result. `matching` uses them to choose offers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::agent::Agent;
use super::archive::{Ended, Leaving};
use super::capacity::{FreeKey, Load, is_eligible, own_room};
use super::classes::{ClassId, Classes, WorkKind};
use super::conversation::{Conversation, Held, Offer, Phase};
use super::free::{Free, Price};
use super::staff::{Counted, Staff};
use super::state::{OfferKey, State, offer_key};
use crate::ids::{AgentId, CellTime, ChannelId, LogIndex, OfferId, PlanVersion, QueueId, SiteId};
use crate::plan::{Pool, Urgency};

/// A conversation's sort key in a queue: priority, then boosted age, then opening order. It is
/// constant while the conversation waits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct LineKey {
    /// The strict priority class.
    pub urgency: Urgency,
    /// `first_queued_at - boost`, in milliseconds.
    pub rank: i64,
    /// The log index of the conversation.
    pub index: LogIndex,
}

impl LineKey {
    /// A key that sorts before all others.
    pub const FIRST: Self = Self {
        urgency: Urgency::Emergency,
        rank: i64::MIN,
        index: LogIndex(0),
    };

    /// Returns the wait of the conversation with this key, including its boost, in milliseconds.
    pub fn waited_ms(&self, now: CellTime) -> u64 {
        let now = i64::try_from(now.0).unwrap_or(i64::MAX);
        u64::try_from(now.saturating_sub(self.rank)).unwrap_or(0)
    }

    pub(crate) fn of(conversation: &Conversation) -> Self {
        Self {
            urgency: conversation.urgency,
            rank: conversation.rank(),
            index: conversation.id.index,
        }
    }
}

/// The current number of conversations in each phase, for one queue and customer site.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Gauges {
    /// Conversations that a bot is handling.
    pub with_bot: u64,
    /// Conversations that are waiting in the queue.
    pub waiting: u64,
    /// Conversations that are offered to an agent.
    pub offered: u64,
    /// Conversations that an agent is handling.
    pub active: u64,
    /// Conversations that are on hold.
    pub on_hold: u64,
    /// Conversations that are in wrap-up.
    pub wrap_up: u64,
    /// Conversations that are quarantined after a defect.
    pub quarantined: u64,
}

/// The waiting conversations and gauges of one queue.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct QueueIndex {
    /// All waiting conversations in service order, including those that wait for a specific agent.
    pub line: BTreeSet<LineKey>,
    /// The waiting conversations ordered by when they entered this queue. This differs from service
    /// order because a transferred conversation keeps its age.
    pub entered: BTreeSet<(CellTime, LogIndex)>,
    /// The sum of the times in `entered`, in milliseconds.
    pub(crate) entered_ms: u64,
    /// The gauges for each customer site.
    pub gauges: BTreeMap<SiteId, Gauges>,
}

/// An agent's current work and routing class memberships.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AgentIndex {
    /// The capacity in use.
    pub load: Load,
    /// The reservations that other cells hold on the agent.
    pub slots: BTreeSet<OfferId>,
    /// The conversations of this cell that are offered to or owned by the agent.
    pub conversations: BTreeSet<LogIndex>,
    /// The agent's personal queue: conversations that wait only for this agent.
    pub own_line: BTreeSet<LineKey>,
    /// The routing classes that the signed-in agent is eligible for. The value is `None` if the
    /// agent is busy for that class.
    pub(crate) stands_in: BTreeMap<ClassId, Option<Free>>,
    /// The routing classes that the agent's profile qualifies for, as of `class_generation`.
    pub(crate) fits: Vec<ClassId>,
    /// The generation of the routing classes at which `eligible_classes` was computed.
    pub(crate) known: u64,
    /// The agent's contribution to the staffing index.
    pub(crate) counted: Counted,
    /// For an outsourced agent, their site and the number of current conversations counted toward
    /// its contract.
    pub(crate) outsourced: Option<(SiteId, u32)>,
    /// For an outsourced agent, their site and the number of conversations handled in the last
    /// hour.
    pub(crate) outsourced_lately: Option<(SiteId, u32)>,
    /// The agent's routing costs for conversations of other cells, as of `costs_generation`.
    pub(crate) price: Price,
    /// The generation of the staffing index at which `costs` was computed.
    pub(crate) priced: Option<u64>,
}

impl AgentIndex {
    /// Returns true if the agent has no conversations, no reservations and an empty personal queue.
    pub(crate) fn is_idle(&self) -> bool {
        self.conversations.is_empty() && self.own_line.is_empty() && self.slots.is_empty()
    }
}

/// All indexes that are derived from a cell's stored state.
#[derive(Debug, Clone, Default)]
pub struct Derived {
    pub(crate) deadlines: BTreeSet<(CellTime, LogIndex)>,
    pub(crate) agent_deadlines: BTreeSet<(CellTime, AgentId)>,
    pub(crate) offers: BTreeMap<OfferKey, LogIndex>,
    pub(crate) queues: BTreeMap<QueueId, QueueIndex>,
    pub(crate) agents: BTreeMap<AgentId, AgentIndex>,
    pub(crate) classes: Classes,
    /// Waiting conversations, ordered by the routing configuration version of their routing class.
    pub(crate) classed: BTreeSet<(PlanVersion, LogIndex)>,
    /// Conversations that are not closed, ordered by their pinned routing configuration version.
    pub(crate) pinned: BTreeSet<(PlanVersion, LogIndex)>,
    /// The agents whose personal queue is not empty.
    pub(crate) own_lines: BTreeSet<AgentId>,
    /// The agents whose personal queue has changed and may have a match.
    pub(crate) own_lines_open: BTreeSet<AgentId>,
    /// The ended conversations that have not been archived yet.
    pub(crate) ended: Ended,
    /// The pending remote agent requests, keyed by conversation.
    pub(crate) asked: BTreeMap<LogIndex, OfferId>,
    /// The remote agent requests that are pending or being released, and so need a message to the
    /// other cell.
    pub(crate) due: BTreeSet<OfferId>,
    /// The local agents who are absent while another cell holds a reservation on them.
    pub(crate) away: BTreeSet<AgentId>,
    /// The number of agents on duty for each queue.
    pub(crate) staff: Staff,
    /// The current number of conversations with outsourced agents, per site. Sites with none are
    /// omitted.
    pub(crate) outsourced: BTreeMap<SiteId, u32>,
    /// The number of conversations that outsourced agents handled in the last hour, per site with
    /// an hourly limit. Sites with none are omitted.
    pub(crate) outsourced_lately: BTreeMap<SiteId, u32>,
    /// The requests of other cells that wait in this cell's queues, keyed by the index in their
    /// sort key.
    pub(crate) in_line: BTreeMap<LogIndex, OfferId>,
    /// The queues whose conversations still need to be parked or unparked after a supervisor paused
    /// or resumed them.
    pub(crate) to_stand_aside: BTreeSet<QueueId>,
}

/// The list that a waiting conversation is indexed in.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Place {
    Line,
    OwnLine(AgentId),
    Parked,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Gauge {
    WithBot,
    Waiting,
    Offered,
    Active,
    OnHold,
    WrapUp,
    Quarantined,
}

/// All index entries of one conversation.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Spot {
    kind: WorkKind,
    site: SiteId,
    gauge: Option<Gauge>,
    place: Option<Place>,
    key: LineKey,
    entered_at: CellTime,
    pinned: Option<PlanVersion>,
    holder: Option<Holder>,
    /// Additional agents who have a simultaneous offer.
    beside: Vec<Holder>,
    leaving: Option<Leaving>,
}

/// An agent who owns a conversation or has an offer for it.
#[derive(Debug, PartialEq, Eq)]
struct Holder {
    agent: AgentId,
    /// The capacity units in use, or `None` while the conversation is on hold.
    units: Option<u32>,
    offer: Option<OfferKey>,
}

impl Holder {
    fn asked(offer: &Offer) -> Self {
        Self {
            agent: offer.agent.clone(),
            units: Some(offer.units),
            offer: Some(offer_key(offer.id)),
        }
    }

    /// Returns the owner or first offered agent, and any other agents with a simultaneous offer.
    fn all(phase: &Phase) -> (Option<Self>, Vec<Self>) {
        if let Phase::Offered(offered) = phase {
            let mut asked = offered.to.iter().map(Self::asked);
            return (asked.next(), asked.collect());
        }
        let owner = phase.owner().map(|agent| Self {
            agent: agent.clone(),
            units: phase.taken().next().map(|(_, units)| units),
            offer: None,
        });
        (owner, Vec::new())
    }
}

impl Spot {
    /// Computes the index entries of a conversation.
    pub(crate) fn of(state: &State, conversation: &Conversation) -> Self {
        let place = match &conversation.phase {
            Phase::Queued(waiting) if conversation.quarantined.is_none() => {
                Some(match (&waiting.prefer, waiting.held) {
                    (Some(agent), Held::For { .. } | Held::OwnLine) => {
                        Place::OwnLine(agent.clone())
                    }
                    _ if is_parked(state, conversation) => Place::Parked,
                    _ => Place::Line,
                })
            }
            _ => None,
        };
        let (holder, beside) = Holder::all(&conversation.phase);
        let closed = matches!(conversation.phase, Phase::Closed(_));
        Self {
            kind: WorkKind::of(state, conversation),
            site: conversation.site.clone(),
            gauge: gauge(conversation),
            place,
            key: LineKey::of(conversation),
            entered_at: conversation.entered_at,
            pinned: if closed {
                None
            } else {
                Some(conversation.pinned)
            },
            holder,
            beside,
            leaving: Leaving::of(conversation),
        }
    }

    fn holders(&self) -> impl Iterator<Item = &Holder> {
        self.holder.iter().chain(&self.beside)
    }
}

fn is_parked(state: &State, conversation: &Conversation) -> bool {
    let plan = state.plan_at(conversation.classed_by);
    let by_plan = plan
        .and_then(|plan| plan.queues.get(&conversation.queue))
        .is_some_and(|queue| queue.paused);
    let record = state.queues.get(&conversation.queue);
    by_plan || record.is_some_and(|record| record.is_aside(LineKey::of(conversation)))
}

fn gauge(conversation: &Conversation) -> Option<Gauge> {
    if conversation.quarantined.is_some() && !conversation.phase.is_over() {
        return Some(Gauge::Quarantined);
    }
    match conversation.phase {
        Phase::Bot => Some(Gauge::WithBot),
        Phase::Queued(_) => Some(Gauge::Waiting),
        Phase::Offered(_) => Some(Gauge::Offered),
        Phase::Active(_) => Some(Gauge::Active),
        Phase::OnHold(_) => Some(Gauge::OnHold),
        Phase::WrapUp(_) => Some(Gauge::WrapUp),
        Phase::Closed(_) => None,
    }
}

impl Gauges {
    fn slot(&mut self, gauge: Gauge) -> &mut u64 {
        match gauge {
            Gauge::WithBot => &mut self.with_bot,
            Gauge::Waiting => &mut self.waiting,
            Gauge::Offered => &mut self.offered,
            Gauge::Active => &mut self.active,
            Gauge::OnHold => &mut self.on_hold,
            Gauge::WrapUp => &mut self.wrap_up,
            Gauge::Quarantined => &mut self.quarantined,
        }
    }

    /// Returns the sum of two sets of gauges.
    pub fn plus(&self, other: &Self) -> Self {
        Self {
            with_bot: self.with_bot + other.with_bot,
            waiting: self.waiting + other.waiting,
            offered: self.offered + other.offered,
            active: self.active + other.active,
            on_hold: self.on_hold + other.on_hold,
            wrap_up: self.wrap_up + other.wrap_up,
            quarantined: self.quarantined + other.quarantined,
        }
    }
}

impl State {
    /// Updates the indexes after a conversation's record has changed.
    pub(crate) fn shift(&mut self, before: Option<Spot>, after: Option<Spot>) {
        if before == after {
            return;
        }
        let mut touched: Vec<&AgentId> = Vec::new();
        if let Some(spot) = &before {
            self.take_out(spot);
        }
        if let Some(spot) = &after {
            self.put_in(spot);
        }
        for holder in before.iter().chain(&after).flat_map(Spot::holders) {
            if holder.units.is_some() && !touched.contains(&&holder.agent) {
                touched.push(&holder.agent);
            }
        }
        for agent in touched {
            self.reindex_agent(agent);
        }
    }

    fn take_out(&mut self, spot: &Spot) {
        if let Some(queue) = self.derived.queues.get_mut(&spot.kind.queue) {
            if let (Some(gauge), Some(gauges)) = (spot.gauge, queue.gauges.get_mut(&spot.site)) {
                let slot = gauges.slot(gauge);
                *slot = slot.saturating_sub(1);
            }
            if spot.place.is_some() {
                queue.line.remove(&spot.key);
                if queue.entered.remove(&(spot.entered_at, spot.key.index)) {
                    queue.entered_ms -= spot.entered_at.0;
                }
            }
        }
        if let Some(place) = &spot.place {
            self.derived
                .classed
                .remove(&(spot.kind.plan, spot.key.index));
            match place {
                Place::Line => {
                    let class = self.class_for(&spot.kind);
                    self.derived.classes.leave(class, &spot.kind, &spot.key);
                }
                Place::OwnLine(agent) => self.leave_own_line(agent, &spot.key),
                Place::Parked => {}
            }
        }
        if let Some(version) = spot.pinned {
            self.derived.pinned.remove(&(version, spot.key.index));
        }
        if let Some(leaving) = &spot.leaving {
            self.derived.ended.take_out(spot.key.index, leaving);
        }
        for holder in spot.holders() {
            if let Some(offer) = &holder.offer {
                self.derived.offers.remove(offer);
            }
            if let Some(index) = self.derived.agents.get_mut(&holder.agent) {
                index.conversations.remove(&spot.key.index);
                if let Some(units) = holder.units {
                    index.load.free(&spot.kind.channel, units);
                }
            }
        }
    }

    fn put_in(&mut self, spot: &Spot) {
        if spot.gauge.is_some() || spot.place.is_some() {
            let queue = entry(&mut self.derived.queues, &spot.kind.queue);
            if let Some(gauge) = spot.gauge {
                *entry(&mut queue.gauges, &spot.site).slot(gauge) += 1;
            }
            if spot.place.is_some() {
                queue.line.insert(spot.key);
                if queue.entered.insert((spot.entered_at, spot.key.index)) {
                    queue.entered_ms += spot.entered_at.0;
                }
            }
        }
        if let Some(place) = &spot.place {
            self.derived
                .classed
                .insert((spot.kind.plan, spot.key.index));
            match place {
                Place::Line => {
                    let class = self.class_for(&spot.kind);
                    self.derived.classes.join(class, &spot.kind, spot.key);
                }
                Place::OwnLine(agent) => self.enter_own_line(agent, spot.key),
                Place::Parked => {}
            }
        }
        if let Some(version) = spot.pinned {
            self.derived.pinned.insert((version, spot.key.index));
        }
        if let Some(leaving) = &spot.leaving {
            self.derived.ended.put_in(spot.key.index, leaving);
        }
        for holder in spot.holders() {
            if let Some(offer) = holder.offer {
                self.derived.offers.insert(offer, spot.key.index);
            }
            let index = entry(&mut self.derived.agents, &holder.agent);
            index.conversations.insert(spot.key.index);
            if let Some(units) = holder.units {
                index.load.take(&spot.kind.channel, units);
            }
        }
    }

    /// Adds a conversation to an agent's personal queue.
    pub(crate) fn enter_own_line(&mut self, agent: &AgentId, key: LineKey) {
        let index = entry(&mut self.derived.agents, agent);
        index.own_line.insert(key);
        self.derived.own_lines.insert(agent.clone());
        self.derived.own_lines_open.insert(agent.clone());
    }

    /// Removes a conversation from an agent's personal queue.
    pub(crate) fn leave_own_line(&mut self, agent: &AgentId, key: &LineKey) {
        if let Some(index) = self.derived.agents.get_mut(agent) {
            index.own_line.remove(key);
            if index.own_line.is_empty() {
                self.derived.own_lines.remove(agent);
            }
        }
    }

    /// Updates an agent's entries in all routing classes and indexes from their record and load.
    pub(crate) fn reindex_agent(&mut self, name: &AgentId) {
        let Some(agent) = self.agents.get(name).cloned() else {
            self.forget_agent(name);
            return;
        };
        self.derived.classes.note_late(name, &agent.too_long);
        let mut index = self.derived.agents.remove(name).unwrap_or_default();
        if index.known != self.derived.classes.state() {
            let classes = self.derived.classes.iter();
            let fit = classes.filter(|(_, class)| is_eligible(&agent, &class.key.requires));
            index.fits = fit.map(|(id, _)| id).collect();
            index.known = self.derived.classes.state();
        }
        self.count_outsourced(&agent, &mut index);
        self.note_price(&agent, &mut index);
        let wanted = self.standing(&agent, &index);
        let classes = &mut self.derived.classes;
        for (class, free) in &index.stands_in {
            let stays = match (free, wanted.get(class)) {
                (Some(free), Some(Some(now))) => free.stands_as(now),
                (None, Some(None)) => true,
                _ => false,
            };
            if !stays {
                classes.step_down(*class, name, free.as_ref());
            }
        }
        for (class, free) in &wanted {
            match (index.stands_in.get(class), free) {
                (Some(None), None) => {}
                (Some(Some(before)), Some(now)) if before.stands_as(now) => {
                    classes.resize(*class, before, now);
                }
                _ => classes.stand(*class, name, free.clone()),
            }
        }
        index.stands_in = wanted;
        self.recount(&agent, &mut index.counted);
        match self.is_away_from(&index.slots) {
            true => self.derived.away.insert(name.clone()),
            false => self.derived.away.remove(name),
        };
        if !index.own_line.is_empty() {
            self.derived.own_lines_open.insert(name.clone());
        }
        self.derived.agents.insert(name.clone(), index);
    }

    fn forget_agent(&mut self, name: &AgentId) {
        let mut index = self.derived.agents.remove(name).unwrap_or_default();
        self.forget_outsourced(&mut index);
        for (class, free) in std::mem::take(&mut index.stands_in) {
            self.derived.classes.step_down(class, name, free.as_ref());
        }
        self.derived
            .staff
            .take_out(&std::mem::take(&mut index.counted));
        self.derived.away.remove(name);
        self.derived.classes.note_late(name, &[]);
        if index.is_idle() {
            self.derived.own_lines.remove(name);
            self.derived.own_lines_open.remove(name);
        } else {
            // A remote agent may have work here before this cell has a routing configuration that
            // lists them.
            self.derived.agents.insert(name.clone(), index);
        }
    }

    /// Computes the routing classes that a signed-in agent belongs to, and their availability in
    /// each.
    fn standing(&self, agent: &Agent, index: &AgentIndex) -> BTreeMap<ClassId, Option<Free>> {
        let mut standing = BTreeMap::new();
        if agent.session.is_none() {
            return standing;
        }
        let is_outsourced = agent.profile.pool == Pool::Outsourcer;
        let mut channels: Vec<(&ChannelId, u32)> = Vec::new();
        for id in &index.fits {
            let Some(class) = self.derived.classes.get(*id) else {
                continue;
            };
            let channel = &class.key.channel;
            let room = match channels.iter().find(|(name, _)| *name == channel) {
                Some((_, room)) => *room,
                None => {
                    let room = own_room(self, agent, &index.load, channel);
                    channels.push((channel, room));
                    room
                }
            };
            // An agent outside the allowed sites is never available for the class, but stays listed
            // so that the exclusion can be explained.
            let free = room > 0 && class.key.residency.allows(&agent.profile.site);
            let free = free.then(|| Free {
                key: FreeKey::new(&class.key, agent, &index.load),
                room,
                contract: is_outsourced.then(|| agent.profile.site.clone()),
                price: index.price.clone(),
            });
            standing.insert(*id, free);
        }
        standing
    }

    /// Rebuilds all indexes from the stored state.
    pub(crate) fn rebuild(&mut self) {
        self.derived = Derived::default();
        let agents: Vec<Arc<Agent>> = self.agents.values().cloned().collect();
        for agent in &agents {
            self.derived
                .agents
                .insert(agent.name.clone(), AgentIndex::default());
            if let Some(at) = agent.deadline {
                self.derived
                    .agent_deadlines
                    .insert((at, agent.name.clone()));
            }
        }
        let conversations: Vec<Arc<Conversation>> = self.conversations().cloned().collect();
        for conversation in &conversations {
            if let Some(at) = conversation.deadline {
                self.derived.deadlines.insert((at, conversation.id.index));
            }
            let spot = Spot::of(self, conversation);
            self.put_in(&spot);
        }
        let customers: Vec<_> = self.customers.iter().map(|(at, _)| at.clone()).collect();
        for at in customers {
            self.note_customer(at);
        }
        self.rebuild_across();
        for agent in &agents {
            self.reindex_agent(&agent.name);
        }
        self.note_contracts();
        let steered = self
            .queues
            .values()
            .filter(|record| record.aside_from != record.aside_wanted());
        self.derived.to_stand_aside = steered.map(|record| record.name.clone()).collect();
    }
}

/// Returns the value for a key, inserting a default if it is missing. Clones the key only when
/// inserting.
fn entry<'a, K: Ord + Clone, V: Default>(map: &'a mut BTreeMap<K, V>, key: &K) -> &'a mut V {
    if !map.contains_key(key) {
        map.insert(key.clone(), V::default());
    }
    map.get_mut(key).expect("the key was just inserted if it was missing")
}
