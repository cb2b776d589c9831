//! Connects the purges of the `retention` service to the node's replicas, log, archive and spool.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use cells::{CellHost, LocalCell};
use control_state::{CONTROL_GROUP, ControlMachine, ControlStateWatch};
use platform::Env;
use raft::GroupHandle;
use spool::Spool;
use storage::{SnapshotStore, Wal};
use topology::placement::should_host_replica;
use types::ids::CellId;

/// The free space that a copy of a cell's records needs, in multiples of their size in the quota.
/// It covers their indexes, and leaves room for the log.
const COPY_SPACE_FACTOR: u64 = 2;

pub(crate) struct LocalStorage {
    pub(crate) env: Env,
    pub(crate) dir: PathBuf,
    pub(crate) node_name: String,
    pub(crate) wal: Wal,
    pub(crate) snapshots: SnapshotStore,
    pub(crate) control: GroupHandle<ControlMachine>,
    pub(crate) state: ControlStateWatch,
    pub(crate) cells: CellHost,
    pub(crate) spool: Spool,
}

impl LocalStorage {
    /// Returns the cells that are placed on a node, with whether each is running.
    fn placed_on(&self, name: &str) -> Vec<(CellId, bool)> {
        let state = self.state.latest();
        let mut nodes = state.member_nodes();
        let Some((node, _)) = nodes.find(|(_, node)| node.name.as_str() == name) else {
            return Vec::new();
        };
        let placed = state.cells.iter().filter(|(id, _)| should_host_replica(&state, **id, node));
        placed.map(|(id, cell)| (*id, cell.running)).collect()
    }

    fn replica(&self, cell: CellId) -> Result<Arc<LocalCell>, String> {
        self.cells.get(cell).ok_or_else(|| format!("the replica of c{} has not started", cell.0))
    }

    async fn erase_logs(&self) -> io::Result<()> {
        self.cells.delete_former_replicas().await?;
        bootstrap::replace::delete_former_data(&self.env, &self.dir).await?;
        let first_kept = self.wal.roll().await?;
        self.control.purge_log().await?;
        for cell in self.cells.all() {
            cell.group.purge_log().await?;
        }
        self.wal.erase_before(&self.env, first_kept).await?;
        self.snapshots.remove_unused().await
    }
}

#[async_trait::async_trait]
impl retention::NodeStorage for LocalStorage {
    fn cells_of(&self, node: &str) -> Vec<u32> {
        let running = self.placed_on(node).into_iter().filter(|(_, is_running)| *is_running);
        running.map(|(id, _)| id.0).collect()
    }

    fn revision(&self, group: u32) -> u64 {
        match group {
            CONTROL_GROUP => self.state.records().revision(),
            cell => self.cells.get(CellId(cell)).map_or(0, |cell| cell.view.records().revision()),
        }
    }

    async fn purge_conversations(&self) -> Result<(), String> {
        let spooled = self.spool.purge().await;
        spooled.map_err(|refused| format!("cannot check the spool: {}", refused.message))?;
        let mut waiting = Ok(());
        for (id, is_running) in self.placed_on(&self.node_name) {
            if is_running {
                let cell = self.replica(id)?;
                waiting = waiting.and(cell.archive.purge_erased().await);
            }
        }
        waiting
    }

    async fn rewrite_records(&self, cell: u32, revision: u64) -> Result<(), String> {
        let cell = self.replica(CellId(cell))?;
        let failed =
            |error: io::Error| format!("cannot copy the records of {}: {error}", cell.name);
        let needed_bytes = cell.view.records().usage().bytes * COPY_SPACE_FACTOR;
        if self.env.disk.free_space(&self.dir).await.map_err(failed)? < needed_bytes {
            let needed_gib = needed_bytes.div_ceil(1 << 30);
            let problem = format!("the disk needs {needed_gib} GiB of free space; enlarge it");
            return Err(failed(io::Error::other(problem)));
        }
        cell.group.rewrite_table(revision).await.map_err(failed)
    }

    async fn purge_logs(&self) -> Result<(), String> {
        self.erase_logs().await.map_err(|error| format!("cannot delete the old log: {error}"))
    }

    async fn purge_archive_files(&self) -> Result<(), String> {
        let hosted = Vec::from_iter(self.placed_on(&self.node_name).into_iter().map(|(id, _)| id));
        self.cells.node_archive().purge_files(&hosted).await
    }
}
