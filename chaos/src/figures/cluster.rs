//! Node-side metrics: leader changes, drain outcomes, nodes that kept running after a failed sync,
//! and timer accuracy.
//!
//! Client-side metrics are in the parent module. The `monitor` module collects the samples from the
//! nodes.

use std::collections::BTreeMap;

use sim::judge::history::{Call, Outcome};

use super::Course;
use crate::watch::{Leads, Look};

/// After a failed sync, a node must stop committing entries within this time.
const STOPS_WITHIN_US: u64 = 1_000_000;

/// The outcome of an attempt to drain a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Emptied {
    /// The node was drained.
    Done,
    /// The request was refused, so the drain did not start.
    Refused,
    /// The command gave no definite result, or timed out.
    Unclear,
}

impl Emptied {
    /// Maps the exit code of the drain command to an outcome.
    pub fn by(code: Option<i32>) -> Self {
        match code {
            // Exit code 3 means that the node is drained but its votes are still needed.
            Some(0 | 3) => Self::Done,
            Some(5) => Self::Refused,
            _ => Self::Unclear,
        }
    }
}

/// Counts the drain attempts whose outcome matches the predicate. Returns `None` if there were no
/// attempts.
pub fn emptied(course: &Course, is_so: impl Fn(Emptied) -> bool) -> Option<usize> {
    let such = course.emptied.iter().filter(|ended| is_so(**ended));
    (!course.emptied.is_empty()).then(|| such.count())
}

/// Counts the nodes that kept committing entries in the cell after a failed sync. Returns `None` if
/// no sync failed or there are no samples.
pub fn went_on(looks: &[Look], course: &Course) -> Option<usize> {
    let mut went_on = 0;
    for unsynced in &course.unsynced {
        let then = unsynced.from_us + STOPS_WITHIN_US..unsynced.until_us;
        let seen = |look: &&Look| look.node == unsynced.node && then.contains(&look.at_us);
        let mut committed = looks.iter().filter(seen).map(|look| look.committed);
        let first = committed.next()?;
        went_on += usize::from(committed.next_back()? > first);
    }
    (!course.unsynced.is_empty()).then_some(went_on)
}

/// Counts, for each group, the new leadership terms between the first fault and the end of the
/// load. Re-election of the same node also counts.
pub fn leaders_changed(led: &[Leads], course: &Course, lasted_us: u64) -> BTreeMap<String, usize> {
    let began_us = course.rounds.first().map_or(0, |round| round.began_us);
    let mut changed = BTreeMap::<String, usize>::new();
    for leads in led {
        let is_change = (began_us..=lasted_us).contains(&leads.at_us);
        *changed.entry(leads.group.clone()).or_default() += usize::from(is_change);
    }
    changed
}

/// Returns the worst deviation, in percent, between the observed and the configured abandon
/// timeout. Returns `None` if no customer disconnected long enough ago to tell.
pub fn patience_off_percent(calls: &[Call], course: &Course) -> Option<f64> {
    let ended_ns = course.rounds.last()?.ended_us * 1_000;
    let longer_percent = |call: &Call, until_ns: u64| {
        let kept_us = until_ns.saturating_sub(call.call_ns) as f64 / 1e3;
        (kept_us / course.gone_us as f64 - 1.0) * 100.0
    };
    let off = |call: &Call| match (call.outcome, call.return_ns) {
        (Outcome::Ok, Some(at_ns)) => Some(longer_percent(call, at_ns).abs()),
        // The conversation is still queued, which is only an error once the timeout has passed.
        _ => Some(longer_percent(call, ended_ns)).filter(|off| *off > 0.0),
    };
    let gone = calls.iter().filter(|call| call.op == "gone");
    gone.filter_map(off).reduce(f64::max)
}
