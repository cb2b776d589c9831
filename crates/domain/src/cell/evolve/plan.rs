//! Applies a new routing configuration: creates, updates and retires queue and agent records, and
//! keeps or aliases older versions.
//!
//! This never fails, and it never deletes a record that has live work. Moving waiting conversations
//! and other references off an old version takes several entries and is driven by `apply`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use crate::cell::agent::Agent;
use crate::cell::derived::{Gauges, Spot};
use crate::cell::floor::QueueRecord;
use crate::cell::state::State;
use crate::ids::{AccountId, AgentId, ConversationId, LogIndex, PlanVersion, QueueId};
use crate::plan::{FloorPlan, Residency, VersionedPlan};

impl State {
    pub(super) fn adopt(&mut self, plan: &VersionedPlan) {
        self.clear_lines();
        let bounds = self.bounds_kept(&plan.plan);
        let revived = self.revived_by(&plan.plan);
        let moved = self.leave_lines(&revived);
        self.plans.insert(plan.version, plan.plan.clone());
        self.meta.plan = plan.version;
        if !bounds.is_empty() {
            self.meta.bounds.insert(plan.version, bounds);
        }
        self.adopt_queues(&plan.plan);
        self.enter_lines(&revived, &moved);
        self.adopt_agents(&plan.plan);
        self.drop_plans();
        let (plans, aliases) = (&self.plans, &self.meta.aliases);
        let is_known = |plan| plans.contains_key(&plan) || aliases.contains_key(&plan);
        self.derived.classes.forget_plans(is_known);
        let dropped = self.derived.classes.drop_empty();
        self.derived.classes.profiles_changed();
        self.derived.staff.plan_changed();
        for index in self.derived.agents.values_mut() {
            index.stands_in.retain(|class, _| !dropped.contains(class));
        }
        let names: Vec<AgentId> = self.agents.keys().cloned().collect();
        for name in names {
            self.reindex_agent(&name);
        }
        self.note_contracts();
        self.derived.classes.reopen_all();
    }

    /// Returns the residency restrictions of channel accounts that the new configuration omits but
    /// that still have open conversations.
    fn bounds_kept(&self, plan: &FloorPlan) -> BTreeMap<AccountId, Residency> {
        let accounts = self.plan().into_iter().flat_map(|plan| &plan.accounts);
        let named = accounts.map(|(account, found)| (account, &found.residency));
        let kept = self.meta.bounds.get(&self.meta.plan);
        let bounds = named.chain(kept.into_iter().flatten());
        let lost = bounds.filter(|(account, residency)| {
            !residency.is_anywhere() && !plan.accounts.contains_key(*account)
        });
        let mut lost: BTreeMap<AccountId, Residency> = lost
            .map(|(account, residency)| (account.clone(), residency.clone()))
            .collect();
        if !lost.is_empty() {
            let alive = self.derived.pinned.iter();
            let alive = alive.filter_map(|(_, index)| self.conversations.get(index));
            let busy: BTreeSet<&AccountId> = alive.map(|found| &found.account).collect();
            lost.retain(|account, _| busy.contains(account));
        }
        lost
    }

    /// Returns the retired queues that the new configuration restores. Their conversations switch
    /// to the new rules if they are pinned to a version without the queue.
    fn revived_by(&self, plan: &FloorPlan) -> BTreeSet<QueueId> {
        let retired = self.queues.values().filter(|record| record.retired);
        let back = retired.filter(|record| plan.queues.contains_key(&record.name));
        back.map(|record| record.name.clone()).collect()
    }

    /// Removes the conversations waiting in these queues from all indexes. This must run while the
    /// old rules are still readable.
    fn leave_lines(&mut self, queues: &BTreeSet<QueueId>) -> Vec<LogIndex> {
        let lines = queues
            .iter()
            .filter_map(|queue| self.derived.queues.get(queue));
        let waiting: Vec<LogIndex> = lines
            .flat_map(|index| index.line.iter().map(|key| key.index))
            .collect();
        for index in &waiting {
            let found = self.conversations.get(index);
            if let Some(spot) = found.map(|found| Spot::of(self, found)) {
                self.shift(Some(spot), None);
            }
        }
        waiting
    }

    /// Reindexes the waiting conversations under the new rules, and recomputes the deadlines of all
    /// live conversations in these queues.
    fn enter_lines(&mut self, queues: &BTreeSet<QueueId>, waiting: &[LogIndex]) {
        if queues.is_empty() {
            return;
        }
        self.derived.classes.forget(queues);
        for index in waiting {
            let found = self.conversations.get(index);
            if let Some(spot) = found.map(|found| Spot::of(self, found)) {
                self.shift(None, Some(spot));
            }
        }
        let alive = self.derived.pinned.iter().map(|(_, index)| *index);
        let theirs = alive.filter(|index| {
            let found = self.conversations.get(index);
            found.is_some_and(|found| queues.contains(&found.queue))
        });
        for index in theirs.collect::<Vec<_>>() {
            self.refresh_deadline(index);
        }
    }

    fn adopt_queues(&mut self, plan: &FloorPlan) {
        let queues = Arc::make_mut(&mut self.queues);
        for (name, content) in &plan.queues {
            match queues.get_mut(name) {
                Some(record) => {
                    let record = Arc::make_mut(record);
                    record.retired = false;
                    // Overflow steps are specific to one configuration. The leader decides which
                    // steps of the new one apply.
                    record.widened = 0;
                    record.plan = Arc::new(content.clone());
                }
                None => drop(queues.insert(name.clone(), Arc::new(new_queue(name, content)))),
            }
        }
        let derived = &self.derived.queues;
        queues.retain(|name, record| {
            if plan.queues.contains_key(name) {
                return true;
            }
            Arc::make_mut(record).retired = true;
            let live = |gauges: &Gauges| *gauges != Gauges::default();
            let busy = derived
                .get(name)
                .is_some_and(|index| index.gauges.values().any(live));
            busy || !record.totals.is_empty() || record.paused_by().is_some()
        });
    }

    fn adopt_agents(&mut self, plan: &FloorPlan) {
        let agents = Arc::make_mut(&mut self.agents);
        for (name, profile) in &plan.agents {
            match agents.get_mut(name) {
                Some(record) => {
                    let record = Arc::make_mut(record);
                    record.retired = false;
                    record.moved = None;
                    if *record.profile != *profile {
                        record.profile = Arc::new(profile.clone());
                    }
                }
                None => {
                    let record = Agent::new(name.clone(), Arc::new(profile.clone()));
                    agents.insert(name.clone(), Arc::new(record));
                }
            }
        }
        let mut gone = Vec::new();
        for (name, record) in agents.iter_mut() {
            if plan.agents.contains_key(name) {
                continue;
            }
            let index = self.derived.agents.get(name);
            let busy = index.is_some_and(|index| !index.is_idle());
            if busy || record.session.is_some() {
                Arc::make_mut(record).retired = true;
            } else {
                gone.push(name.clone());
            }
        }
        for name in gone {
            let record = Arc::make_mut(&mut self.agents).remove(&name);
            if let Some(at) = record.and_then(|record| record.deadline) {
                self.derived.agent_deadlines.remove(&(at, name.clone()));
            }
            self.reindex_agent(&name);
        }
    }

    /// Drops routing configuration versions that are no longer referenced.
    pub(crate) fn drop_plans(&mut self) {
        let derived = &self.derived;
        let is_named = |version: &PlanVersion| {
            let all = (*version, LogIndex(0))..=(*version, LogIndex(u64::MAX));
            derived.pinned.range(all.clone()).next().is_some()
                || derived.classed.range(all).next().is_some()
        };
        self.meta.aliases.retain(|from, _| is_named(from));
        let aliases = &self.meta.aliases;
        let in_force = self.meta.plan;
        self.plans.retain(|version, _| {
            *version == in_force || is_named(version) || aliases.values().any(|to| to == version)
        });
        let plans = &self.plans;
        let bounds = &mut self.meta.bounds;
        bounds.retain(|version, _| plans.contains_key(version));
    }

    pub(super) fn repin(&mut self, conversations: &[ConversationId], plan: PlanVersion) {
        for id in conversations {
            self.change(id.index, |record| record.pinned = plan);
        }
    }
}

fn new_queue(name: &QueueId, plan: &crate::plan::QueuePlan) -> QueueRecord {
    QueueRecord {
        name: name.clone(),
        plan: Arc::new(plan.clone()),
        retired: false,
        totals: BTreeMap::new(),
        recent: Vec::new(),
        window: VecDeque::new(),
        spike_since: None,
        steered: None,
        aside_from: None,
        widened: 0,
        requests: Vec::new(),
    }
}
