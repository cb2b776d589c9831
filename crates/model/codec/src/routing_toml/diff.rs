//! Computes the key-by-key difference between two routing configurations, in terms of
//! `routing.toml`.
//!
//! Invariant: the diff is empty if and only if the configurations are equal. Values are reported as
//! they are rendered in TOML. The `api` and `cli` crates format the result for display.

use std::collections::BTreeMap;

use types::routing_config::RoutingConfig;

use super::render::{INTAKE, RenderedSection, RenderedValue, sections};
use super::sections::SECTIONS;

/// Maximum number of rule pairs to compare when aligning two lists of intake rules, or about 1,000
/// rules in each. Larger lists are compared by position.
const ROW_PAIRS_MAX: usize = 1_000_000;

/// How a section changed between two configurations.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DifferenceKind {
    /// The section exists only in the new configuration.
    Added,
    /// The section exists only in the old configuration.
    Removed,
    /// The section exists in both, with different values.
    Changed,
}

/// The difference in one section of the configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SectionDifference {
    /// Whether the section was added, removed or changed.
    pub kind: DifferenceKind,
    /// The section type, such as `queue` or `intake`. Empty for top-level keys.
    pub section: &'static str,
    /// The section's name, such as the queue ID. For an intake rule, this is its 1-based position
    /// (in the old list, if it was removed). Empty for sections that occur only once.
    pub name: String,
    /// The keys that differ, in rendering order.
    pub keys: Vec<KeyDifference>,
}

/// The difference in one key. Values are in TOML syntax.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyDifference {
    /// The key. Keys of an inline table are written as `table.key`.
    pub key: String,
    /// The old value, or `None` if the key was added.
    pub old: Option<String>,
    /// The new value, or `None` if the key was removed.
    pub new: Option<String>,
}

/// Key-value pairs, with inline tables flattened.
type Pairs = Vec<(String, String)>;

/// Returns the differences from `before` to `after`, in section order. If `before` is `None`, every
/// section is reported as added.
pub fn differences(
    before: Option<&RoutingConfig>,
    after: &RoutingConfig,
) -> Vec<SectionDifference> {
    let (old, old_rows) = split_sections(before, Some(after));
    let (new, new_rows) = split_sections(Some(after), before);
    let mut found: Vec<(usize, SectionDifference)> = Vec::new();
    for (sort_key, (part, pairs)) in &old {
        let difference = match new.get(sort_key) {
            None => Some(whole_section(DifferenceKind::Removed, part, pairs)),
            Some((_, now)) => changed(part, pairs, now),
        };
        found.extend(difference.map(|difference| (sort_key.0, difference)));
    }
    for (sort_key, (part, pairs)) in new.iter().filter(|(sort_key, _)| !old.contains_key(*sort_key))
    {
        found.push((sort_key.0, whole_section(DifferenceKind::Added, part, pairs)));
    }
    let row = |difference| (rank(INTAKE), difference);
    found.extend(rows(&old_rows, &new_rows).into_iter().map(row));
    // The sort is stable. Within a section type, removed and changed sections come first, by name,
    // and then added ones. Intake rules stay in position order.
    found.sort_by_key(|(rank, _)| *rank);
    found.into_iter().map(|(_, difference)| difference).collect()
}

/// The sort key of a section: the rank of its type, then its name.
type SectionSortKey = (usize, String);
/// The type and name of a section.
struct SectionHeader {
    section: &'static str,
    name: String,
}

fn split_sections(
    config: Option<&RoutingConfig>,
    other: Option<&RoutingConfig>,
) -> (BTreeMap<SectionSortKey, (SectionHeader, Pairs)>, Vec<Pairs>) {
    let mut named = BTreeMap::new();
    let mut rows = Vec::new();
    for section in config.map(|config| sections(config, other)).unwrap_or_default() {
        let pairs = flatten_keys(&section);
        match section.kind {
            INTAKE => rows.push(pairs),
            kind => {
                let sort_key = (rank(kind), section.name.clone());
                named
                    .insert(sort_key, (SectionHeader { section: kind, name: section.name }, pairs));
            }
        }
    }
    (named, rows)
}

/// Returns the rank of a section type in the rendered file. Top-level keys, which have no header,
/// come first.
fn rank(kind: &str) -> usize {
    let found = SECTIONS.iter().position(|known| *known == kind);
    found.unwrap_or(0)
}

fn flatten_keys(section: &RenderedSection) -> Pairs {
    let mut pairs = Pairs::new();
    for (key, value) in &section.pairs {
        match value {
            RenderedValue::Plain(value) => pairs.push((key.clone(), value.clone())),
            RenderedValue::Inline(inside) => pairs.extend(
                inside.iter().map(|(inner, value)| (format!("{key}.{inner}"), value.clone())),
            ),
        }
    }
    pairs
}

fn whole_section(
    kind: DifferenceKind,
    SectionHeader { section, name }: &SectionHeader,
    pairs: &Pairs,
) -> SectionDifference {
    let key = |(key, value): &(String, String)| {
        let (old, new) = match kind {
            DifferenceKind::Removed => (Some(value.clone()), None),
            DifferenceKind::Added | DifferenceKind::Changed => (None, Some(value.clone())),
        };
        KeyDifference { key: key.clone(), old, new }
    };
    SectionDifference { kind, section, name: name.clone(), keys: pairs.iter().map(key).collect() }
}

fn changed(
    SectionHeader { section, name }: &SectionHeader,
    old: &Pairs,
    new: &Pairs,
) -> Option<SectionDifference> {
    let value = |pairs: &Pairs, key: &str| {
        let found = pairs.iter().find(|(known, _)| known == key);
        found.map(|(_, value)| value.clone())
    };
    let only_new = new.iter().filter(|(key, _)| old.iter().all(|(known, _)| known != key));
    let keys = old.iter().chain(only_new).map(|(key, _)| KeyDifference {
        key: key.clone(),
        old: value(old, key),
        new: value(new, key),
    });
    let keys: Vec<KeyDifference> = keys.filter(|key| key.old != key.new).collect();
    (!keys.is_empty()).then(|| SectionDifference {
        kind: DifferenceKind::Changed,
        section,
        name: name.clone(),
        keys,
    })
}

/// Diffs two lists of intake (queue selection) rules. Rules have no names, so the lists are aligned
/// on their longest common subsequence, and the rules between two matches are compared by position.
fn rows(old: &[Pairs], new: &[Pairs]) -> Vec<SectionDifference> {
    let mut found = Vec::new();
    let (mut at_old, mut at_new) = (0, 0);
    for (same_old, same_new) in matching_rows(old, new).into_iter().chain([(old.len(), new.len())])
    {
        let part = |at: usize| SectionHeader { section: INTAKE, name: (at + 1).to_string() };
        let paired = (same_old - at_old).min(same_new - at_new);
        for step in 0..paired {
            let (old, new) = (&old[at_old + step], &new[at_new + step]);
            found.extend(changed(&part(at_new + step), old, new));
        }
        let removed = (at_old + paired..same_old)
            .map(|at| whole_section(DifferenceKind::Removed, &part(at), &old[at]));
        let added = (at_new + paired..same_new)
            .map(|at| whole_section(DifferenceKind::Added, &part(at), &new[at]));
        found.extend(removed.chain(added));
        (at_old, at_new) = (same_old + 1, same_new + 1);
    }
    found
}

/// Returns the index pairs of the longest common subsequence of rules. The common prefix and suffix
/// are matched first.
fn matching_rows(old: &[Pairs], new: &[Pairs]) -> Vec<(usize, usize)> {
    let head = old.iter().zip(new).take_while(|(a, b)| a == b).count();
    let (old_rest, new_rest) = (&old[head..], &new[head..]);
    let tail = old_rest.iter().rev().zip(new_rest.iter().rev()).take_while(|(a, b)| a == b).count();
    let inner_old = &old_rest[..old_rest.len() - tail];
    let inner_new = &new_rest[..new_rest.len() - tail];
    let mut same: Vec<(usize, usize)> = (0..head).map(|at| (at, at)).collect();
    if inner_old.len().saturating_mul(inner_new.len()) <= ROW_PAIRS_MAX {
        let inner = longest_common_subsequence(inner_old, inner_new);
        same.extend(inner.into_iter().map(|(a, b)| (head + a, head + b)));
    }
    let ends = (old.len() - tail..old.len()).zip(new.len() - tail..new.len());
    same.extend(ends);
    same
}

/// Computes the longest common subsequence by dynamic programming over suffixes.
fn longest_common_subsequence(old: &[Pairs], new: &[Pairs]) -> Vec<(usize, usize)> {
    let width = new.len() + 1;
    let mut lengths = vec![0_usize; (old.len() + 1) * width];
    for a in (0..old.len()).rev() {
        for b in (0..new.len()).rev() {
            lengths[a * width + b] = if old[a] == new[b] {
                lengths[(a + 1) * width + b + 1] + 1
            } else {
                lengths[(a + 1) * width + b].max(lengths[a * width + b + 1])
            };
        }
    }
    let (mut a, mut b) = (0, 0);
    let mut same = Vec::new();
    while a < old.len() && b < new.len() {
        if old[a] == new[b] {
            same.push((a, b));
            (a, b) = (a + 1, b + 1);
        } else if lengths[(a + 1) * width + b] >= lengths[a * width + b + 1] {
            a += 1;
        } else {
            b += 1;
        }
    }
    same
}
