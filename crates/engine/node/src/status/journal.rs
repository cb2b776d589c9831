//! Reports the status of this node's audit journal.
//!
//! The status is read from memory and never blocks. The `storage` crate writes the journal, and
//! `cluster::archive::maintenance` schedules its sweeps.

use cluster::control_state::{CONTROL_GROUP, CONTROL_NAME};
use proto_api::v1::{JournalRange, JournalView};
use storage::{GroupId, Journal};
use topology::ControlState;
use types::ids::CellId;

/// Returns the audit journal's current status. The range of log indexes that it holds for each Raft
/// group is as of the last scan of its files.
pub(super) fn view(journal: &Journal, control: &ControlState) -> JournalView {
    let status = journal.status();
    let bounds = journal.options();
    let range = |range: &storage::JournalRange| JournalRange {
        group: name_of(range.group, control),
        first: range.first,
        last: range.last,
    };
    JournalView {
        segments: status.segments,
        bytes: status.bytes,
        oldest_day: status.oldest_day.unwrap_or_default(),
        retention_days: bounds.days,
        max_gib: u32::try_from(bounds.max_bytes >> 30).unwrap_or(u32::MAX),
        ranges: status.ranges.iter().map(range).collect(),
        error: status.fault.as_deref().unwrap_or_default().to_owned(),
    }
}

fn name_of(group: GroupId, control: &ControlState) -> String {
    if group.0 == CONTROL_GROUP {
        return CONTROL_NAME.to_owned();
    }
    control.cell_name(CellId(group.0))
}

/// Returns a problem message if the journal has failed.
pub(super) fn problem(journal: &Journal) -> Option<String> {
    let fault = journal.status().fault?;
    Some(format!("the audit journal is not being written: {fault}"))
}
