//! The estimated wait times (EWT) that customers would be quoted, and their accuracy.
//!
//! As on a real leader, estimates come from a queue scan that is cached for one second. The
//! estimator itself is in the `router` crate.

use std::collections::BTreeMap;

use acd::State;
use router::ewt::QueueRates;
use router::ewt_estimator::{EwtEstimator, met};
use types::ids::{CellTime, QueueId};

/// How long a queue scan is cached, in milliseconds.
const SCAN_CACHE_MS: u64 = 1_000;

/// The wait time estimators of one cell, by queue.
#[derive(Default)]
pub(super) struct WaitEstimators(BTreeMap<QueueId, QueueEstimator>);

#[derive(Default)]
struct QueueEstimator {
    scanned_at: Option<CellTime>,
    recent: EwtEstimator,
    pace: Option<QueueRates>,
}

impl WaitEstimators {
    /// Returns the rate at which a queue is moving, or `None` if it has no agents.
    pub(super) fn pace(&mut self, state: &State, queue: &QueueId) -> Option<QueueRates> {
        let estimator = self.0.entry(queue.clone()).or_default();
        let now = state.now();
        if estimator.scanned_at.is_none_or(|at| now.since_ms(at) >= SCAN_CACHE_MS) {
            estimator.scanned_at = Some(now);
            estimator.pace = estimator.recent.rates(state, now, queue);
        }
        estimator.pace
    }
}

impl WaitEstimators {
    /// Feeds back whether an estimate was met, to calibrate later ones.
    pub(super) fn calibrate(&mut self, queue: &QueueId, within_estimate: bool) {
        let estimator = self.0.get_mut(queue);
        estimator
            .into_iter()
            .for_each(|estimator| estimator.recent.record_outcome(within_estimate));
    }
}

/// Counts of wait time estimates that were met and missed.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct EwtHitCounts {
    met: u64,
    missed: u64,
}

impl EwtHitCounts {
    /// Records whether an estimate was met and returns the result, or `None` if that cannot be
    /// determined.
    pub(super) fn record(
        &mut self,
        quoted_wait_ms: u64,
        waited_ms: u64,
        all_served: bool,
    ) -> Option<bool> {
        let within_estimate = met(waited_ms <= quoted_wait_ms, all_served)?;
        self.met += u64::from(within_estimate);
        self.missed += u64::from(!within_estimate);
        Some(within_estimate)
    }

    /// Returns the fraction of estimates that were met.
    pub(super) fn hit_rate(&self) -> f64 {
        self.met as f64 / (self.met + self.missed).max(1) as f64
    }
}
