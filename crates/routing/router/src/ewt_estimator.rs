//! Estimates a queue's service and abandonment rates from the cell's state, for estimated wait
//! times (EWT).
//!
//! The rates cover the last 30 to 60 minutes, or the whole history if there is less recent data.
//! The estimate is calibrated so that 80% of customers are served within the quoted 80th
//! percentile. `ewt` has the queueing model, and `api` reports the estimates to customers.
//!
//! The model cannot predict how soon other cells will help, how long agents take to accept, or when
//! lunch starts. The outcome of each prediction therefore adjusts the next ones: up by four steps
//! if it was exceeded, and down by one if it was met. This converges when four in five are met (H.
//! Robbins, S. Monro: "A Stochastic Approximation Method", 1951; I. Gibbs, E. Candes: "Adaptive
//! Conformal Inference Under Distribution Shift", 2021).

use acd::State;
use types::ids::{CellTime, QueueId};

use crate::ewt::{QueueRates, WaitTotals};

/// Interval between samples of the queue's totals, in milliseconds. The estimate covers between one
/// and two intervals.
const SAMPLE_INTERVAL_MS: u64 = 30 * 60 * 1_000;

/// Amount by which the logarithm of the correction factor (actual wait / modeled wait) falls each
/// time a customer's wait stays within the estimate.
const CALIBRATION_STEP: f64 = 0.01;
/// Bound on the logarithm of the factor that corrects modeled waits toward actual ones. It
/// corresponds to a factor of about 16.
const LOG_CORRECTION_MAX: f64 = 2.8;

/// The sampled totals and calibration state for one queue's estimated wait time.
#[derive(Debug, Clone, Copy, Default)]
pub struct EwtEstimator {
    /// The two most recent samples of the queue's totals, oldest first.
    samples: [Option<(CellTime, WaitTotals)>; 2],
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

    /// Returns the queue's calibrated rates, or `None` if the queue is paused or unstaffed.
    pub fn rates(&mut self, state: &State, now: CellTime, queue: &QueueId) -> Option<QueueRates> {
        let mut seen = self.recent_totals(now, wait_totals(state, queue));
        let slots = slots(state, queue)?;
        let waited_ms = state.total_wait_ms(queue, now);
        seen.waited_ms = seen.waited_ms.saturating_add(waited_ms);
        Some(QueueRates::new(slots, seen).scale_waits(self.log_correction.exp()))
    }

    /// Returns the growth of the totals over the recent window, and takes a new sample if one is
    /// due.
    fn recent_totals(&mut self, now: CellTime, wait_totals: WaitTotals) -> WaitTotals {
        let [older, newer] = self.samples;
        if newer.is_none_or(|(at, _)| now.since_ms(at) >= SAMPLE_INTERVAL_MS) {
            self.samples = [newer, Some((now, wait_totals))];
        }
        older.map_or(wait_totals, |(_, before)| wait_totals.since(before))
    }
}

/// Returns whether a prediction was met once the customer's wait has ended. Returns `None` if the
/// customer abandoned before the predicted time, because the outcome is then unknown.
pub fn met(in_time: bool, was_served: bool) -> Option<bool> {
    (!in_time || was_served).then_some(in_time)
}

fn wait_totals(state: &State, queue: &QueueId) -> WaitTotals {
    let totals = state.totals(queue);
    WaitTotals {
        // Counts everything that released an agent's capacity.
        handled: totals.worked_on(),
        handle_ms: totals.handle_ms,
        abandoned: totals.abandoned + totals.left_message,
        waited_ms: totals.answer_wait_ms.saturating_add(totals.abandon_wait_ms),
    }
}

/// Returns the number of the queue's conversations that agents in any cell are handling, or `None`
/// if the queue is paused or unstaffed.
fn slots(state: &State, queue: &QueueId) -> Option<u64> {
    let gauges = state.gauges(queue);
    let slots = gauges.map(|(_, site)| {
        (site.offered + site.active + site.wrap_up).saturating_sub(site.busy_asynchronous)
    });
    let slots = slots.sum();
    let is_staffed = slots > 0 || state.has_ready_agent(queue);
    (is_staffed && !state.is_paused(queue)).then_some(slots)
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
