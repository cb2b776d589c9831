//! Outsourcer contract limits: the number of conversations that a site's outsourced agents may have
//! in total, concurrently and per hour.
//!
//! The counts, and the set of agents who may take more work, are updated in the same step as the
//! agents' loads and records. The cost of an update does not grow with the number of agents.
//! Current conversations also count toward the hourly limit, so no hour exceeds it. All agents of a
//! site belong to one cell, so only that cell needs to count. See `capacity` for per-agent limits.

use std::collections::{BTreeMap, BTreeSet};

use mutants::mutant;
use types::ids::{AgentId, SiteId};
use types::routing_config::Pool;

use super::Agent;
use super::capacity::Load;
use crate::command::refusal::Refusal;
use crate::conversation::Conversation;
use crate::matching::routing_classes::RoutingClass;
use crate::state::State;
use crate::state::indexes::AgentIndex;

impl State {
    /// Returns how many more conversations a site's outsourced agents may take, or `None` if there
    /// is no limit.
    fn contract_headroom(&self, site: &SiteId) -> Option<u32> {
        let found = self.routing_config()?.sites.get(site);
        let found = found.filter(|_| !mutant!(ContractIgnored))?;
        let count = |counts: &BTreeMap<SiteId, u32>| counts.get(site).copied().unwrap_or(0);
        let taken = count(&self.indexes.outsourced);
        let within_hour = taken.saturating_add(count(&self.indexes.outsourced_last_hour));
        let concurrent = found.outsourced_max.map(|max| max.saturating_sub(taken));
        let by_hour = found.outsourced_per_hour;
        let by_hour = by_hour.map(|max| max.saturating_sub(within_hour));
        concurrent.into_iter().chain(by_hour).min()
    }

    /// Returns true if an agent is outsourced under a contract with an hourly limit.
    pub(crate) fn has_hourly_limit(&self, name: &AgentId) -> bool {
        let agent = self.agents.get(name);
        let outsourcer = agent.filter(|agent| agent.profile.pool == Pool::Outsourcer);
        let site =
            outsourcer.and_then(|agent| self.routing_config()?.sites.get(&agent.profile.site));
        site.is_some_and(|site| site.outsourced_per_hour.is_some())
    }

    /// Returns true if an agent can take no more work because their site's contract limit is
    /// reached.
    pub(crate) fn is_contract_full(&self, agent: &Agent) -> bool {
        self.is_contract_full_with(agent, 0)
    }

    /// Like `is_contract_full`, but for the given load. Within one step, an agent may have
    /// conversations that are not counted yet.
    pub(crate) fn is_contract_full_at_load(&self, agent: &Agent, load: &Load) -> bool {
        let index = self.indexes.agents.get(&agent.name);
        let counted = index.map_or(0, |index| index.load.count);
        self.is_contract_full_with(agent, load.count.saturating_sub(counted))
    }

    /// Returns true if a conversation is already held by an agent under the same contract as
    /// `agent`. A transfer between them does not change the count.
    pub(crate) fn shares_contract_with(&self, agent: &Agent, conversation: &Conversation) -> bool {
        let site = &agent.profile.site;
        let mut holders = conversation.phase.capacity_users();
        holders.any(|(name, _)| {
            let holder = self.agents.get(name).map(|holder| &holder.profile);
            holder.is_some_and(|holder| holder.pool == Pool::Outsourcer && holder.site == *site)
        })
    }

    fn is_contract_full_with(&self, agent: &Agent, more: u32) -> bool {
        let profile = &agent.profile;
        let left = self.contract_headroom(&profile.site);
        profile.pool == Pool::Outsourcer && left.is_some_and(|left| left <= more)
    }

    /// Returns the sites with a contract that is in use: an outsourced agent is signed in, has work
    /// or has handled a conversation in the last hour.
    pub(crate) fn contracts_in_use(&self) -> BTreeSet<&SiteId> {
        let agents = self.agents.values();
        let outsourcers = agents.filter(|agent| agent.profile.pool == Pool::Outsourcer);
        let in_use = outsourcers.filter(|agent| {
            agent.session.is_some()
                || !agent.hourly_usage.is_empty()
                || self.load_of(&agent.name).count > 0
        });
        let mut sites: BTreeSet<&SiteId> = in_use.map(|agent| &agent.profile.site).collect();
        sites.retain(|site| self.contract_headroom(site).is_some());
        sites
    }

    /// Returns the refusal for an outsourced agent whose site has reached its contract's
    /// conversation limit, or `None` if it has not.
    pub(crate) fn contract_refusal(&self, name: &AgentId) -> Option<Refusal> {
        let agent = self.agents.get(name)?;
        let site = &agent.profile.site;
        let found = self.routing_config()?.sites.get(site)?;
        let taken = self.indexes.outsourced.get(site).copied().unwrap_or(0);
        let concurrent = found.outsourced_max.filter(|max| *max <= taken);
        let limit = concurrent.or(found.outsourced_per_hour)?;
        self.is_contract_full(agent).then(|| Refusal::ContractFull {
            agent: name.clone(),
            site: site.clone(),
            limit,
        })
    }

    /// Returns true if an agent is subject to an outsourcing contract's conversation limit.
    pub(crate) fn has_contract(&self, name: &AgentId) -> bool {
        let agent = self.agents.get(name);
        agent.is_some_and(|agent| {
            let profile = &agent.profile;
            profile.pool == Pool::Outsourcer && self.contract_headroom(&profile.site).is_some()
        })
    }

    /// Updates the per-site totals that count toward outsourcing contract limits with an agent's
    /// current conversations and those handled in the last hour.
    pub(crate) fn count_outsourced(&mut self, agent: &Agent, index: &mut AgentIndex) {
        let is_outsourced = agent.profile.pool == Pool::Outsourcer;
        let at_site =
            |count: u32| (is_outsourced && count > 0).then(|| (agent.profile.site.clone(), count));
        let (has, had) = (at_site(index.load.count), at_site(agent.handled_last_hour()));
        let derived = &mut self.indexes;
        let now = replace_contribution(&mut derived.outsourced, &mut index.outsourced, has);
        let (sums, counted) = (&mut derived.outsourced_last_hour, &mut index.outsourced_last_hour);
        let hourly = replace_contribution(sums, counted, had);
        for site in now.into_iter().chain(hourly).flatten() {
            self.refresh_contract(&site);
        }
    }

    /// Removes a deleted agent's hourly usage from the site totals.
    pub(crate) fn remove_outsourced_usage(&mut self, index: &mut AgentIndex) {
        let sums = &mut self.indexes.outsourced_last_hour;
        let changed = replace_contribution(sums, &mut index.outsourced_last_hour, None);
        for site in changed.into_iter().flatten() {
            self.refresh_contract(&site);
        }
    }

    /// Updates whether a site's contract limit is reached. When the site drops below the limit, its
    /// agents' personal queues are also marked for matching.
    fn refresh_contract(&mut self, site: &SiteId) {
        let is_full = self.contract_headroom(site) == Some(0);
        if is_full == self.indexes.classes.full_contracts().contains(site) {
            return;
        }
        if is_full {
            self.indexes.classes.contract_filled(site.clone());
            return;
        }
        self.indexes.classes.contract_freed(site);
        let waited_for = self.indexes.personal_queues.iter().filter(|name| {
            let agent = self.agents.get(*name);
            agent.is_some_and(|agent| {
                let profile = &agent.profile;
                profile.pool == Pool::Outsourcer && profile.site == *site
            })
        });
        let waited_for: Vec<AgentId> = waited_for.cloned().collect();
        self.indexes.dirty_personal_queues.extend(waited_for);
    }

    /// Recomputes which sites have reached their outsourcing contract's limit, because a new
    /// routing configuration may change the limits.
    pub(crate) fn refresh_contracts(&mut self) {
        let sites = self.routing_config().into_iter().flat_map(|config| config.sites.keys());
        let sites = sites.chain(self.indexes.classes.full_contracts());
        let sites: BTreeSet<SiteId> = sites.cloned().collect();
        for site in &sites {
            self.refresh_contract(site);
        }
    }

    /// Sums the given agents' spare capacities, capping each site's outsourced agents at their
    /// contract limit.
    pub(crate) fn sum_within_contracts<'s>(
        &'s self,
        spares: impl Iterator<Item = (&'s Agent, u32)>,
    ) -> u32 {
        let mut bound = BTreeMap::<&SiteId, u32>::new();
        let mut free = 0_u32;
        for (agent, spare) in spares {
            let sum = if self.has_contract(&agent.name) {
                bound.entry(&agent.profile.site).or_default()
            } else {
                &mut free
            };
            *sum = sum.saturating_add(spare);
        }
        let bound = bound.into_iter();
        let bound =
            bound.filter_map(|(site, spare)| Some(spare.min(self.contract_headroom(site)?)));
        bound.fold(free, u32::saturating_add)
    }

    /// Returns how many more conversations the available agents of a routing class could take in
    /// total, given the limits of outsourcing contracts.
    pub(crate) fn class_spare_capacity(&self, class: &RoutingClass) -> u32 {
        let spares = class.available.sets().map(|(contract, set)| {
            let spare = set.spare_capacity;
            let left = contract.as_ref();
            let left = left.and_then(|site| self.contract_headroom(site));
            left.map_or(spare, |left| spare.min(left.into()))
        });
        let spare = spares.fold(0, u64::saturating_add);
        u32::try_from(spare).unwrap_or(u32::MAX)
    }
}

/// Replaces one outsourced agent's contribution to the per-site conversation counts. Returns the
/// sites whose totals changed.
fn replace_contribution(
    sums: &mut BTreeMap<SiteId, u32>,
    counted: &mut Option<(SiteId, u32)>,
    now: Option<(SiteId, u32)>,
) -> [Option<SiteId>; 2] {
    if *counted == now {
        return [None, None];
    }
    let before = std::mem::replace(counted, now.clone());
    if let Some((site, count)) = &before {
        let sum = sums.remove(site).unwrap_or(0);
        if sum > *count {
            sums.insert(site.clone(), sum - count);
        }
    }
    if let Some((site, count)) = &now {
        *sums.entry(site.clone()).or_default() += count;
    }
    [before, now].map(|one| one.map(|(site, _)| site))
}
