//! An index of the number of agents on duty for each queue, by site and overflow step.
//!
//! The counts are updated in the same step as the agent records, and query time does not grow with
//! the number of agents. See `routing_classes` for which agents have free capacity.

use std::collections::{BTreeMap, BTreeSet};

use super::agent::Agent;
use super::capacity::may_serve;
use super::state::State;
use types::ids::{AgentId, QueueId, SiteId};
use types::routing_config::Residency;

/// The work whose staffing is queried: a queue, the number of overflow steps that relax its
/// requirements, and the sites that may serve it.
type StaffingQuery<'w> = (&'w QueueId, u8, &'w Residency);

/// The degree to which an agent is available for more work.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) enum DutyLevel {
    /// The agent is signed out, unresponsive for too long, or off shift.
    #[default]
    Absent,
    /// The agent is on duty.
    Present,
    /// The agent is on duty and accepts work, now or after their current work.
    Ready,
}

/// One agent's contribution to the staffing index.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct StaffingEntry {
    duty_level: DutyLevel,
    /// The agent's site, or `None` before it is first computed.
    site: Option<SiteId>,
    /// The queues and overflow steps that the agent is eligible for.
    serves: Vec<(QueueId, u8)>,
    /// The value of the `StaffingIndex`'s configuration change counter when `serves` was computed,
    /// used to detect that it is stale.
    computed_at: Option<u64>,
    /// The queues for which the agent had too little shift time left when `serves` was computed.
    no_time_queues: Vec<QueueId>,
}

/// The number of agents on duty for each queue.
#[derive(Debug, Clone, Default)]
pub(crate) struct StaffingIndex {
    /// The number of present and ready agents, keyed by queue and then by overflow step and site.
    /// Zero counts are omitted.
    counts: BTreeMap<QueueId, BTreeMap<(u8, SiteId), StaffingCount>>,
    /// A counter that increases whenever the routing configuration or agent profiles change.
    generation: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct StaffingCount {
    present: usize,
    ready: usize,
}

/// Compares only the agent counts, not the configuration change counter (`generation`).
impl PartialEq for StaffingIndex {
    fn eq(&self, other: &Self) -> bool {
        self.counts == other.counts
    }
}

impl DutyLevel {
    fn from_agent(agent: &Agent) -> Self {
        match (agent.is_present(), agent.takes_work()) {
            (_, true) => Self::Ready,
            (true, false) => Self::Present,
            (false, false) => Self::Absent,
        }
    }
}

impl StaffingIndex {
    /// Records that the routing configuration or agent profiles changed, so that every agent is
    /// recounted.
    pub(crate) fn config_changed(&mut self) {
        self.generation += 1;
    }

    /// Returns a counter that changes whenever the routing configuration or agent profiles do.
    pub(crate) fn generation(&self) -> u64 {
        self.generation
    }

    pub(crate) fn insert(&mut self, entry: &StaffingEntry) {
        for (queue, step, site) in entry.keys() {
            if !self.counts.contains_key(queue) {
                self.counts.insert(queue.clone(), BTreeMap::new());
            }
            if let Some(of_queue) = self.counts.get_mut(queue) {
                let count = of_queue.entry((step, site.clone())).or_default();
                count.present += 1;
                count.ready += usize::from(entry.duty_level == DutyLevel::Ready);
            }
        }
    }

    pub(crate) fn remove(&mut self, entry: &StaffingEntry) {
        for (queue, step, site) in entry.keys() {
            let Some(of_queue) = self.counts.get_mut(queue) else {
                continue;
            };
            let key = (step, site.clone());
            if let Some(count) = of_queue.get_mut(&key) {
                count.present = count.present.saturating_sub(1);
                let served = usize::from(entry.duty_level == DutyLevel::Ready);
                count.ready = count.ready.saturating_sub(served);
                if count.present == 0 {
                    of_queue.remove(&key);
                }
            }
            if of_queue.is_empty() {
                self.counts.remove(queue);
            }
        }
    }

    fn count(&self, (queue, step, residency): StaffingQuery<'_>, duty_level: DutyLevel) -> usize {
        let of_queue = self.counts.get(queue).into_iter().flatten();
        let counts = of_queue.filter(|((of, site), _)| *of == step && residency.allows(site));
        let counts = counts.map(|(_, count)| match duty_level {
            DutyLevel::Ready => count.ready,
            DutyLevel::Absent | DutyLevel::Present => count.present,
        });
        counts.sum()
    }
}

impl StaffingEntry {
    /// Returns each queue, overflow step and site under which the agent is counted.
    fn keys(&self) -> impl Iterator<Item = (&QueueId, u8, &SiteId)> {
        let site = self.site.iter().filter(|_| self.duty_level != DutyLevel::Absent);
        site.flat_map(|site| {
            let serves = self.serves.iter();
            serves.map(move |(queue, step)| (queue, *step, site))
        })
    }

    fn is_in(&self, (queue, step, residency): StaffingQuery<'_>, duty_level: DutyLevel) -> bool {
        let mut keys = self.keys();
        self.duty_level >= duty_level
            && keys.any(|(of, at, site)| (of, at) == (queue, step) && residency.allows(site))
    }
}

impl State {
    /// Returns true if an agent at an allowed site is on duty and eligible for a queue at any
    /// overflow step.
    pub(crate) fn is_staffed(&self, queue: &QueueId, residency: &Residency) -> bool {
        self.has_agent_on_duty((queue, u8::MAX, residency), DutyLevel::Present, &[])
    }

    /// Returns the fewest overflow steps at which a local agent at an allowed site is signed in and
    /// eligible for a queue, or `None` if there is no such agent at any step.
    pub fn staffed_from(&self, queue: &QueueId, residency: &Residency) -> Option<u8> {
        self.first_staffed_step(queue, residency, DutyLevel::Present)
    }

    /// Like `staffed_from`, but counts only ready agents, even if busy, so that conversations do
    /// not wait for agents on a break.
    pub fn served_from(&self, queue: &QueueId, residency: &Residency) -> Option<u8> {
        self.first_staffed_step(queue, residency, DutyLevel::Ready)
    }

    fn first_staffed_step(
        &self,
        queue: &QueueId,
        residency: &Residency,
        duty_level: DutyLevel,
    ) -> Option<u8> {
        let rules = self.routing_config()?.queues.get(queue)?;
        let mut steps = 0..=last_step(rules.overflow.len());
        steps.find(|step| self.indexes.staffing.count((queue, *step, residency), duty_level) > 0)
    }

    /// Returns true if any agent other than those in `except` is eligible for the work and has at
    /// least the given duty level.
    pub(crate) fn has_agent_on_duty(
        &self,
        (queue, step, residency): StaffingQuery<'_>,
        duty_level: DutyLevel,
        except: &[AgentId],
    ) -> bool {
        let rules = self.routing_config().and_then(|config| config.queues.get(queue));
        let Some(rules) = rules else { return false };
        let work = (queue, step.min(last_step(rules.overflow.len())), residency);
        let count = self.indexes.staffing.count(work, duty_level);
        if count == 0 || count > except.len() {
            return count > 0;
        }
        let except: BTreeSet<&AgentId> = except.iter().collect();
        let left_out = except.into_iter().filter(|name| {
            let index = self.indexes.agents.get(*name);
            index.is_some_and(|index| index.staffing_entry.is_in(work, duty_level))
        });
        count > left_out.count()
    }

    /// Updates an agent's contribution to the index from their current record.
    pub(crate) fn update_staffing(&mut self, agent: &Agent, entry: &mut StaffingEntry) {
        let (duty_level, generation) =
            (DutyLevel::from_agent(agent), self.indexes.staffing.generation);
        let is_known = duty_level == DutyLevel::Absent
            || (entry.computed_at == Some(generation)
                && entry.no_time_queues == agent.no_time_queues);
        if duty_level == entry.duty_level && is_known {
            return;
        }
        self.indexes.staffing.remove(entry);
        entry.duty_level = duty_level;
        if !is_known {
            entry.site = Some(agent.profile.site.clone());
            entry.serves = self.eligible_work(agent);
            entry.computed_at = Some(generation);
            entry.no_time_queues.clone_from(&agent.no_time_queues);
        }
        self.indexes.staffing.insert(entry);
    }

    /// Returns every queue and overflow step that an agent is eligible for under the active routing
    /// configuration.
    fn eligible_work(&self, agent: &Agent) -> Vec<(QueueId, u8)> {
        let queues = self.routing_config().into_iter().flat_map(|config| &config.queues);
        let served = queues.flat_map(|(queue, rules)| {
            let steps = 0..=last_step(rules.overflow.len());
            let served = steps
                .filter(move |step| may_serve(agent, queue, rules.requirements_at((*step).into())));
            served.map(move |step| (queue.clone(), step))
        });
        served.collect()
    }
}

fn last_step(steps: usize) -> u8 {
    u8::try_from(steps).unwrap_or(u8::MAX)
}
