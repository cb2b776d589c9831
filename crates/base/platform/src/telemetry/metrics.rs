//! Prometheus metrics, built on the `prometheus` crate.
//!
//! Every metric is declared once as a [`MetricDesc`], from which the reference documentation is
//! generated. An instrument that lives as long as its node is added to that node's [`Registry`].
//! The global registry is never used, because a process may run several nodes. Values that are
//! derived from current state, or that belong to a replica, are added to the [`MetricsPage`] at
//! scrape time.

mod page;

use std::fmt;

use prometheus::{HistogramOpts, Opts};

pub use page::{MetricsPage, SampleWriter};
pub use prometheus::core::Collector;
pub use prometheus::{Histogram, HistogramVec, IntCounter, IntCounterVec, Registry};

/// Histogram bucket upper bounds for disk operations, in seconds.
pub const DISK_BUCKETS: &[f64] =
    &[0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1.0];
/// Histogram bucket upper bounds for network calls, in seconds. The last bound equals the call
/// deadline.
pub const CALL_BUCKETS: &[f64] =
    &[0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0];
/// The panic message for a declaration that Prometheus does not accept.
const INVALID: &str = "a metric's name, labels and buckets are valid constants";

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

impl MetricDesc {
    /// Creates a counter for one series. If the metric has labels, the page supplies their values.
    pub fn counter(&self) -> IntCounter {
        IntCounter::new(self.name, self.help).expect(INVALID)
    }

    /// Creates a family of counters, with one for each combination of label values.
    pub fn counter_vec(&self) -> IntCounterVec {
        IntCounterVec::new(Opts::new(self.name, self.help), self.labels).expect(INVALID)
    }

    /// Creates a histogram for one series. If the metric has labels, the page supplies their values.
    pub fn histogram(&self, buckets: &[f64]) -> Histogram {
        let options = HistogramOpts::new(self.name, self.help).buckets(buckets.to_vec());
        Histogram::with_opts(options).expect(INVALID)
    }

    /// Creates a family of histograms, with one for each combination of label values.
    pub fn histogram_vec(&self, buckets: &[f64]) -> HistogramVec {
        let options = HistogramOpts::new(self.name, self.help).buckets(buckets.to_vec());
        HistogramVec::new(options, self.labels).expect(INVALID)
    }
}

/// Adds an instrument to a node's registry.
///
/// # Panics
/// Panics if the registry already has a metric of that name.
pub fn register(registry: &Registry, instrument: &(impl Collector + Clone + 'static)) {
    let registered = registry.register(Box::new(instrument.clone()));
    registered.expect("each metric is registered once per node");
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
