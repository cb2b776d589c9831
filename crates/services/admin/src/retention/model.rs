//! The records of a purge, and the rules for when one starts, is complete and is overdue.

use kit::{HOUR_MS, Purges, Retention, Snapshot};

/// The ID of each group's only [`Mark`].
pub(crate) const MARK_ID: &str = "latest";

/// A node's progress, in the control group.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Report {
    #[prost(string, tag = "1")]
    pub(crate) node: String,
    /// The latest purge that the node has completed.
    #[prost(uint64, tag = "2")]
    pub(crate) completed: u64,
    /// The cells of which it had a replica then.
    #[prost(uint32, repeated, tag = "3")]
    pub(crate) cells: Vec<u32>,
    /// What kept its last attempt from completing.
    #[prost(string, tag = "4")]
    pub(crate) waiting_for: String,
    /// The purge that its replicas have completed, or 0 while they are being purged.
    #[prost(uint64, tag = "15")]
    pub(crate) replicas_completed: u64,
    /// True if its last attempt failed, and its disk has no room for the copies that a purge makes.
    #[prost(bool, tag = "16")]
    pub(crate) lacks_space: bool,
}

/// Marks the start of a purge in a group's log.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Mark {
    #[prost(uint64, tag = "1")]
    pub(crate) purge: u64,
}

/// The right to copy a cell's record store, in the control group. It only spreads the load, so
/// nothing breaks if two nodes believe that they have it.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Turn {
    #[prost(uint32, tag = "1")]
    pub(crate) cell: u32,
    #[prost(string, tag = "2")]
    pub(crate) node: String,
}

kit::entity!(|report| Report { kind: "purge_report", reserved: true, id: report.node.clone() });

kit::entity!(|mark| Mark { kind: "purge_mark", reserved: true, id: MARK_ID.to_owned() });

kit::entity!(|turn| Turn { kind: "purge_turn", reserved: true, id: turn.cell.to_string() });

impl Report {
    /// Returns the latest purge that holds for the node, which now has replicas of `cells`. A
    /// replica that it got during a purge may have come from a node that was not yet purged.
    pub(crate) fn completed_with(&self, purges: &Purges, cells: &[u32]) -> u64 {
        if cells.iter().all(|cell| self.cells.contains(cell)) {
            self.completed.clamp(purges.completed, purges.started.max(purges.completed))
        } else {
            purges.completed
        }
    }
}

/// Returns true if a purge has started that the node's replicas have not completed, according to the
/// control group's records.
pub fn is_purging(control: &Snapshot, node: &str) -> bool {
    let Ok(Some(purges)) = control.get::<Purges>(Purges::ID) else {
        return false;
    };
    let report = control.get::<Report>(node).ok().flatten();
    let completed = report.map_or(0, |report| report.value.replicas_completed);
    completed.max(purges.value.completed) < purges.value.started
}

/// Returns true if a node has reported that it cannot purge until it has more disk space.
pub fn lacks_space_to_purge(control: &Snapshot, node: &str) -> bool {
    control
        .get::<Report>(node)
        .is_ok_and(|found| found.is_some_and(|found| found.value.lacks_space))
}

fn deadline_ms(retention: &Retention) -> u64 {
    u64::from(retention.purge_deadline_hours()) * HOUR_MS
}

/// Returns true if the waiting erasures have used half of their time. The rest is for the purge.
pub(crate) fn should_start(purges: &Purges, retention: &Retention, now_ms: u64) -> bool {
    let since_ms = purges.waiting_since_wall_ms;
    since_ms != 0 && now_ms >= since_ms + deadline_ms(retention) / 2
}

/// Returns the deadline of the oldest erasure that is not purged, in Unix milliseconds.
pub(crate) fn due_wall_ms(purges: &Purges, retention: &Retention) -> Option<u64> {
    let times = [purges.running_since_wall_ms, purges.waiting_since_wall_ms];
    let oldest_ms = times.into_iter().filter(|since_ms| *since_ms != 0).min()?;
    Some(oldest_ms + deadline_ms(retention))
}

/// Starts a purge for the waiting erasures, if there are any.
pub(crate) fn start(purges: &mut Purges) {
    let since_ms = std::mem::take(&mut purges.waiting_since_wall_ms);
    if since_ms == 0 {
        return;
    }
    purges.started += 1;
    if purges.running_since_wall_ms == 0 {
        purges.running_since_wall_ms = since_ms;
    }
}

/// Records that every node has completed the purge `number`.
pub(crate) fn complete(purges: &mut Purges, number: u64) {
    purges.completed = purges.completed.max(number);
    if purges.completed >= purges.started {
        purges.running_since_wall_ms = 0;
    }
}
