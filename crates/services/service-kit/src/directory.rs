//! What a service can look up on its own node: staff users, the routing configuration and cells.
//!
//! The answers come from the local replica of the control group. They need no quorum, and may lag a
//! change that was made through another node.

use std::sync::Arc;

use opening_hours::Hours;
use proto_api::v1::{ErrorReason, Refusal, Role};
use requests::errors::{RefusalExt as _, no_routing_config, refusal};
use types::ids::{AccountId, AgentId, QueueId};
use types::routing_config::{
    AgentProfile, ChannelAccountConfig, OverflowStep, Pool, QueueConfig, Requirement, RoutingConfig,
};

use crate::ServiceContext;

/// An enabled staff user.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StaffUser {
    /// The user name.
    pub name: String,
    /// The user's name for display, or else their agent's, or else the user name.
    pub display_name: String,
    /// The role: agent, supervisor or admin.
    pub role: Role,
    /// The agent that the user works as. Empty if the user handles no conversations.
    pub agent: String,
}

/// The enabled staff users. Lookups return `INTERNAL` if a stored user is corrupt.
pub trait StaffDirectory: Send + Sync {
    /// Returns all enabled users, sorted by name.
    fn list(&self) -> Result<Vec<StaffUser>, Refusal>;

    /// Returns the user with this name, unless they are disabled.
    fn get(&self, name: &str) -> Result<Option<StaffUser>, Refusal>;

    /// Returns a user's name for display, or `name` if there is no such enabled user.
    fn display_name(&self, name: &str) -> Result<String, Refusal> {
        let user = self.get(name)?;
        Ok(user.map_or_else(|| name.to_owned(), |user| user.display_name))
    }
}

/// The cluster's configuration, as this node knows it.
pub trait ClusterView: Send + Sync {
    /// Returns the active routing configuration, or `None` while the cluster is forming.
    fn routing_config(&self) -> Option<Arc<RoutingConfig>>;

    /// Returns the lowest-numbered cell, whether or not it is running. Once there is one, it changes
    /// only if that cell is abandoned.
    fn first_cell(&self) -> Option<u32>;

    /// Returns the cell in which a customer's next conversation opens. It changes if the account's
    /// region gets a cell of its own, while records stay where they were written.
    ///
    /// # Errors
    /// Returns `ACCOUNT_NOT_FOUND`, or a refusal with a retry hint while the cluster is forming.
    fn cell_for_customer(&self, account: &str, customer: &str) -> Result<u32, Refusal>;

    /// Returns the cells that served an account's customers before their region moved, newest first.
    /// This is normally empty.
    fn previous_cells(&self, account: &str) -> Vec<u32>;

    /// Returns the cluster's nodes, sorted by name.
    fn nodes(&self) -> Vec<ClusterNode>;
}

/// A node of the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClusterNode {
    /// The node's name.
    pub name: String,
    /// The ID of its site.
    pub site: String,
    /// The origin at which browsers and providers reach it, such as `https://fra.example.com`.
    pub public_url: String,
    /// False if this node has lost contact with it.
    pub is_reachable: bool,
    /// True if an operator has drained the node or its site.
    pub is_drained: bool,
    /// True if an operator has asked for the node to be removed.
    pub is_leaving: bool,
}

/// Returns the configured profile of the agent with this ID.
pub fn agent_profile<'a>(config: &'a RoutingConfig, agent: &str) -> Option<&'a AgentProfile> {
    config.agents.get(&AgentId::new(agent).ok()?)
}

/// Returns the configuration of the channel account with this name.
pub fn account_config<'a>(
    config: &'a RoutingConfig,
    account: &str,
) -> Option<&'a ChannelAccountConfig> {
    config.channel_accounts.get(&AccountId::new(account).ok()?)
}

/// Returns the configuration of the queue with this name.
pub fn queue_config<'a>(config: &'a RoutingConfig, queue: &str) -> Option<&'a QueueConfig> {
    config.queues.get(&QueueId::new(queue).ok()?)
}

/// Returns a queue's opening hours. As in routing, a queue without valid hours is always open.
pub fn queue_hours(config: &RoutingConfig, queue: &str) -> Option<Hours> {
    let schedule = config.hours.get(queue_config(config, queue)?.hours.as_ref()?)?;
    Hours::from_config(&schedule.time_zone, &schedule.open).ok()
}

/// Returns true if schedules count the agent toward a queue: they are eligible before its
/// service-level threshold has passed. Later overflow steps may only admit their site or the reserve
/// pool, because the last step often admits everyone. Every channel account that defaults to the
/// queue must allow their site.
pub fn staffs(config: &RoutingConfig, agent: &AgentProfile, queue: &str) -> bool {
    let Some(rules) = queue_config(config, queue) else {
        return false;
    };
    let is_in_time = |step: &&OverflowStep| step.after_ms <= rules.service_level.threshold_ms;
    let steps = rules.overflow.iter().take_while(is_in_time).count();
    let is_met = |requirement: &Requirement| match requirement {
        Requirement::Sites(_) => true,
        Requirement::Pools(_) if agent.pool == Pool::Reserve => true,
        _ => requirement.is_met_by(agent),
    };
    let mut accounts = config.channel_accounts.values();
    rules.is_eligible(agent)
        && rules.requirements_at(steps).iter().all(is_met)
        && accounts
            .all(|account| account.queue.as_str() != queue || account.residency.allows(&agent.site))
}

impl ServiceContext {
    /// Returns the active routing configuration.
    ///
    /// # Errors
    /// Returns a refusal with a retry hint while the cluster is forming.
    pub fn routing_config(&self) -> Result<Arc<RoutingConfig>, Refusal> {
        self.cluster.routing_config().ok_or_else(no_routing_config)
    }

    /// Returns a channel account's entry in the routing configuration.
    ///
    /// # Errors
    /// Returns `ACCOUNT_NOT_FOUND`, or a refusal with a retry hint while the cluster is forming.
    pub fn channel_account(&self, account: &str) -> Result<ChannelAccountConfig, Refusal> {
        account_config(&*self.routing_config()?, account).cloned().ok_or_else(|| {
            let message = format!("the routing configuration has no channel account {account}");
            refusal(ErrorReason::AccountNotFound, message).with("account", account)
        })
    }
}
