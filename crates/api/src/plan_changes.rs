//! What one floor plan changes against another: key by key, and as lines to read before it is applied.
//! Promise: a line for each part of the plan that differs; both forms are bounded.
//! Not here: finding the differences (`wire::floor`), whether the plan is sound (`domain::control`).

use domain::ids::AttributeId;
use domain::plan::{AttributePlan, AttributeType, CustomerAttribute, FloorPlan, Pool};
use pb::api::v1 as api;
use pb::api::v1::PlanFault;
use wire::floor::{DifferenceKind, KeyDifference, PlanDifference, differences};

use crate::limits;

/// Keys of one part that a line names.
const KEYS_SHOWN: usize = 6;
/// Characters of a value that a line shows.
const VALUE_SHOWN: usize = 40;
/// Remarks on one plan.
const REMARKS_MAX: usize = 100;

/// The plan that a text describes.
///
/// # Errors
/// Every fault in order of its place, those of hours, time zones and words too.
pub fn parse(text: &str) -> Result<FloorPlan, Vec<PlanFault>> {
    parse_placed(text, |_| Vec::new())
}

/// The same, with what does not fit to where cells vote.
///
/// # Errors
/// As `parse`.
pub fn parse_placed(
    text: &str,
    misplaced: impl Fn(&FloorPlan) -> Vec<domain::control::PlanFault>,
) -> Result<FloorPlan, Vec<PlanFault>> {
    let further = |plan: &FloorPlan| [router::check_plan(plan), misplaced(plan)].concat();
    wire::floor::parse_with(text, further).map_err(faults)
}

/// The lines, in the order of the text. Without a plan before, everything is new.
pub fn between(before: Option<&FloorPlan>, after: &FloorPlan) -> Vec<String> {
    if before.is_none() {
        return vec![format!(
            "the first floor plan: {} sites, {} queues, {} agents",
            after.sites.len(),
            after.queues.len(),
            after.agents.len()
        )];
    }
    let mut lines: Vec<String> = differences(before, after).iter().map(line).collect();
    if lines.len() > limits::CHANGES_MAX {
        let more = lines.len() - limits::CHANGES_MAX;
        lines.truncate(limits::CHANGES_MAX);
        lines.push(format!("and {more} more"));
    }
    lines
}

/// What clients may say of customers now and may not with the plan after: what they go on saying is left out. And contracts that
/// limit nobody.
pub fn remarks(before: Option<&FloorPlan>, after: &FloorPlan) -> Vec<String> {
    let declared = before.into_iter().flat_map(|plan| &plan.attributes);
    let told = declared.filter_map(|(name, attribute)| {
        let less = taken_away((name, attribute), after)?;
        Some(format!(
            "attribute {name} {less}: change the clients first. What they still say of it is left out, and no row of the \
             intake table goes by it"
        ))
    });
    told.chain(idle_contracts(after))
        .take(REMARKS_MAX)
        .collect()
}

/// Sites with a limit for outsourcers and no agent to whom it applies: most likely the agents' pool was forgotten.
fn idle_contracts(plan: &FloorPlan) -> impl Iterator<Item = String> {
    let limited = plan.sites.iter();
    let limited = limited.filter_map(|(name, site)| {
        let limits = [
            ("outsourced_max", site.outsourced_max),
            ("outsourced_per_hour", site.outsourced_per_hour),
        ];
        let (key, _) = limits.into_iter().find(|(_, max)| max.is_some())?;
        Some((name, key))
    });
    let idle = limited.filter(|(name, _)| {
        let mut agents = plan.agents.values();
        !agents.any(|agent| agent.site == **name && agent.pool == Pool::Outsourcer)
    });
    idle.map(|(name, key)| {
        format!(
            "site {name}: {key} limits nobody, because no agent there has pool = \"outsourcer\""
        )
    })
}

fn taken_away((name, before): (&AttributeId, &AttributePlan), after: &FloorPlan) -> Option<String> {
    let is_refused = |value: &&String| {
        let said = CustomerAttribute {
            name: name.clone(),
            value: value.as_str().into(),
        };
        after.check_attribute(&said).is_err()
    };
    match (before, after.attributes.get(name)) {
        (_, None) => Some("is no longer declared".to_owned()),
        (_, Some(AttributePlan::Any(AttributeType::Text))) => None,
        (AttributePlan::Listed(values), Some(_)) => {
            let gone = values.iter().filter(is_refused);
            let gone: Vec<&str> = gone.map(String::as_str).collect();
            (!gone.is_empty()).then(|| format!("no longer has {}", short(&gone.join(", "))))
        }
        (AttributePlan::Any(_), Some(now)) => {
            (now != before).then(|| "takes other values".to_owned())
        }
    }
}

/// What differs, key by key, as the API tells it; and how many parts were left out beside them.
pub fn listed(before: Option<&FloorPlan>, after: &FloorPlan) -> (Vec<api::PlanDifference>, u32) {
    let all = differences(before, after);
    let mut bytes = 0;
    let fits = |told: &&PlanDifference| {
        bytes += size(told);
        bytes <= limits::DIFFERENCES_BYTES_MAX
    };
    let listed: Vec<api::PlanDifference> = all.iter().take_while(fits).map(of_api).collect();
    let left_out = u32::try_from(all.len() - listed.len()).unwrap_or(u32::MAX);
    (listed, left_out)
}

/// The faults of a plan, as the API lists them.
fn faults(found: Vec<wire::floor::FloorFault>) -> Vec<PlanFault> {
    let fault = |fault: wire::floor::FloorFault| PlanFault {
        line: fault.line,
        column: fault.column,
        message: fault.message,
        suggestion: fault.suggestion.unwrap_or_default(),
    };
    found.into_iter().map(fault).collect()
}

/// Bytes of the texts of a difference.
fn size(told: &PlanDifference) -> usize {
    let value = |value: &Option<String>| value.as_ref().map_or(0, String::len);
    let key = |key: &KeyDifference| key.key.len() + value(&key.old) + value(&key.new);
    told.section.len() + told.name.len() + told.keys.iter().map(key).sum::<usize>()
}

fn of_api(told: &PlanDifference) -> api::PlanDifference {
    let kind = match told.kind {
        DifferenceKind::Added => api::DifferenceKind::Added,
        DifferenceKind::Removed => api::DifferenceKind::Removed,
        DifferenceKind::Changed => api::DifferenceKind::Changed,
    };
    let key = |key: &KeyDifference| api::KeyDifference {
        key: key.key.clone(),
        old_value: key.old.clone(),
        new_value: key.new.clone(),
    };
    api::PlanDifference {
        kind: kind.into(),
        section: told.section.to_owned(),
        name: told.name.clone(),
        keys: told.keys.iter().map(key).collect(),
    }
}

fn line(told: &PlanDifference) -> String {
    let part = [told.section, &told.name];
    let part: Vec<&str> = part.into_iter().filter(|word| !word.is_empty()).collect();
    let part = match part.is_empty() {
        true => "plan".to_owned(),
        false => part.join(" "),
    };
    let what = match told.kind {
        DifferenceKind::Added => "added".to_owned(),
        DifferenceKind::Removed => "removed".to_owned(),
        DifferenceKind::Changed => keys(&told.keys),
    };
    format!("{part}: {what}")
}

fn keys(keys: &[KeyDifference]) -> String {
    let key = |key: &KeyDifference| match (&key.old, &key.new) {
        (Some(old), Some(new)) => format!("{} {} -> {}", key.key, short(old), short(new)),
        (None, Some(new)) => format!("{} {} added", key.key, short(new)),
        _ => format!("{} removed", key.key),
    };
    let mut shown: Vec<String> = keys.iter().take(KEYS_SHOWN).map(key).collect();
    if keys.len() > KEYS_SHOWN {
        shown.push(format!("and {} more", keys.len() - KEYS_SHOWN));
    }
    shown.join(", ")
}

fn short(value: &str) -> String {
    match value.char_indices().nth(VALUE_SHOWN) {
        Some((end, _)) => format!("{}...", value.get(..end).unwrap_or(value)),
        None => value.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use domain::ids::{AccountId, AgentId, ChannelId, QueueId, SiteId, TenantId};
    use domain::plan::{AccountPlan, AgentPlan, FloorPolicy, IntakeRule, SitePlan};

    use super::*;

    fn plan_with(agents: &[(&str, u32)]) -> FloorPlan {
        let agent = |capacity| AgentPlan {
            display_name: "Ana".into(),
            site: SiteId::new("fra").expect("a name"),
            capacity,
            skills: BTreeMap::new(),
            languages: BTreeMap::new(),
            count_max: BTreeMap::new(),
            team: String::new(),
            tier: 1,
            pool: Pool::Floor,
            tags: BTreeSet::new(),
            shift: None,
        };
        FloorPlan {
            tenant: TenantId::new("default").expect("a name"),
            sites: BTreeMap::new(),
            skills: BTreeMap::new(),
            languages: BTreeMap::new(),
            channels: BTreeMap::new(),
            accounts: BTreeMap::new(),
            intake: Vec::new(),
            hours: BTreeMap::new(),
            attributes: BTreeMap::new(),
            intents: BTreeMap::new(),
            queues: BTreeMap::new(),
            agents: agents
                .iter()
                .map(|(name, capacity)| (AgentId::new(name).expect("a name"), agent(*capacity)))
                .collect(),
            policy: FloorPolicy::default(),
        }
    }

    #[test]
    fn a_line_names_what_was_added_removed_and_changed() {
        let before = plan_with(&[("ana", 100), ("bo", 100)]);
        let after = plan_with(&[("ana", 80), ("cy", 100)]);
        let lines = between(Some(&before), &after);
        assert_eq!(
            lines,
            [
                "agent ana: capacity 100 -> 80",
                "agent bo: removed",
                "agent cy: added"
            ]
        );
    }

    /// The plan with one account and one rule of these boosts.
    fn boosted(account_ms: u64, rule_ms: u64) -> FloorPlan {
        let queue = QueueId::new("help").expect("a name");
        let account = AccountPlan {
            channel: ChannelId::new("web").expect("a name"),
            site: SiteId::new("fra").expect("a name"),
            queue: queue.clone(),
            boost_ms: account_ms,
            residency: domain::plan::Residency::default(),
        };
        let rule = IntakeRule {
            boost_ms: rule_ms,
            ..IntakeRule::to(queue)
        };
        FloorPlan {
            accounts: BTreeMap::from([(AccountId::new("web").expect("a name"), account)]),
            intake: vec![rule],
            ..plan_with(&[])
        }
    }

    #[test]
    fn a_boost_that_changes_is_told_with_both_times() {
        assert_eq!(
            between(Some(&boosted(0, 90_000)), &boosted(30_000, 120_000)),
            [
                "account web: boost \"0s\" -> \"30s\"",
                "intake 1: boost \"90s\" -> \"2m\""
            ]
        );
    }

    #[test]
    fn a_row_that_is_gone_is_told_by_its_place() {
        let mut after = boosted(0, 0);
        after.intake.clear();
        assert_eq!(between(Some(&boosted(0, 0)), &after), ["intake 1: removed"]);
    }

    #[test]
    fn the_same_plan_changes_nothing() {
        let plan = plan_with(&[("ana", 100)]);
        assert!(between(Some(&plan), &plan).is_empty());
    }

    #[test]
    fn what_clients_may_no_longer_say_of_customers_is_remarked() {
        let with = |attributes: &[(&str, AttributePlan)]| {
            let named = attributes.iter().cloned();
            let named = named.map(|(name, plan)| (name.parse().expect("a name"), plan));
            FloorPlan {
                attributes: named.collect(),
                ..plan_with(&[])
            }
        };
        let listed = |values: &[&str]| {
            let values = values.iter().map(|value| (*value).to_owned());
            AttributePlan::Listed(values.collect())
        };
        let before = with(&[
            ("level", listed(&["gold", "silver"])),
            ("orders", AttributePlan::Any(AttributeType::Number)),
        ]);
        let told = |attributes: &[(&str, AttributePlan)]| -> Vec<String> {
            let told = remarks(Some(&before), &with(attributes)).into_iter();
            let what = |line: String| line.split(':').next().map(str::to_owned);
            told.filter_map(what).collect()
        };
        assert_eq!(
            told(&[("level", listed(&["diamond", "gold"]))]),
            [
                "attribute level no longer has silver",
                "attribute orders is no longer declared"
            ]
        );
        let any = || AttributePlan::Any(AttributeType::Text);
        assert_eq!(told(&[("level", any()), ("orders", any())]), [""; 0]);
    }

    #[test]
    fn a_limit_for_outsourcers_where_nobody_works_for_one_is_remarked() {
        let site = SitePlan {
            display_name: "Frankfurt".into(),
            time_zone: "Europe/Berlin".into(),
            outsourced_max: Some(40),
            outsourced_per_hour: None,
        };
        let mut plan = plan_with(&[("ana", 100)]);
        plan.sites.insert(SiteId::new("fra").expect("a name"), site);
        let told = remarks(Some(&plan), &plan);
        assert!(told[0].starts_with("site fra: outsourced_max"), "{told:?}");
        for agent in plan.agents.values_mut() {
            agent.pool = Pool::Outsourcer;
        }
        assert_eq!(remarks(Some(&plan), &plan), [""; 0]);
    }

    #[test]
    fn a_line_shows_the_beginning_of_a_long_value_and_of_many_keys() {
        let key = |n: usize| KeyDifference {
            key: format!("k{n}"),
            old: Some("1".into()),
            new: Some("ü".repeat(50)),
        };
        let line = keys(&(0..8).map(key).collect::<Vec<_>>());
        let first = format!("k0 1 -> {}..., k1", "ü".repeat(40));
        assert!(line.starts_with(&first), "{line}");
        assert!(line.ends_with(", and 2 more"), "{line}");
    }

    #[test]
    fn what_does_not_fit_the_answer_is_counted() {
        let names: Vec<String> = (0..40_000).map(|n| format!("agent-{n:05}")).collect();
        let agents: Vec<(&str, u32)> = names.iter().map(|name| (name.as_str(), 100)).collect();
        let (listed, left_out) = listed(None, &plan_with(&agents));
        assert!(left_out > 0 && !listed.is_empty());
        // Beside the agents: the keys before the first header and the policy.
        assert_eq!(listed.len() + left_out as usize, names.len() + 2);
        let bytes: usize = listed.iter().map(prost::Message::encoded_len).sum();
        assert!(bytes <= 2 * limits::DIFFERENCES_BYTES_MAX, "{bytes}");
    }
}
