//! Invariant: derived data matches the stored records. This covers routing configuration versions,
//! indexes, agent loads and available agents.

use std::collections::{BTreeMap, BTreeSet};

use types::ids::{AgentId, CellTime, LogIndex, QueueId, SiteId};
use types::routing_config::{Pool, Residency};

use super::InvariantKind;
use super::framework::{CheckResult, FullState, Invariant, ViolationSubject, violated};
use super::reference::{self, AgentWorkload};
use crate::agent::Agent;
use crate::agent::available::AvailableAgents;
use crate::conversation::Phase;
use crate::matching::routing_classes::{ClassKey, RoutingClass};
use crate::state::indexes::{CellIndexes, Gauges, QueueSortKey};
use crate::state::{ROUTING_CONFIGS_MAX, State};

#[derive(Default)]
pub(super) struct IndexesConsistent;

impl Invariant for IndexesConsistent {
    fn check_state(&self, whole: &FullState<'_>) -> CheckResult {
        check_config_versions(whole.state)?;
        check_indexes(whole.state)?;
        check_loads(whole)?;
        check_outsourced(whole)?;
        check_staffing(whole.state)?;
        check_available_agents(whole)
    }
}

fn fail(about: impl Into<ViolationSubject>, what: impl Into<String>) -> CheckResult {
    violated(InvariantKind::IndexesConsistent, about, what)
}

fn check_config_versions(state: &State) -> CheckResult {
    let mut live = state.conversations().filter(|found| !matches!(found.phase, Phase::Closed(_)));
    let readable = live.all(|found| {
        state.routing_config_at(found.pinned).is_some() && state.rules(found).is_some()
    });
    if readable && (state.routing_configs.len() <= ROUTING_CONFIGS_MAX || state.meta.more_due) {
        Ok(())
    } else {
        fail(
            ViolationSubject::Cell,
            "a referenced routing configuration is missing, or too many versions are retained",
        )
    }
}

/// Compares each agent's indexed load with the capacity that their conversations use.
fn check_loads(whole: &FullState<'_>) -> CheckResult {
    let (none, derived) = (AgentWorkload::new(), &whole.state.indexes.agents);
    for name in derived.keys().chain(whole.work.keys()) {
        let taken = whole.work.get(name).unwrap_or(&none);
        let load = derived.get(name).map(|index| &index.load);
        let adds_up = load.is_some_and(|load| {
            let channels = load.channels.iter().all(|part| {
                let mut of_channel = taken.clone();
                of_channel.retain(|(channel, _)| *channel == part.channel);
                part.count as usize == of_channel.len()
                    && u64::from(part.used) == reference::units(&of_channel)
            });
            let counted: u32 = load.channels.iter().map(|part| part.count).sum();
            u64::from(load.used) == reference::units(taken)
                && load.count as usize == taken.len()
                && counted == load.count
                && channels
        });
        if !adds_up {
            let what =
                format!("the indexed load of agent {name} does not match their conversations");
            return fail(name, what);
        }
    }
    Ok(())
}

/// Checks the indexed number of conversations that outsourced agents have at each site.
fn check_outsourced(whole: &FullState<'_>) -> CheckResult {
    let mut taken = BTreeMap::<SiteId, u32>::new();
    for (name, work) in whole.work.iter() {
        let agent = whole.state.agents.get(name);
        if let Some(agent) = agent.filter(|agent| agent.profile.pool == Pool::Outsourcer) {
            *taken.entry(agent.profile.site.clone()).or_default() += work.len() as u32;
        }
    }
    if taken != whole.state.indexes.outsourced {
        return fail(
            ViolationSubject::Cell,
            "the indexed conversation count of outsourced agents does not match the records",
        );
    }
    Ok(())
}

/// Checks the indexed overflow step at which each queue first has an eligible agent, by scanning
/// all agents. This is checked for unrestricted customers and for customers restricted to each
/// single site.
fn check_staffing(state: &State) -> CheckResult {
    let queues = state.routing_config().into_iter().flat_map(|config| &config.queues);
    let sites: BTreeSet<&SiteId> = state.agents.values().map(|one| &one.profile.site).collect();
    let alone = sites.into_iter().map(|site| [site.clone()].into());
    let residencies: Vec<BTreeSet<SiteId>> = alone.chain([BTreeSet::new()]).collect();
    for (queue, rules) in queues {
        for sites in &residencies {
            let first_staffed_step = |is_there: fn(&Agent) -> bool| {
                let steps = rules.overflow.iter().map(|step| &step.requires);
                let mut steps = (0_u8..).zip(std::iter::once(&rules.requires).chain(steps));
                let first = steps.find(|(_, requires)| {
                    let mut agents = state.agents.values();
                    agents.any(|agent| {
                        let resides = sites.is_empty() || sites.contains(&agent.profile.site);
                        let may_serve = reference::meets_requirements(agent, requires)
                            && reference::is_member(state, &agent.name, queue);
                        is_there(agent) && resides && may_serve
                    })
                });
                first.map(|(step, _)| step)
            };
            let within = Residency::restricted_to(sites.clone());
            let counted = (state.staffed_from(queue, &within), state.served_from(queue, &within));
            if counted
                != (first_staffed_step(Agent::is_present), first_staffed_step(Agent::takes_work))
            {
                let what = format!(
                    "the indexed staffing of queue {queue} does not match the agent records"
                );
                return fail(queue, what);
            }
        }
    }
    Ok(())
}

/// Checks the available and busy agents of each routing class (group of conversations with
/// identical routing requirements) that has waiting conversations, including the order in which
/// they get offers.
fn check_available_agents(whole: &FullState<'_>) -> CheckResult {
    for (_, class) in whole.state.indexes.classes.iter() {
        if !class.waiting.is_empty() && !availability_matches_index(whole, class) {
            let what = format!(
                "the index of available agents for {:?} has the wrong members or order",
                class.key
            );
            return fail(ViolationSubject::Cell, what);
        }
    }
    Ok(())
}

fn availability_matches_index(whole: &FullState<'_>, class: &RoutingClass) -> bool {
    let (none, state) = (AgentWorkload::new(), whole.state);
    let held = |name: &AgentId| whole.work.get(name).unwrap_or(&none);
    let serving = state.agents.values().filter(|agent| {
        let is_member = |queue| reference::is_member(state, &agent.name, queue);
        agent.session.is_some()
            && class.key.members_of.as_ref().is_none_or(is_member)
            && reference::meets_requirements(agent, &class.key.requires)
    });
    let (mut free, busy): (Vec<_>, Vec<_>) = serving.partition(|agent| {
        class.key.residency.allows(&agent.profile.site)
            && reference::is_available(state, agent, held(&agent.name), &class.key.channel)
    });
    free.sort_by(|one, other| {
        let (of_one, of_other) = (held(&one.name), held(&other.name));
        reference::compare_agents(&class.key, one, of_one, other, of_other)
    });
    let classes = &state.indexes.classes;
    let indexed = class.available.in_order(classes.full_contracts()).map(|key| &key.agent);
    let indexed_room = class.available.unblocked(classes.full_contracts());
    let room = free.iter().map(|agent| {
        let more =
            reference::remaining_capacity(state, agent, held(&agent.name), &class.key.channel);
        more as u64
    });
    // Agents blocked by a contract limit are indexed separately from agents at capacity.
    let listed = class.busy.iter().chain(classes.blocked_by_contract(class));
    let listed: BTreeSet<&AgentId> = listed.collect();
    indexed.eq(free.iter().map(|agent| &agent.name))
        && indexed_room.map(|set| set.spare_capacity).sum::<u64>() == room.sum::<u64>()
        && listed.into_iter().eq(busy.iter().map(|agent| &agent.name))
}

type WaitingByKind = BTreeMap<(QueueId, u8), BTreeSet<QueueSortKey>>;
type WaitingByClass = BTreeMap<ClassKey, (BTreeSet<QueueSortKey>, WaitingByKind)>;
type AvailabilityByClass = BTreeMap<ClassKey, (AvailableAgents, BTreeSet<AgentId>)>;

/// Returns a copy of the state with all derived data rebuilt from the records. The existing derived
/// data is not copied.
fn rebuilt(state: &State) -> State {
    let mut fresh = State {
        records: state.records.clone(),
        meta: state.meta.clone(),
        routing_configs: state.routing_configs.clone(),
        queues: state.queues.clone(),
        agents: state.agents.clone(),
        ended_offers: state.ended_offers.clone(),
        cross_cell: state.cross_cell.clone(),
        customers: state.customers.clone(),
        conversations: state.conversations.clone(),
        indexes: CellIndexes::default(),
    };
    fresh.rebuild();
    fresh
}

fn check_indexes(state: &State) -> CheckResult {
    let fresh = rebuilt(state);
    let differs = |index| {
        let what = format!("the index `{index}` differs from the records");
        fail(ViolationSubject::Cell, what)
    };
    if let Some(index) = first_mismatched_index(state, &fresh) {
        return differs(index);
    }
    let (lines, free) = classes(state);
    let (want_lines, want_free) = classes(&fresh);
    if lines != want_lines {
        return differs("class queues");
    }
    let known = |key: &ClassKey| want_lines.contains_key(key);
    let only = |sets: AvailabilityByClass| -> AvailabilityByClass {
        sets.into_iter().filter(|(key, _)| known(key)).collect()
    };
    if only(free) == only(want_free) { Ok(()) } else { differs("available agents") }
}

/// Returns the name of the first index, other than the routing classes, that differs from its
/// rebuilt version.
fn first_mismatched_index(state: &State, fresh: &State) -> Option<&'static str> {
    let (have, want) = (&state.indexes, &fresh.indexes);
    if have.deadlines != want.deadlines || have.agent_deadlines != want.agent_deadlines {
        return Some("deadlines");
    }
    if have.offers != want.offers || have.offered_preferring != want.offered_preferring {
        return Some("offers");
    }
    if have.by_customer != want.by_customer {
        return Some("conversations by customer");
    }
    if have.ended != want.ended {
        return Some("ended");
    }
    if gauges(state) != gauges(fresh) || queue_contents(state) != queue_contents(fresh) {
        return Some("queues");
    }
    if (&have.requests_to_send, &have.absent_agents)
        != (&want.requests_to_send, &want.absent_agents)
    {
        return Some("pending cross-cell messages");
    }
    if have.staffing != want.staffing {
        return Some("staffing");
    }
    if have.classes.full_contracts() != want.classes.full_contracts() {
        return Some("contracts at their limit");
    }
    if (&have.waiting_calls, &have.kept_for_calls) != (&want.waiting_calls, &want.kept_for_calls) {
        return Some("agents kept for calls");
    }
    if have.personal_queues != want.personal_queues {
        return Some("personal queues");
    }
    if have.by_class_config != want.by_class_config || have.pinned != want.pinned {
        return Some("configuration versions");
    }
    let other = want.agents.iter().any(|(name, index)| {
        have.agents.get(name).is_none_or(|other| {
            other.load != index.load
                || other.conversations != index.conversations
                || other.personal_queue != index.personal_queue
        })
    });
    other.then_some("agents")
}

fn gauges(state: &State) -> BTreeMap<(QueueId, SiteId), Gauges> {
    let queues = state.indexes.queues.iter();
    let all = queues.flat_map(|(queue, index)| {
        index.gauges.iter().map(move |(site, found)| ((queue.clone(), site.clone()), *found))
    });
    all.filter(|(_, found)| *found != Gauges::default()).collect()
}

type QueueContents = (BTreeSet<QueueSortKey>, BTreeSet<(CellTime, LogIndex)>, u64);

fn queue_contents(state: &State) -> BTreeMap<QueueId, QueueContents> {
    let queues = state.indexes.queues.iter().filter(|(_, index)| !index.waiting.is_empty());
    queues
        .map(|(queue, index)| {
            let line = (index.waiting.clone(), index.entered.clone(), index.entered_ms);
            (queue.clone(), line)
        })
        .collect()
}

/// Returns the waiting conversations and available agents of each non-empty routing class (group of
/// conversations with identical routing requirements).
fn classes(state: &State) -> (WaitingByClass, AvailabilityByClass) {
    let busy = state.indexes.classes.iter().filter(|(_, class)| !class.waiting.is_empty());
    let mut lines = WaitingByClass::new();
    let mut free = AvailabilityByClass::new();
    for (_, class) in busy {
        let line = (class.waiting.clone(), class.kinds.clone());
        lines.insert(class.key.clone(), line);
        let availability = (class.available.clone(), class.busy.clone());
        free.insert(class.key.clone(), availability);
    }
    (lines, free)
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::*;
    use super::*;
    use crate::agent::staffing_index::StaffingIndex;
    use crate::testing::{agent, site};
    use types::ids::RoutingConfigVersion;

    fn violation_after(change: impl FnOnce(&mut State)) -> Option<InvariantKind> {
        let (acd, ..) = cell_with_busy_agent();
        let mut state = acd.state().clone();
        assert_eq!(check_state(&IndexesConsistent, &state), Ok(()));
        change(&mut state);
        rule_of(check_state(&IndexesConsistent, &state))
    }

    #[test]
    fn detects_index_that_differs_from_records() {
        let found = violation_after(|state| state.indexes.deadlines.clear());
        assert_eq!(found, Some(InvariantKind::IndexesConsistent));
        let found = violation_after(|state| drop(state.indexes.agents.remove(&agent("ana"))));
        assert_eq!(found, Some(InvariantKind::IndexesConsistent));
        let found = violation_after(|state| state.indexes.absent_agents.extend([agent("ana")]));
        assert_eq!(found, Some(InvariantKind::IndexesConsistent));
        let found = violation_after(|state| state.indexes.personal_queues.extend([agent("ana")]));
        assert_eq!(found, Some(InvariantKind::IndexesConsistent));
        let found = violation_after(|state| state.indexes.staffing = StaffingIndex::default());
        assert_eq!(found, Some(InvariantKind::IndexesConsistent));
        let found = violation_after(|state| state.indexes.queues.clear());
        assert_eq!(found, Some(InvariantKind::IndexesConsistent));
        let found = violation_after(|state| {
            let classes = &mut state.indexes.classes;
            let found = classes.iter().find(|(_, class)| !class.waiting.is_empty());
            let class = found.unwrap().0;
            classes.add_agent(class, &agent("unknown"), None);
        });
        assert_eq!(found, Some(InvariantKind::IndexesConsistent));
        let found = violation_after(|state| state.indexes.classes.contract_filled(site("fra")));
        assert_eq!(found, Some(InvariantKind::IndexesConsistent));
    }

    #[test]
    fn detects_wrong_agent_load() {
        let found = violation_after(|state| {
            let index = state.indexes.agents.get_mut(&agent("ana")).unwrap();
            index.load.used += 1;
        });
        assert_eq!(found, Some(InvariantKind::IndexesConsistent));
    }

    #[test]
    fn detects_missing_routing_config() {
        let found =
            violation_after(|state| drop(state.routing_configs.remove(&RoutingConfigVersion(1))));
        assert_eq!(found, Some(InvariantKind::IndexesConsistent));
    }

    #[test]
    fn detects_unavailable_agent_indexed_as_available() {
        let (acd, ..) = cell_with_busy_agent();
        let mut state = acd.state().clone();
        agent_mut(&mut state, "ana").idle_since = CellTime(0);
        agent_mut(&mut state, "ana").session = None;
        let found = rule_of(check_state(&IndexesConsistent, &state));
        assert_eq!(found, Some(InvariantKind::IndexesConsistent));
    }
}
