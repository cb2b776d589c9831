//! Which staff may see a request, and through it a customer.
//!
//! [`may_see`] is the only rule. Every RPC, list, search, stream and notification gathers the
//! [`RequestFacts`] of a ticket, a conversation or a record about one, and asks it. Staff see a
//! customer if they see a request that the customer has made.
//!
//! Invariants: data residency overrides every other reason. A private queue's requests are hidden from
//! agents who are not members, even if they are involved. A queue's late overflow steps decide who
//! is offered work, and never who may browse it.

use prost::Message as _;
use proto_api::v1::{ConversationSummary, Principal, Role};
use records::{Key, Records};
use types::ids::{AccountId, AgentId, QueueId};
use types::routing_config::{
    AgentProfile, ChannelAccountConfig, OverflowStep, Pool, QueueConfig, Requirement, Residency,
    RoutingConfig,
};

/// The kind of the record in the control group that holds the ticket settings.
pub const TICKET_SETTINGS: &str = "ticket_settings";
/// The ID of that record.
pub const TICKET_SETTINGS_ID: &str = "settings";

/// Starts the request ID of a message that is not proven to be from its conversation's customer, such
/// as a forged mail or a participant's. Such a message is no request of the customer, and grants
/// nothing. The mark is in the ID because no later change of the message, such as a redaction, alters it.
pub const UNPROVEN_PREFIX: &str = "?by:";

/// Which requests agents see, apart from those that they are involved in.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum AgentVisibility {
    /// Those of their queues.
    #[default]
    Queues,
    /// All that are not private.
    All,
    /// None.
    Own,
}

/// The part of `antiphon.tickets.store.v1.SettingsRecord` that is needed outside the ticket service.
#[derive(Clone, PartialEq, prost::Message)]
struct SettingsRecord {
    #[prost(message, optional, tag = "1")]
    settings: Option<TicketSettings>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct TicketSettings {
    #[prost(int32, tag = "14")]
    agent_visibility: i32,
}

impl AgentVisibility {
    /// Converts a value of `antiphon.tickets.v1.AgentVisibility`. An unknown one shows the least.
    pub fn from_wire(number: i32) -> Self {
        match number {
            0 | 1 => Self::Queues,
            2 => Self::All,
            _ => Self::Own,
        }
    }

    /// Reads the setting from a replica of the control group, which may be stale.
    pub fn from_replica(control: &Records) -> Self {
        let Some(record) = control.get(&Key::new(TICKET_SETTINGS, TICKET_SETTINGS_ID)) else {
            return Self::default();
        };
        match SettingsRecord::decode(&*record.value) {
            Ok(stored) => Self::from_wire(stored.settings.unwrap_or_default().agent_visibility),
            Err(_) => Self::Own,
        }
    }
}

/// What decides whether one caller may see one request.
///
/// An empty or false fact usually shows the request to more staff. There is therefore no default:
/// state every fact, and give the reason for one that a record does not have.
#[derive(Debug, Clone, Copy)]
pub struct RequestFacts<'a> {
    /// The customer's channel account. Empty if the request has no customer, as with a problem.
    pub account: &'a str,
    /// The queue. If it is empty, the account's default queue applies.
    pub queue: &'a str,
    /// The site that received the request. If it is empty, the account's site applies.
    pub site: &'a str,
    /// The agent who has the request. The supervisors of that agent's site see it too. May be empty.
    pub agent: &'a str,
    /// True if the request was given to the caller: by routing, an assignment or a mention.
    pub is_involved: bool,
    /// True if agents see the request only if they are involved.
    pub is_for_supervisors: bool,
    /// True if the rules of the request's ticket may still choose any queue, including a private one.
    pub is_unrouted: bool,
}

impl<'a> RequestFacts<'a> {
    /// Returns the facts of a conversation that the caller is not involved in.
    pub fn of(conversation: &'a ConversationSummary) -> Self {
        Self {
            account: &conversation.account,
            queue: &conversation.queue,
            site: &conversation.site,
            agent: &conversation.agent,
            is_involved: false,
            is_for_supervisors: false,
            is_unrouted: conversation.unrouted,
        }
    }
}

/// Returns true if a staff user or an API key may see a request. Customers have their own rule, in
/// [`crate::requests::access::customer_access`].
///
/// `last_residency` applies if the configuration no longer has the request's account. Without a
/// configuration, private queues are unknown, so only callers who see everything are admitted.
pub fn may_see(
    config: Option<&RoutingConfig>,
    last_residency: Option<&Residency>,
    setting: AgentVisibility,
    caller: &Principal,
    request: &RequestFacts<'_>,
) -> bool {
    let Some(config) = config else {
        return sees_everything(caller);
    };
    if request.is_unrouted && is_subject_to_privacy(config, caller) {
        return false;
    }
    let account = account_config(config, request.account);
    let queue = match (request.queue, account) {
        ("", Some(account)) => account.queue.as_str(),
        (queue, _) => queue,
    };
    let site = match (request.site, account) {
        ("", Some(account)) => account.site.as_str(),
        (site, _) => config.current_site(site),
    };
    let profile = |agent: &str| agent_profile(config, agent);
    let residency = account.map(|account| &account.residency).or(last_residency);
    let restricted = residency.filter(|residency| !residency.is_anywhere());
    match caller.role() {
        Role::Admin | Role::Integration => true,
        Role::Supervisor => {
            let is_listed_member = || is_listed_in(config, request.queue, caller);
            let is_resident = restricted.is_none_or(|residency| {
                residency.sites().any(|site| allows(&caller.sites, site.as_str()))
            });
            let is_in_queues = queue.is_empty() || allows(&caller.queues, queue);
            // The requests of a retired site follow their account.
            let is_retired = || config.sites.keys().all(|id| id.as_str() != site);
            let is_at_sites = site.is_empty()
                || allows(&caller.sites, site)
                || account
                    .is_some_and(|it| allows(&caller.sites, it.site.as_str()) && is_retired())
                || profile(request.agent)
                    .is_some_and(|agent| allows(&caller.sites, agent.site.as_str()));
            (caller.sites.is_empty() || is_resident)
                && (request.is_involved || is_listed_member() || (is_in_queues && is_at_sites))
        }
        Role::Agent => {
            let agent = profile(&caller.agent);
            let is_resident = restricted
                .is_none_or(|residency| agent.is_some_and(|agent| residency.allows(&agent.site)));
            let is_hidden = |queue: &str| is_private_from(config, queue, caller);
            let is_shared = || match setting {
                _ if request.is_for_supervisors || is_hidden(queue) => false,
                AgentVisibility::Own => request.account.is_empty(),
                AgentVisibility::All => true,
                // A problem belongs to no account and to no queue.
                AgentVisibility::Queues if queue.is_empty() => request.account.is_empty(),
                AgentVisibility::Queues => is_open_to(config, queue, caller),
            };
            is_resident && !is_hidden(request.queue) && (request.is_involved || is_shared())
        }
        Role::Customer | Role::Unspecified => false,
    }
}

fn is_member(config: &RoutingConfig, queue: &QueueConfig, caller: &Principal) -> bool {
    let person = if caller.agent.is_empty() { &caller.name } else { &caller.agent };
    queue.staff.admits(person, agent_profile(config, &caller.agent))
}

/// Returns true if a queue lists its members, and the caller is one.
pub fn is_listed_in(config: &RoutingConfig, queue: &str, caller: &Principal) -> bool {
    queue_config(config, queue)
        .is_some_and(|queue| queue.staff.is_restricted() && is_member(config, queue, caller))
}

/// Returns true if a queue is private, and the caller is not a member.
fn is_private_from(config: &RoutingConfig, queue: &str, caller: &Principal) -> bool {
    queue_config(config, queue)
        .is_some_and(|queue| queue.staff.private && !is_member(config, queue, caller))
}

/// Returns true if a private queue can hide anything from the caller. If not, a conversation's ticket
/// need not be looked up.
pub fn is_subject_to_privacy(config: &RoutingConfig, caller: &Principal) -> bool {
    let mut private = config.queues.values().filter(|queue| queue.staff.private);
    !sees_everything(caller) && private.any(|queue| !is_member(config, queue, caller))
}

/// Returns true if an agent browses a queue. A queue that lists its members is open to exactly those,
/// and any other to the agents who belong to it. A removed queue is open to no one.
fn is_open_to(config: &RoutingConfig, queue: &str, caller: &Principal) -> bool {
    let Some(queue) = queue_config(config, queue) else {
        return false;
    };
    if queue.staff.is_restricted() {
        return is_member(config, queue, caller);
    }
    agent_profile(config, &caller.agent).is_some_and(|agent| is_eligible_in_time(agent, queue))
}

/// Returns true if an agent is a member of a queue, and gets its work without late overflow.
pub fn belongs_to(config: &RoutingConfig, agent: &str, queue: &QueueConfig) -> bool {
    agent_profile(config, agent).is_some_and(|profile| {
        queue.staff.admits(agent, Some(profile)) && is_eligible_in_time(profile, queue)
    })
}

/// Returns true if an agent is eligible for a queue before its service-level threshold has passed.
/// Later overflow steps may only admit their site or the reserve pool, because the last step often
/// admits everyone.
fn is_eligible_in_time(agent: &AgentProfile, queue: &QueueConfig) -> bool {
    let is_in_time = |step: &&OverflowStep| step.after_ms <= queue.service_level.threshold_ms;
    let steps = queue.overflow.iter().take_while(is_in_time).count();
    let is_met = |requirement: &Requirement| match requirement {
        Requirement::Sites(_) => true,
        Requirement::Pools(_) if agent.pool == Pool::Reserve => true,
        _ => requirement.is_met_by(agent),
    };
    queue.is_eligible(agent) && queue.requirements_at(steps).iter().all(is_met)
}

/// Returns true if the agent is at one of the caller's sites, and belongs to one of their queues.
pub fn manages_agent(config: &RoutingConfig, caller: &Principal, agent: &str) -> bool {
    let mut queues = caller.queues.iter().filter_map(|name| queue_config(config, name));
    agent_profile(config, agent).is_some_and(|profile| allows(&caller.sites, profile.site.as_str()))
        && (caller.queues.is_empty() || queues.any(|queue| belongs_to(config, agent, queue)))
}

/// Returns true if a supervisor may give an agent the skills, team and pool of `changed`.
///
/// An agent sees what is offered to them, so the change must not make them belong to a queue that is
/// outside the caller's limits or private from them. Small changes add up, so a caller who is limited
/// to queues can also raise only skills that those require, and grant no other queue's membership.
pub fn may_qualify(
    config: &RoutingConfig,
    caller: &Principal,
    agent: &str,
    changed: &AgentProfile,
) -> bool {
    if sees_everything(caller) {
        return true;
    }
    let Some(configured) = agent_profile(config, agent) else {
        return false;
    };
    let mut own_skills = Vec::new();
    for (id, queue) in &config.queues {
        if allows(&caller.queues, id.as_str()) && !is_private_from(config, id.as_str(), caller) {
            own_skills.extend(queue.requires.iter().filter_map(|requirement| match requirement {
                Requirement::Skill(skill, _) => Some(skill),
                _ => None,
            }));
            continue;
        }
        let is_member = |profile: &AgentProfile| queue.staff.admits(agent, Some(profile));
        let belongs =
            |profile: &AgentProfile| is_member(profile) && is_eligible_in_time(profile, queue);
        if is_member(changed) && !is_member(configured) || belongs(changed) && !belongs(configured)
        {
            return false;
        }
    }
    caller.queues.is_empty()
        || changed.skills.iter().all(|(skill, level)| {
            own_skills.contains(&skill) || configured.skills.get(skill) >= Some(level)
        })
}

/// Returns true if a limit, such as a supervisor's sites, is empty or contains `name`.
pub fn allows(limit: &[String], name: &str) -> bool {
    limit.is_empty() || limit.iter().any(|allowed| allowed == name)
}

/// Returns true if the caller is limited neither to sites nor to queues.
pub fn is_unlimited(caller: &Principal) -> bool {
    caller.sites.is_empty() && caller.queues.is_empty()
}

/// Returns true if [`may_see`] admits the caller to every request, so that no facts are needed.
pub fn sees_everything(caller: &Principal) -> bool {
    match caller.role() {
        Role::Admin | Role::Integration => true,
        Role::Supervisor => is_unlimited(caller),
        Role::Agent | Role::Customer | Role::Unspecified => false,
    }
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
