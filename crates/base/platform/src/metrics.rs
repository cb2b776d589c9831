//! Metric primitives: counters, histograms and metric descriptors.
//!
//! Recording a value takes one or two atomic additions, with no lock, allocation or label lookup.
//! The `/metrics` page is rendered by the node's `metrics` module, which also computes gauges from
//! current state at scrape time.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Describes an exported Prometheus metric.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MetricDesc {
    /// The metric name. The unit comes last, and counter names end in `_total`.
    pub name: &'static str,
    /// The metric type.
    pub kind: MetricKind,
    /// The help text. Must end with a period.
    pub help: &'static str,
    /// The label names. Labels must have low cardinality and never identify a conversation or a
    /// customer.
    pub labels: &'static [&'static str],
}

/// A Prometheus metric type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MetricKind {
    /// A value that starts at 0 when its component starts and only increases.
    Counter,
    /// A value that can increase and decrease.
    Gauge,
    /// Bucketed observations, with their sum and count.
    Histogram,
    /// The sum and count of observations, without quantiles.
    Summary,
}

impl fmt::Display for MetricKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Counter => "counter",
            Self::Gauge => "gauge",
            Self::Histogram => "histogram",
            Self::Summary => "summary",
        })
    }
}

/// A monotonically increasing counter.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// Adds one to the counter.
    pub fn increment(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the current value.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Histogram bucket upper bounds for memory and disk operations, in microseconds.
pub const DISK_BOUNDS_US: &[u64] = &[
    100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 1_000_000,
];
/// Histogram bucket upper bounds for network calls, in microseconds. The last bound equals the call
/// deadline.
pub const CALL_BOUNDS_US: &[u64] = &[
    500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000,
    2_500_000, 10_000_000,
];

/// A histogram of durations. During concurrent updates, a snapshot's sum may include observations
/// that its bucket counts do not include yet.
#[derive(Debug)]
pub struct Histogram {
    bounds_us: &'static [u64],
    /// One count per bound, plus a final bucket for durations above the largest bound.
    counts: Box<[AtomicU64]>,
    sum_us: AtomicU64,
}

impl Histogram {
    /// Creates an empty histogram. `bounds_us` must be in ascending order.
    pub fn new(bounds_us: &'static [u64]) -> Self {
        debug_assert!(
            bounds_us.is_sorted(),
            "bucket bounds must be in ascending order"
        );
        Self {
            bounds_us,
            counts: (0..=bounds_us.len()).map(|_| AtomicU64::new(0)).collect(),
            sum_us: AtomicU64::new(0),
        }
    }

    /// Records one duration.
    pub fn observe(&self, duration: Duration) {
        let us = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        let at = self.bounds_us.partition_point(|bound| *bound < us);
        self.counts[at].fetch_add(1, Ordering::Relaxed);
        self.sum_us.fetch_add(us, Ordering::Relaxed);
    }

    /// Returns a snapshot of the observations so far.
    pub fn snapshot(&self) -> HistogramSnapshot {
        let counts = self
            .counts
            .iter()
            .map(|count| count.load(Ordering::Relaxed));
        HistogramSnapshot {
            bounds_us: self.bounds_us,
            counts: counts.collect(),
            sum_us: self.sum_us.load(Ordering::Relaxed),
        }
    }
}

/// A point-in-time copy of a histogram.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HistogramSnapshot {
    /// The inclusive bucket upper bounds in microseconds, in ascending order.
    pub bounds_us: &'static [u64],
    /// The number of observations in each bucket (not cumulative). The last bucket counts those
    /// above the largest bound.
    pub counts: Vec<u64>,
    /// The sum of all observations in microseconds.
    pub sum_us: u64,
}

impl HistogramSnapshot {
    /// Returns the total number of observations.
    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duration_is_recorded_in_first_bucket_that_fits() {
        let histogram = Histogram::new(&[10, 20]);
        for us in [0, 10, 11, 20, 21, 1_000] {
            histogram.observe(Duration::from_micros(us));
        }
        let snapshot = histogram.snapshot();
        assert_eq!(snapshot.counts, [2, 2, 2]);
        assert_eq!((snapshot.sum_us, snapshot.count()), (1_062, 6));
    }
}
