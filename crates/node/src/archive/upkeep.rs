//! Node-wide archive maintenance: scrubs files, prunes old days, and notifies cells of damage that
//! the store detected.
//!
//! One task runs per node, and every damage notice reaches the affected cell. Retention follows
//! what each cell agreed on, never the local clock.
//!
//! See `anti_entropy` and `writer` for repair, and `orphan_gc` for cells that this node has left.

use std::time::Duration;

use domain::cell::archive::ArchivedRange;
use store::archive::{ArchiveNotice, Damage, Keep};
use tokio::time::{Instant, sleep};

use super::tend::tend;
use super::{CellArchive, NodeArchive};

/// Interval at which the store's damage notices are dispatched to the cells.
const ROUND: Duration = Duration::from_millis(500);
/// Interval at which old days are pruned.
const PRUNE_EVERY: Duration = Duration::from_secs(600);
/// Interval between scrub steps. Each step reads `SCRUB_BYTES`, which adds up to 360 MiB per hour.
/// The audit journal is swept at the same interval, and leaves enough free space for other writes
/// in between.
const SCRUB_EVERY: Duration = Duration::from_secs(10);
const SCRUB_BYTES: u64 = 1 << 20;

/// The node's archive maintenance task.
pub(crate) struct Upkeep<C> {
    of: NodeArchive,
    /// Returns the archives of the cells that have a replica on this node.
    cells: C,
    /// Retention rules for the cells that this node has left, as of the last pruning pass.
    left: Vec<Keep>,
    prune_at: Instant,
    scrub_at: Instant,
}

impl<C: Fn() -> Vec<CellArchive> + Clone + Send + Sync + 'static> Upkeep<C> {
    /// Starts the maintenance task, which runs until the node stops.
    pub(crate) fn start(of: NodeArchive, cells: C) {
        let (lane, stop) = (of.env.edge.clone(), of.stop.clone());
        let begin = move || Self::new(of.clone(), cells.clone()).run();
        tend(&lane, stop, "archive maintenance", begin);
    }

    fn new(of: NodeArchive, cells: C) -> Self {
        let now = Instant::now();
        Self {
            of,
            cells,
            left: Vec::new(),
            prune_at: now + ROUND,
            scrub_at: now,
        }
    }

    async fn run(mut self) {
        let stop = self.of.stop.clone();
        while stop.unless(sleep(ROUND)).await.is_some() {
            self.round().await;
        }
    }

    async fn round(&mut self) {
        let now = Instant::now();
        if now >= self.prune_at {
            self.prune_at = now + PRUNE_EVERY;
            self.prune().await;
        }
        if now >= self.scrub_at {
            self.scrub_at = now + SCRUB_EVERY;
            self.of.look(&self.keeps()).await;
            self.sweep_journal().await;
            if let Err(error) = self.of.store.scrub_step(SCRUB_BYTES).await {
                tracing::debug!(%error, "archive scrub step failed");
            }
        }
        for notice in self.of.store.notices() {
            tracing::warn!(%notice, "archive recovered from a fault");
            self.pass_on(&notice);
        }
    }

    /// Enforces the audit journal's limits and refreshes its statistics for the node status.
    async fn sweep_journal(&self) {
        let Some(journal) = &self.of.journal else {
            return;
        };
        let swept = journal.sweep().await;
        if let Err(error) = swept.map(drop).and(journal.look().await) {
            tracing::debug!(%error, "failed to sweep the audit journal; will retry");
        }
    }

    /// Returns the retention rule of each cell. Cells that have not started yet are omitted.
    fn keeps(&self) -> Vec<Keep> {
        let mut keeps = self.left.clone();
        for archive in (self.cells)() {
            if archive.takes_part() {
                keeps.retain(|left| left.cell != archive.shared.cell.0);
                keeps.push(keep(&archive));
            }
        }
        keeps
    }

    async fn prune(&mut self) {
        self.left = self.of.kept_of_left().await;
        let pruned = self.of.store.prune(self.keeps()).await;
        // If the node later rejoins a cell whose records it pruned, its archive must not count as
        // complete.
        let gone = |archive: &CellArchive| {
            let mut left = self.left.iter();
            left.any(|left| left.cell == archive.shared.cell.0 && left.lets_go())
        };
        let archives = (self.cells)().into_iter();
        archives.filter(gone).for_each(|archive| archive.doubt());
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

    fn pass_on(&self, notice: &ArchiveNotice) {
        let concerned = match notice {
            // No acknowledged record was lost.
            ArchiveNotice::TornTailCut { .. } => return,
            ArchiveNotice::Damaged(damage) => cell_of(damage),
            ArchiveNotice::IndexSetAside { .. } => None,
        };
        for archive in (self.cells)() {
            if concerned.is_none_or(|cell| cell == archive.shared.cell.0) {
                archive.doubt();
            }
        }
    }
}

/// Returns a cell's retention rule, based on its replicated state and not on the local clock. The
/// newest range and records that have not been evicted yet are never dropped for lack of space.
fn keep(archive: &CellArchive) -> Keep {
    let record = archive.record();
    let begins = |range: Option<&ArchivedRange>| range.map_or(record.upto.0, |range| range.after.0);
    Keep {
        cell: archive.shared.cell.0,
        after: begins(record.ranges.first()),
        spared_after: begins(record.ranges.last()),
        ends: record.ranges.iter().map(|range| range.upto.0).collect(),
        before: None,
    }
}

/// Returns the ID of the cell that a damaged file belongs to, which is the name of its directory.
fn cell_of(damage: &Damage) -> Option<u32> {
    damage.file.parent()?.file_name()?.to_str()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;

    #[test]
    fn cell_id_is_parsed_from_the_damaged_file_path() {
        let damage = |file: &str| Damage {
            file: PathBuf::from(file),
            offset: 0,
            what: "damaged",
        };
        let known = damage("/data/archive/7/2026-11-27-0.seg");
        assert_eq!(cell_of(&known), Some(7));
        assert_eq!(cell_of(&damage("other")), None);
    }
}
