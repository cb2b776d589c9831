//! Tests for the routing configuration diff.

use proptest::prelude::*;
use types::routing_config::RoutingConfig;

use super::diff::{DifferenceKind, SectionDifference, differences};
use super::{SAMPLE, parse, parse_unchecked, render};
use crate::samples::routing_configs;

fn sample() -> RoutingConfig {
    parse(SAMPLE).expect("the sample configuration is valid")
}

/// Returns the sample configuration after a replacement in its rendered text.
fn sample_with(from: &str, to: &str) -> RoutingConfig {
    let text = render(&sample());
    assert!(text.contains(from), "{from} is not in the sample");
    parse_unchecked(&text.replacen(from, to, 1)).expect("the modified text parses")
}

/// Formats each difference as `kind section name: key old -> new, ...`.
fn diff_lines(before: &RoutingConfig, after: &RoutingConfig) -> Vec<String> {
    let line = |difference: &SectionDifference| {
        let value = |value: &Option<String>| value.clone().unwrap_or_else(|| "-".to_owned());
        let keys = difference
            .keys
            .iter()
            .map(|key| format!("{} {} -> {}", key.key, value(&key.old), value(&key.new)));
        let (kind, section, name) = (difference.kind, difference.section, &difference.name);
        format!("{kind:?} {section} {name}: {}", keys.collect::<Vec<_>>().join(", "))
    };
    differences(Some(before), after).iter().map(line).collect()
}

/// Returns the sample configuration with only the intake rules at these indexes.
fn with_rows(indexes: &[usize]) -> RoutingConfig {
    let sample = sample();
    let row = |index: &usize| sample.intake[*index].clone();
    RoutingConfig { intake: indexes.iter().map(row).collect(), ..sample }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn diff_is_empty_iff_configs_are_equal(old in routing_configs(), new in routing_configs()) {
        prop_assert_eq!(differences(Some(&old), &new).is_empty(), old == new);
        prop_assert!(differences(Some(&new), &new).is_empty());
    }
}

#[test]
fn changed_key_reports_old_and_new_toml_values() {
    let name = sample().queues.keys().next().expect("a queue").to_string();
    let mut after = sample();
    let queue = after.queues.values_mut().next().expect("a queue");
    queue.timers.offer_ms = 45_000;
    queue.paused = true;
    let before = sample().queues.values().next().expect("a queue").clone();
    assert!(!before.paused && before.timers.offer_ms == 20_000);
    assert_eq!(
        diff_lines(&sample(), &after),
        [format!("Changed queue {name}: paused false -> true, timers.offer \"20s\" -> \"45s\"")]
    );
}

#[test]
fn agent_skill_is_diffed_as_separate_key() {
    let mut after = sample();
    let (name, agent) = after.agents.iter_mut().next().expect("an agent");
    let name = name.to_string();
    let (skill, level) = agent.skills.pop_first().expect("a skill");
    assert_eq!(
        diff_lines(&sample(), &after),
        [format!("Changed agent {name}: skills.{skill} {} -> -", level.0)]
    );
}

#[test]
fn added_or_removed_section_lists_all_keys() {
    let mut after = sample();
    let (name, removed) = after.agents.pop_first().expect("an agent");
    let differences = differences(Some(&sample()), &after);
    assert_eq!(differences.len(), 1);
    assert_eq!(differences[0].kind, DifferenceKind::Removed);
    assert_eq!(differences[0].name, name.to_string());
    let capacity = differences[0].keys.iter().find(|key| key.key == "capacity");
    let capacity = capacity.expect("every key is listed");
    assert_eq!(capacity.old, Some(removed.capacity.to_string()));
    assert_eq!(capacity.new, None);
    let added = super::diff::differences(Some(&after), &sample());
    assert_eq!(added[0].kind, DifferenceKind::Added);
}

#[test]
fn changed_label_is_reported_as_section_key() {
    let (skill, label) = sample().skills.pop_first().expect("a skill");
    let from = format!("{skill} = \"{label}\"");
    let after = sample_with(&from, &format!("{skill} = \"Other\""));
    assert_eq!(
        diff_lines(&sample(), &after),
        [format!("Changed skill : {skill} \"{label}\" -> \"Other\"")]
    );
}

#[test]
fn inserting_intake_rule_does_not_affect_neighbors() {
    let lines = diff_lines(&with_rows(&[0, 2, 3]), &with_rows(&[0, 1, 2, 3]));
    assert_eq!(lines.len(), 1, "{lines:?}");
    assert!(lines[0].starts_with("Added intake 2: "), "{lines:?}");
    let lines = diff_lines(&with_rows(&[0, 1, 2, 3]), &with_rows(&[0, 2, 3]));
    assert_eq!(lines.len(), 1, "{lines:?}");
    assert!(lines[0].starts_with("Removed intake 2: "), "{lines:?}");
}

#[test]
fn modified_intake_rule_reports_changed_keys() {
    let mut after = with_rows(&[0, 1, 2]);
    after.intake[1].boost_ms += 30_000;
    let lines = diff_lines(&with_rows(&[0, 1, 2]), &after);
    assert_eq!(lines, ["Changed intake 2: boost \"0s\" -> \"30s\""]);
}

#[test]
fn everything_is_added_without_previous_config() {
    let all = differences(None, &sample());
    assert!(all.iter().all(|entry| entry.kind == DifferenceKind::Added));
    let sections: usize = sample().queues.len() + sample().agents.len();
    assert!(all.len() > sections, "{}", all.len());
}
