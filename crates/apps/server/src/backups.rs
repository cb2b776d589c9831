//! Connects the `backup` service to the node's replicas, and backups to `bootstrap::restore` and
//! to offline readers.

use std::io;
use std::path::Path;
use std::time::Duration;

use acd::Cell;
use acd::conversation::Conversation;
use backup::{BackupError, ReplicaState, StoredBackup};
use bootstrap::restore::{GroupState, RestorePlan, check_empty};
use cells::CellHost;
use config::Config;
use control_state::{CONTROL_GROUP, ControlMachine, ControlStateWatch};
use futures::TryStreamExt as _;
use platform::Env;
use raft::{GroupHandle, RunningGroup};
use service_kit::OutboundPause;
use service_kit::erasures::RestoredErasures;
use storage::NodeIdentity;
use storage::archive::{
    Archive, ArchiveError, ArchiveOptions, PAGE_RECORDS_MAX, PageRequest, SearchScope,
};
use tokio::time::{Instant, sleep, timeout};
use types::ids::{CellId, MachineVersion};
use types::routing_config::Residency;

/// How long a replica may take to be exportable, and its archive to be complete.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(60);
const EXPORT_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long the index of an extracted archive may take to build.
const INDEX_TIMEOUT: Duration = Duration::from_secs(3_600);

pub(crate) struct LocalReplicas {
    pub(crate) control: GroupHandle<ControlMachine>,
    pub(crate) state: ControlStateWatch,
    pub(crate) cells: CellHost,
}

/// Captures a replica, and then waits until `is_archived`.
async fn export(group: &RunningGroup, is_archived: impl Fn() -> bool) -> io::Result<ReplicaState> {
    let exporting = async {
        let mut exported = group.export().await;
        while exported.is_none() || !is_archived() {
            sleep(EXPORT_POLL_INTERVAL).await;
            if exported.is_none() {
                exported = group.export().await;
            }
        }
        exported
    };
    let exported = timeout(EXPORT_TIMEOUT, exporting).await.ok().flatten();
    let problem = "the replica is halted, or its archive is incomplete";
    let raft::ExportedState { index, chunks, rows } =
        exported.ok_or_else(|| io::Error::other(problem))?;
    Ok(ReplicaState { index, chunks, rows: Box::new(rows.into_iter().flatten()) })
}

#[async_trait::async_trait]
impl backup::Replicas for LocalReplicas {
    fn members(&self, group: u32) -> Vec<String> {
        let state = self.state.latest();
        let cell = state.cells.get(&CellId(group));
        let nodes = state.member_nodes();
        let members = nodes.filter(|(id, _)| cell.is_none_or(|cell| cell.is_voter(*id)));
        members.map(|(_, node)| node.name.to_string()).collect()
    }

    fn residency(&self, group: u32) -> Residency {
        match group {
            CONTROL_GROUP => Residency::default(),
            cell => self.state.latest().residency_of(CellId(cell)),
        }
    }

    fn cluster_version(&self) -> MachineVersion {
        self.state.latest().cluster_version
    }

    fn dropped_upto(&self, group: u32) -> u64 {
        let cell = self.cells.voting_replica(CellId(group));
        match cell {
            // A damaged replica can supply nothing, so a backup prefers any other.
            Some(cell) if cell.group.needs_repair() => u64::MAX,
            Some(cell) => cell.archive.dropped_upto(),
            None => 0,
        }
    }

    fn archive_rewrites(&self, group: u32) -> u64 {
        let cell = self.cells.voting_replica(CellId(group));
        cell.map_or(0, |cell| cell.archive.archive_record().rewrites)
    }

    fn is_purging(&self, node: &str) -> bool {
        retention::is_purging(&service_kit::Snapshot(self.state.records()), node)
    }

    async fn export(&self, group: u32) -> io::Result<ReplicaState> {
        if group == CONTROL_GROUP {
            return export(&self.control, || true).await;
        }
        let cell = self.cells.voting_replica(CellId(group));
        let cell = cell.ok_or_else(|| io::Error::other("the node has no replica of the cell"))?;
        export(&cell.group, || cell.archive.is_current()).await
    }
}

/// The result of a restore: a new single-node cluster.
pub struct Restored {
    /// The new node.
    pub identity: NodeIdentity,
    /// The names of the cells that were not restored.
    pub abandoned_cells: Vec<String>,
}

/// Restores `cells` and the control group of a backup into the configured data directory. The new
/// cluster's channels and webhooks are paused. When it starts, it erases the customers again who were
/// erased after the backup.
///
/// # Errors
/// Nothing is written unless the directory is empty and the whole backup has been verified. If
/// writing fails after that, the directory must be emptied before another attempt.
pub async fn restore(
    config: &Config,
    env: &Env,
    backup: &StoredBackup,
    cells: &[u32],
) -> Result<Restored, BackupError> {
    check_empty(config, env).await?;
    let state = async |group| {
        let backup::StoredState { index, chunks } = backup.state(group).await?;
        Ok::<_, BackupError>(GroupState { index, chunks })
    };
    let plan = RestorePlan::new(config, state(CONTROL_GROUP).await?, cells)?;
    let (cells, abandoned_cells) = (plan.cells(), plan.abandoned_cells());
    for cell in &cells {
        backup.verify(*cell).await?;
    }
    let backup::v1::Backup { backup_id, finished_wall_ms, .. } = backup.summary();
    let keyring = backup.cluster_key()?;
    let mut txns = RestoredErasures::to_txns(&backup_id, &backup.later_erasures().await?);
    txns.push(OutboundPause { backup_id }.to_txn());
    let mut restore = plan.begin(config, env, &keyring, finished_wall_ms, txns).await?;
    for cell in cells {
        let rows = backup.rows(cell).await?.map_err(io::Error::other);
        restore.add_cell(cell, state(cell).await?, rows).await?;
        backup.extract_files(cell, Path::new(&config.node.data_dir)).await?;
    }
    let identity = restore.finish(crate::archive_options(config)).await?;
    Ok(Restored { identity, abandoned_cells })
}

/// Decodes the state of every cell in a backup, which includes the conversations not yet archived.
///
/// # Errors
/// Fails if a cell's part is missing or damaged.
pub async fn read_backup_cells(backup: &StoredBackup) -> Result<Vec<Cell>, BackupError> {
    let mut cells = Vec::new();
    for cell in backup.cells() {
        let chunks = backup.state(cell).await?.chunks;
        cells.push(codec::snapshot::decode_cell(&chunks).map_err(damaged)?);
    }
    Ok(cells)
}

/// Calls `visit` with each archived conversation of a backup that closed at or after `from_wall_ms`.
/// The backup's files are extracted into the empty directory `scratch`.
///
/// # Errors
/// Fails if a part is missing or damaged, or if the files cannot be written.
pub async fn read_backup_archive(
    env: &Env,
    scratch: &Path,
    backup: &StoredBackup,
    from_wall_ms: u64,
    visit: &mut dyn FnMut(&Conversation),
) -> Result<(), BackupError> {
    for cell in backup.cells() {
        backup.extract_files(cell, scratch).await?;
    }
    let archive = archive::open(env, scratch, ArchiveOptions::default()).await?;
    let scanned = scan(&archive, from_wall_ms, visit).await;
    archive.close().await;
    scanned
}

async fn scan(
    archive: &Archive,
    from_wall_ms: u64,
    visit: &mut dyn FnMut(&Conversation),
) -> Result<(), BackupError> {
    let scope = SearchScope { cell: None, closed_ms: from_wall_ms..=u64::MAX };
    let mut page = PageRequest { after: None, records_max: PAGE_RECORDS_MAX };
    let deadline = Instant::now() + INDEX_TIMEOUT;
    loop {
        let found = match archive.by_time(scope.clone(), page).await {
            // A backup has no index. Each lookup waits a while for it to be built.
            Err(ArchiveError::Rebuilding { .. }) if Instant::now() < deadline => continue,
            found => found.map_err(io::Error::other)?,
        };
        if !found.damaged.is_empty() {
            return Err(damaged("an archived conversation is unreadable"));
        }
        for record in &found.records {
            visit(&codec::archive::decode(&record.blob).map_err(damaged)?);
        }
        page.after = found.next;
        if page.after.is_none() {
            return Ok(());
        }
    }
}

fn damaged(error: impl ToString) -> BackupError {
    BackupError::Damaged(error.to_string())
}
