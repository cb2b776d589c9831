//! Invariant: derived data matches the stored records. This covers routing configuration versions,
//! indexes, agent loads and available agents.

use std::collections::{BTreeMap, BTreeSet};

use super::Rule;
use super::frame::{About, Found, Invariant, Whole, broken};
use super::plain::{self, Work};
use crate::cell::agent::Agent;
use crate::cell::classes::{Class, ClassKey};
use crate::cell::conversation::Phase;
use crate::cell::derived::{Derived, Gauges, LineKey};
use crate::cell::free::FreeAgents;
use crate::cell::state::{PLANS_MAX, State};
use crate::ids::{AgentId, CellTime, LogIndex, QueueId, SiteId};
use crate::plan::{Pool, Residency};

#[derive(Default)]
pub(super) struct IndexesFollow;

impl Invariant for IndexesFollow {
    fn whole(&self, whole: &Whole<'_>) -> Found {
        check_plans(whole.state)?;
        check_indexes(whole.state)?;
        check_loads(whole)?;
        check_outsourced(whole)?;
        check_there(whole.state)?;
        check_free(whole)
    }
}

fn fails(about: impl Into<About>, what: impl Into<String>) -> Found {
    broken(Rule::IndexesFollow, about, what)
}

fn check_plans(state: &State) -> Found {
    let mut live = state
        .conversations()
        .filter(|found| !matches!(found.phase, Phase::Closed(_)));
    let readable =
        live.all(|found| state.plan_at(found.pinned).is_some() && state.rules(found).is_some());
    match readable && (state.plans.len() <= PLANS_MAX || state.meta.more_due) {
        true => Ok(()),
        false => fails(About::Cell, "a referenced routing configuration is missing, or too many versions are retained"),
    }
}

/// Compares each agent's indexed load with the capacity that their conversations use.
fn check_loads(whole: &Whole<'_>) -> Found {
    let (none, derived) = (Work::new(), &whole.state.derived.agents);
    for name in derived.keys().chain(whole.work.keys()) {
        let taken = whole.work.get(name).unwrap_or(&none);
        let load = derived.get(name).map(|index| &index.load);
        let adds_up = load.is_some_and(|load| {
            let channels = taken.iter().all(|(channel, _)| {
                let of_channel = taken.iter().filter(|(name, _)| name == channel).count();
                load.channels
                    .iter()
                    .any(|(name, count)| name == channel && *count as usize == of_channel)
            });
            let counted: u32 = load.channels.iter().map(|(_, count)| count).sum();
            u64::from(load.used) == plain::units(taken)
                && load.count as usize == taken.len()
                && counted == load.count
                && channels
        });
        if !adds_up {
            let what = format!("the indexed load of agent {name} does not match their conversations");
            return fails(name, what);
        }
    }
    Ok(())
}

/// Checks the indexed number of conversations that outsourced agents have at each site.
fn check_outsourced(whole: &Whole<'_>) -> Found {
    let mut taken = BTreeMap::<SiteId, u32>::new();
    for (name, work) in whole.work.iter() {
        let agent = whole.state.agents.get(name);
        if let Some(agent) = agent.filter(|agent| agent.profile.pool == Pool::Outsourcer) {
            *taken.entry(agent.profile.site.clone()).or_default() += work.len() as u32;
        }
    }
    match taken == whole.state.derived.outsourced {
        true => Ok(()),
        false => fails(About::Cell, "the indexed conversation count of outsourced agents does not match the records"),
    }
}

/// Checks the indexed overflow step at which each queue first has an eligible agent, by scanning
/// all agents. This is checked for unrestricted customers and for customers restricted to each
/// single site.
fn check_there(state: &State) -> Found {
    let queues = state.plan().into_iter().flat_map(|plan| &plan.queues);
    let sites: BTreeSet<&SiteId> = state.agents.values().map(|one| &one.profile.site).collect();
    let alone = sites.into_iter().map(|site| [site.clone()].into());
    let residencies: Vec<BTreeSet<SiteId>> = alone.chain([BTreeSet::new()]).collect();
    for (queue, rules) in queues {
        for sites in &residencies {
            let found_from = |is_there: fn(&Agent) -> bool| {
                let steps = rules.widen.iter().map(|step| &step.requires);
                let mut steps = (0_u8..).zip(std::iter::once(&rules.requires).chain(steps));
                let first = steps.find(|(_, requires)| {
                    let mut agents = state.agents.values();
                    agents.any(|agent| {
                        let has_time = !agent.too_long.contains(queue);
                        let resides = sites.is_empty() || sites.contains(&agent.profile.site);
                        let may_serve = plain::may_serve(agent, requires);
                        is_there(agent) && has_time && resides && may_serve
                    })
                });
                first.map(|(step, _)| step)
            };
            let within = Residency::at(sites.clone());
            let counted = (
                state.staffed_from(queue, &within),
                state.served_from(queue, &within),
            );
            if counted != (found_from(Agent::is_present), found_from(Agent::takes_work)) {
                let what = format!("the indexed staffing of queue {queue} does not match the agent records");
                return fails(queue, what);
            }
        }
    }
    Ok(())
}

/// Checks the available and busy agents of each routing class that has waiting conversations,
/// including the order in which they get offers.
fn check_free(whole: &Whole<'_>) -> Found {
    for (_, class) in whole.state.derived.classes.iter() {
        if !class.line.is_empty() && !is_free_as_said(whole, class) {
            let what = format!(
                "the index of available agents for {:?} has the wrong members or order",
                class.key
            );
            return fails(About::Cell, what);
        }
    }
    Ok(())
}

fn is_free_as_said(whole: &Whole<'_>, class: &Class) -> bool {
    let (none, state) = (Work::new(), whole.state);
    let held = |name: &AgentId| whole.work.get(name).unwrap_or(&none);
    let serving = state
        .agents
        .values()
        .filter(|agent| agent.session.is_some() && plain::may_serve(agent, &class.key.requires));
    let (mut free, busy): (Vec<_>, Vec<_>) = serving.partition(|agent| {
        class.key.residency.allows(&agent.profile.site)
            && plain::is_free(state, agent, held(&agent.name), &class.key.channel)
    });
    free.sort_by(|one, other| {
        let (of_one, of_other) = (held(&one.name), held(&other.name));
        plain::order(&class.key, (one, of_one), (other, of_other))
    });
    let classes = &state.derived.classes;
    let said = classes.free_in(class).map(|key| &key.agent);
    let said_room = class.free.open(classes.full_contracts());
    let room = free.iter().map(|agent| {
        let more = plain::room(state, agent, held(&agent.name), &class.key.channel);
        more as u64
    });
    // Agents blocked by a contract limit are indexed separately from agents at capacity.
    let kept = class.busy.iter().chain(classes.kept_by_contract(class));
    let kept: BTreeSet<&AgentId> = kept.collect();
    said.eq(free.iter().map(|agent| &agent.name))
        && said_room.map(|set| set.room).sum::<u64>() == room.sum::<u64>()
        && kept.into_iter().eq(busy.iter().map(|agent| &agent.name))
}

type OfKinds = BTreeMap<(QueueId, u8), BTreeSet<LineKey>>;
type Lines = BTreeMap<ClassKey, (BTreeSet<LineKey>, OfKinds)>;
type FreeSets = BTreeMap<ClassKey, (FreeAgents, BTreeSet<AgentId>)>;

/// Returns a copy of the state with all derived data rebuilt from the records. The existing derived
/// data is not copied.
fn rebuilt(state: &State) -> State {
    let mut fresh = State {
        meta: state.meta.clone(),
        plans: state.plans.clone(),
        queues: state.queues.clone(),
        agents: state.agents.clone(),
        ended_offers: state.ended_offers.clone(),
        across: state.across.clone(),
        customers: state.customers.clone(),
        conversations: state.conversations.clone(),
        derived: Derived::default(),
    };
    fresh.rebuild();
    fresh
}

fn check_indexes(state: &State) -> Found {
    let fresh = rebuilt(state);
    let differs = |index| {
        let what = format!("the index `{index}` differs from the records");
        fails(About::Cell, what)
    };
    if let Some(index) = other_index(state, &fresh) {
        return differs(index);
    }
    let (lines, free) = classes(state);
    let (want_lines, want_free) = classes(&fresh);
    if lines != want_lines {
        return differs("class queues");
    }
    let known = |key: &ClassKey| want_lines.contains_key(key);
    let only =
        |sets: FreeSets| -> FreeSets { sets.into_iter().filter(|(key, _)| known(key)).collect() };
    match only(free) == only(want_free) {
        true => Ok(()),
        false => differs("available agents"),
    }
}

/// Returns the name of the first index, other than the routing classes, that differs from its
/// rebuilt version.
fn other_index(state: &State, fresh: &State) -> Option<&'static str> {
    let (have, want) = (&state.derived, &fresh.derived);
    if have.deadlines != want.deadlines || have.agent_deadlines != want.agent_deadlines {
        return Some("deadlines");
    }
    if have.offers != want.offers {
        return Some("offers");
    }
    if have.ended != want.ended {
        return Some("ended");
    }
    if gauges(state) != gauges(fresh) || queue_lines(state) != queue_lines(fresh) {
        return Some("queues");
    }
    if (&have.due, &have.away) != (&want.due, &want.away) {
        return Some("pending cross-cell messages");
    }
    if have.staff != want.staff {
        return Some("staffing");
    }
    if have.classes.full_contracts() != want.classes.full_contracts() {
        return Some("contracts at their limit");
    }
    if have.own_lines != want.own_lines {
        return Some("personal queues");
    }
    if have.classed != want.classed || have.pinned != want.pinned {
        return Some("configuration versions");
    }
    let other = want.agents.iter().any(|(name, index)| {
        have.agents.get(name).is_none_or(|other| {
            other.load != index.load
                || other.conversations != index.conversations
                || other.own_line != index.own_line
        })
    });
    other.then_some("agents")
}

fn gauges(state: &State) -> BTreeMap<(QueueId, SiteId), Gauges> {
    let queues = state.derived.queues.iter();
    let all = queues.flat_map(|(queue, index)| {
        index
            .gauges
            .iter()
            .map(move |(site, found)| ((queue.clone(), site.clone()), *found))
    });
    all.filter(|(_, found)| *found != Gauges::default())
        .collect()
}

type QueueLine = (BTreeSet<LineKey>, BTreeSet<(CellTime, LogIndex)>, u64);

fn queue_lines(state: &State) -> BTreeMap<QueueId, QueueLine> {
    let queues = state
        .derived
        .queues
        .iter()
        .filter(|(_, index)| !index.line.is_empty());
    queues
        .map(|(queue, index)| {
            let line = (index.line.clone(), index.entered.clone(), index.entered_ms);
            (queue.clone(), line)
        })
        .collect()
}

/// Returns the waiting conversations and available agents of each non-empty routing class.
fn classes(state: &State) -> (Lines, FreeSets) {
    let busy = state
        .derived
        .classes
        .iter()
        .filter(|(_, class)| !class.line.is_empty());
    let mut lines = Lines::new();
    let mut free = FreeSets::new();
    for (_, class) in busy {
        let line = (class.line.clone(), class.kinds.clone());
        lines.insert(class.key.clone(), line);
        let stand = (class.free.clone(), class.busy.clone());
        free.insert(class.key.clone(), stand);
    }
    (lines, free)
}

#[cfg(test)]
mod tests {
    use super::super::made::*;
    use super::*;
    use crate::cell::staff::Staff;
    use crate::cell::tests::support::{agent, site};
    use crate::ids::PlanVersion;

    fn broken_by(change: impl FnOnce(&mut State)) -> Option<Rule> {
        let (floor, ..) = busy();
        let mut state = floor.state().clone();
        assert_eq!(whole(&IndexesFollow, &state), Ok(()));
        change(&mut state);
        rule_of(whole(&IndexesFollow, &state))
    }

    #[test]
    fn detects_index_that_differs_from_records() {
        let found = broken_by(|state| state.derived.deadlines.clear());
        assert_eq!(found, Some(Rule::IndexesFollow));
        let found = broken_by(|state| drop(state.derived.agents.remove(&agent("ana"))));
        assert_eq!(found, Some(Rule::IndexesFollow));
        let found = broken_by(|state| state.derived.away.extend([agent("ana")]));
        assert_eq!(found, Some(Rule::IndexesFollow));
        let found = broken_by(|state| state.derived.own_lines.extend([agent("ana")]));
        assert_eq!(found, Some(Rule::IndexesFollow));
        let found = broken_by(|state| state.derived.staff = Staff::default());
        assert_eq!(found, Some(Rule::IndexesFollow));
        let found = broken_by(|state| state.derived.queues.clear());
        assert_eq!(found, Some(Rule::IndexesFollow));
        let found = broken_by(|state| {
            let classes = &mut state.derived.classes;
            let found = classes.iter().find(|(_, class)| !class.line.is_empty());
            let class = found.unwrap().0;
            classes.stand(class, &agent("nobody"), None);
        });
        assert_eq!(found, Some(Rule::IndexesFollow));
        let found = broken_by(|state| state.derived.classes.contract_filled(site("fra")));
        assert_eq!(found, Some(Rule::IndexesFollow));
    }

    #[test]
    fn detects_wrong_agent_load() {
        let found = broken_by(|state| {
            let index = state.derived.agents.get_mut(&agent("ana")).unwrap();
            index.load.used += 1;
        });
        assert_eq!(found, Some(Rule::IndexesFollow));
    }

    #[test]
    fn detects_missing_routing_config() {
        let found = broken_by(|state| drop(state.plans.remove(&PlanVersion(1))));
        assert_eq!(found, Some(Rule::IndexesFollow));
    }

    #[test]
    fn detects_unavailable_agent_indexed_as_available() {
        let (floor, ..) = busy();
        let mut state = floor.state().clone();
        person(&mut state, "ana").idle_since = CellTime(0);
        person(&mut state, "ana").session = None;
        let found = rule_of(whole(&IndexesFollow, &state));
        assert_eq!(found, Some(Rule::IndexesFollow));
    }
}
