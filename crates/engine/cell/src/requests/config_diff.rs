//! Parses routing configurations and describes how two versions differ, both key by key and as a
//! readable summary.
//!
//! The summary has one line per changed section. Both forms are bounded in size. `codec` computes
//! the differences and `topology` validates the configuration.

use codec::routing_toml::{DifferenceKind, KeyDifference, SectionDifference, differences};
use ports::requests::limits;
use proto_api::v1 as api;
use proto_api::v1::ValidationError;
use types::ids::{AttributeId, SiteId};
use types::routing_config::{
    AttributeConfig, AttributeType, CustomerAttribute, Pool, RoutingConfig,
};

/// Maximum number of changed keys listed in one summary line.
const KEYS_SHOWN: usize = 6;
/// Maximum number of characters of a value shown in a summary line.
const VALUE_SHOWN: usize = 40;
/// Maximum number of warnings for one routing configuration.
const WARNINGS_MAX: usize = 100;

/// Parses and validates a routing configuration.
///
/// # Errors
///
/// Returns all validation errors in source order, including those in opening hours, time zones and
/// intake rules.
pub fn parse(text: &str) -> Result<RoutingConfig, Vec<ValidationError>> {
    parse_with_placement(text, |_| Vec::new())
}

/// Parses and validates a routing configuration. Also reports the errors that `misplaced` returns,
/// for data that the current cells would store at sites that the configuration forbids.
///
/// # Errors
///
/// Returns all validation errors, as `parse` does.
pub fn parse_with_placement(
    text: &str,
    misplaced: impl Fn(&RoutingConfig) -> Vec<topology::RoutingValidationError>,
) -> Result<RoutingConfig, Vec<ValidationError>> {
    let further = |config: &RoutingConfig| {
        [router::validate_routing_config(config), misplaced(config)].concat()
    };
    codec::routing_toml::parse_with(text, further).map_err(faults)
}

/// Like [`summarize`], but also reports an edit that changes the text and none of the settings.
pub fn summarize_edit(
    before: Option<&RoutingConfig>,
    after: &RoutingConfig,
    text_differs: bool,
) -> Vec<String> {
    let mut lines = summarize(before, after);
    if lines.is_empty() && text_differs {
        lines.push("comments or layout changed".to_owned());
    }
    lines
}

/// Returns one summary line per changed section, in file order. If `before` is `None`, returns a
/// single line that describes the new configuration.
pub fn summarize(before: Option<&RoutingConfig>, after: &RoutingConfig) -> Vec<String> {
    if before.is_none() {
        return vec![format!(
            "initial routing configuration: {} sites, {} queues, {} agents",
            after.sites.len(),
            after.queues.len(),
            after.agents.len()
        )];
    }
    let mut lines: Vec<String> = differences(before, after).iter().map(summary_line).collect();
    if lines.len() > limits::CHANGES_MAX {
        let more = lines.len() - limits::CHANGES_MAX;
        lines.truncate(limits::CHANGES_MAX);
        lines.push(format!("and {more} more"));
    }
    lines
}

/// Returns warnings about a new routing configuration. They cover customer attributes or values
/// that will no longer be accepted from clients, and sites that cap the conversations of outsourced
/// agents but have no such agents.
pub fn warnings(before: Option<&RoutingConfig>, after: &RoutingConfig) -> Vec<String> {
    let declared = before.into_iter().flat_map(|config| &config.attributes);
    let entry = declared.filter_map(|(name, attribute)| {
        let restriction = attribute_restriction(name, attribute, after)?;
        Some(format!(
            "attribute {name} {restriction}: update clients first. Values that are no longer accepted \
             are dropped and match no intake rule"
        ))
    });
    entry.chain(unused_outsourcer_limits(after)).take(WARNINGS_MAX).collect()
}

/// Returns a warning for each new site that has no node. A site can be declared before it joins, but
/// its name is more often mistyped, or left over from a sample.
pub fn sites_without_nodes(
    before: Option<&RoutingConfig>,
    after: &RoutingConfig,
    has_node: impl Fn(&SiteId) -> bool,
) -> Vec<String> {
    let is_new = |site: &SiteId| before.is_none_or(|before| !before.sites.contains_key(site));
    let unserved = after.sites.keys().filter(|site| is_new(site) && !has_node(site));
    let warning = |site| {
        format!(
            "site {site} has no node, so another site serves its agents and accounts; \
             `antiphon status` lists the sites that have one"
        )
    };
    unserved.take(WARNINGS_MAX).map(warning).collect()
}

/// Returns a warning for each site that caps the concurrent conversations of outsourced agents but
/// has no such agents. This usually means that the agents were not put in the `outsourcer` pool.
fn unused_outsourcer_limits(config: &RoutingConfig) -> impl Iterator<Item = String> {
    let limited = config.sites.iter();
    let limited = limited.filter_map(|(name, site)| {
        let limits = [
            ("outsourced_max", site.outsourced_max),
            ("outsourced_per_hour", site.outsourced_per_hour),
        ];
        let (key, _) = limits.into_iter().find(|(_, max)| max.is_some())?;
        Some((name, key))
    });
    let idle = limited.filter(|(name, _)| {
        let mut agents = config.agents.values();
        !agents.any(|agent| agent.site == **name && agent.pool == Pool::Outsourcer)
    });
    idle.map(|(name, key)| {
        format!(
            "site {name}: {key} has no effect because no agent at this site has pool = \"outsourcer\""
        )
    })
}

fn attribute_restriction(
    name: &AttributeId,
    before: &AttributeConfig,
    after: &RoutingConfig,
) -> Option<String> {
    let is_read_only = |value: &&String| {
        let sample = CustomerAttribute { name: name.clone(), value: value.as_str().into() };
        after.check_attribute(&sample).is_err()
    };
    match (before, after.attributes.get(name)) {
        (_, None) => Some("is no longer declared".to_owned()),
        (_, Some(AttributeConfig::Any(AttributeType::Text))) => None,
        (AttributeConfig::Listed(values), Some(_)) => {
            let gone = values.iter().filter(is_read_only);
            let gone: Vec<&str> = gone.map(String::as_str).collect();
            (!gone.is_empty())
                .then(|| format!("no longer allows {}", truncate_value(&gone.join(", "))))
        }
        (AttributeConfig::Any(_), Some(now)) => {
            (now != before).then(|| "accepts different values".to_owned())
        }
    }
}

/// Returns the key-by-key differences in API form, and the number of sections omitted because of
/// the size limit.
pub fn list_differences(
    before: Option<&RoutingConfig>,
    after: &RoutingConfig,
) -> (Vec<api::RoutingConfigDifference>, u32) {
    let all = differences(before, after);
    let mut bytes = 0;
    let fits = |entry: &&SectionDifference| {
        bytes += size(entry);
        bytes <= limits::DIFFERENCES_BYTES_MAX
    };
    let listed: Vec<api::RoutingConfigDifference> =
        all.iter().take_while(fits).map(to_api).collect();
    let left_out = u32::try_from(all.len() - listed.len()).unwrap_or(u32::MAX);
    (listed, left_out)
}

/// Converts validation errors into their API form.
fn faults(found: Vec<codec::routing_toml::RoutingTomlError>) -> Vec<ValidationError> {
    let fault = |fault: codec::routing_toml::RoutingTomlError| ValidationError {
        line: fault.line,
        column: fault.column,
        message: fault.message,
        suggestion: fault.suggestion.unwrap_or_default(),
        path: fault.path,
        metadata: fault.metadata.into_iter().map(|(key, value)| (key.to_owned(), value)).collect(),
    };
    found.into_iter().map(fault).collect()
}

/// Returns the total size of the strings in a difference, in bytes.
fn size(entry: &SectionDifference) -> usize {
    let value = |value: &Option<String>| value.as_ref().map_or(0, String::len);
    let key = |key: &KeyDifference| key.key.len() + value(&key.old) + value(&key.new);
    entry.section.len() + entry.name.len() + entry.keys.iter().map(key).sum::<usize>()
}

fn to_api(entry: &SectionDifference) -> api::RoutingConfigDifference {
    let kind = match entry.kind {
        DifferenceKind::Added => api::DifferenceKind::Added,
        DifferenceKind::Removed => api::DifferenceKind::Removed,
        DifferenceKind::Changed => api::DifferenceKind::Changed,
    };
    let key = |key: &KeyDifference| api::KeyDifference {
        key: key.key.clone(),
        old_value: key.old.clone(),
        new_value: key.new.clone(),
    };
    api::RoutingConfigDifference {
        kind: kind.into(),
        section: entry.section.to_owned(),
        name: entry.name.clone(),
        keys: entry.keys.iter().map(key).collect(),
    }
}

fn summary_line(entry: &SectionDifference) -> String {
    let part = [entry.section, &entry.name];
    let part: Vec<&str> = part.into_iter().filter(|word| !word.is_empty()).collect();
    let part = if part.is_empty() { "plan".to_owned() } else { part.join(" ") };
    let what = match entry.kind {
        DifferenceKind::Added => "added".to_owned(),
        DifferenceKind::Removed => "removed".to_owned(),
        DifferenceKind::Changed => keys(&entry.keys),
    };
    format!("{part}: {what}")
}

fn keys(keys: &[KeyDifference]) -> String {
    let key = |key: &KeyDifference| match (&key.old, &key.new) {
        (Some(old), Some(new)) => {
            format!("{} {} -> {}", key.key, truncate_value(old), truncate_value(new))
        }
        (None, Some(new)) => format!("{} {} added", key.key, truncate_value(new)),
        _ => format!("{} removed", key.key),
    };
    let mut shown: Vec<String> = keys.iter().take(KEYS_SHOWN).map(key).collect();
    if keys.len() > KEYS_SHOWN {
        shown.push(format!("and {} more", keys.len() - KEYS_SHOWN));
    }
    shown.join(", ")
}

fn truncate_value(value: &str) -> String {
    match value.char_indices().nth(VALUE_SHOWN) {
        Some((end, _)) => format!("{}...", value.get(..end).unwrap_or(value)),
        None => value.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use types::ids::{AccountId, AgentId, ChannelId, QueueId, SiteId, TenantId};
    use types::routing_config::{
        AgentProfile, ChannelAccountConfig, IntakeRule, RoutingPolicy, SiteRoutingConfig,
    };

    use super::*;

    fn config_with(agents: &[(&str, u32)]) -> RoutingConfig {
        let agent = |capacity| AgentProfile {
            display_name: "Ana".into(),
            site: SiteId::new("fra").expect("valid name"),
            capacity,
            skills: BTreeMap::new(),
            languages: BTreeMap::new(),
            count_max: BTreeMap::new(),
            team: String::new(),
            tier: 1,
            pool: Pool::Frontline,
            tags: BTreeSet::new(),
            shift: None,
        };
        RoutingConfig {
            tenant: TenantId::new("default").expect("valid name"),
            former_sites: BTreeMap::new(),
            sites: BTreeMap::new(),
            skills: BTreeMap::new(),
            languages: BTreeMap::new(),
            channels: BTreeMap::new(),
            channel_accounts: BTreeMap::new(),
            intake: Vec::new(),
            hours: BTreeMap::new(),
            attributes: BTreeMap::new(),
            intents: BTreeMap::new(),
            queues: BTreeMap::new(),
            agents: agents
                .iter()
                .map(|(name, capacity)| (AgentId::new(name).expect("valid name"), agent(*capacity)))
                .collect(),
            policy: RoutingPolicy::default(),
        }
    }

    #[test]
    fn summary_lists_added_removed_and_changed_sections() {
        let before = config_with(&[("ana", 100), ("bo", 100)]);
        let after = config_with(&[("ana", 80), ("cy", 100)]);
        let lines = summarize(Some(&before), &after);
        assert_eq!(
            lines,
            ["agent ana: capacity 100 -> 80", "agent bo: removed", "agent cy: added"]
        );
    }

    /// Returns a configuration with one channel account and one intake rule that give conversations
    /// these head starts in the queue, in milliseconds of waiting time.
    fn boosted(account_ms: u64, rule_ms: u64) -> RoutingConfig {
        let queue = QueueId::new("help").expect("valid name");
        let account = ChannelAccountConfig {
            channel: ChannelId::new("web").expect("valid name"),
            site: SiteId::new("fra").expect("valid name"),
            queue: queue.clone(),
            boost_ms: account_ms,
            residency: types::routing_config::Residency::default(),
        };
        let rule = IntakeRule { boost_ms: rule_ms, ..IntakeRule::catch_all(queue) };
        RoutingConfig {
            channel_accounts: BTreeMap::from([(
                AccountId::new("web").expect("valid name"),
                account,
            )]),
            intake: vec![rule],
            ..config_with(&[])
        }
    }

    #[test]
    fn changed_boost_shows_old_and_new_values() {
        assert_eq!(
            summarize(Some(&boosted(0, 90_000)), &boosted(30_000, 120_000)),
            ["channel_account web: boost \"0s\" -> \"30s\"", "intake 1: boost \"90s\" -> \"2m\""]
        );
    }

    #[test]
    fn removed_intake_rule_is_identified_by_position() {
        let mut after = boosted(0, 0);
        after.intake.clear();
        assert_eq!(summarize(Some(&boosted(0, 0)), &after), ["intake 1: removed"]);
    }

    #[test]
    fn identical_configs_have_no_changes() {
        let config = config_with(&[("ana", 100)]);
        assert!(summarize(Some(&config), &config).is_empty());
    }

    #[test]
    fn removed_attributes_and_values_produce_warnings() {
        let with = |attributes: &[(&str, AttributeConfig)]| {
            let named = attributes.iter().cloned();
            let named = named.map(|(name, config)| (name.parse().expect("valid name"), config));
            RoutingConfig { attributes: named.collect(), ..config_with(&[]) }
        };
        let listed = |values: &[&str]| {
            let values = values.iter().map(|value| (*value).to_owned());
            AttributeConfig::Listed(values.collect())
        };
        let before = with(&[
            ("level", listed(&["gold", "silver"])),
            ("orders", AttributeConfig::Any(AttributeType::Number)),
        ]);
        let entry = |attributes: &[(&str, AttributeConfig)]| -> Vec<String> {
            let entry = warnings(Some(&before), &with(attributes)).into_iter();
            let what = |line: String| line.split(':').next().map(str::to_owned);
            entry.filter_map(what).collect()
        };
        assert_eq!(
            entry(&[("level", listed(&["diamond", "gold"]))]),
            ["attribute level no longer allows silver", "attribute orders is no longer declared"]
        );
        let any = || AttributeConfig::Any(AttributeType::Text);
        assert_eq!(entry(&[("level", any()), ("orders", any())]), [""; 0]);
    }

    #[test]
    fn outsourcer_limit_without_outsourced_agents_produces_warning() {
        let site = SiteRoutingConfig {
            display_name: "Frankfurt".into(),
            time_zone: "Europe/Berlin".into(),
            outsourced_max: Some(40),
            outsourced_per_hour: None,
        };
        let mut config = config_with(&[("ana", 100)]);
        config.sites.insert(SiteId::new("fra").expect("valid name"), site);
        let entry = warnings(Some(&config), &config);
        assert!(entry[0].starts_with("site fra: outsourced_max"), "{entry:?}");
        for agent in config.agents.values_mut() {
            agent.pool = Pool::Outsourcer;
        }
        assert_eq!(warnings(Some(&config), &config), [""; 0]);
    }

    #[test]
    fn only_a_new_site_without_a_node_produces_a_warning() {
        let with = |names: &[&str]| {
            let site = SiteRoutingConfig {
                display_name: "Frankfurt".into(),
                time_zone: "Europe/Berlin".into(),
                outsourced_max: None,
                outsourced_per_hour: None,
            };
            let sites = names.iter().map(|name| (SiteId::new(name).unwrap(), site.clone()));
            RoutingConfig { sites: sites.collect(), ..config_with(&[]) }
        };
        let (before, after) = (with(&["planned"]), with(&["planned", "fra", "main"]));
        let warned = sites_without_nodes(Some(&before), &after, |site| site.as_str() == "main");
        assert_eq!(warned.len(), 1, "{warned:?}");
        assert!(warned[0].starts_with("site fra has no node"), "{warned:?}");
    }

    #[test]
    fn summary_truncates_long_values_and_key_lists() {
        let key = |n: usize| KeyDifference {
            key: format!("k{n}"),
            old: Some("1".into()),
            new: Some("ü".repeat(50)),
        };
        let summary_line = keys(&(0..8).map(key).collect::<Vec<_>>());
        let first = format!("k0 1 -> {}..., k1", "ü".repeat(40));
        assert!(summary_line.starts_with(&first), "{summary_line}");
        assert!(summary_line.ends_with(", and 2 more"), "{summary_line}");
    }

    #[test]
    fn differences_over_the_size_limit_are_counted() {
        let names: Vec<String> = (0..40_000).map(|n| format!("agent-{n:05}")).collect();
        let agents: Vec<(&str, u32)> = names.iter().map(|name| (name.as_str(), 100)).collect();
        let (listed, left_out) = list_differences(None, &config_with(&agents));
        assert!(left_out > 0 && !listed.is_empty());
        // The two extra sections are the top-level keys and the policy.
        assert_eq!(listed.len() + left_out as usize, names.len() + 2);
        let bytes: usize = listed.iter().map(prost::Message::encoded_len).sum();
        assert!(bytes <= 2 * limits::DIFFERENCES_BYTES_MAX, "{bytes}");
    }
}
