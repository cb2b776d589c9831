//! Metrics of the write-ahead log and the audit journal.
//!
//! A node has one log and therefore one set of these metrics. The `server` crate exports them.

use platform::telemetry::metrics::{DISK_BUCKETS, Histogram, MetricDesc, MetricKind};

/// Latency of writing and syncing one batch of the write-ahead log.
pub const FSYNC_SECONDS: MetricDesc = MetricDesc {
    name: "antiphon_store_fsync_seconds",
    kind: MetricKind::Histogram,
    help: "Time to write and sync one batch of the write-ahead log, which all Raft groups on the node share.",
    labels: &[],
};
/// Number of write-ahead log segments on disk.
pub const LOG_SEGMENTS: MetricDesc = MetricDesc {
    name: "antiphon_store_log_segments",
    kind: MetricKind::Gauge,
    help: "Number of write-ahead log segments on disk.",
    labels: &[],
};

/// Number of segments in the audit journal.
pub const JOURNAL_SEGMENTS: MetricDesc = MetricDesc {
    name: "antiphon_store_journal_segments",
    kind: MetricKind::Gauge,
    help: "Number of segments in the audit journal, which retains segments that the write-ahead log no \
     longer needs.",
    labels: &[],
};
/// Size of the audit journal, in bytes.
pub const JOURNAL_BYTES: MetricDesc = MetricDesc {
    name: "antiphon_store_journal_bytes",
    kind: MetricKind::Gauge,
    help: "Size of the audit journal in bytes. The journal is the first data to be deleted when disk \
     space runs low.",
    labels: &[],
};

/// The metrics recorded by one write-ahead log.
#[derive(Debug)]
pub struct WalMetrics {
    /// The histogram for [`FSYNC_SECONDS`].
    pub fsync: Histogram,
}

impl Default for WalMetrics {
    fn default() -> Self {
        Self { fsync: FSYNC_SECONDS.histogram(DISK_BUCKETS) }
    }
}
