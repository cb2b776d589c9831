//! Queue staffing: how many eligible agents are signed in, broken down by availability.
//!
//! Each agent who is eligible at any overflow step is counted once per queue. Agent availability is
//! computed once and reused for all queues. See `explain` for why a particular conversation is
//! waiting.

use std::collections::BTreeMap;

use super::agent::{Agent, Attendance};
use super::capacity::{Load, can_take, is_eligible};
use super::floor::QueueRecord;
use super::state::State;
use crate::ids::{CellTime, ChannelId, QueueId, SiteId};

/// Agent occupancy: capacity units in use relative to the units available.
///
/// A ready agent contributes their full capacity to the available units. Any other agent
/// contributes only the units that are still in use.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Occupancy {
    /// The number of capacity units in use.
    pub used: u32,
    /// The number of capacity units available.
    pub units: u32,
}

impl Occupancy {
    /// Returns the occupancy of an agent with `used` units in use.
    fn of(agent: &Agent, used: u32) -> Self {
        let units = match agent.attendance() {
            Some(Attendance::Ready) => agent.profile.capacity.max(used),
            _ => used,
        };
        Self { used, units }
    }

    /// Returns the sum of two occupancies.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            used: self.used.saturating_add(other.used),
            units: self.units.saturating_add(other.units),
        }
    }
}

/// The number of signed-in agents who are eligible for a queue, by availability.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Crew {
    /// Agents who accept work, now or after their current work.
    pub ready: u32,
    /// Agents whose status is not ready.
    pub not_ready: u32,
    /// Agents whose offers are suspended on a channel because they missed too many (RONA).
    pub not_responding: u32,
    /// Agents whose clients have stopped responding.
    pub silent: u32,
    /// Agents whose shift is over or ends too soon for this queue's conversations.
    pub off_shift: u32,
    /// The combined occupancy of these agents, including work from other queues.
    pub occupancy: Occupancy,
}

/// The queue-independent staffing data of a signed-in agent.
pub(crate) struct Hand<'s> {
    agent: &'s Agent,
    attendance: Attendance,
    occupancy: Occupancy,
    /// Whether the agent could take another conversation on any channel.
    is_free: bool,
}

impl Crew {
    /// Computes a queue's staffing from all signed-in agents.
    pub(crate) fn of(queue: &QueueRecord, hands: &[Hand<'_>]) -> Self {
        let mut crew = Self::default();
        let serving = hands
            .iter()
            .filter(|hand| queue.plan.is_served_by(&hand.agent.profile));
        for hand in serving {
            let attendance = hand.attendance;
            let is_late = attendance == Attendance::Ready && !hand.agent.has_time_for(&queue.name);
            let counted = match attendance {
                _ if is_late => &mut crew.off_shift,
                Attendance::Ready => &mut crew.ready,
                Attendance::NotReady => &mut crew.not_ready,
                Attendance::NotResponding => &mut crew.not_responding,
                Attendance::Silent => &mut crew.silent,
                Attendance::OffShift => &mut crew.off_shift,
            };
            *counted += 1;
            crew.occupancy = crew.occupancy.plus(hand.occupancy);
        }
        crew
    }
}

/// Returns the number of present agents who are eligible for a queue without overflow, and how many
/// of them are available on at least one channel.
pub(crate) fn staff(queue: &QueueRecord, hands: &[Hand<'_>]) -> (u32, u32) {
    let (mut staffed, mut free) = (0, 0);
    for hand in hands {
        if hand.agent.is_present() && is_eligible(hand.agent, &queue.plan.requires) {
            staffed += 1;
            free += u32::from(hand.is_free);
        }
    }
    (staffed, free)
}

impl State {
    /// Returns the staffing data of all signed-in agents.
    pub(crate) fn hands(&self) -> Vec<Hand<'_>> {
        let channels = self.plan().into_iter();
        let channels: Vec<&ChannelId> = channels.flat_map(|plan| plan.channels.keys()).collect();
        let nothing = Load::default();
        let hands = self.agents.values().filter_map(|agent| {
            let attendance = agent.attendance()?;
            let index = self.derived.agents.get(&agent.name);
            let load = index.map_or(&nothing, |index| &index.load);
            let mut channels = channels.iter();
            Some(Hand {
                agent,
                attendance,
                occupancy: Occupancy::of(agent, load.used),
                is_free: channels.any(|channel| can_take(self, agent, load, channel).is_ok()),
            })
        });
        hands.collect()
    }

    /// Returns the staffing of each queue in this cell.
    pub fn crews(&self) -> impl Iterator<Item = (&QueueRecord, Crew)> {
        let hands = self.hands();
        let queues = self.queues.values();
        queues.map(move |queue| (&**queue, Crew::of(queue, &hands)))
    }

    /// Returns an agent's current occupancy.
    pub fn occupancy(&self, agent: &Agent) -> Occupancy {
        let index = self.derived.agents.get(&agent.name);
        Occupancy::of(agent, index.map_or(0, |index| index.load.used))
    }

    /// Returns, for each customer site, when its longest-waiting conversation entered `queue`.
    pub fn longest_by_site(&self, queue: &QueueId) -> BTreeMap<SiteId, CellTime> {
        let mut longest = BTreeMap::new();
        let Some(index) = self.derived.queues.get(queue) else {
            return longest;
        };
        let waiting = index.gauges.values().filter(|site| site.waiting > 0);
        let sites = waiting.count();
        for (since, at) in &index.entered {
            // Stop once the oldest conversation of every site is found, to avoid scanning a long
            // queue.
            if longest.len() >= sites {
                break;
            }
            if let Some(found) = self.conversations.get(at) {
                longest.entry(found.site.clone()).or_insert(*since);
            }
        }
        longest
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cell::command::LeaseState;
    use crate::cell::tests::support::*;
    use crate::plan::{Early, Requirement, Widening};

    /// Computes one queue's staffing by checking each agent directly, as a reference for the
    /// batched version.
    fn one_by_one(state: &State, name: &QueueId) -> (u32, u32, Crew) {
        let (record, in_force) = (state.queue(name).unwrap(), state.plan().unwrap());
        let (mut staffed, mut free, mut crew) = (0, 0, Crew::default());
        for agent in state.agents() {
            let load = state.load_of(&agent.name);
            let mut channels = in_force.channels.keys();
            let fits = channels.any(|channel| can_take(state, agent, &load, channel).is_ok());
            let is_staff = agent.is_present() && is_eligible(agent, &record.plan.requires);
            staffed += u32::from(is_staff);
            free += u32::from(is_staff && fits);
            if !record.plan.is_served_by(&agent.profile) {
                continue;
            }
            match agent.attendance() {
                None => continue,
                Some(Attendance::Ready) => crew.ready += 1,
                Some(Attendance::NotReady) => crew.not_ready += 1,
                Some(Attendance::NotResponding) => crew.not_responding += 1,
                Some(Attendance::Silent) => crew.silent += 1,
                Some(Attendance::OffShift) => crew.off_shift += 1,
            }
            crew.occupancy = crew.occupancy.plus(state.occupancy(agent));
        }
        (staffed, free, crew)
    }

    fn check(floor: &Floor) {
        let state = floor.state();
        let views = state.queue_views(state.now());
        let told: Vec<_> = views
            .map(|view| (view.queue, (view.staffed, view.free, view.crew)))
            .collect();
        let names = state.queues().map(|record| record.name.clone());
        let counted: Vec<_> = names
            .map(|name| {
                let counted = one_by_one(state, &name);
                (name, counted)
            })
            .collect();
        assert_eq!(told, counted);
        let crews: Vec<Crew> = state.crews().map(|(_, crew)| crew).collect();
        let counted: Vec<Crew> = counted.into_iter().map(|(_, (.., crew))| crew).collect();
        assert_eq!(crews, counted);
    }

    /// Ana becomes eligible for the billing queue through overflow after five minutes.
    #[test]
    fn batched_staffing_matches_per_queue_computation() {
        let mut floor = Floor::with(|plan| {
            plan.agents.get_mut(&agent("ana")).unwrap().tier = 2;
            let billing = plan.queues.get_mut(&queue("billing")).unwrap();
            billing.requires = vec![Requirement::Tier(1)];
            billing.widen = vec![Widening {
                after_ms: 300_000,
                early: Early::default(),
                requires: Vec::new(),
            }];
        });
        check(&floor);
        floor.log_in("ana");
        for customer in ["a", "b", "c", "d"] {
            floor.active(customer);
        }
        check(&floor);
        floor.log_in("ben");
        floor.log_in("cem");
        check(&floor);
        let free = ["sales", "billing"].map(|name| {
            let view = floor.queue_view(name);
            (view.staffed, view.free, view.crew.ready)
        });
        assert_eq!(free, [(3, 2, 3), (2, 2, 3)], "ana is at capacity");
        floor.not_ready("cem");
        floor.lease("ben", LeaseState::Suspect).unwrap();
        check(&floor);
    }
}
