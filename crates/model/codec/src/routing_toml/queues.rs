//! Parses the `[queue.*]` sections of `routing.toml`.
//!
//! Omitted keys take their default values. Overflow can only make more agents eligible. Other
//! overflow actions are not implemented yet and are rejected.

use std::collections::BTreeSet;

use types::routing_config::{
    AgentCost, QueueConfig, QueueStaff, QueueTexts, QueueTimers, ServiceLevel, StickyCondition,
    StickyRouting, StrategyWeights, TIER_KEYS,
};

use super::eligibility::{KEYS, condition, overflow_steps, requires};
use super::keywords::{
    DISTRIBUTION, ON_AGENT_LOST, PRIORITY, SERVICE_LEVEL_DEFINITION, STICKY_CONDITION, STRATEGY,
    WHEN_ISOLATED, WRAP_UP,
};
use super::reader::{TomlReader, TomlSection};
use super::sections::durations;

/// The default for how long a customer's last agent is remembered, in milliseconds (one week).
const STICKY_WITHIN_MS: u64 = 7 * 24 * 3_600 * 1_000;
/// The default for how long a returning customer waits for their last agent, in milliseconds.
const STICKY_WAIT_MS: u64 = 30_000;

pub(super) fn queue<'d>(
    reader: &mut TomlReader<'d>,
    table: &TomlSection<'d>,
) -> Option<QueueConfig> {
    let mut known = KEYS.to_vec();
    known.extend(["members", "teams", "private"]);
    known.extend(TIER_KEYS);
    known.extend([
        "overflow",
        "priority",
        "strategy",
        "weights",
        "simultaneous_offers",
        "waiting_max",
        "paused",
        "hours",
        "sticky",
        "distribution",
        "on_agent_lost",
        "when_isolated",
        "wrap_up",
        "boost_max",
        "local_wait",
        "local_wait_by_site",
        "costs",
        "service_level",
        "timers",
        "texts",
    ]);
    reader.reject_unknown_keys(table, &known);
    let requires = requires(reader, table);
    let defaults = QueueConfig::default();
    Some(QueueConfig {
        staff: staff(reader, table),
        overflow: overflow_steps(reader, table, &requires),
        requires,
        weights: weights(reader, table),
        priority: reader.keyword(table, "priority", PRIORITY).unwrap_or(defaults.priority),
        strategy: reader.keyword(table, "strategy", STRATEGY).unwrap_or(defaults.strategy),
        simultaneous_offers: reader
            .number(table, "simultaneous_offers")
            .unwrap_or(defaults.simultaneous_offers),
        waiting_max: reader.number(table, "waiting_max").unwrap_or(defaults.waiting_max),
        paused: reader.flag(table, "paused").unwrap_or(false),
        hours: reader.name(table, "hours"),
        sticky: sticky(reader, table),
        on_agent_lost: reader
            .keyword(table, "on_agent_lost", ON_AGENT_LOST)
            .unwrap_or(defaults.on_agent_lost),
        distribution: reader
            .keyword(table, "distribution", DISTRIBUTION)
            .unwrap_or(defaults.distribution),
        when_isolated: reader
            .keyword(table, "when_isolated", WHEN_ISOLATED)
            .unwrap_or(defaults.when_isolated),
        wrap_up: reader.keyword(table, "wrap_up", WRAP_UP).unwrap_or(defaults.wrap_up),
        timers: timers(reader, table),
        service_level: service_level(reader, table),
        boost_max_ms: reader.duration(table, "boost_max").unwrap_or(0),
        local_wait_by_site_ms: durations(reader, table, "local_wait_by_site"),
        local_wait_ms: reader.duration(table, "local_wait").unwrap_or(0),
        costs: costs(reader, table),
        texts: texts(reader, table),
    })
}

fn staff<'d>(reader: &mut TomlReader<'d>, queue: &TomlSection<'d>) -> QueueStaff {
    let private = reader.flag(queue, "private").unwrap_or(false);
    let mut read = |key: &str| BTreeSet::from_iter(reader.texts(queue, key).unwrap_or_default());
    let members = read("members");
    let teams = read("teams");
    QueueStaff { members, teams, private, tiers: TIER_KEYS.map(read) }
}

/// Parses the routing penalties, expressed as waiting time, for using agents of other cells who
/// match a condition, such as `{ agents = 'language.de < 5', wait = "20s" }`.
fn costs<'d>(reader: &mut TomlReader<'d>, queue: &TomlSection<'d>) -> Vec<AgentCost> {
    let mut costs = Vec::new();
    for row in reader.rows(queue, "costs") {
        reader.reject_unknown_keys(&row, &["agents", "wait"]);
        let ms = reader.required_duration(&row, "wait").unwrap_or_default();
        let has_condition = reader.keys(&row).iter().any(|key| key == "agents");
        let agents = if has_condition {
            condition(reader, &row)
        } else {
            // Called only to report the standard error for a missing key.
            reader.required_text(&row, "agents").and(None)
        };
        costs.extend(agents.map(|agents| AgentCost { agents, ms }));
    }
    costs
}

fn weights<'d>(reader: &mut TomlReader<'d>, queue: &TomlSection<'d>) -> StrategyWeights {
    let Some(table) = reader.table(queue, "weights") else {
        return StrategyWeights::default();
    };
    reader.reject_unknown_keys(&table, &["load", "skill", "tier"]);
    let mut read = |key| reader.duration(&table, key).unwrap_or(0);
    StrategyWeights { load_ms: read("load"), skill_ms: read("skill"), tier_ms: read("tier") }
}

/// Parses the last-agent routing settings. Returns `None`, which disables the feature, if the table
/// is absent.
fn sticky<'d>(reader: &mut TomlReader<'d>, queue: &TomlSection<'d>) -> Option<StickyRouting> {
    let table = reader.table(queue, "sticky")?;
    reader.reject_unknown_keys(&table, &["within", "wait", "only_if"]);
    Some(StickyRouting {
        within_ms: reader.duration(&table, "within").unwrap_or(STICKY_WITHIN_MS),
        wait_ms: reader.duration(&table, "wait").unwrap_or(STICKY_WAIT_MS),
        only_if: reader
            .keyword(&table, "only_if", STICKY_CONDITION)
            .unwrap_or(StickyCondition::Ready),
    })
}

fn timers<'d>(reader: &mut TomlReader<'d>, queue: &TomlSection<'d>) -> QueueTimers {
    let mut timers = QueueTimers::default();
    let Some(table) = reader.table(queue, "timers") else {
        return timers;
    };
    let keys: [(&str, &mut u64); 11] = [
        ("offer", &mut timers.offer_ms),
        ("missed_offer_backoff", &mut timers.missed_offer_backoff_ms),
        ("missed_offer_backoff_max", &mut timers.missed_offer_backoff_max_ms),
        ("first_reply_warn", &mut timers.first_reply_warn_ms),
        ("first_reply_reclaim", &mut timers.first_reply_reclaim_ms),
        ("customer_idle_warning", &mut timers.customer_idle_warning_ms),
        ("customer_idle_hold", &mut timers.customer_idle_hold_ms),
        ("agent_lost", &mut timers.agent_lost_ms),
        ("preferred_agent_wait", &mut timers.preferred_agent_wait_ms),
        ("wrap_up", &mut timers.wrap_up_ms),
        ("hold_close", &mut timers.hold_close_ms),
    ];
    let known: Vec<&str> = keys.iter().map(|(key, _)| *key).chain(["max_missed_offers"]).collect();
    reader.reject_unknown_keys(&table, &known);
    for (key, value) in keys {
        *value = reader.duration(&table, key).unwrap_or(*value);
    }
    timers.max_missed_offers =
        reader.number(&table, "max_missed_offers").unwrap_or(timers.max_missed_offers);
    timers
}

fn service_level<'d>(reader: &mut TomlReader<'d>, queue: &TomlSection<'d>) -> ServiceLevel {
    let defaults = ServiceLevel::default();
    let Some(table) = reader.table(queue, "service_level") else {
        return defaults;
    };
    reader.reject_unknown_keys(&table, &["within", "target", "definition"]);
    ServiceLevel {
        threshold_ms: reader.duration(&table, "within").unwrap_or(defaults.threshold_ms),
        target_permille: reader.percentage(&table, "target").unwrap_or(defaults.target_permille),
        definition: reader
            .keyword(&table, "definition", SERVICE_LEVEL_DEFINITION)
            .unwrap_or(defaults.definition),
    }
}

fn texts<'d>(reader: &mut TomlReader<'d>, queue: &TomlSection<'d>) -> QueueTexts {
    let Some(table) = reader.table(queue, "texts") else {
        return QueueTexts::default();
    };
    reader.reject_unknown_keys(&table, &["greeting", "full", "paused", "no_agents", "closed"]);
    let mut read = |key| reader.text(&table, key).unwrap_or_default().into();
    QueueTexts {
        greeting: read("greeting"),
        full: read("full"),
        paused: read("paused"),
        no_agents: read("no_agents"),
        closed: read("closed"),
    }
}
