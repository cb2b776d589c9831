//! Checks the site and queue limits of a staff user.

use proto_api::v1::{ConversationState, ConversationSummary, Principal, Role};

use crate::{ServiceContext, agent_profile};

/// Returns true if a limit, such as a supervisor's sites, is empty or contains `name`.
pub fn allows(limit: &[String], name: &str) -> bool {
    limit.is_empty() || limit.iter().any(|allowed| allowed == name)
}

impl ServiceContext {
    /// Returns true if work in `queue` is within the caller's queues, and its `site` or the site of
    /// its `agent` is within their sites.
    pub fn is_within_limits(
        &self,
        caller: &Principal,
        queue: &str,
        site: &str,
        agent: &str,
    ) -> bool {
        let allows_agent = || {
            let config = self.cluster.routing_config();
            let profile = config.as_deref().and_then(|config| agent_profile(config, agent));
            profile.is_some_and(|profile| allows(&caller.sites, profile.site.as_str()))
        };
        allows(&caller.queues, queue) && (allows(&caller.sites, site) || allows_agent())
    }

    /// Returns true if the caller has accepted the conversation, supervises it, or is an admin or an
    /// integration.
    pub fn manages(&self, caller: &Principal, found: &ConversationSummary) -> bool {
        let is_owner = !caller.agent.is_empty()
            && caller.agent == found.agent
            && found.state() != ConversationState::Offered;
        let supervises = match caller.role() {
            Role::Admin | Role::Integration => true,
            Role::Supervisor => {
                self.is_within_limits(caller, &found.queue, &found.site, &found.agent)
            }
            Role::Agent | Role::Customer | Role::Unspecified => false,
        };
        is_owner || supervises
    }
}
