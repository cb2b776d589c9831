//! The estimated wait times (EWT) that customers would be quoted, and their accuracy.
//!
//! As on a real leader, estimates come from a queue scan that is cached for one second. The
//! estimator itself is in `router`.

use std::collections::BTreeMap;

use router::ewt_estimator::{EwtEstimator, QueuePace, met};
use router::reports::{QueueReport, RemoteQueues};
use types::ids::{CellTime, QueueId};

use super::cells::{SimulatedCell, cell_id};

/// How long a queue scan is cached, in milliseconds.
const SCAN_CACHE_MS: u64 = 1_000;
/// The fewest estimates from which their accuracy is reported.
const ESTIMATES_MIN: u64 = 500;

/// The wait time estimators of one cell, by queue.
#[derive(Default)]
pub(super) struct WaitEstimators(BTreeMap<QueueId, QueueEstimator>);

#[derive(Default)]
struct QueueEstimator {
    scanned_at: Option<CellTime>,
    recent: EwtEstimator,
    pace: QueuePace,
}

impl WaitEstimators {
    /// Returns the rates at which a queue of the cell at the index `own` is moving.
    pub(super) fn pace(
        &mut self,
        cells: &[SimulatedCell],
        own: usize,
        now_ms: u64,
        queue: &QueueId,
    ) -> QueuePace {
        let estimator = self.0.entry(queue.clone()).or_default();
        let now = cells[own].clock(now_ms);
        if estimator.scanned_at.is_none_or(|at| now.since_ms(at) >= SCAN_CACHE_MS) {
            // The routers sleep while no work waits, so the reports are read here.
            let mut remote = RemoteQueues::default();
            for (at, other) in cells.iter().enumerate().filter(|(at, _)| *at != own) {
                let reports = QueueReport::read_all(other.cell.state(), other.clock(now_ms));
                remote.update(cell_id(at), now, reports);
            }
            estimator.scanned_at = Some(now);
            estimator.pace = estimator.recent.rates(cells[own].cell.state(), &remote, now, queue);
        }
        estimator.pace
    }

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

    /// Returns the fraction of estimates that were met, or `None` if there are too few to tell.
    pub(super) fn hit_rate(&self) -> Option<f64> {
        let all = self.met + self.missed;
        (all >= ESTIMATES_MIN).then(|| self.met as f64 / all as f64)
    }
}
