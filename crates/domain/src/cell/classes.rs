//! Routing classes: conversations with the same requirements, channel and strategy share one
//! waiting list and one set of available agents.
//!
//! A class is dropped when no conversation or routing configuration needs it. Class IDs are local
//! to a replica and never affect a decision. `indexes` keeps the members of each class up to date.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::across::{Needs, Who};
use super::capacity::FreeKey;
use super::claimable::KindOfWork;
use super::conversation::{Conversation, Phase};
use super::derived::LineKey;
use super::free::{Free, FreeAgents, is_full};
use super::staff::There;
use super::state::State;
use crate::ids::{AgentId, ChannelId, PlanVersion, QueueId, SiteId};
use crate::plan::{QueuePlan, Requirement, Residency, Strategy, Weights};

/// Maximum number of routing classes that one routing configuration may produce; `antiphon routing
/// check` rejects more. Older configurations that are still pinned may add to the total.
pub const CLASSES_MAX: usize = 256;

/// The in-memory ID of a routing class. It is local to this replica, is never stored and never
/// affects a decision.
pub(crate) type ClassId = u16;

/// The properties that define a routing class.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClassKey {
    /// The requirements that an agent must meet.
    pub requires: Vec<Requirement>,
    /// The channel of the conversations.
    pub channel: ChannelId,
    /// The agent selection strategy.
    pub strategy: Strategy,
    /// The weights used by the weighted strategy.
    pub weights: Weights,
    /// The skills and languages whose levels are compared to rank agents.
    pub compares: Vec<Requirement>,
    /// The sites whose agents may serve the class.
    pub residency: Residency,
}

impl ClassKey {
    /// Returns the class key for a queue and channel at the given overflow step.
    pub fn of(rules: &QueuePlan, channel: &ChannelId, step: u8) -> Self {
        Self {
            requires: rules.requires_at(step.into()).to_vec(),
            channel: channel.clone(),
            strategy: rules.strategy,
            weights: rules.weights,
            compares: rules.compares(),
            residency: Residency::default(),
        }
    }

    /// Returns the class key for a queue that no retained routing configuration defines. Any agent
    /// may serve it.
    pub fn without_rules(channel: &ChannelId) -> Self {
        Self {
            requires: Vec::new(),
            channel: channel.clone(),
            strategy: Strategy::LongestIdle,
            weights: Weights::default(),
            compares: Vec::new(),
            residency: Residency::default(),
        }
    }

    /// Returns this key restricted to the given sites.
    #[must_use]
    pub fn within(self, residency: &Residency) -> Self {
        Self {
            residency: residency.clone(),
            ..self
        }
    }
}

/// The inputs that determine a conversation's routing class, including the routing configuration
/// version and overflow step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct WorkKind {
    pub(crate) queue: QueueId,
    pub(crate) channel: ChannelId,
    pub(crate) plan: PlanVersion,
    pub(crate) widened: u8,
    /// Requirements carried over from an earlier routing configuration, which replace those of the
    /// overflow step.
    pub(crate) let_in: Option<Arc<[Requirement]>>,
    pub(crate) residency: Residency,
}

impl WorkKind {
    pub(crate) fn of(state: &State, conversation: &Conversation) -> Self {
        // Residency only matters while the conversation is queued.
        let residency = match conversation.phase {
            Phase::Queued(_) => state.residency_by(conversation.classed_by, &conversation.account),
            _ => Residency::ANYWHERE,
        };
        Self {
            queue: conversation.queue.clone(),
            channel: conversation.channel.clone(),
            plan: conversation.classed_by,
            widened: conversation.widened,
            let_in: conversation.let_in.clone(),
            residency: residency.clone(),
        }
    }
}

/// A routing class with its waiting conversations and eligible agents.
#[derive(Debug, Clone)]
pub(crate) struct Class {
    pub(crate) key: ClassKey,
    pub(crate) line: BTreeSet<LineKey>,
    /// The waiting conversations grouped by queue and overflow step, so that one queue cannot block
    /// another.
    pub(crate) kinds: BTreeMap<(QueueId, u8), BTreeSet<LineKey>>,
    /// The agents with spare capacity for this class, ignoring outsourcer contract limits.
    pub(crate) free: FreeAgents,
    /// The signed-in, eligible agents who are not available.
    pub(crate) busy: BTreeSet<AgentId>,
    /// Whether anything has changed since a search last found no match in this class.
    pub(crate) open: bool,
}

/// All routing classes of a cell.
#[derive(Debug, Clone, Default)]
pub(crate) struct Classes {
    slots: Vec<Option<Class>>,
    ids: BTreeMap<ClassKey, ClassId>,
    cache: BTreeMap<QueueId, Vec<(WorkKind, ClassId)>>,
    /// The IDs of the classes whose `dirty` flag is set.
    open: Vec<ClassId>,
    /// For each queue, the agents whose shift would end before another of its conversations.
    /// Usually almost empty.
    late: BTreeMap<QueueId, BTreeSet<AgentId>>,
    /// The sites whose outsourced agents have reached their contract limit.
    full: BTreeSet<SiteId>,
    /// A counter that increases whenever the set of classes or an agent profile changes.
    state: u64,
}

impl Classes {
    pub(crate) fn iter(&self) -> impl Iterator<Item = (ClassId, &Class)> {
        self.slots
            .iter()
            .enumerate()
            .filter_map(|(id, slot)| slot.as_ref().map(|class| (id as ClassId, class)))
    }

    pub(crate) fn get(&self, id: ClassId) -> Option<&Class> {
        self.slots.get(usize::from(id)).and_then(Option::as_ref)
    }

    fn get_mut(&mut self, id: ClassId) -> Option<&mut Class> {
        self.slots.get_mut(usize::from(id)).and_then(Option::as_mut)
    }

    pub(crate) fn cached(&self, kind: &WorkKind) -> Option<ClassId> {
        let work = (&kind.queue, &kind.channel, kind.widened, &kind.residency);
        self.find(kind.plan, work, kind.let_in.as_deref())
    }

    /// Returns the cached class for a kind of work under a routing configuration version.
    pub(crate) fn find(
        &self,
        plan: PlanVersion,
        (queue, channel, widened, residency): KindOfWork<'_>,
        let_in: Option<&[Requirement]>,
    ) -> Option<ClassId> {
        let mut rows = self.cache.get(queue)?.iter();
        let found = rows.find(|(known, _)| {
            (known.plan, known.widened) == (plan, widened)
                && known.channel == *channel
                && known.residency == *residency
                && known.let_in.as_deref() == let_in
        });
        found.map(|(_, id)| *id)
    }

    pub(crate) fn cache(&mut self, kind: &WorkKind, id: ClassId) {
        let row = (kind.clone(), id);
        self.cache.entry(kind.queue.clone()).or_default().push(row);
    }

    /// Returns the ID of the class with this key, creating it if needed, and whether it was
    /// created.
    pub(crate) fn intern(&mut self, key: ClassKey) -> (ClassId, bool) {
        if let Some(id) = self.ids.get(&key) {
            return (*id, false);
        }
        let class = Class {
            key: key.clone(),
            line: BTreeSet::new(),
            kinds: BTreeMap::new(),
            free: FreeAgents::default(),
            busy: BTreeSet::new(),
            open: false,
        };
        let id = match self.slots.iter().position(Option::is_none) {
            Some(slot) => slot,
            None => {
                self.slots.push(None);
                self.slots.len() - 1
            }
        };
        self.slots[id] = Some(class);
        self.ids.insert(key, id as ClassId);
        self.state += 1;
        (id as ClassId, true)
    }

    /// Drops the classes with no waiting conversations and returns their IDs. A dropped class is
    /// recreated when it is needed.
    pub(crate) fn drop_empty(&mut self) -> Vec<ClassId> {
        let empty: Vec<ClassId> = self
            .iter()
            .filter(|(_, class)| class.line.is_empty())
            .map(|(id, _)| id)
            .collect();
        for id in &empty {
            if let Some(class) = self.slots[usize::from(*id)].take() {
                self.ids.remove(&class.key);
            }
        }
        self.open.retain(|id| !empty.contains(id));
        for rows in self.cache.values_mut() {
            rows.retain(|(_, id)| !empty.contains(id));
        }
        self.cache.retain(|_, rows| !rows.is_empty());
        self.state += 1;
        empty
    }

    /// Invalidates the cached classes of these queues, because their rules have changed.
    pub(crate) fn forget(&mut self, queues: &BTreeSet<QueueId>) {
        self.cache.retain(|queue, _| !queues.contains(queue));
    }

    /// Invalidates the cached classes of routing configurations that were dropped.
    pub(crate) fn forget_plans(&mut self, is_known: impl Fn(PlanVersion) -> bool) {
        for rows in self.cache.values_mut() {
            rows.retain(|(kind, _)| is_known(kind.plan));
        }
    }

    fn mark_open(&mut self, id: ClassId) {
        let full = &self.full;
        let slot = self.slots.get_mut(usize::from(id));
        let Some(class) = slot.and_then(Option::as_mut) else {
            return;
        };
        if class.open || class.line.is_empty() || class.free.open(full).next().is_none() {
            return;
        }
        class.open = true;
        self.open.push(id);
    }

    pub(crate) fn join(&mut self, id: ClassId, kind: &WorkKind, key: LineKey) {
        if let Some(class) = self.get_mut(id) {
            class.line.insert(key);
            let of_kind = class.kinds.entry((kind.queue.clone(), kind.widened));
            of_kind.or_default().insert(key);
            self.mark_open(id);
        }
    }

    pub(crate) fn leave(&mut self, id: ClassId, kind: &WorkKind, key: &LineKey) {
        if let Some(class) = self.get_mut(id) {
            class.line.remove(key);
            let of_kind = (kind.queue.clone(), kind.widened);
            if let Some(line) = class.kinds.get_mut(&of_kind) {
                line.remove(key);
                if line.is_empty() {
                    class.kinds.remove(&of_kind);
                }
            }
        }
    }

    /// Adds an agent to a class, as available if `free` is present and as busy otherwise.
    pub(crate) fn stand(&mut self, id: ClassId, agent: &AgentId, free: Option<Free>) {
        let Some(class) = self.get_mut(id) else {
            return;
        };
        match free {
            None => drop(class.busy.insert(agent.clone())),
            Some(free) => {
                class.free.put_in(free);
                self.mark_open(id);
            }
        }
    }

    /// Updates the spare capacity of an available agent in a class.
    pub(crate) fn resize(&mut self, id: ClassId, before: &Free, now: &Free) {
        if let Some(class) = self.get_mut(id) {
            class.free.resize(before, now);
        }
    }

    /// Removes an agent from a class. `free` must be the value that the agent was added with.
    pub(crate) fn step_down(&mut self, id: ClassId, agent: &AgentId, free: Option<&Free>) {
        let Some(class) = self.get_mut(id) else {
            return;
        };
        match free {
            None => drop(class.busy.remove(agent)),
            Some(free) => class.free.take_out(free),
        }
    }

    /// Returns the available agents of a class who have enough shift time left for `queue`, in
    /// offer order.
    pub(crate) fn free_for<'c>(
        &'c self,
        class: &'c Class,
        queue: &QueueId,
    ) -> impl Iterator<Item = &'c AgentId> + Clone + use<'c> {
        let late = self.late.get(queue);
        let free = class.free.in_order(&self.full).map(|key| &key.agent);
        free.filter(move |agent| late.is_none_or(|late| !late.contains(*agent)))
    }

    /// Returns the cheapest available agent of a class for a queue, with the routing cost in
    /// milliseconds of waiting.
    ///
    /// Ties are broken by offer order. `cost_index` is the queue's index in each agent's cost
    /// vector.
    pub(crate) fn cheapest_for<'c>(
        &'c self,
        class: &'c Class,
        (queue, place): (&QueueId, usize),
        passed_over: &[AgentId],
    ) -> Option<(u64, &'c AgentId)> {
        let late = self.late.get(queue);
        let is_asked = |key: &&FreeKey| {
            late.is_none_or(|late| !late.contains(&key.agent)) && !passed_over.contains(&key.agent)
        };
        let priced = class.free.by_price(&self.full);
        let firsts = priced.filter_map(|(price, keys)| {
            let first = keys.iter().find(is_asked)?;
            Some((*price.get(place)?, first))
        });
        let (cost_ms, first) = firsts.min()?;
        Some((cost_ms, &first.agent))
    }

    /// Returns the available agents of a class in offer order, regardless of their remaining shift
    /// time.
    pub(crate) fn free_in<'c>(&'c self, class: &'c Class) -> impl Iterator<Item = &'c FreeKey> {
        class.free.in_order(&self.full)
    }

    /// Returns the number of available agents in a class, regardless of their remaining shift time.
    pub(crate) fn count_free_in(&self, class: &Class) -> usize {
        let open = class.free.open(&self.full);
        open.map(|set| set.keys.len()).sum()
    }

    /// Returns the agents who would be available for a class if their contract limit had not been
    /// reached.
    pub(crate) fn kept_by_contract<'c>(
        &'c self,
        class: &'c Class,
    ) -> impl Iterator<Item = &'c AgentId> {
        let kept = class.free.kept(&self.full);
        kept.flat_map(|set| set.keys.iter().map(|key| &key.agent))
    }

    /// Returns the number of agents in a class who are blocked by a contract limit.
    pub(crate) fn count_kept_by_contract(&self, class: &Class) -> usize {
        let kept = class.free.kept(&self.full);
        kept.map(|set| set.keys.len()).sum()
    }

    /// Returns true if an available agent is not blocked by a contract limit.
    pub(crate) fn may_have_more(&self, free: &Free) -> bool {
        !is_full(&free.contract, &self.full)
    }

    /// Returns the number of available agents in a class who have enough shift time left for
    /// `queue`.
    pub(crate) fn count_free(&self, class: &Class, queue: &QueueId) -> usize {
        match self.is_anybody_late(queue) {
            true => self.free_for(class, queue).count(),
            false => self.count_free_in(class),
        }
    }

    /// Returns the agents whose shift would end before another conversation from `queue`.
    pub(crate) fn late_for(&self, queue: &QueueId) -> impl Iterator<Item = &AgentId> {
        self.late.get(queue).into_iter().flatten()
    }

    /// Returns true if an agent's shift would end before another conversation from `queue`.
    pub(crate) fn is_late(&self, agent: &AgentId, queue: &QueueId) -> bool {
        let late = self.late.get(queue);
        late.is_some_and(|late| late.contains(agent))
    }

    pub(crate) fn is_anybody_late(&self, queue: &QueueId) -> bool {
        self.late.contains_key(queue)
    }

    /// Records the queues for which an agent has too little shift time left. If the agent has time
    /// for a queue again, all classes are searched again.
    pub(crate) fn note_late(&mut self, agent: &AgentId, queues: &[QueueId]) {
        let mut has_time_again = false;
        self.late.retain(|queue, late| {
            has_time_again |= !queues.contains(queue) && late.remove(agent);
            !late.is_empty()
        });
        for queue in queues {
            let late = self.late.entry(queue.clone()).or_default();
            late.insert(agent.clone());
        }
        if has_time_again {
            self.reopen_all();
        }
    }

    /// Returns the sites whose outsourced agents have reached their contract limit.
    pub(crate) fn full_contracts(&self) -> &BTreeSet<SiteId> {
        &self.full
    }

    /// Records that a site's outsourced agents have reached their contract limit.
    pub(crate) fn contract_filled(&mut self, site: SiteId) {
        self.full.insert(site);
    }

    /// Records that a site's outsourced agents are below their contract limit again, and marks
    /// their classes for matching.
    pub(crate) fn contract_freed(&mut self, site: &SiteId) {
        self.full.remove(site);
        let classes = self.iter();
        let theirs = classes.filter(|(_, class)| class.free.has_outsourcers(site));
        let theirs: Vec<ClassId> = theirs.map(|(id, _)| id).collect();
        for id in theirs {
            self.mark_open(id);
        }
    }

    /// Returns a counter that changes whenever agents' eligibility for the classes must be
    /// recomputed.
    pub(crate) fn state(&self) -> u64 {
        self.state
    }

    /// Records that agent profiles have changed.
    pub(crate) fn profiles_changed(&mut self) {
        self.state += 1;
    }

    /// Marks a class for matching because its conversations have changed.
    pub(crate) fn reopen(&mut self, id: ClassId) {
        self.mark_open(id);
    }

    /// Marks every class for matching.
    pub(crate) fn reopen_all(&mut self) {
        let ids: Vec<ClassId> = self.iter().map(|(id, _)| id).collect();
        for id in ids {
            self.mark_open(id);
        }
    }

    pub(crate) fn open(&self) -> &[ClassId] {
        &self.open
    }

    /// Clears the `dirty` flag of classes in which a search found no match.
    pub(crate) fn close(&mut self, ids: &[ClassId]) {
        for id in ids {
            if let Some(class) = self.get_mut(*id) {
                class.open = false;
            }
        }
        self.open.retain(|id| !ids.contains(id));
    }
}

impl State {
    /// Creates the routing class for another cell's request if a local agent could serve it, so
    /// that available agents can be looked up.
    pub(crate) fn know_class(&mut self, needs: &Needs) {
        let work = (&needs.queue, needs.widened, &needs.residency);
        if needs.who == Who::Anybody && self.is_anybody_there(work, There::Serves, &[]) {
            self.class_for(&WorkKind {
                queue: needs.queue.clone(),
                channel: needs.channel.clone(),
                plan: self.meta.plan,
                let_in: None,
                widened: needs.widened,
                residency: needs.residency.clone(),
            });
        }
    }

    /// Returns the routing class for a kind of work, creating it on first use.
    pub(crate) fn class_for(&mut self, kind: &WorkKind) -> ClassId {
        if let Some(found) = self.derived.classes.cached(kind) {
            return found;
        }
        let mut key = match self.queue_plan(kind.plan, &kind.queue) {
            Some(rules) => ClassKey::of(rules, &kind.channel, kind.widened),
            None => ClassKey::without_rules(&kind.channel),
        };
        if let Some(let_in) = &kind.let_in {
            key.requires = let_in.to_vec();
        }
        let (id, is_new) = self.derived.classes.intern(key.within(&kind.residency));
        self.derived.classes.cache(kind, id);
        if is_new {
            let names: Vec<AgentId> = self.agents.keys().cloned().collect();
            for name in names {
                self.reindex_agent(&name);
            }
        }
        id
    }
}
