//! Estimates a queue's service and abandonment rates from the cell's state and the other cells'
//! reports, for estimated wait times (EWT).
//!
//! The rates cover the last 30 to 60 minutes, or the whole history if there is less recent data.
//! The estimate is calibrated so that 80% of customers are served within the quoted 80th
//! percentile. `ewt` has the queueing model, and `api` reports the estimates to customers.
//!
//! The model cannot predict how long agents take to accept, or when lunch
//! starts. The outcome of each prediction therefore adjusts the next ones: up by four steps
//! if it was exceeded, and down by one if it was met. This converges when four in five are met (H.
//! Robbins, S. Monro: "A Stochastic Approximation Method", 1951; I. Gibbs, E. Candes: "Adaptive
//! Conformal Inference Under Distribution Shift", 2021).

use std::collections::BTreeMap;

use acd::State;
use types::ids::{CellId, CellTime, QueueId};

use crate::ewt::{QueueRates, WaitTotals};
use crate::reports::{QueueReport, RemoteQueues};

/// Interval between samples of the queue's totals, in milliseconds. The estimate covers between one
/// and two intervals.
const SAMPLE_INTERVAL_MS: u64 = 30 * 60 * 1_000;

/// Amount by which the logarithm of the correction factor (actual wait / modeled wait) falls each
/// time a customer's wait stays within the estimate.
const CALIBRATION_STEP: f64 = 0.01;
/// Bound on the logarithm of the factor that corrects modeled waits toward actual ones. It
/// corresponds to a factor of about 16.
const LOG_CORRECTION_MAX: f64 = 2.8;

/// How fast a queue advances. A rate is `None` if the queue is paused or no agent serves it.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct QueuePace {
    /// The rates of this cell's conversations, which estimate the wait for a local agent.
    pub own: Option<QueueRates>,
    /// The rates of all cells together, which estimate a customer's wait.
    pub all: Option<QueueRates>,
}

/// The sampled totals and calibration state for one queue's estimated wait time.
#[derive(Debug, Clone, Default)]
pub struct EwtEstimator {
    /// The two most recent samples of the queue's totals in each cell, oldest first.
    samples: BTreeMap<CellId, [Option<(CellTime, WaitTotals)>; 2]>,
    /// The natural logarithm of the correction factor: the ratio of actual to modeled wait.
    log_correction: f64,
}

impl EwtEstimator {
    /// Updates the calibration after a customer's wait has ended. `met` is true if the wait was
    /// within the predicted 80th percentile.
    pub fn record_outcome(&mut self, met: bool) {
        let step = if met { -CALIBRATION_STEP } else { 4.0 * CALIBRATION_STEP };
        self.log_correction =
            (self.log_correction + step).clamp(-LOG_CORRECTION_MAX, LOG_CORRECTION_MAX);
    }

    /// Returns the queue's calibrated rates.
    pub fn rates(
        &mut self,
        state: &State,
        remote: &RemoteQueues,
        now: CellTime,
        queue: &QueueId,
    ) -> QueuePace {
        let own = QueueReport::without_line(state, queue, now);
        let mut totals = self.recent_totals(state.meta().cell, now, &own);
        let mut slots = own.slots;
        let mut is_served = slots > 0 || own.has_ready_agent;
        let correction = self.log_correction.exp();
        let rates = |is_served: bool, slots, totals| {
            let is_moving = is_served && !state.is_paused(queue);
            is_moving.then(|| QueueRates::new(slots, totals).scale_waits(correction))
        };
        // A cell without agents of its own has no wait for a local one, whatever others handle for it.
        let own = rates(own.is_staffed && is_served, slots, totals);
        for (cell, _, report) in remote.of(queue, now) {
            totals = totals.plus(self.recent_totals(cell, now, report));
            slots = slots.saturating_add(report.slots);
            is_served |= report.slots > 0 || report.has_ready_agent;
        }
        QueuePace { own, all: rates(is_served, slots, totals) }
    }

    /// Returns the growth of a cell's totals over the recent window, with its current waits. Takes a
    /// new sample if one is due.
    fn recent_totals(&mut self, cell: CellId, now: CellTime, report: &QueueReport) -> WaitTotals {
        let samples = self.samples.entry(cell).or_default();
        let [older, newer] = *samples;
        if newer.is_none_or(|(at, _)| now.since_ms(at) >= SAMPLE_INTERVAL_MS) {
            *samples = [newer, Some((now, report.totals))];
        }
        let recent = older.map_or(report.totals, |(_, before)| report.totals.since(before));
        recent.plus(WaitTotals { waited_ms: report.waiting_ms, ..WaitTotals::default() })
    }
}

/// Returns whether a prediction was met once the customer's wait has ended. Returns `None` if the
/// customer abandoned before the predicted time, because the outcome is then unknown.
pub fn met(in_time: bool, was_served: bool) -> Option<bool> {
    (!in_time || was_served).then_some(in_time)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calibration_converges_to_80_percent_met() {
        let mut estimator = EwtEstimator::default();
        // Waits are uniform between 0 and 100 s, and the model predicts 20 s.
        let mut met = 0;
        for nth in 0..5_000_u32 {
            let waited_s = f64::from(nth * 37 % 100);
            let within_prediction = waited_s <= 20.0 * estimator.log_correction.exp();
            met += u32::from(within_prediction && nth >= 1_000);
            estimator.record_outcome(within_prediction);
        }
        assert!((3_100..3_300).contains(&met), "{met} of 4000");
    }
}
