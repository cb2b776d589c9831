//! Standard process metrics, with the names and units that Prometheus client libraries use.
//!
//! A value is omitted if the operating system does not provide it. Nodes that share a process
//! report the same values.

use platform::ResourceUsage;
use platform::telemetry::metrics::{MetricDesc, MetricKind, MetricsPage};

const CPU: MetricDesc = MetricDesc {
    name: "process_cpu_seconds_total",
    kind: MetricKind::Counter,
    help: "Total user and system CPU time of the process.",
    labels: &[],
};
const RESIDENT: MetricDesc = MetricDesc {
    name: "process_resident_memory_bytes",
    kind: MetricKind::Gauge,
    help: "Resident memory of the process.",
    labels: &[],
};
const OPEN_FDS: MetricDesc = MetricDesc {
    name: "process_open_fds",
    kind: MetricKind::Gauge,
    help: "Open file descriptors of the process.",
    labels: &[],
};
const MAX_FDS: MetricDesc = MetricDesc {
    name: "process_max_fds",
    kind: MetricKind::Gauge,
    help: "Maximum number of open file descriptors of the process.",
    labels: &[],
};

/// All process metrics, in output order.
pub(super) const METRICS: &[MetricDesc] = &[CPU, RESIDENT, OPEN_FDS, MAX_FDS];

/// Writes the process metrics that the operating system provides.
pub(super) fn write(page: &mut MetricsPage, usage: &dyn ResourceUsage) {
    if let Some(seconds) = usage.cpu_seconds() {
        page.single(&CPU, seconds);
    }
    if let Some(bytes) = usage.resident_bytes() {
        page.single(&RESIDENT, bytes);
    }
    if let Some(open) = usage.open_files() {
        page.single(&OPEN_FDS, open);
    }
    if let Some(limit) = usage.open_files_max() {
        page.single(&MAX_FDS, limit);
    }
}
