//! Summaries of times and calls, as the reports print them.

use std::collections::BTreeMap;

use serde::Serialize;

/// Distribution of the time after a fault until each conversation's customer got a successful
/// response again, in milliseconds.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct RecoveryTimes {
    /// The median.
    pub p50: f64,
    /// The 99th percentile.
    pub p99: f64,
    /// The maximum.
    pub max: f64,
    /// Number of recovery time samples: one per conversation in each round of faults.
    pub conversations: usize,
    /// Number of samples in which the customer got no successful response before the round of
    /// faults ended.
    pub never: usize,
}

impl RecoveryTimes {
    /// Summarizes times in milliseconds. `None` stands for a client that was not served again.
    pub fn from_samples(samples_ms: &[Option<f64>]) -> Self {
        let mut times = Vec::from_iter(samples_ms.iter().flatten().copied());
        Self {
            p50: quantile(&mut times, 0.5),
            p99: quantile(&mut times, 0.99),
            max: quantile(&mut times, 1.0),
            conversations: samples_ms.len(),
            never: samples_ms.len() - times.len(),
        }
    }
}

/// Statistics for the calls of one operation.
#[derive(Debug, Clone, Default, Serialize)]
pub struct CallStats {
    /// Number of calls that succeeded.
    pub ok: usize,
    /// Number of calls that were refused and therefore had no effect.
    pub refused: usize,
    /// Number of calls with an unknown outcome.
    pub unknown: usize,
    /// Median latency of the calls that got a response, in milliseconds.
    pub p50_ms: f64,
    /// 99th percentile latency in milliseconds.
    pub p99_ms: f64,
    /// Maximum latency in milliseconds.
    pub max_ms: f64,
    /// Number of failed calls by error reason.
    pub reasons: BTreeMap<String, usize>,
}

/// Returns the nearest-rank quantile of `values` for `share` (0 to 1), or 0 if `values` is empty.
pub fn quantile(values: &mut [f64], share: f64) -> f64 {
    values.sort_by(f64::total_cmp);
    let rank = (share * values.len() as f64).ceil() as usize;
    values.get(rank.saturating_sub(1)).copied().unwrap_or(0.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantile_returns_an_observed_value() {
        assert_eq!(quantile(&mut [3.0, 1.0, 2.0], 0.5), 2.0);
        assert_eq!(quantile(&mut [3.0, 1.0, 2.0], 0.99), 3.0);
        assert_eq!(quantile(&mut [], 0.5), 0.0);
    }
}
