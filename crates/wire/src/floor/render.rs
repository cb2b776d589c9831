//! Renders a routing configuration as canonical TOML.
//!
//! Equal configurations render to identical text. Default values are written out, so the text keeps
//! its meaning if a default changes. Comments from the original file are not preserved.

use std::collections::BTreeMap;
use std::fmt::{Display, Write as _};

use domain::ids::{IntentId, SiteId};
use domain::plan::{
    AgentPlan, AttributePlan, ChannelPlan, FloorPlan, FloorPolicy, IntakeRule, QueuePlan, Recent,
    Sticky, Timers, Weights,
};

use super::eligible;
use super::values::{duration_text, share_text};
use super::words::{
    ATTRIBUTE_TYPE, DEFINITION, ON_AGENT_LOST, STICKY_IF, STRATEGY, URGENCY, WHEN_ISOLATED,
    WRAP_UP, word_of,
};

/// The section name of intake rules, which form an array of unnamed tables.
pub(super) const INTAKE: &str = "intake";

/// Renders a routing configuration as the text of a `routing.toml` file.
pub fn render(plan: &FloorPlan) -> String {
    let mut text = String::new();
    sections(plan)
        .iter()
        .for_each(|section| print(&mut text, section));
    text
}

/// Returns the sections of the rendered configuration, in file order.
pub(super) fn sections(plan: &FloorPlan) -> Vec<Section> {
    let mut page = Page(vec![Page::begin("", "")]);
    page.text("tenant", plan.tenant.as_str());
    policy(&mut page, &plan.policy);
    for (id, site) in &plan.sites {
        page.header("site", id.as_str());
        page.text("name", &site.display_name);
        page.text("time_zone", &site.time_zone);
        if let Some(count) = site.outsourced_max {
            page.plain("outsourced_max", count);
        }
        if let Some(count) = site.outsourced_per_hour {
            page.plain("outsourced_per_hour", count);
        }
    }
    labels(&mut page, "skill", &plan.skills);
    labels(&mut page, "language", &plan.languages);
    for (id, plan) in &plan.channels {
        page.header("channel", id.as_str());
        channel(&mut page, plan);
    }
    for (id, account) in &plan.accounts {
        page.header("channel_account", id.as_str());
        page.text("channel", account.channel.as_str());
        page.text("site", account.site.as_str());
        page.text("queue", account.queue.as_str());
        page.time("boost", account.boost_ms);
        if !account.residency.is_anywhere() {
            let sites = account.residency.sites().map(SiteId::as_str);
            page.plain("residency", texts(sites));
        }
    }
    for (id, attribute) in &plan.attributes {
        page.header("attribute", id.as_str());
        match attribute {
            AttributePlan::Listed(values) => page.plain("values", texts(values.iter())),
            AttributePlan::Any(of_type) => page.text("type", word_of(ATTRIBUTE_TYPE, of_type)),
        }
    }
    for (id, phrases) in &plan.intents {
        page.header("intent", id.as_str());
        page.plain("phrases", texts(phrases.iter()));
    }
    plan.intake.iter().for_each(|row| rule(&mut page, row));
    for (id, hours) in &plan.hours {
        page.header("hours", id.as_str());
        page.text("time_zone", &hours.time_zone);
        page.plain("open", texts(hours.open.iter()));
    }
    for (id, plan) in &plan.queues {
        page.header("queue", id.as_str());
        queue(&mut page, plan);
    }
    for (id, plan) in &plan.agents {
        page.header("agent", id.as_str());
        agent(&mut page, plan);
    }
    page.0
}

fn policy(page: &mut Page, policy: &FloorPolicy) {
    page.header("policy", "");
    page.time("heartbeat", policy.heartbeat_ms);
    page.time("agent_suspect_timeout", policy.suspect_ms);
    page.time("agent_lost_timeout", policy.lost_ms);
    page.time("agent_lost_site_down_timeout", policy.lost_site_down_ms);
    page.plain("customer_commands_max", policy.customer_commands_max);
    page.time("customer_window", policy.customer_window_ms);
    page.plain("expiry_spike_min", policy.expiry_spike_min);
    page.text(
        "expiry_spike_share",
        &share_text(policy.expiry_spike_permille),
    );
    page.time("failback", policy.failback_ms);
    page.time("login_ramp_up", policy.ramp_ms);
}

fn labels<K: Display>(page: &mut Page, section: &'static str, labels: &BTreeMap<K, String>) {
    if labels.is_empty() {
        return;
    }
    page.header(section, "");
    for (id, text) in labels {
        page.text(&id.to_string(), text);
    }
}

fn channel(page: &mut Page, channel: &ChannelPlan) {
    page.plain("cost", channel.cost);
    if let Some(count) = channel.count_max {
        page.plain("count_max", count);
    }
    page.plain("exclusive", channel.exclusive);
    page.time("abandon_timeout", channel.gone_ms);
    page.time("abandon_timeout_outage", channel.gone_our_fault_ms);
    page.time("short_abandon", channel.short_abandon_ms);
}

fn rule(page: &mut Page, rule: &IntakeRule) {
    page.header(INTAKE, "");
    if let Some(language) = &rule.language {
        page.text("language", language.as_str());
    }
    if let Some(channel) = &rule.channel {
        page.text("channel", channel.as_str());
    }
    if let Some(topic) = &rule.topic {
        page.text("topic", topic);
    }
    if let Some(words) = &rule.words {
        if !words.keywords.is_empty() {
            page.plain("keywords", texts(words.keywords.iter()));
        }
        if let Some(pattern) = &words.pattern {
            page.text("pattern", pattern);
        }
        if !words.intents.is_empty() {
            let intents = words.intents.iter().map(IntentId::as_str);
            page.plain("intents", texts(intents));
        }
        page.text("min_confidence", &share_text(words.sure_permille.into()));
        if !words.attributes.is_empty() {
            let known = words.attributes.iter();
            page.inline(
                "attributes",
                known.map(|(name, values)| (name.clone(), texts(values.iter()))),
            );
        }
        if let Some(condition) = &words.condition {
            page.text("when", condition.source());
        }
        if let Some(recent) = &words.recent {
            page.inline("recent", recent_values(recent));
        }
    }
    page.text("queue", rule.queue.as_str());
    page.time("boost", rule.boost_ms);
    if let Some(urgency) = &rule.urgency {
        page.text("priority", word_of(URGENCY, urgency));
    }
}

fn recent_values(recent: &Recent) -> impl Iterator<Item = (String, String)> {
    let topic = recent.topic.as_ref().map(|topic| ("topic", quoted(topic)));
    let values = [
        ("count", recent.count_min.to_string()),
        ("within", quoted(&duration_text(recent.within_ms))),
    ];
    let values = values.into_iter().chain(topic);
    values.map(|(key, value)| (key.to_owned(), value))
}

fn sticky_values(sticky: &Sticky) -> [(String, String); 3] {
    let values = [
        ("within", duration_text(sticky.within_ms)),
        ("wait", duration_text(sticky.wait_ms)),
        ("only_if", word_of(STICKY_IF, &sticky.only_if).to_owned()),
    ];
    values.map(|(key, value)| (key.to_owned(), quoted(&value)))
}

fn queue(page: &mut Page, queue: &QueuePlan) {
    eligible::render(page, &queue.requires);
    if !queue.widen.is_empty() {
        let steps = eligible::render_steps(&queue.requires, &queue.widen);
        page.plain("overflow", steps);
    }
    page.text("priority", word_of(URGENCY, &queue.urgency));
    page.text("strategy", word_of(STRATEGY, &queue.strategy));
    if queue.weights != Weights::default() {
        let weights = &queue.weights;
        let weights = [
            ("load", weights.load_ms),
            ("skill", weights.skill_ms),
            ("tier", weights.tier_ms),
        ];
        page.times("weights", weights);
    }
    page.plain("simultaneous_offers", queue.offer_to);
    page.plain("waiting_max", queue.waiting_max);
    page.plain("paused", queue.paused);
    if let Some(hours) = &queue.hours {
        page.text("hours", hours.as_str());
    }
    if let Some(sticky) = &queue.sticky {
        page.inline("sticky", sticky_values(sticky));
    }
    page.text(
        "on_agent_lost",
        word_of(ON_AGENT_LOST, &queue.on_agent_lost),
    );
    page.text(
        "when_isolated",
        word_of(WHEN_ISOLATED, &queue.when_isolated),
    );
    page.text("wrap_up", word_of(WRAP_UP, &queue.wrap_up));
    page.time("boost_max", queue.boost_ms_max);
    elsewhere(page, queue);
    let level = &queue.service_level;
    page.inline(
        "service_level",
        [
            (
                "within".to_owned(),
                quoted(&duration_text(level.threshold_ms)),
            ),
            (
                "target".to_owned(),
                quoted(&share_text(level.target_permille)),
            ),
            (
                "definition".to_owned(),
                quoted(word_of(DEFINITION, &level.definition)),
            ),
        ],
    );
    timers(page, &queue.timers);
    for (key, text) in [
        ("greeting", &queue.texts.greeting),
        ("full", &queue.texts.full),
        ("paused", &queue.texts.paused),
        ("no_agents", &queue.texts.nobody_staffed),
        ("closed", &queue.texts.closed),
    ] {
        page.dotted(format!("texts.{key}"), text);
    }
}

/// Renders the queue's costs for using agents at other sites.
fn elsewhere(page: &mut Page, queue: &QueuePlan) {
    page.time("local_wait", queue.elsewhere_ms);
    if !queue.elsewhere_at_ms.is_empty() {
        let costs = queue.elsewhere_at_ms.iter();
        page.times("local_wait_by_site", costs.map(|(site, ms)| (site, *ms)));
    }
    if !queue.costs.is_empty() {
        let rows = queue.costs.iter().map(|cost| {
            let (agents, wait) = (quoted(cost.agents.source()), duration_text(cost.ms));
            format!("{{ agents = {agents}, wait = {} }}", quoted(&wait))
        });
        let rows: Vec<String> = rows.collect();
        page.plain("costs", format!("[{}]", rows.join(", ")));
    }
}

fn timers(page: &mut Page, timers: &Timers) {
    page.plain("timers.max_missed_offers", timers.misses_max);
    for (key, ms) in [
        ("offer", timers.offer_ms),
        ("missed_offer_backoff", timers.back_off_ms),
        ("missed_offer_backoff_max", timers.back_off_ms_max),
        ("first_reply_warn", timers.first_reply_warn_ms),
        ("first_reply_reclaim", timers.first_reply_reclaim_ms),
        ("customer_idle_warning", timers.silent_warn_ms),
        ("customer_idle_hold", timers.silent_hold_ms),
        ("agent_lost", timers.agent_lost_ms),
        ("preferred_agent_wait", timers.prefer_ms),
        ("wrap_up", timers.wrap_up_ms),
        ("hold_close", timers.hold_close_ms),
    ] {
        page.dotted(format!("timers.{key}"), &duration_text(ms));
    }
}

fn agent(page: &mut Page, agent: &AgentPlan) {
    page.text("name", &agent.display_name);
    page.text("site", agent.site.as_str());
    page.plain("capacity", agent.capacity);
    page.inline(
        "skills",
        agent
            .skills
            .iter()
            .map(|(skill, level)| (skill.to_string(), level.0)),
    );
    page.inline(
        "languages",
        agent
            .languages
            .iter()
            .map(|(language, level)| (language.to_string(), level.0)),
    );
    if !agent.count_max.is_empty() {
        page.inline(
            "count_max",
            agent
                .count_max
                .iter()
                .map(|(channel, count)| (channel.to_string(), *count)),
        );
    }
    page.text("team", &agent.team);
    page.plain("tier", agent.tier);
    page.text("pool", agent.pool.word());
    if !agent.tags.is_empty() {
        page.plain("tags", texts(agent.tags.iter()));
    }
    if let Some(shift) = &agent.shift {
        page.text("shift", shift.as_str());
    }
}

/// Renders a TOML array of strings.
pub(super) fn texts(texts: impl Iterator<Item = impl AsRef<str>>) -> String {
    let texts: Vec<String> = texts.map(|text| quoted(text.as_ref())).collect();
    format!("[{}]", texts.join(", "))
}

/// A value in TOML syntax.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Value {
    /// A string, number, boolean or array.
    Plain(String),
    /// An inline table, with its keys and values in TOML syntax.
    Inline(Vec<(String, String)>),
}

impl Value {
    /// Creates an inline table, quoting keys where necessary.
    pub(super) fn table<V: Display>(values: impl IntoIterator<Item = (String, V)>) -> Self {
        let values = values.into_iter();
        let values = values.map(|(key, value)| (bare_or_quoted(&key), value.to_string()));
        Self::Inline(values.collect())
    }
}

/// A table header and its key-value pairs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Section {
    /// The section type, such as `queue`. Empty for top-level keys.
    pub(super) kind: &'static str,
    /// The section's name, such as a queue or agent ID. Empty if it has none.
    pub(super) name: String,
    /// The key-value pairs in file order, with keys in TOML syntax.
    pub(super) pairs: Vec<(String, Value)>,
}

/// Accumulates rendered sections. The first section holds the top-level keys.
pub(super) struct Page(Vec<Section>);

impl Page {
    fn begin(kind: &'static str, name: &str) -> Section {
        Section {
            kind,
            name: name.to_owned(),
            pairs: Vec::new(),
        }
    }

    fn header(&mut self, kind: &'static str, name: &str) {
        self.0.push(Self::begin(kind, name));
    }

    pub(super) fn text(&mut self, key: &str, text: &str) {
        self.pair(bare_or_quoted(key), Value::Plain(quoted(text)));
    }

    fn time(&mut self, key: &str, ms: u64) {
        self.text(key, &duration_text(ms));
    }

    /// Adds an inline table that maps names to durations.
    fn times<N: Display>(&mut self, key: &str, times: impl IntoIterator<Item = (N, u64)>) {
        let times = times.into_iter();
        self.inline(
            key,
            times.map(|(name, ms)| (name.to_string(), quoted(&duration_text(ms)))),
        );
    }

    /// Adds a string under a dotted key.
    fn dotted(&mut self, key: String, text: &str) {
        self.pair(key, Value::Plain(quoted(text)));
    }

    pub(super) fn plain(&mut self, key: &str, value: impl Display) {
        self.pair(key.to_owned(), Value::Plain(value.to_string()));
    }

    pub(super) fn inline<V: Display>(
        &mut self,
        key: &str,
        values: impl IntoIterator<Item = (String, V)>,
    ) {
        self.pair(key.to_owned(), Value::table(values));
    }

    fn pair(&mut self, key: String, value: Value) {
        if let Some(section) = self.0.last_mut() {
            section.pairs.push((key, value));
        }
    }
}

fn print(text: &mut String, section: &Section) {
    let name = bare_or_quoted(&section.name);
    match (section.kind, section.name.is_empty()) {
        ("", _) => {}
        (INTAKE, _) => text.push_str("\n[[intake]]\n"),
        (kind, true) => text.push_str(&format!("\n[{kind}]\n")),
        (kind, false) => text.push_str(&format!("\n[{kind}.{name}]\n")),
    }
    for (key, value) in &section.pairs {
        text.push_str(&format!("{key} = {value}\n"));
    }
}

impl Display for Value {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let pairs = match self {
            Self::Plain(value) => return f.write_str(value),
            Self::Inline(pairs) if pairs.is_empty() => return f.write_str("{}"),
            Self::Inline(pairs) => pairs.iter().map(|(key, value)| format!("{key} = {value}")),
        };
        write!(f, "{{ {} }}", pairs.collect::<Vec<_>>().join(", "))
    }
}

fn bare_or_quoted(key: &str) -> String {
    let is_bare = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_';
    if !key.is_empty() && key.bytes().all(is_bare) {
        key.to_owned()
    } else {
        quoted(key)
    }
}

/// Renders a TOML basic string, escaping quotes, backslashes and control characters.
pub(super) fn quoted(text: &str) -> String {
    let mut quoted = String::with_capacity(text.len() + 2);
    quoted.push('"');
    for letter in text.chars() {
        match letter {
            '"' => quoted.push_str("\\\""),
            '\\' => quoted.push_str("\\\\"),
            '\n' => quoted.push_str("\\n"),
            letter if letter.is_control() => {
                write!(quoted, "\\U{:08X}", u32::from(letter))
                    .expect("writing to a String cannot fail");
            }
            letter => quoted.push(letter),
        }
    }
    quoted.push('"');
    quoted
}
