//! Builds the data directory of a new cluster from a backup.

use std::io;
use std::path::Path;

use backup::{BackupError, StoredBackup};
use bootstrap::restore::{GroupState, RestorePlan, check_empty};
use config::Config;
use futures::TryStreamExt as _;
use platform::Env;
use service_kit::erasures::RestoredErasures;
use service_kit::{CONTROL_GROUP, OutboundPause};
use storage::NodeIdentity;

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
    let backup::v1::Backup { backup_id, started_wall_ms, finished_wall_ms, .. } = backup.summary();
    let keyring = backup.cluster_key()?;
    let mut txns = RestoredErasures::to_txns(&backup_id, &backup.later_erasures().await?);
    txns.push(OutboundPause { backup_id }.to_txn());
    let backup_ms = started_wall_ms..finished_wall_ms;
    let mut restore = plan.begin(config, env, &keyring, backup_ms, txns).await?;
    for cell in cells {
        let rows = backup.rows(cell).await?.map_err(io::Error::other);
        restore.add_cell(cell, state(cell).await?, rows).await?;
        backup.extract_files(cell, Path::new(&config.node.data_dir)).await?;
    }
    let identity = restore.finish(server::archive_options(config)).await?;
    Ok(Restored { identity, abandoned_cells })
}
