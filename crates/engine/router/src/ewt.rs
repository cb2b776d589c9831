//! Estimates the remaining wait time (EWT) for each position in a queue.
//!
//! The functions are pure. Under the model, the mean is exact and the percentiles are within 2% of
//! the exact values. `acd` collects the queue statistics, and `api` reports the estimates to
//! customers.
//!
//! A queue that is served at rate `a`, and whose customers each abandon at rate `t`, follows the
//! Erlang A model (Garnett, Mandelbaum, Reiman: "Designing a Call Center with Impatient Customers",
//! 2002). The wait of a customer behind `n` others is a sum of independent exponential times with
//! rates `a + j t` for j = 0..n. Its percentiles are approximated by a gamma distribution with the
//! same mean and variance, using the cube root transformation of Wilson and Hilferty ("The
//! Distribution of Chi-Square", 1931).

/// Number of imaginary conversations added to a queue's history as a prior, which stabilizes
/// estimates from little data.
const PRIOR_HANDLED: f64 = 5.0;
/// Handle time of each imaginary conversation of the statistical prior, in milliseconds.
const PRIOR_HANDLE_MS: f64 = 300_000.0;
/// Time that each imaginary customer of the statistical prior waited without abandoning, in
/// milliseconds.
const PRIOR_PATIENCE_MS: f64 = 600_000.0;
/// The 80th percentile of the standard normal distribution.
const Z80: f64 = 0.841_621;

/// Cumulative counters for a queue, from which its rates are estimated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WaitTotals {
    /// The number of work items that agents have finished.
    pub handled: u64,
    /// The total handle time, including after-contact work, in milliseconds.
    pub handle_ms: u64,
    /// The number of customers who abandoned the queue.
    pub abandoned: u64,
    /// The total wait time of all customers, including those still waiting, in milliseconds.
    pub waited_ms: u64,
}

impl WaitTotals {
    /// Returns the growth of each counter since the `before` sample.
    #[must_use]
    pub fn since(self, before: Self) -> Self {
        Self {
            handled: self.handled.saturating_sub(before.handled),
            handle_ms: self.handle_ms.saturating_sub(before.handle_ms),
            abandoned: self.abandoned.saturating_sub(before.abandoned),
            waited_ms: self.waited_ms.saturating_sub(before.waited_ms),
        }
    }

    /// Returns the sum of each counter.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            handled: self.handled.saturating_add(other.handled),
            handle_ms: self.handle_ms.saturating_add(other.handle_ms),
            abandoned: self.abandoned.saturating_add(other.abandoned),
            waited_ms: self.waited_ms.saturating_add(other.waited_ms),
        }
    }
}

/// A queue's service rate and per-customer abandonment rate, both per millisecond.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct QueueRates {
    service_rate: f64,
    abandon_rate: f64,
}

impl QueueRates {
    /// Estimates the rates of a queue whose agents handle `slots` conversations concurrently. At
    /// least one slot is assumed, because an agent will eventually serve the queue.
    pub fn new(slots: u64, totals: WaitTotals) -> Self {
        let handled = totals.handled as f64 + PRIOR_HANDLED;
        let handle_ms = totals.handle_ms as f64 + PRIOR_HANDLED * PRIOR_HANDLE_MS;
        Self {
            service_rate: slots.max(1) as f64 * handled / handle_ms,
            abandon_rate: totals.abandoned as f64
                / (totals.waited_ms as f64 + PRIOR_HANDLED * PRIOR_PATIENCE_MS),
        }
    }

    /// Returns rates under which every wait is longer by a factor of `times`.
    #[must_use]
    pub fn scale_waits(self, times: f64) -> Self {
        Self { service_rate: self.service_rate / times, abandon_rate: self.abandon_rate / times }
    }

    /// Returns an infinite iterator over the estimated wait at each queue position, starting at the
    /// head.
    pub fn waits_by_position(self) -> impl Iterator<Item = WaitDistribution> {
        let ahead = (0_u32..).map(f64::from);
        ahead.scan(WaitDistribution::default(), move |wait, ahead| {
            let step_ms = 1.0 / (self.service_rate + ahead * self.abandon_rate);
            wait.mean_ms += step_ms;
            wait.variance += step_ms * step_ms;
            Some(*wait)
        })
    }
}

/// The distribution of the remaining wait at one queue position.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct WaitDistribution {
    mean_ms: f64,
    variance: f64,
}

impl WaitDistribution {
    /// Returns the mean wait in milliseconds.
    pub fn mean_ms(self) -> u64 {
        self.mean_ms.round() as u64
    }

    /// Returns the median wait in milliseconds.
    pub fn p50_ms(self) -> u64 {
        self.percentile_ms(0.0)
    }

    /// Returns the 80th percentile of the wait in milliseconds.
    pub fn p80_ms(self) -> u64 {
        self.percentile_ms(Z80)
    }

    /// Returns the wait in milliseconds at the given quantile, expressed in thousandths.
    pub fn quantile_ms(self, permille: u32) -> u64 {
        self.percentile_ms(normal_percentile(f64::from(permille) / 1_000.0))
    }

    /// Returns the wait in milliseconds at the percentile whose standard normal score is `z`.
    fn percentile_ms(self, z: f64) -> u64 {
        let ninth = self.variance / (self.mean_ms * self.mean_ms) / 9.0;
        let root = 1.0 - ninth + z * ninth.sqrt();
        (self.mean_ms * root.powi(3)).round() as u64
    }
}

/// Returns the standard normal quantile of `share`, accurate to 0.0005. `share` is clamped to the
/// range 0.001 to 0.999.
///
/// Source: C. Hastings, "Approximations for Digital Computers", 1955, given as formula 26.2.23 in
/// M. Abramowitz, I. Stegun, "Handbook of Mathematical Functions", 1964.
fn normal_percentile(share: f64) -> f64 {
    let share = share.clamp(0.001, 0.999);
    let root = (-2.0 * share.min(1.0 - share).ln()).sqrt();
    let above = 2.515_517 + root * (0.802_853 + root * 0.010_328);
    let below = 1.0 + root * (1.432_788 + root * (0.189_269 + root * 0.001_308));
    (root - above / below).copysign(share - 0.5)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The service rate per millisecond of ten concurrent conversations with a handle time of five
    /// minutes.
    const TEN: f64 = 10.0 / 300_000.0;

    fn seconds(ms: f64) -> u64 {
        (ms / 1_000.0).round() as u64
    }

    #[test]
    fn wait_without_abandonment_matches_erlang_distribution() {
        let rates = QueueRates { service_rate: TEN, abandon_rate: 0.0 };
        let wait = rates.waits_by_position().nth(11).unwrap();
        assert_eq!(seconds(wait.mean_ms), 360);
        let percentiles = [0.0, Z80, 1.281_552].map(|z| seconds(wait.percentile_ms(z) as f64));
        assert_eq!(percentiles, [350, 443, 498]);
    }

    #[test]
    fn arbitrary_quantiles_match_erlang_distribution() {
        let rates = QueueRates { service_rate: TEN, abandon_rate: 0.0 };
        let wait = rates.waits_by_position().nth(11).unwrap();
        let shares = [500, 800, 900].map(|share| seconds(wait.quantile_ms(share) as f64));
        assert_eq!(shares, [350, 443, 498]);
        assert!(wait.quantile_ms(0) > 0 && wait.quantile_ms(1_000) < 1_000_000);
    }

    #[test]
    fn abandonment_shortens_the_wait() {
        let rates = QueueRates { service_rate: TEN, abandon_rate: 1.0 / 600_000.0 };
        let wait = rates.waits_by_position().nth(11).unwrap();
        assert_eq!(seconds(wait.mean_ms), 288);
    }

    #[test]
    fn queue_head_is_within_two_percent_of_exponential_distribution() {
        let wait = QueueRates { service_rate: 1.0 / 100_000.0, abandon_rate: 0.0 };
        let wait = wait.waits_by_position().next().unwrap();
        for (found, exact) in [(wait.p50_ms(), 69_315.0), (wait.p80_ms(), 160_944.0)] {
            let off = (found as f64 / exact - 1.0).abs();
            assert!(off < 0.02, "got {found}, expected {exact}");
        }
    }

    #[test]
    fn prior_stabilizes_estimates_from_little_data() {
        let new = QueueRates::new(0, WaitTotals::default()).waits_by_position().next().unwrap();
        assert_eq!(seconds(new.mean_ms), 300);
        let totals = WaitTotals { handled: 95, handle_ms: 95 * 60_000, ..WaitTotals::default() };
        let known = QueueRates::new(2, totals).waits_by_position().next().unwrap();
        assert_eq!(seconds(known.mean_ms), 36, "72 s divided by two slots");
        let few_abandoned = WaitTotals { abandoned: 3, waited_ms: 35_000, ..WaitTotals::default() };
        let behind = QueueRates::new(1, few_abandoned).waits_by_position().nth(19).unwrap();
        assert!(
            behind.mean_ms > 1_800_000.0,
            "three quick abandonments should have little effect: {behind:?}"
        );
    }
}
