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

use domain::cell::State;
use domain::ids::{CellTime, QueueId};

use crate::wait::{Pace, Seen};

/// Interval between samples of the queue's totals, in milliseconds. The estimate covers between one
/// and two intervals.
const RECENT_MS: u64 = 30 * 60 * 1_000;

/// Amount by which a met prediction lowers the logarithm of the correction factor.
const STEP: f64 = 0.01;
/// Bound on the logarithm of the correction factor, which corresponds to a factor of about 16.
const LEARNT_MAX: f64 = 2.8;

/// The sampled totals and calibration state for one queue's estimated wait time.
#[derive(Debug, Clone, Copy, Default)]
pub struct Recent {
    /// The two most recent samples of the queue's totals, oldest first.
    readings: [Option<(CellTime, Seen)>; 2],
    /// The natural logarithm of the correction factor: the ratio of actual to modeled wait.
    learnt: f64,
}

impl Recent {
    /// Updates the calibration after a customer's wait has ended. `met` is true if the wait was
    /// within the predicted 80th percentile.
    pub fn learn(&mut self, kept: bool) {
        let step = if kept { -STEP } else { 4.0 * STEP };
        self.learnt = (self.learnt + step).clamp(-LEARNT_MAX, LEARNT_MAX);
    }

    /// Returns the queue's calibrated rates, or `None` if the queue is paused or unstaffed.
    pub fn pace(&mut self, state: &State, now: CellTime, queue: &QueueId) -> Option<Pace> {
        let mut seen = self.since(now, seen(state, queue));
        let slots = slots(state, queue)?;
        let waited_ms = state.waited_by_all_ms(queue, now);
        seen.waited_ms = seen.waited_ms.saturating_add(waited_ms);
        Some(Pace::new(slots, seen).slower(self.learnt.exp()))
    }

    /// Returns the growth of the totals over the recent window, and takes a new sample if one is
    /// due.
    fn since(&mut self, now: CellTime, seen: Seen) -> Seen {
        let [older, newer] = self.readings;
        if newer.is_none_or(|(at, _)| now.since_ms(at) >= RECENT_MS) {
            self.readings = [newer, Some((now, seen))];
        }
        older.map_or(seen, |(_, before)| seen.since(before))
    }
}

/// Returns whether a prediction was met once the customer's wait has ended. Returns `None` if the
/// customer abandoned before the predicted time, because the outcome is then unknown.
pub fn kept(in_time: bool, is_served: bool) -> Option<bool> {
    (!in_time || is_served).then_some(in_time)
}

fn seen(state: &State, queue: &QueueId) -> Seen {
    let totals = state.totals(queue);
    Seen {
        // Counts everything that released an agent's capacity.
        handled: totals.worked_on(),
        handle_ms: totals.handle_ms,
        abandoned: totals.abandoned,
        waited_ms: totals.answer_wait_ms.saturating_add(totals.abandon_wait_ms),
    }
}

/// Returns the number of the queue's conversations that agents in any cell are handling, or `None`
/// if the queue is paused or unstaffed.
fn slots(state: &State, queue: &QueueId) -> Option<u64> {
    let gauges = state.gauges(queue);
    let slots = gauges.map(|(_, site)| site.offered + site.active + site.wrap_up);
    let slots = slots.sum();
    let is_served = slots > 0 || state.is_attended(queue);
    (is_served && !state.is_paused(queue)).then_some(slots)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calibration_converges_to_80_percent_met() {
        let mut recent = Recent::default();
        // Waits are uniform between 0 and 100 s, and the model predicts 20 s.
        let mut kept = 0;
        for nth in 0..5_000_u32 {
            let waited_s = f64::from(nth * 37 % 100);
            let holds = waited_s <= 20.0 * recent.learnt.exp();
            kept += u32::from(holds && nth >= 1_000);
            recent.learn(holds);
        }
        assert!((3_100..3_300).contains(&kept), "{kept} of 4000");
    }
}
