//! Parses and renders a queue's agent requirements and overflow steps in `routing.toml`.
//!
//! In the file, a step lists only what it relaxes. In memory, each step holds the complete
//! requirements that apply from then on. The conversion round-trips. The `topology` crate validates
//! that the referenced names exist.

use std::collections::{BTreeMap, BTreeSet};

use types::expression::{Attribute, Expression};
use types::ids::{LanguageId, SiteId, SkillId};
use types::routing_config::{
    AgentAttribute, ExpectedWaitTrigger, Level, OverflowStep, OverflowTrigger, Pool,
    QueueDepthTrigger, Requirement, TIER_MAX,
};

use super::reader::{TomlReader, TomlSection};
use super::render::{RenderedValue, TomlBuilder, quoted, texts};
use super::sections::levels;
use super::values::format_duration;

/// The queue keys that define which agents are eligible.
pub(super) const KEYS: [&str; 6] = ["skills", "languages", "sites", "tier", "pools", "agents"];

/// Parses a queue's initial requirements. If no pools are listed, only the frontline pool is
/// eligible.
pub(super) fn requires<'d>(
    reader: &mut TomlReader<'d>,
    table: &TomlSection<'d>,
) -> Vec<Requirement> {
    let mut all = Vec::new();
    let skills = levels::<SkillId>(reader, table, "skills").into_iter();
    all.extend(skills.map(|(skill, level)| Requirement::Skill(skill, level)));
    let languages = levels::<LanguageId>(reader, table, "languages").into_iter();
    all.extend(languages.map(|(language, level)| Requirement::Language(language, level)));
    all.extend(reader.names(table, "sites").map(Requirement::Sites));
    all.extend(reader.number(table, "tier").map(Requirement::Tier));
    let pools = reader.keywords(table, "pools", &Pool::NAMES);
    all.push(Requirement::Pools(pools.unwrap_or_else(|| [Pool::Frontline].into())));
    all.extend(condition(reader, table).map(Requirement::Condition));
    all
}

pub(super) fn condition<'d>(
    reader: &mut TomlReader<'d>,
    table: &TomlSection<'d>,
) -> Option<Expression<AgentAttribute>> {
    compile_condition(reader, table, "agents")
}

/// Compiles the condition expression at `key`. Reports a compile error at its position inside the
/// string.
pub(super) fn compile_condition<'d, A: Attribute>(
    reader: &mut TomlReader<'d>,
    table: &TomlSection<'d>,
    key: &str,
) -> Option<Expression<A>> {
    let source = reader.text(table, key)?;
    let error = match Expression::compile(&source) {
        Ok(condition) => return Some(condition),
        Err(error) => error,
    };
    let part = source.get(error.at.clone()).filter(|part| !part.is_empty());
    let location = part.map_or("at the end".to_owned(), |part| format!("at {part}"));
    let message = format!("{location}: {}", error.problem);
    reader.add_error_in_string(table, key, error.at.start, message, error.suggestion);
    None
}

/// Parses the overflow steps of a queue whose initial requirements are `all`.
pub(super) fn overflow_steps<'d>(
    reader: &mut TomlReader<'d>,
    table: &TomlSection<'d>,
    all: &[Requirement],
) -> Vec<OverflowStep> {
    let mut steps = Vec::new();
    let mut requires = all.to_vec();
    for row in reader.rows(table, "overflow") {
        let keys = [
            "after",
            "queue_depth",
            "queue_depth_until",
            "expected_wait",
            "expected_wait_until",
            "below_target",
            "site_degraded",
            "skills",
            "languages",
            "sites",
            "every_site",
            "tier",
            "pools",
            "agents",
            "any_agent",
            "callback",
        ];
        reader.reject_unknown_keys(&row, &keys);
        let after_ms = reader.required_duration(&row, "after").unwrap_or_default();
        let early = trigger(reader, &row);
        relax(reader, &row, &mut requires);
        steps.push(OverflowStep {
            after_ms,
            trigger: early,
            requires: requires.clone(),
            callback: reader.flag(&row, "callback").unwrap_or(false),
        });
    }
    steps
}

/// Parses the conditions that activate an overflow step before its delay has passed. A queue depth
/// or expected wait trigger clears at half of its threshold, unless the step sets another value.
fn trigger<'d>(reader: &mut TomlReader<'d>, row: &TomlSection<'d>) -> OverflowTrigger {
    let waiting: Option<u32> = reader.number(row, "queue_depth");
    let until = reader.number(row, "queue_depth_until");
    let wait_ms = reader.duration(row, "expected_wait");
    let wait_until_ms = reader.duration(row, "expected_wait_until");
    OverflowTrigger {
        queue_depth: waiting
            .map(|waiting| QueueDepthTrigger { waiting, until: until.unwrap_or(waiting / 2) }),
        expected_wait: wait_ms.map(|from_ms| ExpectedWaitTrigger {
            from_ms,
            until_ms: wait_until_ms.unwrap_or(from_ms / 2),
        }),
        below_target: reader.flag(row, "below_target").unwrap_or(false),
        site_degraded: reader.flag(row, "site_degraded").unwrap_or(false),
    }
}

/// Relaxes `requires` as one overflow step specifies. A level of 0 removes the skill or language
/// requirement.
fn relax<'d>(reader: &mut TomlReader<'d>, row: &TomlSection<'d>, requires: &mut Vec<Requirement>) {
    for (skill, level) in levels::<SkillId>(reader, row, "skills") {
        set_requirement(requires, Requirement::Skill(skill, level), level == Level(0));
    }
    for (language, level) in levels::<LanguageId>(reader, row, "languages") {
        let drops = level == Level(0);
        set_requirement(requires, Requirement::Language(language, level), drops);
    }
    let more: BTreeSet<SiteId> = reader.names(row, "sites").unwrap_or_default();
    let more_pools = reader.keywords(row, "pools", &Pool::NAMES).unwrap_or_default();
    for requirement in requires.iter_mut() {
        match requirement {
            Requirement::Sites(sites) => sites.extend(more.iter().cloned()),
            Requirement::Pools(pools) => pools.extend(&more_pools),
            _ => {}
        }
    }
    if reader.flag(row, "every_site") == Some(true) {
        requires.retain(|one| !matches!(one, Requirement::Sites(_)));
    }
    if let Some(tier) = reader.number(row, "tier") {
        set_requirement(requires, Requirement::Tier(tier), false);
    }
    match reader.text(row, "agents").as_deref() {
        None => {}
        Some("") => requires.retain(|one| !matches!(one, Requirement::Condition(_))),
        Some(_) => {
            let message =
                "cannot be changed by an overflow step, only removed: use agents = \"\"".to_owned();
            reader.add_error_in_string(row, "agents", 0, message, None);
        }
    }
    if reader.flag(row, "any_agent") == Some(true) {
        allow_any_agent(requires);
    }
}

/// Relaxes the requirements so that every frontline agent with the required languages is eligible.
fn allow_any_agent(requires: &mut Vec<Requirement>) {
    requires.retain_mut(|one| match one {
        Requirement::Skill(..) | Requirement::Sites(_) | Requirement::Condition(_) => false,
        Requirement::Language(..) => true,
        Requirement::Tier(tier) => {
            *tier = TIER_MAX;
            true
        }
        Requirement::Pools(pools) => {
            pools.insert(Pool::Frontline);
            true
        }
    });
}

/// Inserts `new`, replacing any requirement on the same subject. If `drops` is true, removes that
/// requirement instead.
fn set_requirement(requires: &mut Vec<Requirement>, new: Requirement, drops: bool) {
    let same = requires.iter().position(|old| old.has_same_subject(&new));
    match same {
        Some(at) if drops => drop(requires.remove(at)),
        Some(at) => requires[at] = new,
        None if drops => {}
        None => {
            requires.push(new);
            requires.sort();
        }
    }
}

/// Renders requirements as key-value pairs.
pub(super) fn render(builder: &mut TomlBuilder, requires: &[Requirement]) {
    builder.inline("skills", skills(requires));
    builder.inline("languages", languages(requires));
    for requirement in requires {
        match requirement {
            Requirement::Skill(..) | Requirement::Language(..) => {}
            Requirement::Sites(sites) => {
                builder.plain("sites", texts(sites.iter().map(SiteId::as_str)))
            }
            Requirement::Tier(tier) => builder.plain("tier", tier),
            Requirement::Pools(pools) => {
                builder.plain("pools", texts(pools.iter().map(|pool| pool.name())))
            }
            Requirement::Condition(condition) => builder.text("agents", condition.source()),
        }
    }
}

/// Renders overflow steps as an array of inline tables, each listing only what it relaxes.
pub(super) fn render_steps(first: &[Requirement], steps: &[OverflowStep]) -> String {
    let later = steps.iter().map(|step| &step.requires[..]);
    let before = [first].into_iter().chain(later);
    let rows = before.zip(steps).map(|(before, step)| render_step(before, step));
    format!("[{}]", rows.collect::<Vec<_>>().join(", "))
}

fn render_step(before: &[Requirement], step: &OverflowStep) -> String {
    let now = &step.requires;
    let mut keys = vec![format!("after = {}", quoted(&format_duration(step.after_ms)))];
    keys.extend(render_trigger(step.trigger));
    for (key, old, new) in
        [("skills", skills(before), skills(now)), ("languages", languages(before), languages(now))]
    {
        let levels = changed(old, new);
        if !levels.is_empty() {
            keys.push(format!("{key} = {}", RenderedValue::table(levels)));
        }
    }
    for one in now {
        let old = before.iter().find(|old| old.has_same_subject(one));
        keys.extend(match (one, old) {
            (Requirement::Sites(sites), Some(Requirement::Sites(old))) if sites != old => {
                Some(format!("sites = {}", texts(sites.difference(old).map(SiteId::as_str))))
            }
            (Requirement::Pools(pools), Some(Requirement::Pools(old))) if pools != old => {
                Some(format!("pools = {}", texts(pools.difference(old).map(|pool| pool.name()))))
            }
            (Requirement::Tier(tier), old) if old != Some(one) => Some(format!("tier = {tier}")),
            _ => None,
        });
    }
    let was_removed =
        |is_kind: fn(&Requirement) -> bool| before.iter().any(is_kind) && !now.iter().any(is_kind);
    if was_removed(|one| matches!(one, Requirement::Sites(_))) {
        keys.push("every_site = true".to_owned());
    }
    if was_removed(|one| matches!(one, Requirement::Condition(_))) {
        keys.push("agents = \"\"".to_owned());
    }
    if step.callback {
        keys.push("callback = true".to_owned());
    }
    format!("{{ {} }}", keys.join(", "))
}

/// Renders the conditions, such as queue depth, that activate an overflow step for all waiting
/// conversations.
fn render_trigger(trigger: OverflowTrigger) -> impl Iterator<Item = String> {
    let queue_depth = trigger.queue_depth.map(|QueueDepthTrigger { waiting, until }| {
        let until = format!("queue_depth_until = {until}");
        [format!("queue_depth = {waiting}"), until]
    });
    let long_wait = trigger.expected_wait.map(|ExpectedWaitTrigger { from_ms, until_ms }| {
        let text = |ms| quoted(&format_duration(ms));
        let until = format!("expected_wait_until = {}", text(until_ms));
        [format!("expected_wait = {}", text(from_ms)), until]
    });
    let flags = [("below_target", trigger.below_target), ("site_degraded", trigger.site_degraded)];
    let flags = flags.into_iter().filter(|(_, set)| *set);
    let pairs = queue_depth.into_iter().chain(long_wait).flatten();
    pairs.chain(flags.map(|(key, _)| format!("{key} = true")))
}

type Levels = Vec<(String, u8)>;

fn skills(requires: &[Requirement]) -> Levels {
    let skill = |one: &Requirement| match one {
        Requirement::Skill(skill, level) => Some((skill.to_string(), level.0)),
        _ => None,
    };
    requires.iter().filter_map(skill).collect()
}

fn languages(requires: &[Requirement]) -> Levels {
    let language = |one: &Requirement| match one {
        Requirement::Language(language, level) => Some((language.to_string(), level.0)),
        _ => None,
    };
    requires.iter().filter_map(language).collect()
}

/// Returns the required skill or language levels that differ between `old` and `new`, with 0 for
/// those that were removed.
fn changed(old: Levels, new: Levels) -> Levels {
    let same: BTreeSet<_> = old.iter().filter(|row| new.contains(row)).cloned().collect();
    let dropped = old.into_iter().map(|(name, _)| (name, 0));
    let now = dropped.chain(new).collect::<BTreeMap<_, _>>();
    now.into_iter().filter(|row| !same.contains(row)).collect()
}
