//! Node-side metrics: leader changes, drain outcomes, nodes that kept running after a failed sync,
//! and timer accuracy.
//!
//! Client-side metrics are in the parent module. The `monitor` module collects the samples from the
//! nodes.

use std::collections::BTreeMap;

use sim::checker::history::{Call, Outcome};

use super::RunTimeline;
use crate::monitor::{CommitSample, LeaderObservation};

/// After a failed sync, a node must stop committing entries within this time.
const STOPS_WITHIN_US: u64 = 1_000_000;

/// The outcome of an attempt to drain a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DrainOutcome {
    /// The node was drained.
    Done,
    /// The request was refused, so the drain did not start.
    Refused,
    /// The command gave no definite result, or timed out.
    Unclear,
}

impl DrainOutcome {
    /// Maps the exit code of the drain command to an outcome.
    pub fn from_exit_code(code: Option<i32>) -> Self {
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
pub fn count_drains(
    timeline: &RunTimeline,
    predicate: impl Fn(DrainOutcome) -> bool,
) -> Option<usize> {
    let matching = timeline.drains.iter().filter(|ended| predicate(**ended));
    (!timeline.drains.is_empty()).then(|| matching.count())
}

/// Counts the nodes that kept committing entries in the cell after a failed sync. Returns `None` if
/// no sync failed or there are no samples.
pub fn continued_after_sync_failure(
    samples: &[CommitSample],
    timeline: &RunTimeline,
) -> Option<usize> {
    let mut continued_after_sync_failure = 0;
    for unsynced in &timeline.sync_failures {
        let then = unsynced.from_us + STOPS_WITHIN_US..unsynced.until_us;
        let seen =
            |sample: &&CommitSample| sample.node == unsynced.node && then.contains(&sample.at_us);
        let mut committed = samples.iter().filter(seen).map(|sample| sample.committed);
        let first = committed.next()?;
        continued_after_sync_failure += usize::from(committed.next_back()? > first);
    }
    (!timeline.sync_failures.is_empty()).then_some(continued_after_sync_failure)
}

/// Counts, for each Raft group, the new leadership terms between the first fault and the end of the
/// load. Re-election of the same node also counts.
pub fn leaders_changed(
    led: &[LeaderObservation],
    timeline: &RunTimeline,
    lasted_us: u64,
) -> BTreeMap<String, usize> {
    let began_us = timeline.rounds.first().map_or(0, |round| round.began_us);
    let mut changed = BTreeMap::<String, usize>::new();
    for leads in led {
        let is_change = (began_us..=lasted_us).contains(&leads.at_us);
        *changed.entry(leads.group.clone()).or_default() += usize::from(is_change);
    }
    changed
}

/// Returns the worst deviation, in percent, between the observed and the configured abandon timeout
/// (how long a disconnected customer stays queued). Returns `None` if no customer disconnected long
/// enough ago to tell.
pub fn abandon_timeout_error_percent(calls: &[Call], timeline: &RunTimeline) -> Option<f64> {
    let end_ns = timeline.rounds.last()?.ended_us * 1_000;
    let longer_percent = |call: &Call, until_ns: u64| {
        let kept_us = until_ns.saturating_sub(call.call_ns) as f64 / 1e3;
        (kept_us / timeline.abandon_timeout_us as f64 - 1.0) * 100.0
    };
    let off = |call: &Call| match (call.outcome, call.return_ns) {
        (Outcome::Ok, Some(at_ns)) => Some(longer_percent(call, at_ns).abs()),
        // The conversation is still queued, which is only an error once the timeout has passed.
        _ => Some(longer_percent(call, end_ns)).filter(|off| *off > 0.0),
    };
    let gone = calls.iter().filter(|call| call.op == "gone");
    gone.filter_map(off).reduce(f64::max)
}
