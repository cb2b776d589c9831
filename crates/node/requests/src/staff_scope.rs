//! Which sites, queues, agents and conversations a supervisor's limits cover.
//!
//! Totals span other queues or sites, so a limited supervisor sees the totals of a queue or a site
//! only if their limits name it.

use proto_api::v1::{Principal, RealtimeStats, Refusal, Role};
use types::ids::{AgentId, QueueId};
use types::routing_config::{AgentProfile, RoutingConfig};

use crate::errors::permission_denied;

/// The sites and queues that a caller is limited to. An empty list is no limit.
#[derive(Debug, Clone, Default)]
pub struct StaffScope {
    sites: Vec<String>,
    queues: Vec<String>,
}

impl StaffScope {
    /// Returns a caller's limits. Only supervisors have any.
    pub fn of(principal: Option<&Principal>) -> Self {
        let supervisor = principal.filter(|principal| principal.role() == Role::Supervisor);
        supervisor.map_or_else(Self::default, |supervisor| Self {
            sites: supervisor.sites.clone(),
            queues: supervisor.queues.clone(),
        })
    }

    /// Returns true if there is no limit.
    pub fn is_unlimited(&self) -> bool {
        self.sites.is_empty() && self.queues.is_empty()
    }

    /// Returns true if the caller may see the totals of a site.
    pub fn covers_site(&self, site: &str) -> bool {
        self.is_unlimited() || self.sites.iter().any(|own| own == site)
    }

    /// Returns true if the caller may see the totals of a queue.
    pub fn covers_queue(&self, queue: &str) -> bool {
        self.is_unlimited() || self.queues.iter().any(|own| own == queue)
    }

    /// Returns true if the caller may pause a queue, which affects every site.
    pub fn controls_queue(&self, queue: &str) -> bool {
        self.sites.is_empty() && self.covers_queue(queue)
    }

    /// Returns true if the queue limit, if any, includes `queue`.
    pub fn allows_queue(&self, queue: &str) -> bool {
        self.queues.is_empty() || self.covers_queue(queue)
    }

    /// Returns true if the site limit, if any, includes `site`.
    pub fn allows_site(&self, site: &str) -> bool {
        self.sites.is_empty() || self.covers_site(site)
    }

    /// Returns true if the agent is at one of the sites and is eligible for one of the queues. The
    /// configured profile decides, so reassigning an agent does not change who supervises them.
    pub fn covers_agent(&self, config: Option<&RoutingConfig>, agent: &str) -> bool {
        let covers = |config: &RoutingConfig| {
            let profile = AgentId::new(agent).ok();
            let profile = profile.and_then(|agent| config.agents.get(&agent));
            profile.is_some_and(|profile| self.covers_profile(config, profile))
        };
        self.is_unlimited() || config.is_some_and(covers)
    }

    fn covers_profile(&self, config: &RoutingConfig, profile: &AgentProfile) -> bool {
        let names = self.queues.iter();
        let mut queues = names.filter_map(|name| config.queues.get(&QueueId::new(name).ok()?));
        self.allows_site(profile.site.as_str())
            && (self.queues.is_empty() || queues.any(|queue| queue.is_eligible(profile)))
    }

    /// Returns true if a conversation is in one of the queues, and it or its agent belongs to one
    /// of the sites.
    pub fn covers_parts(
        &self,
        config: Option<&RoutingConfig>,
        (queue, site, agent): (&str, &str, &str),
    ) -> bool {
        let profile = || config?.agents.get(&AgentId::new(agent).ok()?);
        let is_agent_in_scope = || profile().is_some_and(|one| self.allows_site(one.site.as_str()));
        self.allows_queue(queue) && (self.allows_site(site) || is_agent_in_scope())
    }

    /// Removes the rows that the caller may not see.
    pub fn filter_stats(&self, config: Option<&RoutingConfig>, stats: &mut RealtimeStats) {
        if self.is_unlimited() {
            return;
        }
        stats.cells.clear();
        stats.queues.retain(|row| self.covers_queue(&row.queue));
        stats.sites.retain(|row| self.covers_site(&row.site));
        stats.agents.retain(|row| self.covers_agent(config, &row.agent));
    }

    /// Refuses access to `what`, such as `this queue`, unless it is covered.
    ///
    /// # Errors
    /// Returns `PERMISSION_DENIED`.
    pub fn require(is_covered: bool, what: &str) -> Result<(), Refusal> {
        match is_covered {
            true => Ok(()),
            false => Err(permission_denied(format!(
                "your account is limited to some sites or queues, which excludes {what}; ask an admin"
            ))),
        }
    }
}
