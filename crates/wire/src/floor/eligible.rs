//! Parses and renders a queue's agent requirements and overflow steps in `routing.toml`.
//!
//! In the file, a step lists only what it relaxes. In memory, each step holds the complete
//! requirements that apply from then on. The conversion round-trips. The `topology` crate validates
//! that the referenced names exist.

use std::collections::{BTreeMap, BTreeSet};

use domain::expression::{Attribute, Expression};
use domain::ids::{LanguageId, SiteId, SkillId};
use domain::plan::{
    AgentAttribute, Crowd, Early, Level, LongWait, Pool, Requirement, TIER_MAX, Widening,
};

use super::reader::{Reader, Section};
use super::render::{Page, Value, quoted, texts};
use super::sections::levels;
use super::values::duration_text;

/// The queue keys that define which agents are eligible.
pub(super) const KEYS: [&str; 6] = ["skills", "languages", "sites", "tier", "pools", "agents"];

/// Parses a queue's initial requirements. If no pools are listed, only the frontline pool is
/// eligible.
pub(super) fn requires<'d>(reader: &mut Reader<'d>, table: &Section<'d>) -> Vec<Requirement> {
    let mut all = Vec::new();
    let skills = levels::<SkillId>(reader, table, "skills").into_iter();
    all.extend(skills.map(|(skill, level)| Requirement::Skill(skill, level)));
    let languages = levels::<LanguageId>(reader, table, "languages").into_iter();
    all.extend(languages.map(|(language, level)| Requirement::Language(language, level)));
    all.extend(reader.names(table, "sites").map(Requirement::Sites));
    all.extend(reader.number(table, "tier").map(Requirement::Tier));
    let pools = reader.words(table, "pools", &Pool::WORDS);
    all.push(Requirement::Pools(
        pools.unwrap_or_else(|| [Pool::Floor].into()),
    ));
    all.extend(condition(reader, table).map(Requirement::Condition));
    all
}

pub(super) fn condition<'d>(
    reader: &mut Reader<'d>,
    table: &Section<'d>,
) -> Option<Expression<AgentAttribute>> {
    compiled(reader, (table, "agents"))
}

/// Compiles the condition expression at `key`. Reports a compile error at its position inside the
/// string.
pub(super) fn compiled<'d, A: Attribute>(
    reader: &mut Reader<'d>,
    (table, key): (&Section<'d>, &str),
) -> Option<Expression<A>> {
    let source = reader.text(table, key)?;
    let wrong = match Expression::compile(&source) {
        Ok(condition) => return Some(condition),
        Err(wrong) => wrong,
    };
    let part = source.get(wrong.at.clone()).filter(|part| !part.is_empty());
    let place = part.map_or("at the end".to_owned(), |part| format!("at {part}"));
    let message = format!("{place}: {}", wrong.problem);
    reader.fault_within((table, key), wrong.at.start, message, wrong.suggestion);
    None
}

/// Parses the overflow steps of a queue whose initial requirements are `all`.
pub(super) fn widen<'d>(
    reader: &mut Reader<'d>,
    table: &Section<'d>,
    all: &[Requirement],
) -> Vec<Widening> {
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
        ];
        reader.only(&row, &keys);
        let after_ms = reader.required_duration(&row, "after").unwrap_or_default();
        let early = early(reader, &row);
        relax(reader, &row, &mut requires);
        steps.push(Widening {
            after_ms,
            early,
            requires: requires.clone(),
        });
    }
    steps
}

/// Parses a step's early triggers. A queue depth or expected wait trigger clears at half of its
/// threshold, unless the step sets another value.
fn early<'d>(reader: &mut Reader<'d>, row: &Section<'d>) -> Early {
    let waiting: Option<u32> = reader.number(row, "queue_depth");
    let until = reader.number(row, "queue_depth_until");
    let wait_ms = reader.duration(row, "expected_wait");
    let wait_until_ms = reader.duration(row, "expected_wait_until");
    Early {
        crowd: waiting.map(|waiting| Crowd {
            waiting,
            until: until.unwrap_or(waiting / 2),
        }),
        long_wait: wait_ms.map(|from_ms| LongWait {
            from_ms,
            until_ms: wait_until_ms.unwrap_or(from_ms / 2),
        }),
        below_target: reader.flag(row, "below_target").unwrap_or(false),
        site_ails: reader.flag(row, "site_degraded").unwrap_or(false),
    }
}

/// Applies one step's relaxations to `requires`. A level of 0 removes the skill or language
/// requirement.
fn relax<'d>(reader: &mut Reader<'d>, row: &Section<'d>, requires: &mut Vec<Requirement>) {
    for (skill, level) in levels::<SkillId>(reader, row, "skills") {
        put(
            requires,
            Requirement::Skill(skill, level),
            level == Level(0),
        );
    }
    for (language, level) in levels::<LanguageId>(reader, row, "languages") {
        let drops = level == Level(0);
        put(requires, Requirement::Language(language, level), drops);
    }
    let more: BTreeSet<SiteId> = reader.names(row, "sites").unwrap_or_default();
    let more_pools = reader.words(row, "pools", &Pool::WORDS).unwrap_or_default();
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
        put(requires, Requirement::Tier(tier), false);
    }
    match reader.text(row, "agents").as_deref() {
        None => {}
        Some("") => requires.retain(|one| !matches!(one, Requirement::Condition(_))),
        Some(_) => {
            let message = "cannot be changed by an overflow step, only removed: use agents = \"\"".to_owned();
            reader.fault_within((row, "agents"), 0, message, None);
        }
    }
    if reader.flag(row, "any_agent") == Some(true) {
        open_to_the_floor(requires);
    }
}

/// Relaxes the requirements so that every frontline agent with the required languages is eligible.
fn open_to_the_floor(requires: &mut Vec<Requirement>) {
    requires.retain_mut(|one| match one {
        Requirement::Skill(..) | Requirement::Sites(_) | Requirement::Condition(_) => false,
        Requirement::Language(..) => true,
        Requirement::Tier(tier) => {
            *tier = TIER_MAX;
            true
        }
        Requirement::Pools(pools) => {
            pools.insert(Pool::Floor);
            true
        }
    });
}

/// Inserts `new`, replacing any requirement on the same subject. If `drops` is true, removes that
/// requirement instead.
fn put(requires: &mut Vec<Requirement>, new: Requirement, drops: bool) {
    let same = requires.iter().position(|old| old.is_about_the_same(&new));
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
pub(super) fn render(page: &mut Page, requires: &[Requirement]) {
    page.inline("skills", skills(requires));
    page.inline("languages", languages(requires));
    for requirement in requires {
        match requirement {
            Requirement::Skill(..) | Requirement::Language(..) => {}
            Requirement::Sites(sites) => {
                page.plain("sites", texts(sites.iter().map(SiteId::as_str)))
            }
            Requirement::Tier(tier) => page.plain("tier", tier),
            Requirement::Pools(pools) => {
                page.plain("pools", texts(pools.iter().map(|pool| pool.word())))
            }
            Requirement::Condition(condition) => page.text("agents", condition.source()),
        }
    }
}

/// Renders overflow steps as an array of inline tables, each listing only what it relaxes.
pub(super) fn render_steps(first: &[Requirement], steps: &[Widening]) -> String {
    let later = steps.iter().map(|step| &step.requires[..]);
    let before = [first].into_iter().chain(later);
    let rows = before
        .zip(steps)
        .map(|(before, step)| relaxed(before, step));
    format!("[{}]", rows.collect::<Vec<_>>().join(", "))
}

fn relaxed(before: &[Requirement], step: &Widening) -> String {
    let now = &step.requires;
    let mut keys = vec![format!("after = {}", quoted(&duration_text(step.after_ms)))];
    keys.extend(begins(step.early));
    for (key, old, new) in [
        ("skills", skills(before), skills(now)),
        ("languages", languages(before), languages(now)),
    ] {
        let levels = changed(old, new);
        if !levels.is_empty() {
            keys.push(format!("{key} = {}", Value::table(levels)));
        }
    }
    for one in now {
        let old = before.iter().find(|old| old.is_about_the_same(one));
        keys.extend(match (one, old) {
            (Requirement::Sites(sites), Some(Requirement::Sites(old))) if sites != old => {
                Some(format!(
                    "sites = {}",
                    texts(sites.difference(old).map(SiteId::as_str))
                ))
            }
            (Requirement::Pools(pools), Some(Requirement::Pools(old))) if pools != old => {
                Some(format!(
                    "pools = {}",
                    texts(pools.difference(old).map(|pool| pool.word()))
                ))
            }
            (Requirement::Tier(tier), old) if old != Some(one) => Some(format!("tier = {tier}")),
            _ => None,
        });
    }
    let is_gone = |of: fn(&Requirement) -> bool| before.iter().any(of) && !now.iter().any(of);
    if is_gone(|one| matches!(one, Requirement::Sites(_))) {
        keys.push("every_site = true".to_owned());
    }
    if is_gone(|one| matches!(one, Requirement::Condition(_))) {
        keys.push("agents = \"\"".to_owned());
    }
    format!("{{ {} }}", keys.join(", "))
}

/// Renders the triggers that activate a step for all waiting conversations.
fn begins(early: Early) -> impl Iterator<Item = String> {
    let crowd = early.crowd.map(|Crowd { waiting, until }| {
        let until = format!("queue_depth_until = {until}");
        [format!("queue_depth = {waiting}"), until]
    });
    let long_wait = early.long_wait.map(|LongWait { from_ms, until_ms }| {
        let text = |ms| quoted(&duration_text(ms));
        let until = format!("expected_wait_until = {}", text(until_ms));
        [format!("expected_wait = {}", text(from_ms)), until]
    });
    let flags = [
        ("below_target", early.below_target),
        ("site_degraded", early.site_ails),
    ];
    let flags = flags.into_iter().filter(|(_, set)| *set);
    let pairs = crowd.into_iter().chain(long_wait).flatten();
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

/// Returns the levels that changed, with 0 for those that were removed.
fn changed(old: Levels, new: Levels) -> Levels {
    let same: BTreeSet<_> = old
        .iter()
        .filter(|row| new.contains(row))
        .cloned()
        .collect();
    let dropped = old.into_iter().map(|(name, _)| (name, 0));
    let now = dropped.chain(new).collect::<BTreeMap<_, _>>();
    now.into_iter().filter(|row| !same.contains(row)).collect()
}
