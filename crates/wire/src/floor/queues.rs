//! Parses the `[queue.*]` sections of `routing.toml`.
//!
//! Omitted keys take their default values. Overflow can only make more agents eligible. Other
//! overflow actions are not implemented yet and are rejected.

use domain::plan::{
    AgentCost, QueuePlan, QueueTexts, ServiceLevel, Sticky, StickyIf, Timers, Weights,
};

use super::eligible::{KEYS, condition, requires, widen};
use super::reader::{Reader, Section};
use super::sections::durations;
use super::words::{
    DEFINITION, ON_AGENT_LOST, STICKY_IF, STRATEGY, URGENCY, WHEN_ISOLATED, WRAP_UP,
};

/// The default for how long a customer's last agent is remembered, in milliseconds (one week).
const STICKY_WITHIN_MS: u64 = 7 * 24 * 3_600 * 1_000;
/// The default for how long a returning customer waits for their last agent, in milliseconds.
const STICKY_WAIT_MS: u64 = 30_000;

pub(super) fn queue<'d>(reader: &mut Reader<'d>, table: &Section<'d>) -> Option<QueuePlan> {
    let mut known = KEYS.to_vec();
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
    reader.only(table, &known);
    let requires = requires(reader, table);
    let usual = QueuePlan::default();
    Some(QueuePlan {
        widen: widen(reader, table, &requires),
        requires,
        weights: weights(reader, table),
        urgency: reader
            .word(table, "priority", URGENCY)
            .unwrap_or(usual.urgency),
        strategy: reader
            .word(table, "strategy", STRATEGY)
            .unwrap_or(usual.strategy),
        offer_to: reader.number(table, "simultaneous_offers").unwrap_or(usual.offer_to),
        waiting_max: reader
            .number(table, "waiting_max")
            .unwrap_or(usual.waiting_max),
        paused: reader.flag(table, "paused").unwrap_or(false),
        hours: reader.name(table, "hours"),
        sticky: sticky(reader, table),
        on_agent_lost: reader
            .word(table, "on_agent_lost", ON_AGENT_LOST)
            .unwrap_or(usual.on_agent_lost),
        when_isolated: reader
            .word(table, "when_isolated", WHEN_ISOLATED)
            .unwrap_or(usual.when_isolated),
        wrap_up: reader
            .word(table, "wrap_up", WRAP_UP)
            .unwrap_or(usual.wrap_up),
        timers: timers(reader, table),
        service_level: service_level(reader, table),
        boost_ms_max: reader.duration(table, "boost_max").unwrap_or(0),
        elsewhere_at_ms: durations(reader, table, "local_wait_by_site"),
        elsewhere_ms: reader.duration(table, "local_wait").unwrap_or(0),
        costs: costs(reader, table),
        texts: texts(reader, table),
    })
}

/// Parses the extra costs of remote agents who match a condition, such as `{ agents = 'language.de
/// < 5', wait = "20s" }`.
fn costs<'d>(reader: &mut Reader<'d>, queue: &Section<'d>) -> Vec<AgentCost> {
    let mut costs = Vec::new();
    for row in reader.rows(queue, "costs") {
        reader.only(&row, &["agents", "wait"]);
        let ms = reader.required_duration(&row, "wait").unwrap_or_default();
        let is_there = reader.keys(&row).iter().any(|key| key == "agents");
        let agents = match is_there {
            true => condition(reader, &row),
            // Called only to report the standard error for a missing key.
            false => reader.required_text(&row, "agents").and(None),
        };
        costs.extend(agents.map(|agents| AgentCost { agents, ms }));
    }
    costs
}

fn weights<'d>(reader: &mut Reader<'d>, queue: &Section<'d>) -> Weights {
    let Some(table) = reader.table(queue, "weights") else {
        return Weights::default();
    };
    reader.only(&table, &["load", "skill", "tier"]);
    let mut read = |key| reader.duration(&table, key).unwrap_or(0);
    Weights {
        load_ms: read("load"),
        skill_ms: read("skill"),
        tier_ms: read("tier"),
    }
}

/// Parses the last-agent routing settings. Returns `None`, which disables the feature, if the table
/// is absent.
fn sticky<'d>(reader: &mut Reader<'d>, queue: &Section<'d>) -> Option<Sticky> {
    let table = reader.table(queue, "sticky")?;
    reader.only(&table, &["within", "wait", "only_if"]);
    Some(Sticky {
        within_ms: reader
            .duration(&table, "within")
            .unwrap_or(STICKY_WITHIN_MS),
        wait_ms: reader.duration(&table, "wait").unwrap_or(STICKY_WAIT_MS),
        only_if: reader
            .word(&table, "only_if", STICKY_IF)
            .unwrap_or(StickyIf::Ready),
    })
}

fn timers<'d>(reader: &mut Reader<'d>, queue: &Section<'d>) -> Timers {
    let mut timers = Timers::default();
    let Some(table) = reader.table(queue, "timers") else {
        return timers;
    };
    let keys: [(&str, &mut u64); 11] = [
        ("offer", &mut timers.offer_ms),
        ("missed_offer_backoff", &mut timers.back_off_ms),
        ("missed_offer_backoff_max", &mut timers.back_off_ms_max),
        ("first_reply_warn", &mut timers.first_reply_warn_ms),
        ("first_reply_reclaim", &mut timers.first_reply_reclaim_ms),
        ("customer_idle_warning", &mut timers.silent_warn_ms),
        ("customer_idle_hold", &mut timers.silent_hold_ms),
        ("agent_lost", &mut timers.agent_lost_ms),
        ("preferred_agent_wait", &mut timers.prefer_ms),
        ("wrap_up", &mut timers.wrap_up_ms),
        ("hold_close", &mut timers.hold_close_ms),
    ];
    let known: Vec<&str> = keys
        .iter()
        .map(|(key, _)| *key)
        .chain(["max_missed_offers"])
        .collect();
    reader.only(&table, &known);
    for (key, value) in keys {
        *value = reader.duration(&table, key).unwrap_or(*value);
    }
    timers.misses_max = reader
        .number(&table, "max_missed_offers")
        .unwrap_or(timers.misses_max);
    timers
}

fn service_level<'d>(reader: &mut Reader<'d>, queue: &Section<'d>) -> ServiceLevel {
    let usual = ServiceLevel::default();
    let Some(table) = reader.table(queue, "service_level") else {
        return usual;
    };
    reader.only(&table, &["within", "target", "definition"]);
    ServiceLevel {
        threshold_ms: reader
            .duration(&table, "within")
            .unwrap_or(usual.threshold_ms),
        target_permille: reader
            .share(&table, "target")
            .unwrap_or(usual.target_permille),
        definition: reader
            .word(&table, "definition", DEFINITION)
            .unwrap_or(usual.definition),
    }
}

fn texts<'d>(reader: &mut Reader<'d>, queue: &Section<'d>) -> QueueTexts {
    let Some(table) = reader.table(queue, "texts") else {
        return QueueTexts::default();
    };
    reader.only(
        &table,
        &["greeting", "full", "paused", "no_agents", "closed"],
    );
    let mut read = |key| reader.text(&table, key).unwrap_or_default().into();
    QueueTexts {
        greeting: read("greeting"),
        full: read("full"),
        paused: read("paused"),
        nobody_staffed: read("no_agents"),
        closed: read("closed"),
    }
}
