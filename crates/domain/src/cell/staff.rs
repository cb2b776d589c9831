//! An index of the number of agents on duty for each queue, by site and overflow step.
//!
//! The counts are updated in the same step as the agent records, and query time does not grow with
//! the number of agents. See `routing_classes` for which agents have free capacity.

use std::collections::{BTreeMap, BTreeSet};

use super::agent::Agent;
use super::capacity::may_serve;
use super::state::State;
use crate::ids::{AgentId, QueueId, SiteId};
use crate::plan::Residency;

/// A queue, a number of overflow steps and a residency restriction.
type Work<'w> = (&'w QueueId, u8, &'w Residency);

/// The degree to which an agent is available for more work.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) enum There {
    /// The agent is signed out, lost or off shift.
    #[default]
    No,
    /// The agent is on duty.
    Present,
    /// The agent is on duty and accepts work, now or after their current work.
    Serves,
}

/// One agent's contribution to the staffing index.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Counted {
    there: There,
    /// The agent's site, or `None` before it is first computed.
    site: Option<SiteId>,
    /// The queues and overflow steps that the agent is eligible for.
    serves: Vec<(QueueId, u8)>,
    /// The generation of the `StaffingIndex` at which `serves` was computed.
    known: Option<u64>,
    /// The queues for which the agent had too little shift time left when `serves` was computed.
    too_long: Vec<QueueId>,
}

/// The number of agents on duty for each queue.
#[derive(Debug, Clone, Default)]
pub(crate) struct Staff {
    /// The number of present and ready agents, keyed by queue and then by overflow step and site.
    /// Zero counts are omitted.
    counts: BTreeMap<QueueId, BTreeMap<(u8, SiteId), Count>>,
    /// A counter that increases whenever the routing configuration or agent profiles change.
    state: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct Count {
    present: usize,
    serves: usize,
}

/// Compares only the counts, not the generation.
impl PartialEq for Staff {
    fn eq(&self, other: &Self) -> bool {
        self.counts == other.counts
    }
}

impl There {
    fn of(agent: &Agent) -> Self {
        match (agent.is_present(), agent.takes_work()) {
            (_, true) => Self::Serves,
            (true, false) => Self::Present,
            (false, false) => Self::No,
        }
    }
}

impl Staff {
    /// Records that the routing configuration or agent profiles changed, so that every agent is
    /// recounted.
    pub(crate) fn plan_changed(&mut self) {
        self.state += 1;
    }

    /// Returns a counter that changes whenever the routing configuration or agent profiles do.
    pub(crate) fn state(&self) -> u64 {
        self.state
    }

    pub(crate) fn put_in(&mut self, counted: &Counted) {
        for (queue, step, site) in counted.places() {
            if !self.counts.contains_key(queue) {
                self.counts.insert(queue.clone(), BTreeMap::new());
            }
            if let Some(of_queue) = self.counts.get_mut(queue) {
                let count = of_queue.entry((step, site.clone())).or_default();
                count.present += 1;
                count.serves += usize::from(counted.there == There::Serves);
            }
        }
    }

    pub(crate) fn take_out(&mut self, counted: &Counted) {
        for (queue, step, site) in counted.places() {
            let Some(of_queue) = self.counts.get_mut(queue) else {
                continue;
            };
            let place = (step, site.clone());
            if let Some(count) = of_queue.get_mut(&place) {
                count.present = count.present.saturating_sub(1);
                let served = usize::from(counted.there == There::Serves);
                count.serves = count.serves.saturating_sub(served);
                if count.present == 0 {
                    of_queue.remove(&place);
                }
            }
            if of_queue.is_empty() {
                self.counts.remove(queue);
            }
        }
    }

    fn count(&self, (queue, step, residency): Work<'_>, there: There) -> usize {
        let of_queue = self.counts.get(queue).into_iter().flatten();
        let counts = of_queue.filter(|((of, site), _)| *of == step && residency.allows(site));
        let counts = counts.map(|(_, count)| match there {
            There::Serves => count.serves,
            There::No | There::Present => count.present,
        });
        counts.sum()
    }
}

impl Counted {
    /// Returns each queue, overflow step and site under which the agent is counted.
    fn places(&self) -> impl Iterator<Item = (&QueueId, u8, &SiteId)> {
        let site = self.site.iter().filter(|_| self.there != There::No);
        site.flat_map(|site| {
            let serves = self.serves.iter();
            serves.map(move |(queue, step)| (queue, *step, site))
        })
    }

    fn is_in(&self, (queue, step, residency): Work<'_>, there: There) -> bool {
        let mut places = self.places();
        self.there >= there
            && places.any(|(of, at, site)| (of, at) == (queue, step) && residency.allows(site))
    }
}

impl State {
    /// Returns true if an agent at an allowed site is on duty and eligible for a queue at any
    /// overflow step.
    pub(crate) fn is_staffed(&self, queue: &QueueId, residency: &Residency) -> bool {
        self.is_anybody_there((queue, u8::MAX, residency), There::Present, &[])
    }

    /// Returns the fewest overflow steps at which a local agent at an allowed site is signed in and
    /// eligible for a queue, or `None` if there is no such agent at any step.
    pub fn staffed_from(&self, queue: &QueueId, residency: &Residency) -> Option<u8> {
        self.found_from(queue, residency, There::Present)
    }

    /// Like `staffed_from`, but counts only ready agents, even if busy, so that conversations do
    /// not wait for agents on a break.
    pub fn served_from(&self, queue: &QueueId, residency: &Residency) -> Option<u8> {
        self.found_from(queue, residency, There::Serves)
    }

    fn found_from(&self, queue: &QueueId, residency: &Residency, there: There) -> Option<u8> {
        let rules = self.plan()?.queues.get(queue)?;
        let mut steps = 0..=last_step(rules.widen.len());
        steps.find(|step| self.derived.staff.count((queue, *step, residency), there) > 0)
    }

    /// Returns true if any agent other than those in `except` is eligible for the work and has at
    /// least the given duty level.
    pub(crate) fn is_anybody_there(
        &self,
        (queue, step, residency): Work<'_>,
        there: There,
        but: &[AgentId],
    ) -> bool {
        let rules = self.plan().and_then(|plan| plan.queues.get(queue));
        let Some(rules) = rules else { return false };
        let work = (queue, step.min(last_step(rules.widen.len())), residency);
        let count = self.derived.staff.count(work, there);
        if count == 0 || count > but.len() {
            return count > 0;
        }
        let but: BTreeSet<&AgentId> = but.iter().collect();
        let left_out = but.into_iter().filter(|name| {
            let index = self.derived.agents.get(*name);
            index.is_some_and(|index| index.counted.is_in(work, there))
        });
        count > left_out.count()
    }

    /// Updates an agent's contribution to the index from their current record.
    pub(crate) fn recount(&mut self, agent: &Agent, counted: &mut Counted) {
        let (there, state) = (There::of(agent), self.derived.staff.state);
        let is_known = there == There::No
            || (counted.known == Some(state) && counted.too_long == agent.too_long);
        if there == counted.there && is_known {
            return;
        }
        self.derived.staff.take_out(counted);
        counted.there = there;
        if !is_known {
            counted.site = Some(agent.profile.site.clone());
            counted.serves = self.served_by(agent);
            counted.known = Some(state);
            counted.too_long.clone_from(&agent.too_long);
        }
        self.derived.staff.put_in(counted);
    }

    /// Returns every queue and overflow step that an agent is eligible for under the active routing
    /// configuration.
    fn served_by(&self, agent: &Agent) -> Vec<(QueueId, u8)> {
        let queues = self.plan().into_iter().flat_map(|plan| &plan.queues);
        let served = queues.flat_map(|(queue, rules)| {
            let steps = 0..=last_step(rules.widen.len());
            let served = steps
                .filter(move |step| may_serve(agent, queue, rules.requires_at((*step).into())));
            served.map(move |step| (queue.clone(), step))
        });
        served.collect()
    }
}

fn last_step(steps: usize) -> u8 {
    u8::try_from(steps).unwrap_or(u8::MAX)
}
