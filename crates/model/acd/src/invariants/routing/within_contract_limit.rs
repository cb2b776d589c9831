//! Invariant: no entry that gives work to outsourced agents takes their site over its contract
//! limit. Agents keep work that exceeds the limit only because the contract or their pool changed.
//! Wrap-up after a hold may also exceed it.

use std::collections::BTreeMap;

use types::ids::{AgentId, SiteId};
use types::routing_config::Pool;

use crate::conversation::Phase;
use crate::event::Event;
use crate::invariants::InvariantKind;
use crate::invariants::framework::{
    AppliedEntry, CheckResult, Invariant, TouchedRecords, ViolationSubject, violated,
};
use crate::invariants::shadow::ShadowState;
use crate::state::State;

#[derive(Default)]
pub(crate) struct WithinContractLimit {
    /// The number of conversations that each site's outsourced agents had before the current entry
    /// gave them more.
    count_before: BTreeMap<SiteId, usize>,
    /// The number of detached wrap-ups that the current entry started for each site's outsourced
    /// agents.
    wrap_ups_started: BTreeMap<SiteId, usize>,
}

impl Invariant for WithinContractLimit {
    fn on_entry_start(&mut self, _: &ShadowState, _: &AppliedEntry<'_>) -> CheckResult {
        self.count_before.clear();
        self.wrap_ups_started.clear();
        Ok(())
    }

    fn on_event(
        &mut self,
        known: &ShadowState,
        at: &AppliedEntry<'_>,
        event: &Event,
    ) -> CheckResult {
        match event {
            Event::ReservationAnswered { reservation: Some(slot), .. } if !slot.for_wrap_up => {
                self.record_count(known, at.state, &slot.agent)
            }
            Event::AgentChanged { agent } => {
                let started = agent.wrap_ups.len().saturating_sub(known.wrap_up_count(&agent.name));
                if agent.profile.pool == Pool::Outsourcer && started > 0 {
                    *self.wrap_ups_started.entry(agent.profile.site.clone()).or_default() +=
                        started;
                }
            }
            Event::PhaseChanged { conversation, phase, .. }
                if !matches!(phase, Phase::WrapUp(_)) =>
            {
                let found = at.state.conversation(*conversation);
                // Remote agents are subject to their own cell's routing configuration.
                let is_local = found.is_some_and(|found| at.state.remote_agent_of(found).is_none());
                let taken = phase.capacity_users().filter(|_| is_local);
                taken.for_each(|(agent, _)| self.record_count(known, at.state, agent));
            }
            _ => {}
        }
        Ok(())
    }

    fn on_entry_end(
        &mut self,
        known: &ShadowState,
        at: &AppliedEntry<'_>,
        _: &TouchedRecords<'_>,
    ) -> CheckResult {
        self.count_before.iter().try_for_each(|(site, count_before)| {
            let started = self.wrap_ups_started.get(site).copied().unwrap_or(0);
            let has = count_outsourced(known, at.state, site).saturating_sub(started);
            match allowed(at.state, site) {
                Some(allowed) if has > *count_before && has > allowed => {
                    let what = format!(
                        "outsourced agents at {site} have {has} conversations, but their \
                         contract allows {allowed}"
                    );
                    violated(InvariantKind::WithinContractLimit, ViolationSubject::Cell, what)
                }
                _ => Ok(()),
            }
        })
    }
}

impl WithinContractLimit {
    /// Records how many conversations counted against this agent's outsourcing contract before the
    /// event.
    fn record_count(&mut self, known: &ShadowState, state: &State, name: &AgentId) {
        let Some(agent) = state.agents.get(name) else {
            return;
        };
        let site = &agent.profile.site;
        let is_limited = agent.profile.pool == Pool::Outsourcer && allowed(state, site).is_some();
        if is_limited && !self.count_before.contains_key(site) {
            let count_before = count_outsourced(known, state, site);
            self.count_before.insert(site.clone(), count_before);
        }
    }
}

/// Returns the number of concurrent conversations that a site's outsourcer contract allows, or
/// `None` if there is no limit.
fn allowed(state: &State, site: &SiteId) -> Option<usize> {
    let allowed = state.routing_config()?.sites.get(site)?.outsourced_max?;
    Some(allowed as usize)
}

/// Counts the conversations of a site's outsourced agents from the records.
fn count_outsourced(known: &ShadowState, state: &State, site: &SiteId) -> usize {
    let agents = state.agents.values().filter(|agent| {
        let profile = &agent.profile;
        profile.pool == Pool::Outsourcer && profile.site == *site
    });
    agents.map(|agent| known.capacity_in_use(&agent.name).len()).sum()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::command::Command;
    use crate::invariants::fixtures::*;
    use crate::testing::*;

    /// Builds an entry in which Ana has one conversation and Ben is offered another, under a
    /// contract limit of `allowed`.
    fn offer_second_conversation(allowed: u32) -> EntryFixture {
        let mut acd = TestAcd::with(|config| {
            for name in ["ana", "ben"] {
                let profile = config.agents.get_mut(&agent(name)).unwrap();
                profile.pool = Pool::Outsourcer;
                profile.capacity = 25;
            }
        });
        acd.log_in("ana");
        acd.open_and_accept("ann");
        acd.log_in("ben");
        let open = acd.open_command("bob");
        let mut fixture = EntryFixture::apply(&mut acd, Command::Open(open));
        let active_version = fixture.after.meta.config_version;
        let config = fixture.after.routing_configs.get_mut(&active_version).unwrap();
        let fra = Arc::make_mut(config).sites.get_mut(&site("fra")).unwrap();
        fra.outsourced_max = Some(allowed);
        fixture
    }

    #[test]
    fn detects_work_over_contract_limit() {
        let within = offer_second_conversation(2).check_with(WithinContractLimit::default());
        assert_eq!(within, Ok(()));
        let beyond = offer_second_conversation(1).check_with(WithinContractLimit::default());
        assert_eq!(rule_of(beyond), Some(InvariantKind::WithinContractLimit));
    }

    #[test]
    fn allows_existing_work_after_contract_limit_is_lowered() {
        let mut fixture = offer_second_conversation(1);
        fixture.before = fixture.after.clone();
        // Nothing changes: Ben's offer already existed.
        fixture.events.retain(|event| matches!(event, Event::PhaseChanged { .. }));
        assert_eq!(fixture.check_with(WithinContractLimit::default()), Ok(()));
    }
}
