//! Parses all sections of `routing.toml` except queues, which are in `queues`.
//!
//! Omitted keys take their default values. An error in one section does not hide errors in another.
//! The reverse conversion is in `render`.

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

use types::ids::{IdError, IntentId, TenantId};
use types::routing_config::{
    AgentProfile, AttributeConfig, ChannelAccountConfig, ChannelConfig, HoursConfig,
    IntakeCriteria, IntakeRule, Level, Pool, RecentContacts, Residency, RoutingConfig,
    RoutingPolicy, SiteRoutingConfig,
};
use types::text::normalize_tag;

use super::eligibility::compile_condition;
use super::keywords::{ATTRIBUTE_TYPE, PRIORITY};
use super::queues;
use super::reader::{TomlReader, TomlSection};

/// The default capacity of an agent, in capacity units.
pub(super) const DEFAULT_CAPACITY: u32 = 100;
/// The default tenant.
pub(super) const DEFAULT_TENANT: &str = "default";

/// Maximum number of a customer's previous conversations that an intake rule can count.
const RECENT_MAX: u32 = acd::RECENT_CONVERSATIONS_MAX as u32;

/// The valid top-level keys and section types, in rendering order.
pub(super) const SECTIONS: &[&str] = &[
    "tenant",
    "policy",
    "site",
    "skill",
    "language",
    "channel",
    "channel_account",
    "attribute",
    "intent",
    "intake",
    "hours",
    "queue",
    "agent",
];

pub(super) fn routing_config<'d>(
    reader: &mut TomlReader<'d>,
    root: &TomlSection<'d>,
) -> Option<RoutingConfig> {
    reader.reject_unknown_keys(root, SECTIONS);
    let tenant = reader.name(root, "tenant").or_else(|| TenantId::new(DEFAULT_TENANT).ok());
    let policy = policy(reader, root);
    let sites = records(reader, root, "site", site);
    let skills = labels(reader, root, "skill");
    let languages = labels(reader, root, "language");
    let channels = records(reader, root, "channel", channel);
    let channel_accounts = records(reader, root, "channel_account", account);
    let attributes = records(reader, root, "attribute", attribute);
    let intents = records(reader, root, "intent", |reader, table| {
        reader.reject_unknown_keys(table, &["phrases"]);
        Some(reader.texts(table, "phrases").unwrap_or_default())
    });
    let intake = reader.rows(root, "intake").iter().filter_map(|row| rule(reader, row)).collect();
    let hours = records(reader, root, "hours", hours);
    let queues = records(reader, root, "queue", queues::queue);
    let agents = records(reader, root, "agent", agent);
    Some(RoutingConfig {
        tenant: tenant?,
        former_sites: BTreeMap::new(),
        sites,
        skills,
        languages,
        channels,
        channel_accounts,
        attributes,
        intents,
        intake,
        hours,
        queues,
        agents,
        policy,
    })
}

/// Parses all named tables of one section type. Tables that cannot be parsed are omitted.
fn records<'d, K: FromStr<Err = IdError> + Ord, V>(
    reader: &mut TomlReader<'d>,
    root: &TomlSection<'d>,
    key: &str,
    read: impl Fn(&mut TomlReader<'d>, &TomlSection<'d>) -> Option<V>,
) -> BTreeMap<K, V> {
    let mut found = BTreeMap::new();
    for (name, section) in reader.tables(root, key) {
        let id = reader.key_name(&section, &name);
        let record = read(reader, &section);
        if let (Some(id), Some(record)) = (id, record) {
            found.insert(id, record);
        }
    }
    found
}

/// Parses a table that maps IDs to display strings.
fn labels<'d, K: FromStr<Err = IdError> + Ord>(
    reader: &mut TomlReader<'d>,
    root: &TomlSection<'d>,
    key: &str,
) -> BTreeMap<K, String> {
    values(reader, root, key, TomlReader::text)
}

/// Parses a table that maps IDs to proficiency levels.
pub(super) fn levels<'d, K: FromStr<Err = IdError> + Ord>(
    reader: &mut TomlReader<'d>,
    section: &TomlSection<'d>,
    key: &str,
) -> BTreeMap<K, Level> {
    values(reader, section, key, |reader, section, key| reader.number(section, key).map(Level))
}

/// Parses a table that maps IDs to durations, in milliseconds.
pub(super) fn durations<'d, K: FromStr<Err = IdError> + Ord>(
    reader: &mut TomlReader<'d>,
    section: &TomlSection<'d>,
    key: &str,
) -> BTreeMap<K, u64> {
    values(reader, section, key, TomlReader::duration)
}

fn values<'d, K: FromStr<Err = IdError> + Ord, V>(
    reader: &mut TomlReader<'d>,
    section: &TomlSection<'d>,
    key: &str,
    read: impl Fn(&mut TomlReader<'d>, &TomlSection<'d>, &str) -> Option<V>,
) -> BTreeMap<K, V> {
    let mut found = BTreeMap::new();
    let Some(table) = reader.table(section, key) else {
        return found;
    };
    for name in reader.keys(&table) {
        let value = read(reader, &table, &name);
        let id = reader.key_name(&table, &name);
        if let (Some(id), Some(value)) = (id, value)
            && found.insert(id, value).is_some()
        {
            let message = "repeats an earlier key in another spelling".to_owned();
            reader.add_error_in_string(&table, &name, 0, message, None);
        }
    }
    found
}

fn policy<'d>(reader: &mut TomlReader<'d>, root: &TomlSection<'d>) -> RoutingPolicy {
    let defaults = RoutingPolicy::default();
    let Some(table) = reader.table(root, "policy") else {
        return defaults;
    };
    reader.reject_unknown_keys(
        &table,
        &[
            "heartbeat",
            "agent_suspect_timeout",
            "agent_lost_timeout",
            "agent_lost_site_down_timeout",
            "customer_commands_max",
            "customer_window",
            "expiry_spike_min",
            "expiry_spike_share",
            "failback",
            "login_ramp_up",
        ],
    );
    RoutingPolicy {
        heartbeat_ms: reader.duration(&table, "heartbeat").unwrap_or(defaults.heartbeat_ms),
        agent_suspect_timeout_ms: reader
            .duration(&table, "agent_suspect_timeout")
            .unwrap_or(defaults.agent_suspect_timeout_ms),
        agent_lost_timeout_ms: reader
            .duration(&table, "agent_lost_timeout")
            .unwrap_or(defaults.agent_lost_timeout_ms),
        agent_lost_site_down_timeout_ms: reader
            .duration(&table, "agent_lost_site_down_timeout")
            .unwrap_or(defaults.agent_lost_site_down_timeout_ms),
        customer_commands_max: reader
            .number(&table, "customer_commands_max")
            .unwrap_or(defaults.customer_commands_max),
        customer_window_ms: reader
            .duration(&table, "customer_window")
            .unwrap_or(defaults.customer_window_ms),
        expiry_spike_min: reader
            .number(&table, "expiry_spike_min")
            .unwrap_or(defaults.expiry_spike_min),
        expiry_spike_permille: reader
            .percentage(&table, "expiry_spike_share")
            .unwrap_or(defaults.expiry_spike_permille),
        failback_ms: reader.duration(&table, "failback").unwrap_or(defaults.failback_ms),
        login_ramp_up_ms: reader
            .duration(&table, "login_ramp_up")
            .unwrap_or(defaults.login_ramp_up_ms),
    }
}

fn site<'d>(reader: &mut TomlReader<'d>, table: &TomlSection<'d>) -> Option<SiteRoutingConfig> {
    reader.reject_unknown_keys(
        table,
        &["name", "time_zone", "outsourced_max", "outsourced_per_hour"],
    );
    let display_name = reader.required_text(table, "name");
    let time_zone = reader.required_text(table, "time_zone");
    Some(SiteRoutingConfig {
        display_name: display_name?,
        time_zone: time_zone?,
        outsourced_max: reader.number(table, "outsourced_max"),
        outsourced_per_hour: reader.number(table, "outsourced_per_hour"),
    })
}

fn hours<'d>(reader: &mut TomlReader<'d>, table: &TomlSection<'d>) -> Option<HoursConfig> {
    reader.reject_unknown_keys(table, &["time_zone", "open"]);
    let time_zone = reader.required_text(table, "time_zone");
    let open = reader.texts(table, "open").unwrap_or_default();
    Some(HoursConfig { time_zone: time_zone?, open })
}

/// Parses a channel. The defaults for omitted keys depend on the channel's name.
fn channel<'d>(reader: &mut TomlReader<'d>, table: &TomlSection<'d>) -> Option<ChannelConfig> {
    reader.reject_unknown_keys(
        table,
        &[
            "cost",
            "count_max",
            "exclusive",
            "interruptible",
            "abandon_timeout",
            "abandon_timeout_outage",
            "short_abandon",
            "anonymous_visitors",
        ],
    );
    let defaults = ChannelConfig::defaults_for(table.name());
    Some(ChannelConfig {
        cost: reader.number(table, "cost").unwrap_or(defaults.cost),
        count_max: reader.number(table, "count_max").or(defaults.count_max),
        exclusive: reader.flag(table, "exclusive").unwrap_or(defaults.exclusive),
        interruptible: reader.flag(table, "interruptible").unwrap_or(defaults.interruptible),
        abandon_timeout_ms: reader
            .duration(table, "abandon_timeout")
            .unwrap_or(defaults.abandon_timeout_ms),
        abandon_timeout_outage_ms: reader
            .duration(table, "abandon_timeout_outage")
            .unwrap_or(defaults.abandon_timeout_outage_ms),
        short_abandon_ms: reader
            .duration(table, "short_abandon")
            .unwrap_or(defaults.short_abandon_ms),
        anonymous_visitors: reader
            .flag(table, "anonymous_visitors")
            .unwrap_or(defaults.anonymous_visitors),
    })
}

fn account<'d>(
    reader: &mut TomlReader<'d>,
    table: &TomlSection<'d>,
) -> Option<ChannelAccountConfig> {
    reader.reject_unknown_keys(table, &["channel", "site", "queue", "boost", "residency"]);
    let channel = reader.required_name(table, "channel");
    let site = reader.required_name(table, "site");
    let queue = reader.required_name(table, "queue");
    let boost_ms = reader.duration(table, "boost").unwrap_or(0);
    let residency = reader.names(table, "residency").unwrap_or_default();
    Some(ChannelAccountConfig {
        channel: channel?,
        site: site?,
        queue: queue?,
        boost_ms,
        residency: Residency::restricted_to(residency),
    })
}

/// Parses a customer attribute declaration, which has either a list of allowed values or a type.
fn attribute<'d>(reader: &mut TomlReader<'d>, table: &TomlSection<'d>) -> Option<AttributeConfig> {
    reader.reject_unknown_keys(table, &["values", "type"]);
    let written = reader.keys(table);
    let has = |key: &str| written.iter().any(|known| known == key);
    if has("values") == has("type") {
        let message = "or type is required, but not both".to_owned();
        reader.add_error_in_string(table, "values", 0, message, None);
    }
    let values = reader.texts(table, "values").map(AttributeConfig::Listed);
    let of_type = reader.keyword(table, "type", ATTRIBUTE_TYPE);
    values.or(of_type.map(AttributeConfig::Any))
}

fn rule<'d>(reader: &mut TomlReader<'d>, table: &TomlSection<'d>) -> Option<IntakeRule> {
    reader.reject_unknown_keys(
        table,
        &[
            "language",
            "channel",
            "topic",
            "keywords",
            "pattern",
            "intents",
            "min_confidence",
            "attributes",
            "when",
            "recent",
            "queue",
            "boost",
            "priority",
        ],
    );
    let queue = reader.required_name(table, "queue");
    let language = reader.name(table, "language");
    let channel = reader.name(table, "channel");
    let topic = reader.text(table, "topic").as_deref().map(normalize_tag);
    let words = criteria(reader, table);
    let boost_ms = reader.duration(table, "boost").unwrap_or(0);
    Some(IntakeRule {
        language,
        channel,
        criteria: words.map(Box::new),
        topic,
        queue: queue?,
        boost_ms,
        priority: reader.keyword(table, "priority", PRIORITY),
    })
}

/// Parses an intake rule's criteria for the first message and the customer. Returns `None` if it
/// has none.
fn criteria<'d>(reader: &mut TomlReader<'d>, table: &TomlSection<'d>) -> Option<IntakeCriteria> {
    let intents: Option<BTreeSet<IntentId>> = reader.names(table, "intents");
    let keywords = reader.texts(table, "keywords");
    let is_empty = [
        ("keywords", keywords.as_ref().is_some_and(Vec::is_empty)),
        ("intents", intents.as_ref().is_some_and(BTreeSet::is_empty)),
    ];
    for (key, _) in is_empty.into_iter().filter(|(_, is_empty)| *is_empty) {
        let message =
            "is empty: remove the key, or remove the rule if it should never match".to_owned();
        reader.add_error_in_string(table, key, 0, message, None);
    }
    let min_confidence = reader.percentage(table, "min_confidence");
    let defaults = IntakeCriteria::default();
    let criteria = IntakeCriteria {
        keywords: keywords.unwrap_or_default(),
        pattern: reader.text(table, "pattern"),
        intents: intents.unwrap_or_default().into_iter().collect(),
        min_confidence_permille: min_confidence
            .map_or(defaults.min_confidence_permille, |min_confidence| {
                min_confidence.try_into().unwrap_or(u16::MAX)
            }),
        attributes: attributes(reader, table),
        condition: compile_condition(reader, table, "when"),
        recent: recent(reader, table),
    };
    // `min_confidence` on its own is not a criterion.
    let no_criteria =
        IntakeCriteria { min_confidence_permille: criteria.min_confidence_permille, ..defaults };
    (criteria != no_criteria).then_some(criteria)
}

/// Parses the customer attributes that a rule requires, each with its accepted values.
fn attributes<'d>(
    reader: &mut TomlReader<'d>,
    row: &TomlSection<'d>,
) -> BTreeMap<String, Vec<String>> {
    let mut found = BTreeMap::new();
    let Some(table) = reader.table(row, "attributes") else {
        return found;
    };
    for name in reader.keys(&table) {
        let Some(values) = reader.texts(&table, &name) else {
            continue;
        };
        if values.is_empty() {
            let message = "is empty and can never match: add a value or remove the key".to_owned();
            reader.add_error_in_string(&table, &name, 0, message, None);
        }
        found.insert(name, values);
    }
    found
}

fn recent<'d>(reader: &mut TomlReader<'d>, row: &TomlSection<'d>) -> Option<RecentContacts> {
    let table = reader.table(row, "recent")?;
    reader.reject_unknown_keys(&table, &["count", "within", "topic"]);
    let count_min = reader.number(&table, "count").unwrap_or(1);
    if !(1..=RECENT_MAX).contains(&count_min) {
        let message = format!("is {count_min}, expected 1 to {RECENT_MAX}");
        reader.add_error_in_string(&table, "count", 0, message, None);
    }
    Some(RecentContacts {
        count_min,
        within_ms: reader.required_duration(&table, "within")?,
        topic: reader.text(&table, "topic").as_deref().map(normalize_tag),
    })
}

fn agent<'d>(reader: &mut TomlReader<'d>, table: &TomlSection<'d>) -> Option<AgentProfile> {
    reader.reject_unknown_keys(
        table,
        &[
            "name",
            "site",
            "capacity",
            "skills",
            "languages",
            "count_max",
            "team",
            "tier",
            "pool",
            "tags",
            "shift",
        ],
    );
    let display_name = reader.required_text(table, "name");
    let site = reader.required_name(table, "site");
    let capacity = reader.number(table, "capacity").unwrap_or(DEFAULT_CAPACITY);
    let skills = levels(reader, table, "skills");
    let languages = levels(reader, table, "languages");
    let count_max = values(reader, table, "count_max", TomlReader::number);
    let team = reader.text(table, "team").unwrap_or_default();
    let tier = reader.number(table, "tier").unwrap_or(1);
    let pool = reader.keyword(table, "pool", &Pool::NAMES).unwrap_or_default();
    let tags = reader.texts(table, "tags").unwrap_or_default();
    let (display_name, site) = (display_name?, site?);
    Some(AgentProfile {
        display_name,
        site,
        capacity,
        skills,
        languages,
        count_max,
        team,
        tier,
        pool,
        tags: tags.iter().map(|tag| normalize_tag(tag)).collect(),
        shift: reader.name(table, "shift"),
    })
}
