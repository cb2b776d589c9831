//! Invariant: no entry that gives work to outsourced agents takes their site over its contract
//! limit. Agents keep work that exceeds the limit only because the contract or their pool changed.

use std::collections::BTreeMap;

use super::Rule;
use super::frame::{About, At, Found, Invariant, Touched, broken};
use super::known::Known;
use crate::cell::event::Event;
use crate::cell::state::State;
use crate::ids::{AgentId, SiteId};
use crate::plan::Pool;

#[derive(Default)]
pub(super) struct ContractsHold {
    /// The number of conversations that each site's outsourced agents had before the current entry
    /// gave them more.
    had: BTreeMap<SiteId, usize>,
}

impl Invariant for ContractsHold {
    fn begins(&mut self, _: &Known, _: &At<'_>) -> Found {
        self.had.clear();
        Ok(())
    }

    fn event(&mut self, known: &Known, at: &At<'_>, event: &Event) -> Found {
        match event {
            Event::SlotAnswered {
                slot: Some(slot), ..
            } => self.note(known, at.state, &slot.agent),
            Event::PhaseChanged {
                conversation,
                phase,
                ..
            } => {
                let found = at.state.conversation(*conversation);
                // Remote agents are subject to their own cell's routing configuration.
                let is_ours = found.is_some_and(|found| at.state.guest_of(found).is_none());
                let taken = phase.taken().filter(|_| is_ours);
                taken.for_each(|(agent, _)| self.note(known, at.state, agent));
            }
            _ => {}
        }
        Ok(())
    }

    fn ends(&mut self, known: &Known, at: &At<'_>, _: &Touched<'_>) -> Found {
        self.had.iter().try_for_each(|(site, had)| {
            let has = outsourced(known, at.state, site);
            match allowed(at.state, site) {
                Some(allowed) if has > *had && has > allowed => {
                    let what = format!(
                        "outsourced agents at {site} have {has} conversations, but their \
                         contract allows {allowed}"
                    );
                    broken(Rule::ContractsHold, About::Cell, what)
                }
                _ => Ok(()),
            }
        })
    }
}

impl ContractsHold {
    /// Records how many conversations counted against this agent's contract before the event.
    fn note(&mut self, known: &Known, state: &State, name: &AgentId) {
        let Some(agent) = state.agents.get(name) else {
            return;
        };
        let site = &agent.profile.site;
        let is_limited = agent.profile.pool == Pool::Outsourcer && allowed(state, site).is_some();
        if is_limited && !self.had.contains_key(site) {
            let had = outsourced(known, state, site);
            self.had.insert(site.clone(), had);
        }
    }
}

/// Returns the number of concurrent conversations that a site's outsourcer contract allows, or
/// `None` if there is no limit.
fn allowed(state: &State, site: &SiteId) -> Option<usize> {
    let allowed = state.plan()?.sites.get(site)?.outsourced_max?;
    Some(allowed as usize)
}

/// Counts the conversations of a site's outsourced agents from the records.
fn outsourced(known: &Known, state: &State, site: &SiteId) -> usize {
    let agents = state.agents.values().filter(|agent| {
        let profile = &agent.profile;
        profile.pool == Pool::Outsourcer && profile.site == *site
    });
    agents.map(|agent| known.held(&agent.name).len()).sum()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::super::made::*;
    use super::*;
    use crate::cell::command::Command;
    use crate::cell::tests::support::*;

    /// Builds an entry in which Ana has one conversation and Ben is offered another, under a
    /// contract limit of `allowed`.
    fn asked_for_one_more(allowed: u32) -> Made {
        let mut floor = Floor::with(|plan| {
            for name in ["ana", "ben"] {
                let profile = plan.agents.get_mut(&agent(name)).unwrap();
                profile.pool = Pool::Outsourcer;
                profile.capacity = 25;
            }
        });
        floor.log_in("ana");
        floor.active("ann");
        floor.log_in("ben");
        let open = floor.open_command("bob");
        let mut made = Made::apply(&mut floor, Command::Open(open));
        let in_force = made.after.meta.plan;
        let plan = made.after.plans.get_mut(&in_force).unwrap();
        let fra = Arc::make_mut(plan).sites.get_mut(&site("fra")).unwrap();
        fra.outsourced_max = Some(allowed);
        made
    }

    #[test]
    fn detects_work_over_contract_limit() {
        let within = asked_for_one_more(2).judged_by(ContractsHold::default());
        assert_eq!(within, Ok(()));
        let beyond = asked_for_one_more(1).judged_by(ContractsHold::default());
        assert_eq!(rule_of(beyond), Some(Rule::ContractsHold));
    }

    #[test]
    fn allows_existing_work_after_contract_limit_is_lowered() {
        let mut made = asked_for_one_more(1);
        made.before = made.after.clone();
        // Nothing changes: Ben's offer already existed.
        made.events
            .retain(|event| matches!(event, Event::PhaseChanged { .. }));
        assert_eq!(made.judged_by(ContractsHold::default()), Ok(()));
    }
}
