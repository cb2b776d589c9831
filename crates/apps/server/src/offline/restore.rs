//! Builds the data directory of a new cluster from a backup.

use std::io;
use std::path::Path;

use admin::backup::{BackupError, StoredBackup};
use futures::TryStreamExt as _;
use kit::recovery::endings::RestoredEndings;
use kit::recovery::erasures::RestoredErasures;
use kit::{AddressBook, CONTROL_GROUP, OutboundPause, Snapshot, Stored};
use node::bootstrap::restore::{GroupState, RestorePlan, check_empty};
use platform::Env;
use platform::config::Config;
use storage::NodeIdentity;

/// The result of a restore: a new single-node cluster.
pub struct Restored {
    /// The new node.
    pub identity: NodeIdentity,
    /// The names of the cells that were not restored.
    pub abandoned_cells: Vec<String>,
}

/// Restores `cells` and the control group of a backup into the configured data directory. The new
/// cluster's channels and webhooks are paused. When it starts, it repeats the erasures and the other
/// endings that followed the backup.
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
        let admin::backup::StoredState { index, chunks } = backup.state(group).await?;
        Ok::<_, BackupError>(GroupState { index, chunks })
    };
    let plan = RestorePlan::new(config, state(CONTROL_GROUP).await?, cells)?;
    let (cells, abandoned_cells) = (plan.cells(), plan.abandoned_cells());
    for cell in &cells {
        backup.verify(*cell).await?;
    }
    let admin::backup::v1::Backup { backup_id, started_wall_ms, finished_wall_ms, .. } =
        backup.summary();
    let keyring = backup.cluster_key()?;
    let ended = backup.ended_later().await?;
    let mut txns = RestoredErasures::to_txns(&backup_id, &ended.tombstones);
    txns.extend(RestoredEndings::to_txns(ended.endings));
    let original_addresses = original_addresses(config, &plan)?;
    txns.push(OutboundPause { backup_id, original_addresses }.to_txn());
    let backup_ms = started_wall_ms..finished_wall_ms;
    let mut restore = plan.begin(config, env, &keyring, backup_ms, txns).await?;
    for cell in cells {
        let rows = backup.rows(cell).await?.map_err(io::Error::other);
        restore.add_cell(cell, state(cell).await?, rows).await?;
        backup.extract_files(cell, Path::new(&config.node.data_dir)).await?;
    }
    let identity = restore.finish(crate::archive_options(config)).await?;
    Ok(Restored { identity, abandoned_cells })
}

/// Returns every origin that leads to the cluster that made the backup.
fn original_addresses(config: &Config, plan: &RestorePlan) -> Result<Vec<String>, BackupError> {
    let book = Snapshot(plan.records()).get::<AddressBook>(AddressBook::ID)?;
    let mut origins = Stored::or_defaults(book).value.origins();
    origins.extend(plan.api_addresses().map(|address| config.origin_at(address)));
    Ok(Vec::from_iter(origins))
}
