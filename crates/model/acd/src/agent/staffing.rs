//! Queue staffing: how many eligible agents are signed in, broken down by availability.
//!
//! Each agent who is eligible at any overflow step is counted once per queue. Agent availability is
//! computed once and reused for all queues. See `explain` for why a particular conversation is
//! waiting.

use std::collections::BTreeMap;

use types::ids::{AccountId, CellTime, ChannelId, QueueId, SiteId, SkillId};
use types::routing_config::{Requirement, Residency, RoutingConfig};

use super::capacity::{Load, can_take, is_eligible};
use super::{Agent, Availability};
use crate::state::State;
use crate::state::indexes::Gauges;
use crate::state::queue_stats::QueueRecord;

/// Agent occupancy: capacity units in use relative to the units available.
///
/// A ready agent contributes their full capacity to the available units. Any other agent
/// contributes only the units that are still in use. Interruptible work does not count.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Occupancy {
    /// The number of capacity units in use.
    pub used: u32,
    /// The number of capacity units available.
    pub units: u32,
}

impl Occupancy {
    /// Returns the occupancy of an agent with `used` units in use.
    fn for_agent(agent: &Agent, used: u32) -> Self {
        let units = match agent.availability() {
            Some(Availability::Ready) => agent.profile.capacity.max(used),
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
pub struct QueueStaffing {
    /// Agents who accept work, now or after their current work.
    pub ready: u32,
    /// Agents whose status is not ready.
    pub not_ready: u32,
    /// Agents whose offers are suspended on a channel because they let too many expire (RONA,
    /// redirect on no answer).
    pub not_responding: u32,
    /// Agents whose clients have stopped responding.
    pub unreachable: u32,
    /// Agents whose shift is over, or who are on a scheduled break.
    pub off_shift: u32,
    /// The combined occupancy of these agents, including work from other queues.
    pub occupancy: Occupancy,
}

/// Some live chats whose customers wait for an agent, whether or not an offer rings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Unanswered {
    /// Their number.
    pub count: u64,
    /// When the longest wait began.
    pub since: CellTime,
}

/// The queue-independent staffing data of a signed-in agent.
struct StaffedAgent<'s> {
    agent: &'s Agent,
    availability: Availability,
    occupancy: Occupancy,
    /// Whether the agent could take another conversation on any channel.
    is_free: bool,
}

/// The signed-in agents of a cell, indexed so that not every queue has to examine all of them.
#[derive(Default)]
pub(crate) struct StaffedAgents<'s> {
    /// The active routing configuration, which decides who is a member of a queue.
    config: Option<&'s RoutingConfig>,
    all: Vec<StaffedAgent<'s>>,
    /// The positions in `all` of the agents who have each skill.
    by_skill: BTreeMap<&'s SkillId, Vec<usize>>,
    /// The staffing for each set of requirements that was asked for.
    by_requirements: BTreeMap<Vec<Requirement>, QueueStaffing>,
}

impl<'s> StaffedAgents<'s> {
    fn push(&mut self, staffed: StaffedAgent<'s>) {
        let agent = staffed.agent;
        let position = self.all.len();
        for skill in agent.profile.skills.keys() {
            self.by_skill.entry(skill).or_default().push(position);
        }
        self.all.push(staffed);
    }

    fn serves(&self, agent: &Agent, queue: &QueueRecord, requires: &[Requirement]) -> bool {
        is_eligible(agent, requires)
            && self.config.is_some_and(|config| config.is_member(&agent.name, &queue.config))
    }

    /// Returns the members of a queue who meet the requirements.
    fn meeting(&self, queue: &QueueRecord, requires: &[Requirement]) -> Vec<&StaffedAgent<'s>> {
        let skill = requires.iter().find_map(|requirement| match requirement {
            Requirement::Skill(skill, _) => Some(skill),
            _ => None,
        });
        let mut agents: Vec<&StaffedAgent<'s>> = match skill {
            Some(skill) => {
                let positions = self.by_skill.get(skill).into_iter().flatten();
                positions.map(|position| &self.all[*position]).collect()
            }
            None => self.all.iter().collect(),
        };
        agents.retain(|staffed| self.serves(staffed.agent, queue, requires));
        agents
    }

    /// Computes a queue's staffing.
    pub(crate) fn staffing(&mut self, queue: &QueueRecord) -> QueueStaffing {
        let requires = queue.config.final_requirements();
        let is_open = !queue.config.staff.is_restricted();
        let known = self.by_requirements.get(requires).copied().filter(|_| is_open);
        let staffing = known.unwrap_or_else(|| self.count_by_availability(queue, requires));
        if is_open && known.is_none() {
            self.by_requirements.insert(requires.to_vec(), staffing);
        }
        staffing
    }

    fn count_by_availability(
        &self,
        queue: &QueueRecord,
        requires: &[Requirement],
    ) -> QueueStaffing {
        let mut staffing = QueueStaffing::default();
        for staffed in self.meeting(queue, requires) {
            let counted = match staffed.availability {
                Availability::Ready => &mut staffing.ready,
                Availability::NotReady => &mut staffing.not_ready,
                Availability::NotResponding => &mut staffing.not_responding,
                Availability::Unreachable => &mut staffing.unreachable,
                Availability::OffShift => &mut staffing.off_shift,
            };
            *counted += 1;
            staffing.occupancy = staffing.occupancy.plus(staffed.occupancy);
        }
        staffing
    }

    /// Returns the number of present agents who are eligible for a queue without overflow, and how
    /// many of them are available on at least one channel.
    pub(crate) fn staffed_and_free(&self, queue: &QueueRecord) -> (u32, u32) {
        let mut present = 0;
        let mut free = 0;
        for staffed in self.meeting(queue, &queue.config.requires) {
            if staffed.agent.is_present() {
                present += 1;
                free += u32::from(staffed.is_free);
            }
        }
        (present, free)
    }
}

impl State {
    /// Returns the staffing data of all signed-in agents.
    pub(crate) fn staffed_agents(&self) -> StaffedAgents<'_> {
        let channels = self.routing_config().into_iter();
        let channels: Vec<&ChannelId> =
            channels.flat_map(|config| config.channels.keys()).collect();
        let nothing = Load::default();
        let signed_in = self.agents.values().filter_map(|agent| {
            let availability = agent.availability()?;
            let index = self.indexes.agents.get(&agent.name);
            let load = index.map_or(&nothing, |index| &index.load);
            let mut channels = channels.iter();
            Some(StaffedAgent {
                agent,
                availability,
                occupancy: Occupancy::for_agent(agent, load.live_units(self)),
                is_free: channels.any(|channel| can_take(self, agent, load, channel).is_ok()),
            })
        });
        let mut staffed_agents = StaffedAgents {
            config: self.routing_config().map(|config| &**config),
            ..StaffedAgents::default()
        };
        signed_in.for_each(|staffed| staffed_agents.push(staffed));
        staffed_agents
    }

    /// Returns the staffing of each queue in this cell.
    pub fn queue_staffings(&self) -> impl Iterator<Item = (&QueueRecord, QueueStaffing)> {
        let mut staffed_agents = self.staffed_agents();
        let queues = self.queues.values();
        queues.map(move |queue| (&**queue, staffed_agents.staffing(queue)))
    }

    /// Returns an agent's current occupancy.
    pub fn occupancy(&self, agent: &Agent) -> Occupancy {
        Occupancy::for_agent(agent, self.units_used(&agent.name))
    }

    /// Returns the site that a waiting conversation counts for, here and in reports: that of its
    /// account, or the one that received it if the account has been removed.
    fn waiting_site(&self, account: &AccountId, received_at: &SiteId) -> SiteId {
        let config = self.routing_config();
        let account = config.and_then(|config| config.channel_accounts.get(account));
        account.map_or(received_at, |account| &account.site).clone()
    }

    /// Counts the conversations that wait in `queue`, by their channel and the sites that may serve them.
    pub fn waiting_by_part(&self, queue: &QueueId) -> BTreeMap<(&ChannelId, &Residency), Gauges> {
        let mut parts = BTreeMap::<_, Gauges>::new();
        let index = self.indexes.queues.get(queue).into_iter();
        for ((account, _, channel), gauges) in index.flat_map(|index| &index.waiting_by_origin) {
            let sum = parts.entry((channel, self.residency_of(account))).or_default();
            *sum = sum.plus(gauges);
        }
        parts
    }

    /// Counts the conversations that wait in `queue`, by the site of their account.
    pub fn waiting_by_site(&self, queue: &QueueId) -> BTreeMap<SiteId, Gauges> {
        let mut sites = BTreeMap::<SiteId, Gauges>::new();
        let index = self.indexes.queues.get(queue).into_iter();
        for ((account, received_at, _), gauges) in index.flat_map(|index| &index.waiting_by_origin)
        {
            let sum = sites.entry(self.waiting_site(account, received_at)).or_default();
            sum.waiting += gauges.waiting;
            sum.waiting_asynchronous += gauges.waiting_asynchronous;
        }
        sites
    }

    /// Returns the live chats of `queue` that are queued or offered, by the site of their account.
    pub fn unanswered_by_site(&self, queue: &QueueId) -> BTreeMap<SiteId, Unanswered> {
        let mut sites = BTreeMap::<SiteId, Unanswered>::new();
        let index = self.indexes.queues.get(queue).into_iter();
        for ((account, received_at), chats) in index.flat_map(|index| &index.unanswered) {
            let Some(&(since, _)) = chats.first() else { continue };
            let site = sites.entry(self.waiting_site(account, received_at));
            let sum = site.or_insert(Unanswered { count: 0, since });
            sum.count += chats.len() as u64;
            sum.since = sum.since.min(since);
        }
        sites
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::LeaseState;
    use crate::testing::*;
    use types::routing_config::{OverflowStep, OverflowTrigger};

    /// Computes one queue's staffing by checking each agent directly, as a reference for the
    /// batched version.
    fn reference_staffing(state: &State, name: &QueueId) -> (u32, u32, QueueStaffing) {
        let (record, active_config) = (state.queue(name).unwrap(), state.routing_config().unwrap());
        let (mut staffed, mut free, mut staffing) = (0, 0, QueueStaffing::default());
        for agent in state.agents() {
            let load = state.load_of(&agent.name);
            let mut channels = active_config.channels.keys();
            let fits = channels.any(|channel| can_take(state, agent, &load, channel).is_ok());
            let is_staff = agent.is_present() && is_eligible(agent, &record.config.requires);
            staffed += u32::from(is_staff);
            free += u32::from(is_staff && fits);
            if !record.config.is_eligible(&agent.profile) {
                continue;
            }
            match agent.availability() {
                None => continue,
                Some(Availability::Ready) => staffing.ready += 1,
                Some(Availability::NotReady) => staffing.not_ready += 1,
                Some(Availability::NotResponding) => staffing.not_responding += 1,
                Some(Availability::Unreachable) => staffing.unreachable += 1,
                Some(Availability::OffShift) => staffing.off_shift += 1,
            }
            staffing.occupancy = staffing.occupancy.plus(state.occupancy(agent));
        }
        (staffed, free, staffing)
    }

    fn check(acd: &TestAcd) {
        let state = acd.state();
        let views = state.queue_views(state.now());
        let reported: Vec<_> =
            views.map(|view| (view.queue, (view.staffed, view.free, view.staffing))).collect();
        let names = state.queues().map(|record| record.name.clone());
        let counted: Vec<_> = names
            .map(|name| {
                let counted = reference_staffing(state, &name);
                (name, counted)
            })
            .collect();
        assert_eq!(reported, counted);
        let queue_staffings: Vec<QueueStaffing> =
            state.queue_staffings().map(|(_, staffing)| staffing).collect();
        let counted: Vec<QueueStaffing> =
            counted.into_iter().map(|(_, (.., staffing))| staffing).collect();
        assert_eq!(queue_staffings, counted);
    }

    /// Ana becomes eligible for the billing queue through overflow after five minutes.
    #[test]
    fn batched_staffing_matches_per_queue_computation() {
        let mut acd = TestAcd::with(|config| {
            config.agents.get_mut(&agent("ana")).unwrap().tier = 2;
            let billing = config.queues.get_mut(&queue("billing")).unwrap();
            billing.requires = vec![Requirement::Tier(1)];
            billing.overflow = vec![OverflowStep {
                after_ms: 300_000,
                trigger: OverflowTrigger::default(),
                requires: Vec::new(),
                callback: false,
            }];
        });
        check(&acd);
        acd.log_in("ana");
        for customer in ["a", "b", "c", "d"] {
            acd.open_and_accept(customer);
        }
        check(&acd);
        acd.log_in("ben");
        acd.log_in("cem");
        check(&acd);
        let free = ["sales", "billing"].map(|name| {
            let view = acd.queue_view(name);
            (view.staffed, view.free, view.staffing.ready)
        });
        assert_eq!(free, [(3, 2, 3), (2, 2, 3)], "ana is at capacity");
        acd.not_ready("cem");
        acd.lease("ben", LeaseState::Suspect).unwrap();
        check(&acd);
    }
}
