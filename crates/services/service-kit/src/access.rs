//! Checks the site and queue limits of a staff user.

use proto_api::v1::{ConversationState, ConversationSummary, Principal, Refusal, Role};
use proto_internal::raft::v1::ForwardCall;
use requests::errors::permission_denied;
use types::routing_config::{AgentProfile, RoutingConfig};

use crate::{ServiceContext, agent_profile, principal, staffs};

/// Returns true if a limit, such as a supervisor's sites, is empty or contains `name`.
pub fn allows(limit: &[String], name: &str) -> bool {
    limit.is_empty() || limit.iter().any(|allowed| allowed == name)
}

/// Returns true if the caller is limited neither to sites nor to queues.
pub fn is_unlimited(caller: &Principal) -> bool {
    caller.sites.is_empty() && caller.queues.is_empty()
}

/// Returns true if the agent is at one of the caller's sites, and [`staffs`] one of their queues.
pub fn manages_agent(config: &RoutingConfig, caller: &Principal, agent: &AgentProfile) -> bool {
    let queues = &caller.queues;
    allows(&caller.sites, agent.site.as_str())
        && (queues.is_empty() || queues.iter().any(|queue| staffs(config, agent, queue)))
}

impl ServiceContext {
    /// Returns true if the caller is not limited to sites, or the agent works at one of them.
    pub fn is_within_sites(&self, caller: &Principal, agent: &str) -> bool {
        let config = self.cluster.routing_config();
        let profile = config.as_deref().and_then(|config| agent_profile(config, agent));
        caller.sites.is_empty()
            || profile.is_some_and(|profile| allows(&caller.sites, profile.site.as_str()))
    }

    /// Returns true if work in `queue` is within the caller's queues, and its `site` or the site of
    /// its `agent` is within their sites.
    pub fn is_within_limits(
        &self,
        caller: &Principal,
        queue: &str,
        site: &str,
        agent: &str,
    ) -> bool {
        allows(&caller.queues, queue)
            && (allows(&caller.sites, site) || self.is_within_sites(caller, agent))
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

    /// Returns a conversation that the caller handles or supervises.
    ///
    /// # Errors
    /// Returns `PERMISSION_DENIED` if the caller may only read it, for example after a mention.
    pub async fn managed_conversation(
        &self,
        id: &str,
        call: &ForwardCall,
    ) -> Result<ConversationSummary, Refusal> {
        let found = self.api.conversation_as_caller(id, call).await?;
        match self.manages(principal(call)?, &found) {
            true => Ok(found),
            false => Err(permission_denied(
                "only the conversation's agent and its supervisors can do this",
            )),
        }
    }
}
