//! Agent development: scorecards, training and load limits.
//!
//! | Module | Contents |
//! | --- | --- |
//! | `score` | The pure rules: points, weights, ranks and the CSV export. |
//! | `scorecards`, `settings` | Collects a month's figures from other services, and stores the goals. |
//! | `training` | Assignments, and the `Coaching` link. |
//! | `plans` | Onboarding, limits and earned skills, in the records that routing obeys. |
//!
//! All records are in the control group. Scorecards are computed on request and never stored.

mod plans;
mod score;
#[cfg(test)]
mod score_test;
mod scorecards;
#[cfg(test)]
mod service_test;
mod settings;
mod training;

use std::sync::Arc;

use proto_api::v1::{Principal, Refusal, Role};
use requests::errors::{no_routing_config, not_found, permission_denied};
use requests::methods::Handlers;
use requests::validate;
use service_kit::{
    CONTROL_GROUP, Coaching, Entity, Order, Registry, Scan, ServiceContext, agent_profile,
};
use types::ids::QueueId;
use types::routing_config::{AgentProfile, OverflowStep, Pool, Requirement, RoutingConfig};

/// The service's public API.
#[allow(missing_docs, clippy::all, reason = "generated code")]
pub mod v1 {
    include!(concat!(env!("OUT_DIR"), "/antiphon.coaching.v1.rs"));
}

const DAY_MS: u64 = 86_400_000;

/// The service's state on one node.
struct Service {
    context: ServiceContext,
    figures: scorecards::Cache,
}

/// Adds the service to a node.
pub fn register(context: &ServiceContext, registry: &mut Registry) {
    let service =
        Arc::new(Service { context: context.clone(), figures: scorecards::Cache::default() });
    let link: Arc<dyn Coaching> = service.clone();
    context.links.coaching.set(&link);
    let handlers =
        Handlers::new(&[scorecards::declare, settings::declare, training::declare, plans::declare]);
    registry.methods.add_schema(&v1::SCHEMA);
    registry.methods.add_local(handlers, service);
}

impl Service {
    fn now_ms(&self) -> u64 {
        self.context.env.clock.now_ms()
    }

    fn config(&self) -> Result<Arc<RoutingConfig>, Refusal> {
        let config = self.context.cluster.routing_config();
        config.ok_or_else(no_routing_config)
    }

    /// Reads all records of a kind from the control group's leader.
    async fn read_all<E: Entity>(&self) -> Result<Vec<E>, Refusal> {
        let mut all = Vec::new();
        let mut scan = Scan::prefix(E::KIND, Order::Id, "");
        loop {
            let page = (self.context.store.scan::<E>(CONTROL_GROUP, scan.clone())).await?;
            all.extend(page.items.into_iter().map(|stored| stored.value));
            if page.next_cursor.is_empty() {
                return Ok(all);
            }
            scan.cursor = page.next_cursor;
        }
    }
}

/// Returns true if schedules count the agent toward a queue: they are eligible before its
/// service-level threshold has passed. Later overflow steps may only admit their site or the reserve
/// pool, because the last step often admits everyone.
fn staffs(config: &RoutingConfig, agent: &AgentProfile, queue: &str) -> bool {
    let id = QueueId::new(queue).ok();
    let Some(rules) = id.and_then(|id| config.queues.get(&id)) else {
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

/// Returns true if the caller is more than an agent, and the agent is within their sites and queues.
fn supervises(config: &RoutingConfig, caller: &Principal, agent: &str) -> bool {
    let sites = &caller.sites;
    let queues = &caller.queues;
    let is_covered = |profile: &AgentProfile| {
        (sites.is_empty() || sites.iter().any(|site| site == profile.site.as_str()))
            && (queues.is_empty() || queues.iter().any(|queue| staffs(config, profile, queue)))
    };
    let is_unlimited = sites.is_empty() && queues.is_empty();
    caller.role() != Role::Agent
        && (is_unlimited || agent_profile(config, agent).is_some_and(is_covered))
}

fn may_see(config: &RoutingConfig, caller: &Principal, agent: &str) -> bool {
    caller.agent == agent || supervises(config, caller, agent)
}

fn require_supervisor(
    config: &RoutingConfig,
    caller: &Principal,
    agent: &str,
) -> Result<(), Refusal> {
    let denied = || permission_denied(format!("you do not supervise {agent}"));
    supervises(config, caller, agent).then_some(()).ok_or_else(denied)
}

fn require_agent<'a>(config: &'a RoutingConfig, agent: &str) -> Result<&'a AgentProfile, Refusal> {
    validate::name("agent", agent)?;
    agent_profile(config, agent).ok_or_else(|| not_found("agent", agent))
}

/// Returns an agent's configured name, or else their ID.
fn display_name(profile: Option<&AgentProfile>, agent: &str) -> String {
    let name = profile.map(|profile| profile.display_name.as_str());
    name.filter(|name| !name.is_empty()).unwrap_or(agent).to_owned()
}
