//! Connects the `backup` service to the node's replicas, and backups to `bootstrap::restore`.

use std::io;
use std::path::Path;
use std::time::Duration;

use backup::{BackupError, ReplicaState, StoredBackup};
use bootstrap::restore::{GroupState, RestorePlan, check_empty};
use cells::CellHost;
use config::Config;
use control_state::{CONTROL_GROUP, ControlMachine, ControlStateWatch};
use platform::Env;
use raft::{GroupHandle, RunningGroup};
use service_kit::OutboundPause;
use storage::NodeIdentity;
use tokio::time::{sleep, timeout};
use types::ids::{CellId, MachineVersion};
use types::routing_config::Residency;

/// How long a replica may take to be exportable, and its archive to be complete.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(60);
const EXPORT_POLL_INTERVAL: Duration = Duration::from_millis(20);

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
    let raft::ExportedState {
        index,
        meta,
        chunks,
    } = exported.ok_or_else(|| io::Error::other(problem))?;
    Ok(ReplicaState {
        index,
        meta,
        chunks,
    })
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
        cell.map_or(0, |cell| cell.archive.dropped_upto())
    }

    async fn export(&self, group: u32) -> io::Result<ReplicaState> {
        if group == CONTROL_GROUP {
            return export(&self.control, || true).await;
        }
        let cell = self.cells.voting_replica(CellId(group));
        let cell = cell.ok_or_else(|| io::Error::other("the node has no replica of the cell"))?;
        export(&cell.group, || cell.archive.is_complete()).await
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
/// cluster's channels and webhooks are paused.
///
/// # Errors
/// Nothing is written unless the directory is empty and the whole backup has been verified. If
/// writing fails after that, the directory must be emptied before another attempt.
pub async fn restore(
    (config, env): (&Config, &Env),
    backup: &StoredBackup,
    cells: &[u32],
) -> Result<Restored, BackupError> {
    check_empty(config, env).await?;
    let state = async |group| {
        let backup::StoredState {
            index,
            meta,
            chunks,
        } = backup.state(group).await?;
        Ok::<_, BackupError>(GroupState {
            index,
            meta,
            chunks,
        })
    };
    let plan = RestorePlan::new(config, state(CONTROL_GROUP).await?, cells)?;
    let (cells, abandoned_cells) = (plan.cells(), plan.abandoned_cells());
    for cell in &cells {
        backup.verify(*cell).await?;
    }
    let backup_id = backup.summary().backup_id;
    let (keyring, pause) = (backup.cluster_key()?, OutboundPause { backup_id }.to_txn());
    let mut restore = plan.begin((config, env), &keyring, pause).await?;
    for cell in cells {
        restore.add_cell(cell, state(cell).await?).await?;
        backup
            .extract_files(cell, Path::new(&config.node.data_dir))
            .await?;
    }
    let identity = restore.finish(crate::archive_options(config)).await?;
    Ok(Restored {
        identity,
        abandoned_cells,
    })
}
