//! Applies a new routing configuration: creates, updates and retires queue and agent records, and
//! keeps or aliases older versions.
//!
//! This never fails, and it never deletes a record that has live work. Moving waiting conversations
//! and other references off an old version takes several entries and is driven by `apply`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use types::ids::{AccountId, AgentId, ConversationId, LogIndex, QueueId, RoutingConfigVersion};
use types::routing_config::{Residency, RoutingConfig, VersionedRoutingConfig};

use crate::agent::Agent;
use crate::state::State;
use crate::state::indexes::{ConversationEntries, Gauges};
use crate::state::queue_stats::QueueRecord;

impl State {
    pub(super) fn adopt_routing_config(&mut self, adopted: &VersionedRoutingConfig) {
        self.dequeue_remote_requests(|_| true);
        let bounds = self.retained_residencies(&adopted.config);
        let revived = self.restored_queues(&adopted.config);
        let moved = self.unindex_waiting(&revived);
        let previous = self.routing_config().cloned();
        self.routing_configs.insert(adopted.version, adopted.config.clone());
        self.meta.config_version = adopted.version;
        if !bounds.is_empty() {
            self.meta.retained_residency.insert(adopted.version, bounds);
        }
        self.adopt_queues(&adopted.config);
        self.reindex_waiting(&revived, &moved);
        self.adopt_agents(previous.as_deref(), adopted);
        self.drop_unused_configs();
        self.drop_superseded_agents();
        let (configs, aliases) = (&self.routing_configs, &self.meta.aliases);
        let is_known = |version| configs.contains_key(&version) || aliases.contains_key(&version);
        self.indexes.classes.invalidate_dropped_configs(is_known);
        self.drop_empty_classes();
        self.indexes.staffing.config_changed();
        let names: Vec<AgentId> = self.agents.keys().cloned().collect();
        for name in names {
            self.reclassify_agent(&name);
        }
        self.refresh_contracts();
        self.indexes.classes.mark_all_dirty();
    }

    /// Removes the agents from the retained versions that are no longer active. Conversations read
    /// only their rules from such a version, and the agents are nearly all of its size.
    fn drop_superseded_agents(&mut self) {
        for (version, config) in &mut self.routing_configs {
            if *version != self.meta.config_version && !config.agents.is_empty() {
                Arc::make_mut(config).agents.clear();
            }
        }
    }

    /// Returns the residency restrictions of channel accounts that the new configuration omits but
    /// that still have open conversations.
    fn retained_residencies(&self, config: &RoutingConfig) -> BTreeMap<AccountId, Residency> {
        let accounts =
            self.routing_config().into_iter().flat_map(|config| &config.channel_accounts);
        let named = accounts.map(|(account, found)| (account, &found.residency));
        let kept = self.meta.retained_residency.get(&self.meta.config_version);
        let bounds = named.chain(kept.into_iter().flatten());
        let lost = bounds.filter(|(account, residency)| {
            !residency.is_anywhere() && !config.channel_accounts.contains_key(*account)
        });
        let mut lost: BTreeMap<AccountId, Residency> =
            lost.map(|(account, residency)| (account.clone(), residency.clone())).collect();
        if !lost.is_empty() {
            let alive = self.indexes.pinned.iter();
            let alive = alive.filter_map(|(_, index)| self.conversations.get(index));
            let busy: BTreeSet<&AccountId> = alive.map(|found| &found.account).collect();
            lost.retain(|account, _| busy.contains(account));
        }
        lost
    }

    /// Returns the previously removed queues that the new configuration defines again. Their
    /// conversations switch to the new rules if they use a configuration version without the queue.
    fn restored_queues(&self, config: &RoutingConfig) -> BTreeSet<QueueId> {
        let retired = self.queues.values().filter(|record| record.retired);
        let back = retired.filter(|record| config.queues.contains_key(&record.name));
        back.map(|record| record.name.clone()).collect()
    }

    /// Removes the conversations waiting in these queues from all indexes. This must run while the
    /// old rules are still readable.
    fn unindex_waiting(&mut self, queues: &BTreeSet<QueueId>) -> Vec<LogIndex> {
        let lines = queues.iter().filter_map(|queue| self.indexes.queues.get(queue));
        let waiting: Vec<LogIndex> =
            lines.flat_map(|index| index.waiting.iter().map(|key| key.index)).collect();
        for index in &waiting {
            let found = self.conversations.get(index);
            if let Some(spot) =
                found.map(|found| ConversationEntries::from_conversation(self, found))
            {
                self.reindex_conversation(Some(spot), None);
            }
        }
        waiting
    }

    /// Reindexes the waiting conversations under the new rules, and recomputes the deadlines of all
    /// live conversations in these queues.
    fn reindex_waiting(&mut self, queues: &BTreeSet<QueueId>, waiting: &[LogIndex]) {
        if queues.is_empty() {
            return;
        }
        self.indexes.classes.invalidate_queues(queues);
        for index in waiting {
            let found = self.conversations.get(index);
            if let Some(spot) =
                found.map(|found| ConversationEntries::from_conversation(self, found))
            {
                self.reindex_conversation(None, Some(spot));
            }
        }
        let alive = self.indexes.pinned.iter().map(|(_, index)| *index);
        let affected = alive.filter(|index| {
            let found = self.conversations.get(index);
            found.is_some_and(|found| queues.contains(&found.queue))
        });
        for index in affected.collect::<Vec<_>>() {
            self.refresh_deadline(index);
        }
    }

    fn adopt_queues(&mut self, config: &RoutingConfig) {
        let queues = Arc::make_mut(&mut self.queues);
        for (name, content) in &config.queues {
            match queues.get_mut(name) {
                Some(record) => {
                    let record = Arc::make_mut(record);
                    record.retired = false;
                    // Overflow steps are specific to one configuration. The leader decides which
                    // steps of the new one apply.
                    record.overflow_steps = 0;
                    record.config = Arc::new(content.clone());
                }
                None => drop(queues.insert(name.clone(), Arc::new(new_queue(name, content)))),
            }
        }
        let derived = &self.indexes.queues;
        queues.retain(|name, record| {
            if config.queues.contains_key(name) {
                return true;
            }
            Arc::make_mut(record).retired = true;
            let live = |gauges: &Gauges| *gauges != Gauges::default();
            let busy = derived.get(name).is_some_and(|index| index.gauges.values().any(live));
            busy || !record.totals.is_empty() || record.paused_by().is_some()
        });
    }

    fn adopt_agents(&mut self, previous: Option<&RoutingConfig>, adopted: &VersionedRoutingConfig) {
        let config = &*adopted.config;
        let agents = Arc::make_mut(&mut self.agents);
        for (name, profile) in &config.agents {
            match agents.get_mut(name) {
                Some(record) => {
                    let record = Arc::make_mut(record);
                    record.retired = false;
                    let kept = record.assignment_override.take();
                    let mut kept = kept.filter(|moved| moved.survives(name, previous, config));
                    if let Some(moved) = &mut kept {
                        moved.config_version = adopted.version;
                    }
                    record.assignment_override = kept;
                    let profile = record.profile_from(profile);
                    if *record.profile != *profile {
                        record.profile = Arc::new(profile.into_owned());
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
            if config.agents.contains_key(name) {
                continue;
            }
            let index = self.indexes.agents.get(name);
            let busy = index.is_some_and(|index| !index.is_idle());
            if busy || record.session.is_some() || !record.wrap_ups.is_empty() {
                Arc::make_mut(record).retired = true;
            } else {
                gone.push(name.clone());
            }
        }
        for name in gone {
            let record = Arc::make_mut(&mut self.agents).remove(&name);
            if let Some(at) = record.and_then(|record| record.deadline) {
                self.indexes.agent_deadlines.remove(&(at, name.clone()));
            }
            self.reindex_agent(&name);
        }
    }

    /// Drops routing configuration versions that are no longer referenced.
    pub(crate) fn drop_unused_configs(&mut self) {
        let derived = &self.indexes;
        let is_referenced = |version: &RoutingConfigVersion| {
            let all = (*version, LogIndex(0))..=(*version, LogIndex(u64::MAX));
            derived.pinned.range(all.clone()).next().is_some()
                || derived.by_class_config.range(all).next().is_some()
        };
        self.meta.aliases.retain(|from, _| is_referenced(from));
        let aliases = &self.meta.aliases;
        let active_version = self.meta.config_version;
        self.routing_configs.retain(|version, _| {
            *version == active_version
                || is_referenced(version)
                || aliases.values().any(|to| to == version)
        });
        let configs = &self.routing_configs;
        let bounds = &mut self.meta.retained_residency;
        bounds.retain(|version, _| configs.contains_key(version));
    }

    pub(super) fn repin(
        &mut self,
        conversations: &[ConversationId],
        version: RoutingConfigVersion,
    ) {
        for id in conversations {
            self.update_conversation(id.index, |record| record.pinned = version);
        }
    }
}

fn new_queue(name: &QueueId, queue_config: &types::routing_config::QueueConfig) -> QueueRecord {
    QueueRecord {
        name: name.clone(),
        config: Arc::new(queue_config.clone()),
        retired: false,
        totals: BTreeMap::new(),
        recent: Vec::new(),
        window: VecDeque::new(),
        spike_since: None,
        supervisor_override: None,
        parked_from: None,
        overflow_steps: 0,
        requests: Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::*;

    #[test]
    fn superseded_configuration_keeps_its_rules_without_its_agents() {
        let mut acd = TestAcd::new();
        acd.log_in("ana");
        acd.open_and_accept("max");
        acd.activate_config(2, test_config());
        let superseded = acd.state().routing_config_at(RoutingConfigVersion(1)).unwrap();
        assert_eq!((superseded.queues.len(), superseded.agents.len()), (2, 0));
        assert_eq!(acd.state().routing_config().unwrap().agents.len(), 3);
    }
}
