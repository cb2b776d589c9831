//! Applies changes to agent records, and the effects of a new leader.
//!
//! Invariant: an agent's availability in every routing class is updated in the same step as their
//! record.

use std::sync::Arc;

use mutants::mutant;
use types::ids::{AgentId, ChannelId, LogIndex, QueueId};

use crate::agent::capacity::{LoadRatio, is_eligible};
use crate::agent::{Agent, Turn};
use crate::command::LeaseState;
use crate::conversation::Phase;
use crate::state::State;
use crate::state::meta::{EXTENSIONS_MAX, TimerExtension};

impl State {
    pub(super) fn set_agent(&mut self, agent: &Arc<Agent>) {
        let name = &agent.name;
        // Only a new routing configuration creates or retires agent records.
        let Some(before) = self.agents.get(name) else {
            return;
        };
        let mut record = Agent::clone(agent);
        record.profile = before.profile.clone();
        record.retired = before.retired;
        record.requests.clone_from(&before.requests);
        record.deadline = before.deadline;
        record.worked_ms = before.worked_ms;
        let lease_changed = before.lease != record.lease;
        // If this entry has activated a routing configuration, that decided the override's fate.
        let active_version = self.meta.config_version;
        record.assignment_override = record
            .assignment_override
            .take()
            .and_then(|moved| {
                if moved.config_version == active_version {
                    Some(moved)
                } else {
                    before.assignment_override.clone()
                }
            })
            .filter(|moved| moved.config_version == active_version);
        let assignment_changed = record.assignment_override != before.assignment_override
            || record.earned_skills().ne(before.earned_skills());
        if assignment_changed
            && let Some(config) = self.routing_config()
            && let Some(configured) = config.agents.get(name)
        {
            record.profile = Arc::new(record.profile_from(configured).into_owned());
        }
        self.update_wrap_up_load(&mut record);
        Arc::make_mut(&mut self.agents).insert(name.clone(), Arc::new(record));
        self.reindex_agent(name);
        if assignment_changed {
            // The agent's rank may be unchanged, but their routing cost may now be low enough for
            // conversations that were skipped before.
            self.indexes.classes.mark_all_dirty();
        }
        self.refresh_agent_deadline(name);
        if lease_changed {
            let owned: Vec<LogIndex> = self
                .indexes
                .agents
                .get(name)
                .map(|index| index.conversations.iter().copied().collect())
                .unwrap_or_default();
            let back = agent.lease == LeaseState::Alive;
            for index in owned {
                // Reset the flag so that the queue's policy applies again if the agent is lost
                // again.
                if back
                    && let Some(found) = self.conversations.get_mut(&index)
                    && let Phase::Active(active) = &mut found.phase
                {
                    active.lost_handled = false;
                }
                self.refresh_deadline(index);
            }
        }
    }

    /// Replaces the stored record's detached wrap-ups with those of `record` in the agent's load,
    /// and adds the duration of those that ended to the agent's handle time.
    fn update_wrap_up_load(&mut self, record: &mut Agent) {
        let before = self.agents.get(&record.name);
        let Some(before) = before.filter(|before| before.wrap_ups != record.wrap_ups) else {
            return;
        };
        let index = self.indexes.agents.entry(record.name.clone()).or_default();
        for old in &before.wrap_ups {
            index.load.free(&old.channel, old.units, false);
            let mut remaining = record.wrap_ups.iter();
            if !old.synthetic && remaining.all(|new| new.conversation != old.conversation) {
                let ms = self.meta.now.since_ms(old.since);
                record.worked_ms = record.worked_ms.saturating_add(ms);
            }
        }
        for new in &record.wrap_ups {
            index.load.take(&new.channel, new.units, false);
        }
    }

    /// Records that the current entry offers work to a local agent, and updates their login ramp-up
    /// (the spacing of offers after sign-in).
    ///
    /// Call this before reserving the capacity units. The agent's rank is updated when they are
    /// reserved.
    pub(super) fn record_agent_offered(
        &mut self,
        name: &AgentId,
        queue: &QueueId,
        channel: Option<&ChannelId>,
    ) {
        let now = self.meta.now;
        let turn = Turn { index: self.meta.applied, at: now };
        // Interruptible work must not delay the next chat, so it leaves the ramp-up alone.
        if channel.is_some_and(|channel| self.channel(channel).interruptible) {
            if let Some(agent) = self.agent_mut(name) {
                agent.last_offer = turn;
            }
            return;
        }
        let ramps = self.agents.get(name).is_some_and(|agent| agent.ramp.is_some());
        let cost = channel.map_or(0, |channel| self.channel(channel).cost);
        let ramp_ms = self.routing_config().map_or(0, |config| config.policy.login_ramp_up_ms);
        let keeps_ramping =
            ramps && ramp_ms > 0 && !self.has_reached_average_load(name, queue, cost);
        if let Some(agent) = self.agent_mut(name) {
            agent.last_offer = turn;
            agent.ramp = keeps_ramping.then(|| now.plus_ms(ramp_ms));
        }
        if ramps {
            self.refresh_agent_deadline(name);
        }
    }

    /// Returns true if the agent, with `units` more in use, is at least as loaded as the average of
    /// the other agents who serve the queue.
    fn has_reached_average_load(&self, name: &AgentId, queue: &QueueId, units: u32) -> bool {
        let rules = self.queue_config(self.meta.config_version, queue);
        let requires = rules.map_or(&[][..], |rules| &rules.requires);
        let mut all = LoadRatio { used: 0, capacity: 0 };
        let mut own = LoadRatio::NONE;
        for agent in self.agents.values() {
            let used = self.load_of(&agent.name).used;
            let capacity = agent.profile.capacity;
            if agent.name == *name {
                own = LoadRatio { used: used.saturating_add(units), capacity };
            } else if agent.is_reachable()
                && agent.wants_work()
                && is_eligible(agent, requires)
                && self.is_member(&agent.name, queue)
            {
                all.used = all.used.saturating_add(used);
                all.capacity = all.capacity.saturating_add(capacity);
            }
        }
        all.capacity == 0 || own >= all
    }

    pub(super) fn leader_started(
        &mut self,
        series: u32,
        full: bool,
        without_leader_ms: u64,
        moved_ms: u64,
    ) {
        self.meta.now = self.meta.now.plus_ms(moved_ms);
        let now = self.meta.now;
        let leader = &mut self.meta.leader;
        leader.starts += 1;
        leader.started_at = now;
        leader.series = series;
        if mutant!(LeaderRenewsNothing) {
            return;
        }
        if full {
            leader.full_since = now;
            leader.extensions.clear();
            return;
        }
        // The amount by which cell time jumped forward also counts as time without a leader.
        leader
            .extensions
            .push(TimerExtension { at: now, ms: without_leader_ms.saturating_add(moved_ms) });
        if leader.extensions.len() > EXTENSIONS_MAX {
            let oldest = leader.extensions.remove(0);
            leader.extensions[0].ms = leader.extensions[0].ms.saturating_add(oldest.ms);
        }
    }
}
