//! Adds, changes and removes people's agents in the routing configuration, and keeps its comments.
//!
//! A queue is valid only with an agent, so the first agent also brings the first queue.
//!
//! Invariant: every edit is idempotent. The routing configuration and the users do not commit
//! together, so a request that fails between the two is completed by repeating it.

use kit::{agent_profile, not_allowed, queue_config, retry_on_conflict};
use ports::requests::errors::{RefusalExt as _, field_invalid, internal};
use proto_api::v1::{
    ApplyRoutingConfigRequest, ErrorReason, GetRoutingConfigRequest, Refusal, ValidationError,
};
use proto_internal::raft::v1::ForwardCall;
use toml_edit::{Array, DocumentMut, InlineTable, Item, Table, Value, value};
use types::routing_config::{AgentProfile, QueueConfig, Requirement, RoutingConfig, TIER_KEYS};

use crate::Auth;
use crate::stored::User;

const FIRST_QUEUE: &str = "support";
const FIRST_ACCOUNT: &str = "website";

/// What happens to an agent.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Presence {
    /// The agent is changed if it exists.
    #[default]
    Unchanged,
    /// The agent is created if it is missing.
    Required,
    Removed,
}

/// A change to one agent. Empty fields change nothing.
#[derive(Clone, Default)]
pub(crate) struct AgentEdit {
    pub(crate) agent: String,
    pub(crate) presence: Presence,
    pub(crate) display_name: String,
    /// True if `display_name` also replaces the name of an agent who exists.
    pub(crate) renames: bool,
    pub(crate) site: String,
    pub(crate) join_queues: Vec<String>,
    pub(crate) leave_queues: Vec<String>,
    /// The time zone of the sites that a first agent brings.
    pub(crate) time_zone: String,
    /// What [`settings`] returned, for an agent that is created again.
    pub(crate) saved: String,
}

impl AgentEdit {
    /// Returns the edit that creates a user's agent if it is missing.
    pub(crate) fn add(user: &User) -> Self {
        let name = if user.display_name.is_empty() { &user.name } else { &user.display_name };
        Self {
            agent: user.agent.clone(),
            presence: Presence::Required,
            display_name: name.clone(),
            ..Self::default()
        }
    }

    pub(crate) fn remove(agent: &str) -> Self {
        Self { agent: agent.to_owned(), presence: Presence::Removed, ..Self::default() }
    }
}

/// The sites of the cluster's nodes.
struct Sites {
    own: String,
    all: Vec<String>,
}

fn parse(toml: &str) -> Result<RoutingConfig, Refusal> {
    codec::routing_toml::parse_unchecked(toml).map_err(|_| unreadable())
}

fn unreadable() -> Refusal {
    internal("the routing configuration cannot be parsed")
}

/// Returns true if the routing configuration has no queue yet, or already has this agent.
pub(crate) async fn is_starting(auth: &Auth, agent: &str) -> Result<bool, Refusal> {
    let active = auth.context.api.call_as_system(&GetRoutingConfigRequest::default()).await?;
    let config = auth.context.env.compute.run(move || parse(&active.toml)).await?;
    Ok(config.queues.is_empty() || agent_profile(&config, agent).is_some())
}

/// Returns an agent's settings as an inline TOML table, or nothing if there is no such agent.
pub(crate) async fn settings(auth: &Auth, agent: &str) -> Result<String, Refusal> {
    let active = auth.context.api.call_as_system(&GetRoutingConfigRequest::default()).await?;
    let agent = agent.to_owned();
    auth.context.env.compute.run(move || inline_settings(&active.toml, &agent)).await
}

fn inline_settings(toml: &str, agent: &str) -> Result<String, Refusal> {
    let document: DocumentMut = toml.parse().map_err(|_| unreadable())?;
    let table = document.get("agent").and_then(|agents| agents.get(agent));
    let inline = table.and_then(|table| table.clone().into_value().ok());
    Ok(inline.map(|inline| inline.decorated("", "").to_string()).unwrap_or_default())
}

/// Applies the edits as one new version of the routing configuration, unless they change nothing.
///
/// Fails with `NOT_ALLOWED` or `FIELD_INVALID`, and changes nothing, if the result would be invalid.
pub(crate) async fn apply(
    auth: &Auth,
    call: &ForwardCall,
    edits: Vec<AgentEdit>,
) -> Result<(), Refusal> {
    if edits.is_empty() {
        return Ok(());
    }
    retry_on_conflict!({
        match Box::pin(attempt(auth, call, edits.clone())).await {
            Err(refused) if refused.reason() == ErrorReason::RoutingConfigVersionStale => {}
            applied => return applied,
        }
    })
}

async fn attempt(auth: &Auth, call: &ForwardCall, edits: Vec<AgentEdit>) -> Result<(), Refusal> {
    let context = &auth.context;
    let active = context.api.call_as_system(&GetRoutingConfigRequest::default()).await?;
    let all = context.cluster.nodes().into_iter().map(|node| node.site).collect();
    let sites = Sites { own: context.site.clone(), all };
    let original = active.toml.clone();
    let toml = context.env.compute.run(move || edit(&original, &edits, &sites)).await?;
    if toml == active.toml {
        return Ok(());
    }
    let request = ApplyRoutingConfigRequest {
        request_id: context.env.random.uuid(),
        toml,
        expected_version: active.version,
        ..ApplyRoutingConfigRequest::default()
    };
    let applied = match call.principal {
        Some(_) => context.api.call_as_caller(&request, call).await?,
        None => context.api.call_as_system(&request).await?,
    };
    applied.errors.first().map_or(Ok(()), |error| Err(invalid(error)))
}

/// Returns the refusal for an invalid result, with a `cause` if a queue is the reason.
fn invalid(error: &ValidationError) -> Refusal {
    let refused = not_allowed(format!("routing would not work: {}", error.message));
    let cause = match error.metadata.get("reason").map(String::as_str) {
        Some("noCatchAll") => "queueExcludesAgent",
        Some("noEligibleAgent") => "lastAgent",
        _ => return refused,
    };
    let queue = error.path.get(1).map_or("", String::as_str);
    refused.with("cause", cause).with("queue", queue)
}

/// Returns the text of the routing configuration after the edits.
fn edit(toml: &str, edits: &[AgentEdit], sites: &Sites) -> Result<String, Refusal> {
    let config = parse(toml)?;
    let mut document: DocumentMut = toml.parse().map_err(|_| unreadable())?;
    let root = document.as_item_mut();
    for change in edits {
        let profile = agent_profile(&config, &change.agent);
        match (change.presence, profile) {
            (Presence::Unchanged | Presence::Removed, None) => {}
            (Presence::Removed, Some(profile)) => remove(root, &config, &change.agent, profile)?,
            (Presence::Required, None) => {
                create(root, &config, change, sites);
                update(entry(root, "agent", &change.agent), &config, change, None)?;
            }
            (_, Some(_)) => update(entry(root, "agent", &change.agent), &config, change, profile)?,
        }
        if change.presence == Presence::Required || profile.is_some() {
            join_members(root, &config, change)?;
            leave_members(root, &config, change)?;
        }
    }
    Ok(document.to_string())
}

/// Returns the table `[section.name]`, and creates it if it is missing.
fn entry<'a>(root: &'a mut Item, section: &str, name: &str) -> &'a mut Item {
    let entries = &mut root[section];
    if entries.is_none() {
        let mut table = Table::new();
        table.set_implicit(true);
        *entries = Item::Table(table);
    }
    let is_inline = entries.is_inline_table();
    let found = &mut entries[name];
    if found.is_none() {
        *found = if is_inline { value(InlineTable::new()) } else { Item::Table(Table::new()) };
    }
    found
}

fn create(root: &mut Item, config: &RoutingConfig, change: &AgentEdit, sites: &Sites) {
    let known: Vec<&str> = config.sites.keys().map(|site| site.as_str()).collect();
    if known.is_empty() {
        for site in &sites.all {
            let table = entry(root, "site", site);
            table["name"] = value(crate::staff::people::capitalize(site));
            table["time_zone"] = value(known_time_zone(&change.time_zone));
        }
    }
    let site = match known.first() {
        _ if !change.site.is_empty() => change.site.as_str(),
        Some(first) if !known.contains(&sites.own.as_str()) => *first,
        _ => sites.own.as_str(),
    };
    if config.queues.is_empty() {
        entry(root, "channel", "web");
        entry(root, "channel", "email");
        let account = entry(root, "channel_account", FIRST_ACCOUNT);
        account["channel"] = value("web");
        account["site"] = value(site);
        account["queue"] = value(FIRST_QUEUE);
        entry(root, "queue", FIRST_QUEUE);
    }
    let agent = entry(root, "agent", &change.agent);
    agent["name"] = value(&change.display_name);
    agent["site"] = value(site);
    if let Ok(Value::InlineTable(saved)) = change.saved.parse::<Value>() {
        for (key, held) in saved.iter().filter(|(key, _)| *key != "name") {
            agent[key] = Item::Value(held.clone().decorated(" ", ""));
        }
    }
}

fn known_time_zone(name: &str) -> &str {
    let is_known = name.contains('/') && jiff::tz::TimeZone::get(name).is_ok();
    if is_known { name } else { "UTC" }
}

fn remove(
    root: &mut Item,
    config: &RoutingConfig,
    agent: &str,
    profile: &AgentProfile,
) -> Result<(), Refusal> {
    for (name, queue) in &config.queues {
        let mut others = config.members_of(queue).filter(|(id, _)| id.as_str() != agent);
        let serves = queue.staff.admits(agent, Some(profile)) && queue.is_eligible(profile);
        if serves && !others.any(|(_, other)| queue.is_eligible(other)) {
            return Err(last_agent(&profile.display_name, name.as_str()));
        }
    }
    if let Some(agents) = root["agent"].as_table_like_mut() {
        agents.remove(agent);
    }
    Ok(())
}

fn last_agent(person: &str, queue: &str) -> Refusal {
    let message = format!("only {person} answers the queue {queue}; add another person");
    not_allowed(message).with("cause", "lastAgent").with("queue", queue)
}

/// Adds an agent to the members of the queues that they join, unless they are a member already.
fn join_members(
    root: &mut Item,
    config: &RoutingConfig,
    change: &AgentEdit,
) -> Result<(), Refusal> {
    let joined = queues(config, "join_queues", &change.join_queues)?;
    for (name, queue) in change.join_queues.iter().zip(joined) {
        if !queue.staff.admits(&change.agent, agent_profile(config, &change.agent)) {
            let members = entry(root, "queue", name)["members"].or_insert(value(Array::new()));
            members.as_array_mut().ok_or_else(unreadable)?.push(change.agent.as_str());
        }
    }
    Ok(())
}

/// Removes an agent from the members and the tiers of the queues that they leave.
fn leave_members(
    root: &mut Item,
    config: &RoutingConfig,
    change: &AgentEdit,
) -> Result<(), Refusal> {
    let agent = change.agent.as_str();
    let left = queues(config, "leave_queues", &change.leave_queues)?;
    for (name, queue) in change.leave_queues.iter().zip(left) {
        let mut staff = queue.staff.clone();
        if agent_profile(config, agent).is_some_and(|profile| staff.teams.contains(&profile.team)) {
            let message =
                format!("{agent} is in the queue {name} with their team; change the team");
            return Err(not_allowed(message).with("cause", "queueHasTeam").with("queue", name));
        }
        // A queue without members would be open to everyone.
        if staff.members.remove(agent) && !staff.is_restricted() {
            return Err(last_agent(&change.display_name, name));
        }
        let table = entry(root, "queue", name).as_table_like_mut().ok_or_else(unreadable)?;
        for key in std::iter::once("members").chain(TIER_KEYS) {
            if let Some(people) = table.get_mut(key).and_then(Item::as_array_mut) {
                people.retain(|person| person.as_str() != Some(agent));
            }
        }
    }
    Ok(())
}

/// Changes an agent's table. `profile` is what it held before, or `None` for a new agent.
fn update(
    table: &mut Item,
    config: &RoutingConfig,
    change: &AgentEdit,
    profile: Option<&AgentProfile>,
) -> Result<(), Refusal> {
    let joined = queues(config, "join_queues", &change.join_queues)?;
    if let Some(profile) = profile {
        if change.renames && profile.display_name != change.display_name {
            table["name"] = value(&change.display_name);
        }
        if !change.site.is_empty() && profile.site.as_str() != change.site {
            table["site"] = value(&change.site);
        }
        leave(table, config, change, profile)?;
    }
    for (key, name, level) in joined.into_iter().flat_map(abilities) {
        let levels = &mut table[key];
        if levels.get(name).and_then(Item::as_integer).is_none_or(|held| held < level) {
            levels[name] = value(level);
        }
    }
    Ok(())
}

/// Takes from an agent, for each queue without listed members that they leave, one ability that their
/// other queues do not need.
fn leave(
    table: &mut Item,
    config: &RoutingConfig,
    change: &AgentEdit,
    profile: &AgentProfile,
) -> Result<(), Refusal> {
    let mut needed = Vec::new();
    for (id, queue) in &config.queues {
        let name = id.to_string();
        let is_member = has_abilities(profile, queue) || change.join_queues.contains(&name);
        if is_member && !change.leave_queues.contains(&name) {
            needed.extend(abilities(queue).into_iter().map(|(key, name, _)| (key, name)));
        }
    }
    let left = queues(config, "leave_queues", &change.leave_queues)?;
    for (queue_name, queue) in change.leave_queues.iter().zip(left) {
        if queue.staff.is_restricted() || !has_abilities(profile, queue) {
            continue;
        }
        let mut required = abilities(queue).into_iter();
        let spare = required.find(|(key, name, _)| !needed.contains(&(*key, *name)));
        let Some((key, name, _)) = spare else {
            let message = format!(
                "{} cannot leave only the queue {queue_name}, because it needs no skill of its own",
                profile.display_name
            );
            let refused = not_allowed(message).with("cause", "queueSharesSkills");
            return Err(refused.with("queue", queue_name));
        };
        if let Some(levels) = table[key].as_table_like_mut() {
            levels.remove(name);
        }
    }
    Ok(())
}

fn queues<'a>(
    config: &'a RoutingConfig,
    field: &str,
    names: &[String],
) -> Result<Vec<&'a QueueConfig>, Refusal> {
    let mut found = Vec::new();
    for name in names {
        let unknown = || field_invalid(field, format!("has {name}, which is not a queue"));
        found.push(queue_config(config, name).ok_or_else(unknown)?);
    }
    Ok(found)
}

/// Returns the skills and languages that a queue requires: the agent's key, the name and the level.
fn abilities(queue: &QueueConfig) -> Vec<(&'static str, &str, i64)> {
    let found = queue.requires.iter().filter_map(|requirement| match requirement {
        Requirement::Skill(skill, level) => Some(("skills", skill.as_str(), i64::from(level.0))),
        Requirement::Language(language, level) => {
            Some(("languages", language.as_str(), i64::from(level.0)))
        }
        _ => None,
    });
    found.collect()
}

fn has_abilities(profile: &AgentProfile, queue: &QueueConfig) -> bool {
    queue.requires.iter().all(|requirement| match requirement {
        Requirement::Skill(..) | Requirement::Language(..) => requirement.is_met_by(profile),
        _ => true,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROUTING: &str = r#"
queue.hr = { members = ["ann"] }
agent.ann = { name = "Ann", site = "fra" }
agent.bob = { name = "Bob", site = "fra" }
"#;

    #[test]
    fn people_join_and_leave_a_queue_but_the_last_member_stays() {
        let sites = Sites { own: "fra".to_owned(), all: Vec::new() };
        let person = |agent: &str| AgentEdit { agent: agent.to_owned(), ..AgentEdit::default() };
        let bob_joins = [AgentEdit { join_queues: vec!["hr".to_owned()], ..person("bob") }];
        let ann_leaves = [AgentEdit { leave_queues: vec!["hr".to_owned()], ..person("ann") }];
        assert_eq!(edit(ROUTING, &ann_leaves, &sites).unwrap_err().metadata["cause"], "lastAgent");

        let joined = edit(ROUTING, &bob_joins, &sites).unwrap();
        let config = parse(&edit(&joined, &ann_leaves, &sites).unwrap()).unwrap();
        assert_eq!(Vec::from_iter(queue_config(&config, "hr").unwrap().staff.people()), ["bob"]);
    }
}
