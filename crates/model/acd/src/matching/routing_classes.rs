//! Routing classes: conversations with the same requirements, channel and strategy share one
//! waiting list and one set of available agents.
//!
//! A class is created on first use. Once it has no waiting conversations, it is dropped by a new
//! routing configuration, or when keeping it up to date has cost as much as creating it again. The
//! cost of an agent's state change therefore follows the classes in use that the agent can serve,
//! not the number of queues.
//!
//! Neither class IDs nor the existence of an empty class affect a decision, because both are local
//! to a replica. `indexes` keeps the members of each class up to date.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use types::ids::{AgentId, ChannelId, QueueId, RoutingConfigVersion, SiteId};
use types::routing_config::{QueueConfig, Requirement, Residency, Strategy, StrategyWeights};

use super::remote_routing::KindOfWork;
use crate::agent::available::{AvailableAgent, AvailableAgents, is_full};
use crate::agent::capacity::AgentRank;
use crate::conversation::{Conversation, Phase};
use crate::cross_cell::{AgentSelector, RemoteAgentCriteria};
use crate::state::State;
use crate::state::indexes::QueueSortKey;

/// The fewest agent updates that a class without waiting conversations survives.
const UNUSED_UPDATES_MIN: usize = 256;

/// The in-memory ID of a routing class. It is local to this replica, is never stored and never
/// affects a decision.
pub(crate) type ClassId = usize;

/// The properties that define a routing class: conversations with equal keys share one waiting list
/// and one set of available agents.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClassKey {
    /// The requirements that an agent must meet.
    pub requires: Vec<Requirement>,
    /// The channel of the conversations.
    pub channel: ChannelId,
    /// The agent selection strategy.
    pub strategy: Strategy,
    /// The weights used by the weighted strategy.
    pub weights: StrategyWeights,
    /// The skills and languages whose levels are compared to rank agents.
    pub compares: Vec<Requirement>,
    /// The sites whose agents may serve the class.
    pub residency: Residency,
    /// The queue whose members alone may serve the class, or `None` if everyone may. The active
    /// routing configuration decides who they are.
    pub members_of: Option<QueueId>,
}

impl ClassKey {
    /// Returns the class key for a queue and channel at the given overflow step.
    pub fn for_queue(queue: &QueueId, rules: &QueueConfig, channel: &ChannelId, step: u8) -> Self {
        Self {
            requires: rules.requirements_at(step.into()).to_vec(),
            channel: channel.clone(),
            strategy: rules.strategy,
            weights: rules.weights,
            compares: rules.ranking_requirements(),
            members_of: rules.staff.is_restricted().then(|| queue.clone()),
            residency: Residency::default(),
        }
    }

    /// Returns the class key for a queue that no retained routing configuration defines. It has no
    /// members.
    pub fn without_rules(queue: &QueueId, channel: &ChannelId) -> Self {
        Self {
            requires: Vec::new(),
            channel: channel.clone(),
            strategy: Strategy::LongestIdle,
            weights: StrategyWeights::default(),
            compares: Vec::new(),
            members_of: Some(queue.clone()),
            residency: Residency::default(),
        }
    }

    /// Returns this key restricted to the given sites.
    #[must_use]
    pub fn within(self, residency: &Residency) -> Self {
        Self { residency: residency.clone(), ..self }
    }
}

/// The inputs that determine a conversation's routing class, including the routing configuration
/// version and overflow step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct WorkKind {
    pub(crate) queue: QueueId,
    pub(crate) channel: ChannelId,
    pub(crate) config_version: RoutingConfigVersion,
    pub(crate) overflow_steps: u8,
    /// Requirements carried over from an earlier routing configuration, which replace those of the
    /// overflow step.
    pub(crate) carried_requirements: Option<Arc<[Requirement]>>,
    pub(crate) residency: Residency,
}

impl WorkKind {
    pub(crate) fn from_conversation(state: &State, conversation: &Conversation) -> Self {
        // Residency only matters while the conversation is queued.
        let residency = match conversation.phase {
            Phase::Queued(_) => {
                state.residency_at_version(conversation.class_config_version, &conversation.account)
            }
            _ => Residency::ANYWHERE,
        };
        Self {
            queue: conversation.queue.clone(),
            channel: conversation.channel.clone(),
            config_version: conversation.class_config_version,
            overflow_steps: conversation.overflow_steps,
            carried_requirements: conversation.carried_requirements.clone(),
            residency: residency.clone(),
        }
    }
}

/// The waiting conversations that have identical routing requirements, with the agents who are
/// eligible for them.
#[derive(Debug, Clone)]
pub(crate) struct RoutingClass {
    pub(crate) key: ClassKey,
    pub(crate) waiting: BTreeSet<QueueSortKey>,
    /// The waiting conversations grouped by queue and overflow step, so that one queue cannot block
    /// another.
    pub(crate) kinds: BTreeMap<(QueueId, u8), BTreeSet<QueueSortKey>>,
    /// The agents with spare capacity for this class, ignoring outsourcer contract limits.
    pub(crate) available: AvailableAgents,
    /// The signed-in, eligible agents who are not available.
    pub(crate) busy: BTreeSet<AgentId>,
    /// Whether anything has changed since a search last found no match in this class.
    pub(crate) dirty: bool,
    /// The number of agent updates since the class was last needed.
    unused_updates: usize,
}

/// All routing classes (groups of conversations with identical routing requirements) of a cell.
#[derive(Debug, Clone, Default)]
pub(crate) struct RoutingClasses {
    slots: Vec<Option<RoutingClass>>,
    ids: BTreeMap<ClassKey, ClassId>,
    cache: BTreeMap<QueueId, Vec<(WorkKind, ClassId)>>,
    /// The IDs of the classes whose `dirty` flag is set.
    dirty: Vec<ClassId>,
    /// For each queue, the agents whose shift would end before they could finish another of its
    /// conversations. Usually almost empty.
    short_on_time: BTreeMap<QueueId, BTreeSet<AgentId>>,
    /// The sites whose outsourced agents have reached their contract limit.
    at_contract_limit: BTreeSet<SiteId>,
    /// The IDs of the classes that have waiting conversations.
    with_waiting: BTreeSet<ClassId>,
    /// The IDs of the classes that have no waiting conversations and are not worth keeping.
    unused: BTreeSet<ClassId>,
}

impl RoutingClasses {
    pub(crate) fn iter(&self) -> impl Iterator<Item = (ClassId, &RoutingClass)> {
        self.slots.iter().enumerate().filter_map(|(id, slot)| Some((id, slot.as_ref()?)))
    }

    /// Returns the classes that have waiting conversations.
    pub(crate) fn with_waiting(&self) -> impl Iterator<Item = (ClassId, &RoutingClass)> {
        self.with_waiting.iter().filter_map(|id| Some((*id, self.get(*id)?)))
    }

    pub(crate) fn get(&self, id: ClassId) -> Option<&RoutingClass> {
        self.slots.get(id).and_then(Option::as_ref)
    }

    fn get_mut(&mut self, id: ClassId) -> Option<&mut RoutingClass> {
        self.slots.get_mut(id).and_then(Option::as_mut)
    }

    pub(crate) fn cached(&self, kind: &WorkKind) -> Option<ClassId> {
        let work = KindOfWork {
            queue: &kind.queue,
            channel: &kind.channel,
            overflow_steps: kind.overflow_steps,
            residency: &kind.residency,
        };
        self.find(kind.config_version, work, kind.carried_requirements.as_deref())
    }

    /// Returns the cached class for a kind of work under a routing configuration version.
    pub(crate) fn find(
        &self,
        version: RoutingConfigVersion,
        KindOfWork { queue, channel, overflow_steps, residency }: KindOfWork<'_>,
        carried_requirements: Option<&[Requirement]>,
    ) -> Option<ClassId> {
        let mut rows = self.cache.get(queue)?.iter();
        let found = rows.find(|(known, _)| {
            (known.config_version, known.overflow_steps) == (version, overflow_steps)
                && known.channel == *channel
                && known.residency == *residency
                && known.carried_requirements.as_deref() == carried_requirements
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
        let class = RoutingClass {
            key: key.clone(),
            waiting: BTreeSet::new(),
            kinds: BTreeMap::new(),
            available: AvailableAgents::default(),
            busy: BTreeSet::new(),
            dirty: false,
            unused_updates: 0,
        };
        let id = match self.slots.iter().position(Option::is_none) {
            Some(slot) => slot,
            None => {
                self.slots.push(None);
                self.slots.len() - 1
            }
        };
        self.slots[id] = Some(class);
        self.ids.insert(key, id);
        (id, true)
    }

    /// Counts an update of one of a class's agents. Creating a class visits each of the cell's
    /// `agents` once, so an empty class becomes unused after as many updates.
    pub(crate) fn count_update(&mut self, id: ClassId, agents: usize) {
        let Some(class) = self.get_mut(id).filter(|class| class.waiting.is_empty()) else {
            return;
        };
        class.unused_updates += 1;
        if class.unused_updates > agents.max(UNUSED_UPDATES_MIN) {
            self.unused.insert(id);
        }
    }

    /// Records that a class is needed, which postpones dropping it.
    fn mark_used(&mut self, id: ClassId) {
        if let Some(class) = self.get_mut(id) {
            class.unused_updates = 0;
        }
        self.unused.remove(&id);
    }

    /// Removes and returns classes that have no waiting conversations.
    fn remove(&mut self, ids: &BTreeSet<ClassId>) -> Vec<(ClassId, RoutingClass)> {
        let mut removed = Vec::new();
        for id in ids {
            if let Some(class) = self.slots[*id].take() {
                self.ids.remove(&class.key);
                removed.push((*id, class));
            }
        }
        self.dirty.retain(|id| !ids.contains(id));
        self.unused.retain(|id| !ids.contains(id));
        for rows in self.cache.values_mut() {
            rows.retain(|(_, id)| !ids.contains(id));
        }
        self.cache.retain(|_, rows| !rows.is_empty());
        removed
    }

    /// Invalidates the cached classes of these queues, because their rules have changed.
    pub(crate) fn invalidate_queues(&mut self, queues: &BTreeSet<QueueId>) {
        self.cache.retain(|queue, _| !queues.contains(queue));
    }

    /// Invalidates the cached classes of routing configurations that were dropped.
    pub(crate) fn invalidate_dropped_configs(
        &mut self,
        is_known: impl Fn(RoutingConfigVersion) -> bool,
    ) {
        for rows in self.cache.values_mut() {
            rows.retain(|(kind, _)| is_known(kind.config_version));
        }
    }

    fn mark_dirty_if_matchable(&mut self, id: ClassId) {
        let full = &self.at_contract_limit;
        let slot = self.slots.get_mut(id);
        let Some(class) = slot.and_then(Option::as_mut) else {
            return;
        };
        if class.dirty
            || class.waiting.is_empty()
            || class.available.unblocked(full).next().is_none()
        {
            return;
        }
        class.dirty = true;
        self.dirty.push(id);
    }

    pub(crate) fn join(&mut self, id: ClassId, kind: &WorkKind, key: QueueSortKey) {
        if let Some(class) = self.get_mut(id) {
            class.waiting.insert(key);
            let of_kind = class.kinds.entry((kind.queue.clone(), kind.overflow_steps));
            of_kind.or_default().insert(key);
            self.with_waiting.insert(id);
            self.mark_used(id);
            self.mark_dirty_if_matchable(id);
        }
    }

    pub(crate) fn leave(&mut self, id: ClassId, kind: &WorkKind, key: &QueueSortKey) {
        if let Some(class) = self.get_mut(id) {
            class.waiting.remove(key);
            let of_kind = (kind.queue.clone(), kind.overflow_steps);
            if let Some(line) = class.kinds.get_mut(&of_kind) {
                line.remove(key);
                if line.is_empty() {
                    class.kinds.remove(&of_kind);
                }
            }
            if class.waiting.is_empty() {
                self.with_waiting.remove(&id);
            }
        }
    }

    /// Adds an agent to a class, as available if `free` is present and as busy otherwise.
    pub(crate) fn add_agent(&mut self, id: ClassId, agent: &AgentId, free: Option<AvailableAgent>) {
        let Some(class) = self.get_mut(id) else {
            return;
        };
        match free {
            None => drop(class.busy.insert(agent.clone())),
            Some(free) => {
                class.available.insert(free);
                self.mark_dirty_if_matchable(id);
            }
        }
    }

    /// Updates the spare capacity of an available agent in a class.
    pub(crate) fn update_spare_capacity(
        &mut self,
        id: ClassId,
        before: &AvailableAgent,
        now: &AvailableAgent,
    ) {
        if let Some(class) = self.get_mut(id) {
            class.available.update_spare_capacity(before, now);
        }
    }

    /// Removes an agent from a class. `free` must be the value that the agent was added with.
    pub(crate) fn remove_agent(
        &mut self,
        id: ClassId,
        agent: &AgentId,
        free: Option<&AvailableAgent>,
    ) {
        let Some(class) = self.get_mut(id) else {
            return;
        };
        match free {
            None => drop(class.busy.remove(agent)),
            Some(free) => class.available.remove(free),
        }
    }

    /// Returns the ranks of a class's available agents, in offer order for `queue`. Agents whose shift
    /// would end before its conversation come last.
    pub(crate) fn ranked_for<'c>(
        &'c self,
        class: &'c RoutingClass,
        queue: &QueueId,
    ) -> impl Iterator<Item = &'c AgentRank> + Clone + use<'c> {
        let late = self.short_on_time.get(queue);
        let is_late = move |key: &&AgentRank| late.is_some_and(|late| late.contains(&key.agent));
        let free = class.available.in_order(&self.at_contract_limit);
        let last = free.clone().filter(is_late).take(late.map_or(0, BTreeSet::len));
        free.filter(move |key| !is_late(key)).chain(last)
    }

    /// Returns the available agents of a class, in offer order for `queue`.
    pub(crate) fn available_for<'c>(
        &'c self,
        class: &'c RoutingClass,
        queue: &QueueId,
    ) -> impl Iterator<Item = &'c AgentId> + Clone + use<'c> {
        self.ranked_for(class, queue).map(|key| &key.agent)
    }

    /// Returns the available agent of a class with the lowest routing cost for a queue, and that
    /// cost: the configured penalty for serving another cell, in milliseconds of waiting.
    ///
    /// Ties are broken by offer order. `cost_index` is the queue's index in each agent's cost
    /// vector.
    pub(crate) fn cheapest_for<'c>(
        &'c self,
        class: &'c RoutingClass,
        queue: &QueueId,
        cost_index: usize,
        skipped_agents: &[AgentId],
    ) -> Option<(u64, &'c AgentId)> {
        let late = self.short_on_time.get(queue);
        let is_late = |key: &AgentRank| late.is_some_and(|late| late.contains(&key.agent));
        let priced = class.available.grouped_by_costs(&self.at_contract_limit);
        let firsts = priced.filter_map(|(price, keys)| {
            let mut candidates = keys.iter().filter(|key| !skipped_agents.contains(&key.agent));
            let first =
                candidates.clone().find(|key| !is_late(key)).or_else(|| candidates.next())?;
            Some((*price.get(cost_index)?, is_late(first), first))
        });
        let (cost_ms, _, first) = firsts.min()?;
        Some((cost_ms, &first.agent))
    }

    /// Returns the number of available agents in a class.
    pub(crate) fn count_available_in(&self, class: &RoutingClass) -> usize {
        let open = class.available.unblocked(&self.at_contract_limit);
        open.map(|set| set.keys.len()).sum()
    }

    /// Returns the agents who would be available for a class if the limit of their outsourcing
    /// contract had not been reached.
    pub(crate) fn blocked_by_contract<'c>(
        &'c self,
        class: &'c RoutingClass,
    ) -> impl Iterator<Item = &'c AgentId> {
        let kept = class.available.blocked(&self.at_contract_limit);
        kept.flat_map(|set| set.keys.iter().map(|key| &key.agent))
    }

    /// Returns the number of agents in a class who are blocked by the limit of an outsourcing
    /// contract.
    pub(crate) fn count_blocked_by_contract(&self, class: &RoutingClass) -> usize {
        let kept = class.available.blocked(&self.at_contract_limit);
        kept.map(|set| set.keys.len()).sum()
    }

    /// Returns true if an available agent is not blocked by the limit of an outsourcing contract.
    pub(crate) fn is_within_contract(&self, free: &AvailableAgent) -> bool {
        !is_full(&free.contract, &self.at_contract_limit)
    }

    /// Records the queues for which an agent has too little shift time left.
    pub(crate) fn set_short_on_time(&mut self, agent: &AgentId, queues: &[QueueId]) {
        self.short_on_time.retain(|_, late| {
            late.remove(agent);
            !late.is_empty()
        });
        for queue in queues {
            self.short_on_time.entry(queue.clone()).or_default().insert(agent.clone());
        }
    }

    /// Returns the sites whose outsourced agents have reached their contract limit.
    pub(crate) fn full_contracts(&self) -> &BTreeSet<SiteId> {
        &self.at_contract_limit
    }

    /// Records that a site's outsourced agents have reached their contract limit.
    pub(crate) fn contract_filled(&mut self, site: SiteId) {
        self.at_contract_limit.insert(site);
    }

    /// Records that a site's outsourced agents are below their contract limit again, and marks
    /// their classes for matching.
    pub(crate) fn contract_freed(&mut self, site: &SiteId) {
        self.at_contract_limit.remove(site);
        let classes = self.with_waiting();
        let theirs = classes.filter(|(_, class)| class.available.has_outsourcers(site));
        let theirs: Vec<ClassId> = theirs.map(|(id, _)| id).collect();
        for id in theirs {
            self.mark_dirty_if_matchable(id);
        }
    }

    /// Marks a class for matching because its conversations have changed.
    pub(crate) fn mark_dirty(&mut self, id: ClassId) {
        self.mark_dirty_if_matchable(id);
    }

    /// Marks every class for matching.
    pub(crate) fn mark_all_dirty(&mut self) {
        let ids: Vec<ClassId> = self.with_waiting.iter().copied().collect();
        for id in ids {
            self.mark_dirty_if_matchable(id);
        }
    }

    pub(crate) fn dirty(&self) -> &[ClassId] {
        &self.dirty
    }

    /// Clears the `dirty` flag of classes in which a search found no match.
    pub(crate) fn mark_clean(&mut self, ids: &[ClassId]) {
        for id in ids {
            if let Some(class) = self.get_mut(*id) {
                class.dirty = false;
            }
        }
        let slots = &self.slots;
        self.dirty.retain(|id| slots[*id].as_ref().is_some_and(|class| class.dirty));
    }
}

impl State {
    /// Creates the routing class for another cell's request if a local agent could serve it, so
    /// that available agents can be looked up.
    pub(crate) fn ensure_class_for_request(&mut self, criteria: &RemoteAgentCriteria) {
        if criteria.selector == AgentSelector::Any
            && self.has_ready_agent(&criteria.queue, criteria.overflow_steps, &criteria.residency)
        {
            let id = self.class_for(&WorkKind {
                queue: criteria.queue.clone(),
                channel: criteria.channel.clone(),
                config_version: self.meta.config_version,
                carried_requirements: None,
                overflow_steps: criteria.overflow_steps,
                residency: criteria.residency.clone(),
            });
            self.indexes.classes.mark_used(id);
        }
    }

    /// Returns the routing class for a kind of work, creating it on first use.
    pub(crate) fn class_for(&mut self, kind: &WorkKind) -> ClassId {
        if let Some(found) = self.indexes.classes.cached(kind) {
            return found;
        }
        let mut key = match self.queue_config(kind.config_version, &kind.queue) {
            Some(rules) => {
                ClassKey::for_queue(&kind.queue, rules, &kind.channel, kind.overflow_steps)
            }
            None => ClassKey::without_rules(&kind.queue, &kind.channel),
        };
        if let Some(carried_requirements) = &kind.carried_requirements {
            key.requires = carried_requirements.to_vec();
        }
        let (id, is_new) = self.indexes.classes.intern(key.within(&kind.residency));
        self.indexes.classes.cache(kind, id);
        if is_new {
            self.populate_class(id);
        }
        id
    }

    /// Drops all classes that have no waiting conversations.
    pub(crate) fn drop_empty_classes(&mut self) {
        let empty = self.indexes.classes.iter().filter(|(_, class)| class.waiting.is_empty());
        let empty: BTreeSet<ClassId> = empty.map(|(id, _)| id).collect();
        self.drop_classes(&empty);
    }

    /// Drops the classes that have been empty for too many agent updates.
    pub(crate) fn drop_unused_classes(&mut self) {
        if !self.indexes.classes.unused.is_empty() {
            let unused = std::mem::take(&mut self.indexes.classes.unused);
            self.drop_classes(&unused);
        }
    }

    fn drop_classes(&mut self, ids: &BTreeSet<ClassId>) {
        for (id, class) in self.indexes.classes.remove(ids) {
            let available = class.available.sets().flat_map(|(_, group)| &group.keys);
            for name in available.map(|rank| &rank.agent).chain(&class.busy) {
                if let Some(index) = self.indexes.agents.get_mut(name) {
                    index.class_memberships.remove(&id);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::UNUSED_UPDATES_MIN;
    use crate::testing::*;

    #[test]
    fn unused_class_is_dropped_and_created_again() {
        let mut acd = TestAcd::new();
        acd.log_in("ana");
        acd.open_and_accept("max");
        assert_eq!(acd.class_availability(&agent("ana")), [true]);
        let mut state = acd.state().clone();
        for _ in 0..=UNUSED_UPDATES_MIN {
            state.reindex_agent(&agent("ana"));
        }
        acd.cell = crate::Cell::from_state(state);
        acd.log_in("ben");
        assert_eq!(acd.state().indexes.classes.iter().count(), 0);
        assert!(acd.class_availability(&agent("ana")).is_empty());

        let id = acd.open("zoe");
        assert!(acd.offered_to(id).is_some());
        assert_eq!(acd.class_availability(&agent("ana")), [true]);
    }
}
