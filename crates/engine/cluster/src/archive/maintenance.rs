//! Node-wide archive maintenance: scrubs files, prunes old days, and notifies cells of damage that
//! the store detected.
//!
//! One task runs per node, and every damage notice reaches the affected cell. Retention follows
//! what each cell agreed on, never the local clock.
//!
//! See `anti_entropy` and `writer` for repair, and `orphan_gc` for cells that this node has left.

use std::collections::BTreeMap;
use std::time::Duration;

use acd::archive::ArchivedRange;
use storage::archive::{ArchiveNotice, CellRetention, DamagedRegion};
use tokio::time::Instant;

use super::supervisor::spawn_supervised;
use super::{CellArchive, NodeArchive};

/// Interval at which the archive store's reports of corrupt files are passed to the affected cells.
const NOTICE_INTERVAL: Duration = Duration::from_millis(500);
/// Interval at which the size cap is enforced and the archives of former cells are pruned. A day
/// that a cell lets expire does not wait for it, and is pruned within `SCRUB_INTERVAL`.
const PRUNE_INTERVAL: Duration = Duration::from_secs(600);
/// Interval between scrub steps, which reread archive files to detect corruption. Each step reads
/// `SCRUB_BYTES`, which adds up to 360 MiB per hour. The audit journal's limits are enforced at the
/// same interval, and it leaves enough free space for other writes in between.
const SCRUB_INTERVAL: Duration = Duration::from_secs(10);
const SCRUB_BYTES: u64 = 1 << 20;

/// The node's archive maintenance task.
pub struct ArchiveMaintenance<C> {
    node_archive: NodeArchive,
    /// Returns the archives of the cells that have a replica on this node.
    cells: C,
    /// Retention rules for the cells that this node has left, as of the last pruning pass.
    orphaned: Vec<CellRetention>,
    /// The log index up to which each cell's days had expired at the last pruning pass.
    expired_upto: BTreeMap<u32, u64>,
    prune_at: Instant,
    scrub_at: Instant,
}

impl<C: Fn() -> Vec<CellArchive> + Clone + Send + Sync + 'static> ArchiveMaintenance<C> {
    /// Starts the maintenance task, which runs until the node stops.
    pub fn start(node_archive: NodeArchive, cells: C) {
        let (executor, stop) = (node_archive.env.edge.clone(), node_archive.stop.clone());
        let make_task = move || Self::new(node_archive.clone(), cells.clone()).run();
        spawn_supervised(&executor, stop, "archive maintenance", make_task);
    }

    fn new(node_archive: NodeArchive, cells: C) -> Self {
        let now = node_archive.env.timer_clock.now();
        Self {
            node_archive,
            cells,
            orphaned: Vec::new(),
            expired_upto: BTreeMap::new(),
            prune_at: now + NOTICE_INTERVAL,
            scrub_at: now,
        }
    }

    async fn run(mut self) {
        let stop = self.node_archive.stop.clone();
        let clock = self.node_archive.env.timer_clock.clone();
        while stop.run_until_cancelled(clock.wait_for_poll(NOTICE_INTERVAL)).await.is_some()
            && !stop.is_cancelled()
        {
            self.round().await;
        }
    }

    async fn round(&mut self) {
        let now = self.node_archive.env.timer_clock.now();
        if now >= self.prune_at {
            self.prune_at = now + PRUNE_INTERVAL;
            self.prune().await;
        }
        if now >= self.scrub_at {
            self.scrub_at = now + SCRUB_INTERVAL;
            let rules = self.retention_rules();
            if rules.iter().any(|rule| self.has_newly_expired(rule)) {
                self.prune_at = now;
            }
            self.node_archive.refresh_stats(&rules).await;
            self.sweep_journal().await;
            if let Err(error) = self.node_archive.store.scrub_step(SCRUB_BYTES).await {
                tracing::debug!(%error, "archive scrub step failed");
            }
        }
        for notice in self.node_archive.store.take_notices() {
            tracing::warn!(%notice, "archive recovered from a fault");
            self.dispatch_notice(&notice);
        }
    }

    /// Enforces the audit journal's limits and refreshes its statistics for the node status.
    async fn sweep_journal(&self) {
        let Some(journal) = &self.node_archive.journal else {
            return;
        };
        let swept = journal.sweep().await;
        if let Err(error) = swept.map(drop).and(journal.refresh_ranges().await) {
            tracing::debug!(%error, "failed to sweep the audit journal; will retry");
        }
    }

    /// Returns the retention rule of each cell. Cells that have not started yet are omitted.
    fn retention_rules(&self) -> Vec<CellRetention> {
        let mut keeps = self.orphaned.clone();
        for archive in (self.cells)() {
            if archive.is_member() {
                keeps.retain(|left| left.cell != archive.shared.cell.0);
                keeps.push(retention_rule(&archive));
            }
        }
        keeps
    }

    fn has_newly_expired(&self, rule: &CellRetention) -> bool {
        rule.expired_upto > self.expired_upto.get(&rule.cell).copied().unwrap_or_default()
    }

    async fn prune(&mut self) {
        self.orphaned = self.node_archive.orphan_retention().await;
        let rules = self.retention_rules();
        self.expired_upto = rules.iter().map(|rule| (rule.cell, rule.expired_upto)).collect();
        let pruned = self.node_archive.store.prune(rules).await;
        // If the node later rejoins a cell whose records it pruned, its archive must not count as
        // complete.
        let gone = |archive: &CellArchive| {
            let mut left = self.orphaned.iter();
            left.any(|left| left.cell == archive.shared.cell.0 && left.allows_deletion())
        };
        let archives = (self.cells)().into_iter();
        archives.filter(gone).for_each(|archive| archive.invalidate());
        match pruned {
            Ok(pruned) if pruned.files > 0 => tracing::info!(
                files = pruned.files,
                bytes = pruned.bytes,
                "pruned expired archive files"
            ),
            Ok(_) => {}
            Err(error) => tracing::warn!(%error, "failed to prune old archive files"),
        }
    }

    fn dispatch_notice(&self, notice: &ArchiveNotice) {
        let affected_cell = match notice {
            // No acknowledged record was lost.
            ArchiveNotice::TornTailTruncated { .. } => return,
            ArchiveNotice::Damaged(damage) => cell_of(damage),
            ArchiveNotice::IndexSetAside { .. } => None,
        };
        for archive in (self.cells)() {
            if affected_cell.is_none_or(|cell| cell == archive.shared.cell.0) {
                archive.invalidate();
            }
        }
    }
}

/// Returns which of a cell's archived records may be deleted, based on its replicated state and not
/// on the local clock. The newest day's range and records that are still in the cell's in-memory
/// state are never dropped for lack of space.
fn retention_rule(archive: &CellArchive) -> CellRetention {
    let record = archive.archive_record();
    let begins = |range: Option<&ArchivedRange>| range.map_or(record.upto.0, |range| range.after.0);
    CellRetention {
        cell: archive.shared.cell.0,
        expired_upto: begins(record.ranges.first()),
        protected_after: begins(record.ranges.last()),
        range_ends: record.ranges.iter().map(|range| range.upto.0).collect(),
        replicated_after: None,
    }
}

/// Returns the ID of the cell that a damaged file belongs to, which is the name of its directory.
fn cell_of(damage: &DamagedRegion) -> Option<u32> {
    damage.file.parent()?.file_name()?.to_str()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;

    #[test]
    fn cell_id_is_parsed_from_the_damaged_file_path() {
        let damage =
            |file: &str| DamagedRegion { file: PathBuf::from(file), offset: 0, what: "damaged" };
        let known = damage("/data/archive/7/2026-11-27-0.seg");
        assert_eq!(cell_of(&known), Some(7));
        assert_eq!(cell_of(&damage("other")), None);
    }
}
