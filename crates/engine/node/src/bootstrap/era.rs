//! Begins the [`Era`] of a restored or recovered cluster, so that it issues no number twice.
//!
//! Each group's state is stored as a snapshot whose log index is the era. Conversation IDs and
//! sessions are log indexes, so they continue above it like the other counters.

use std::io;

use acd::Cell;
use cluster::control_state::CONTROL_GROUP;
use codec::snapshot::{CellChunks, ControlChunks};
use platform::Env;
use raft::Member;
use records::Era;
use storage::{GroupId, NodeIdentity, SnapshotError, SnapshotStore, Table, Wal};
use topology::ControlStateMachine;
use types::ids::CellId;
use types::time_units::{DAY_MS, HOUR_MS};

const DAY_US: u64 = DAY_MS * 1_000;
/// How far one of a node's replicas is taken to lag behind another. A log that ends earlier is that of
/// an idle group, which writes no entries.
const LAG_MS_MAX: u64 = HOUR_MS;

/// Returns a new era for a cluster whose data is from `data_wall_ms`.
///
/// If the clock is behind the data, it cannot tell two restores of one backup apart. A random
/// distance from the data then does.
pub(crate) fn choose(env: &Env, control: &ControlStateMachine, data_wall_ms: u64) -> Era {
    let now_us = env.clock.now_ms().saturating_mul(1_000);
    let data_us = data_wall_ms.saturating_mul(1_000);
    let reached = data_us.max(control.records().revision());
    Era::above(if now_us > reached {
        now_us
    } else {
        reached + DAY_US + env.random.below(365 * DAY_US)
    })
}

/// Returns the time until which a recovery keeps every group's writes, given the time of each log's
/// last dated entry, or 0 for a log that has none.
pub(crate) fn kept_until_ms(log_ends_ms: impl Iterator<Item = u64>) -> u64 {
    let dated = Vec::from_iter(log_ends_ms.filter(|wall_ms| *wall_ms != 0));
    let earliest_ms = dated.iter().copied().min().unwrap_or_default();
    let latest_ms = dated.iter().copied().max().unwrap_or_default();
    earliest_ms.max(latest_ms.saturating_sub(LAG_MS_MAX))
}

/// Writes the groups of a stopped single-node cluster.
pub(crate) struct EraWriter {
    pub(crate) era: Era,
    pub(crate) wall_ms: u64,
    /// Every group has the writes that were acknowledged until this time, in Unix milliseconds.
    pub(crate) until_ms: u64,
    pub(crate) identity: NodeIdentity,
    /// The cells of the new cluster.
    pub(crate) cells: Vec<CellId>,
    pub(crate) snapshots: SnapshotStore,
    pub(crate) wal: Wal,
}

impl EraWriter {
    /// Writes the control group, whose state has already begun the era.
    pub(crate) async fn write_control(&self, control: &ControlStateMachine) -> io::Result<()> {
        self.write(CONTROL_GROUP, ControlChunks::new(control), None).await
    }

    /// Opens the table of a cell that was replayed from the directory's snapshot, if it has one.
    pub(crate) async fn current_table(&self, cell: &Cell) -> Result<Option<Table>, SnapshotError> {
        let state = cell.state();
        match self.snapshots.current(GroupId(state.meta().cell.0)).await? {
            Some(snapshot) if state.records().has_table() => snapshot.table().await,
            _ => Ok(None),
        }
    }

    /// Begins the era in a cell, and writes it. `table` has the records that are not in memory.
    pub(crate) async fn write_cell(&self, mut cell: Cell, table: Option<Table>) -> io::Result<()> {
        let cluster_id = &self.identity.cluster_id;
        cell.begin_era(self.era, &self.cells, cluster_id, self.wall_ms, self.until_ms);
        let group = cell.state().meta().cell.0;
        self.write(group, CellChunks::new(cell.freeze()), table).await
    }

    async fn write(
        &self,
        group: u32,
        chunks: impl Iterator<Item = Vec<u8>>,
        table: Option<Table>,
    ) -> io::Result<()> {
        let member =
            Member { name: self.identity.node_name.clone(), site: self.identity.site.clone() };
        let log = self.wal.group(GroupId(group));
        raft::import_state(
            &self.snapshots,
            &log,
            self.identity.node_id,
            member,
            self.era.number(),
            chunks,
            table,
        )
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_group_does_not_make_a_recovery_repeat_old_work() {
        let end_ms = 100 * DAY_MS;
        assert_eq!(kept_until_ms([0, end_ms, end_ms - 5].into_iter()), end_ms - 5);
        assert_eq!(kept_until_ms([DAY_MS, end_ms].into_iter()), end_ms - LAG_MS_MAX);
    }

    #[tokio::test(start_paused = true)]
    async fn clock_that_is_behind_the_data_still_gives_distinct_eras_beyond_it() {
        let env = platform::memory::env(1);
        let data_wall_ms = env.clock.now_ms() + 1_000;
        let choose = || choose(&env, &ControlStateMachine::new(), data_wall_ms).number();
        let (first, second) = (choose(), choose());
        assert!(first.min(second) > data_wall_ms * 1_000);
        assert!(first.abs_diff(second) > 1_000_000_000);
    }
}
