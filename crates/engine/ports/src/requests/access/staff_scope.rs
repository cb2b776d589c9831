//! Which sites, queues, agents and conversations a supervisor's limits cover.
//!
//! Totals span other queues or sites, so a limited supervisor sees the totals of a queue or a site
//! only if their limits name it.

use std::collections::BTreeMap;

use proto_api::v1::{Principal, RealtimeStats, Refusal, Role};
use types::ids::AccountId;
use types::routing_config::{Residency, RoutingConfig};

use crate::requests::access::visibility::{
    AgentVisibility, RequestFacts, allows, is_unlimited, manages_agent, may_see,
};
use crate::requests::errors::permission_denied;

/// The sites and queues that a caller is limited to. An empty list is no limit.
#[derive(Debug, Clone)]
pub struct StaffScope {
    supervisor: Principal,
    residencies: BTreeMap<AccountId, Residency>,
}

impl StaffScope {
    /// Returns a caller's limits. Only supervisors have any.
    pub fn of(principal: Option<&Principal>) -> Self {
        let supervisor = principal.filter(|principal| principal.role() == Role::Supervisor);
        Self { supervisor: supervisor.cloned().unwrap_or_default(), residencies: BTreeMap::new() }
    }

    /// Adds the last residency of each account, which [`Self::covers`] needs for removed accounts.
    #[must_use]
    pub fn with_residencies(self, residencies: BTreeMap<AccountId, Residency>) -> Self {
        Self { residencies, ..self }
    }

    /// Returns true if there is no limit.
    pub fn is_unlimited(&self) -> bool {
        is_unlimited(&self.supervisor)
    }

    /// Returns true if the caller may see the totals of a site.
    pub fn covers_site(&self, site: &str) -> bool {
        self.is_unlimited() || self.supervisor.sites.iter().any(|own| own == site)
    }

    /// Returns true if the caller may see the totals of a queue.
    pub fn covers_queue(&self, queue: &str) -> bool {
        self.is_unlimited() || self.supervisor.queues.iter().any(|own| own == queue)
    }

    /// Returns true if the caller may pause a queue, which affects every site.
    pub fn controls_queue(&self, queue: &str) -> bool {
        self.supervisor.sites.is_empty() && self.covers_queue(queue)
    }

    /// Returns true if the queue limit, if any, includes `queue`.
    pub fn allows_queue(&self, queue: &str) -> bool {
        allows(&self.supervisor.queues, queue)
    }

    /// Returns true if the site limit, if any, includes `site`.
    pub fn allows_site(&self, site: &str) -> bool {
        allows(&self.supervisor.sites, site)
    }

    /// Returns true if the agent is at one of the sites and belongs to one of the queues. The
    /// configured profile decides, so reassigning an agent does not change who supervises them.
    pub fn covers_agent(&self, config: Option<&RoutingConfig>, agent: &str) -> bool {
        let covers = |config: &RoutingConfig| manages_agent(config, &self.supervisor, agent);
        self.is_unlimited() || config.is_some_and(covers)
    }

    /// Returns true if the limits, if any, include a conversation.
    pub fn covers(&self, config: Option<&RoutingConfig>, conversation: &RequestFacts<'_>) -> bool {
        if self.is_unlimited() {
            return true;
        }
        let account = AccountId::new(conversation.account).ok();
        let last_residency = account.and_then(|account| self.residencies.get(&account));
        may_see(config, last_residency, AgentVisibility::Own, &self.supervisor, conversation)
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
        if is_covered {
            return Ok(());
        }
        Err(permission_denied(format!(
            "your account is limited to some sites or queues, which excludes {what}; ask an admin"
        )))
    }
}
