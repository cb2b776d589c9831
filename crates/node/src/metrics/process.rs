//! Standard process metrics, with the names and units that Prometheus client libraries use.
//!
//! A value is omitted if the operating system does not provide it. Nodes that share a process
//! report the same values.

use runtime::Usage;
use runtime::measure::{Kind, Series};

use super::page::Page;

const CPU: Series = Series {
    name: "process_cpu_seconds_total",
    kind: Kind::Counter,
    help: "Total user and system CPU time of the process.",
    labels: &[],
};
const RESIDENT: Series = Series {
    name: "process_resident_memory_bytes",
    kind: Kind::Gauge,
    help: "Resident memory of the process.",
    labels: &[],
};
const OPEN_FDS: Series = Series {
    name: "process_open_fds",
    kind: Kind::Gauge,
    help: "Open file descriptors of the process.",
    labels: &[],
};

/// All process metrics, in output order.
pub(super) const SERIES: &[Series] = &[CPU, RESIDENT, OPEN_FDS];

/// Writes the process metrics that the operating system provides.
pub(super) fn write(page: &mut Page, usage: &dyn Usage) {
    if let Some(seconds) = usage.cpu_seconds() {
        page.one(&CPU, seconds);
    }
    if let Some(bytes) = usage.resident_bytes() {
        page.one(&RESIDENT, bytes);
    }
    if let Some(open) = usage.open_files() {
        page.one(&OPEN_FDS, open);
    }
}
