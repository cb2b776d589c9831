//! The estimated wait times (EWT) that customers would be quoted, and their accuracy.
//!
//! As on a real leader, estimates come from a queue scan that is cached for one second. The
//! estimator itself is in the `router` crate.

use std::collections::BTreeMap;

use domain::cell::State;
use domain::ids::{CellTime, QueueId};
use router::line::{Recent, kept};
use router::wait::Pace;

/// How long a queue scan is cached, in milliseconds.
const WALK_MS: u64 = 1_000;

/// The wait time estimators of one cell, by queue.
#[derive(Default)]
pub(super) struct Lines(BTreeMap<QueueId, Line>);

#[derive(Default)]
struct Line {
    walked: Option<CellTime>,
    recent: Recent,
    pace: Option<Pace>,
}

impl Lines {
    /// Returns the rate at which a queue is moving, or `None` if it has no agents.
    pub(super) fn pace(&mut self, state: &State, queue: &QueueId) -> Option<Pace> {
        let line = self.0.entry(queue.clone()).or_default();
        let now = state.now();
        if line.walked.is_none_or(|at| now.since_ms(at) >= WALK_MS) {
            line.walked = Some(now);
            line.pace = line.recent.pace(state, now, queue);
        }
        line.pace
    }
}

impl Lines {
    /// Feeds back whether an estimate was met, to calibrate later ones.
    pub(super) fn learn(&mut self, queue: &QueueId, kept: bool) {
        let line = self.0.get_mut(queue);
        line.into_iter().for_each(|line| line.recent.learn(kept));
    }
}

/// Counts of wait time estimates that were met and missed.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Quotes {
    kept: u64,
    missed: u64,
}

impl Quotes {
    /// Records whether an estimate was met and returns the result, or `None` if that cannot be
    /// determined.
    pub(super) fn count(&mut self, told_ms: u64, waited_ms: u64, is_served: bool) -> Option<bool> {
        let kept = kept(waited_ms <= told_ms, is_served)?;
        self.kept += u64::from(kept);
        self.missed += u64::from(!kept);
        Some(kept)
    }

    /// Returns the fraction of estimates that were met.
    pub(super) fn hit_rate(&self) -> f64 {
        self.kept as f64 / (self.kept + self.missed).max(1) as f64
    }
}
