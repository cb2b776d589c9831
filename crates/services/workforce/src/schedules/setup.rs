//! Combines the routing configuration and the settings: who is planned, where, and for which queues.

use std::sync::Arc;

use jiff::tz::{TimeZone, TimeZoneDatabase};
use kit::is_unlimited;
use ports::requests::errors::{not_found, permission_denied};
use proto_api::v1::{Principal, Refusal};
use types::ids::SiteId;
use types::routing_config::{AgentProfile, Pool, RoutingConfig};

use crate::schedules::Workforce;
use crate::schedules::v1::{AgentContract, ScheduleSettings, ScheduledAgent, WorkingTimeRules};

/// The routing configuration and the settings at one moment.
#[derive(Clone)]
pub(crate) struct Setup {
    pub(crate) config: Arc<RoutingConfig>,
    pub(crate) settings: ScheduleSettings,
}

impl Workforce {
    /// Reads the routing configuration and the settings.
    pub(crate) async fn setup(&self) -> Result<Setup, Refusal> {
        let config = self.context.routing_config()?;
        let (settings, _) = self.settings().await?;
        Ok(Setup { config, settings })
    }
}

impl Setup {
    /// Returns an agent's profile, or `NOT_FOUND`.
    pub(crate) fn profile(&self, agent: &str) -> Result<&AgentProfile, Refusal> {
        kit::agent_profile(&self.config, agent).ok_or_else(|| not_found("agent", agent))
    }

    /// Returns a site's time zone.
    pub(crate) fn zone(&self, site: &SiteId) -> TimeZone {
        site_zone(&self.config, site.as_str()).unwrap_or(TimeZone::UTC)
    }

    /// Returns the working-time rules.
    pub(crate) fn rules(&self) -> WorkingTimeRules {
        self.settings.rules.unwrap_or_default()
    }

    /// Returns an agent's contract, if it differs from the rules for everyone.
    pub(crate) fn contract(&self, agent: &str) -> Option<&AgentContract> {
        self.settings.contracts.iter().find(|contract| contract.agent == agent)
    }

    /// Returns the agents who are not excluded from planning, ordered by ID.
    pub(crate) fn planned_agents(&self) -> impl Iterator<Item = (&str, &AgentProfile)> {
        let agents = self.config.agents.iter().map(|(id, profile)| (id.as_str(), profile));
        agents.filter(|(id, _)| !self.contract(id).is_some_and(|contract| contract.excluded))
    }

    /// Returns true if schedules count the agent toward a queue.
    pub(crate) fn covers(&self, agent: &str, queue: &str) -> bool {
        kit::staffs(&self.config, agent, queue)
    }

    /// Returns true if the agent is within a supervisor's sites and queues.
    pub(crate) fn manages(&self, caller: &Principal, agent: &str) -> bool {
        kit::manages_agent(&self.config, caller, agent)
    }

    /// Returns the planned agents that the caller manages at a site, or at all sites if it is empty.
    pub(crate) fn select(
        &self,
        caller: &Principal,
        site: &str,
    ) -> Result<Vec<(&str, &AgentProfile)>, Refusal> {
        if !site.is_empty() && !self.config.sites.keys().any(|id| id.as_str() == site) {
            return Err(not_found("site", site));
        }
        let is_selected = |(agent, profile): &(&str, &AgentProfile)| {
            (site.is_empty() || profile.site.as_str() == site) && self.manages(caller, agent)
        };
        Ok(self.planned_agents().filter(is_selected).collect())
    }

    /// Returns the profile of an agent that the caller manages, or a refusal.
    pub(crate) fn managed(
        &self,
        caller: &Principal,
        agent: &str,
    ) -> Result<&AgentProfile, Refusal> {
        let profile = Some(self.profile(agent)?).filter(|_| self.manages(caller, agent));
        profile
            .ok_or_else(|| permission_denied(format!("{agent} is outside your sites and queues")))
    }
}

/// Returns the time zone of a site that exists.
pub(crate) fn site_zone(config: &RoutingConfig, site: &str) -> Option<TimeZone> {
    let (_, site) = config.sites.iter().find(|(id, _)| id.as_str() == site)?;
    TimeZoneDatabase::bundled().get(&site.time_zone).ok()
}

/// Describes an agent who is in the routing configuration.
pub(crate) fn describe(config: &RoutingConfig, agent: &str) -> Option<ScheduledAgent> {
    let profile = kit::agent_profile(config, agent)?;
    let zone = site_zone(config, profile.site.as_str());
    Some(ScheduledAgent {
        id: agent.to_owned(),
        display_name: profile.display_name.clone(),
        site: profile.site.to_string(),
        time_zone: zone.as_ref().and_then(TimeZone::iana_name).unwrap_or("UTC").to_owned(),
    })
}

/// Returns true if the solver plans the agent. Reserve and back-office agents are scheduled by hand.
pub(crate) fn is_generated(agent: &AgentProfile) -> bool {
    matches!(agent.pool, Pool::Frontline | Pool::Outsourcer)
}

/// Refuses a supervisor who is limited to sites or queues. `action` is such as "change the settings".
pub(crate) fn require_unlimited(caller: &Principal, action: &str) -> Result<(), Refusal> {
    if !is_unlimited(caller) {
        return Err(permission_denied(format!(
            "a supervisor who is limited to sites or queues cannot {action}"
        )));
    }
    Ok(())
}
