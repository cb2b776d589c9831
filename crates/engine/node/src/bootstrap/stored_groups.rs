//! Checks that a stopped node has what each of its Raft groups needs to start.
//!
//! Invariant: nothing here writes. A node that is refused starts again once its files are back.

use std::path::Path;

use cluster::cells::group_markers::{ReplicaStartError, started_groups};
use cluster::control_state::CONTROL_GROUP;
use platform::Env;
use platform::config::Config;
use storage::{GroupId, SnapshotError, SnapshotStore, StoredLog};

use crate::bootstrap::{NodeError, wal_options};

fn read_snapshots(config: &Config, env: &Env) -> SnapshotStore {
    let dir = Path::new(&config.node.data_dir).join("snapshots");
    SnapshotStore::open_read_only(env.disk.clone(), &dir)
}

/// Reads the log, and checks that every group that has run here has its log and its snapshot. The
/// directory need not exist. A cell's damaged data is no error, because its replica fetches it again.
///
/// # Errors
/// Fails if a file is missing, damaged or unreadable.
pub async fn read_log(config: &Config, env: &Env) -> Result<StoredLog, NodeError> {
    let dir = Path::new(&config.node.data_dir);
    let mut options = wal_options(config, env).await;
    options.cache_bytes = env.memory.scale(options.cache_bytes);
    let log = StoredLog::read(env, &dir.join("log"), options).await?;
    let snapshots = read_snapshots(config, env);
    for group in started_groups(env, dir).await? {
        if log.is_empty(group) {
            let group = match group.0 {
                CONTROL_GROUP => "the control group".to_owned(),
                cell => format!("cell c{cell}"),
            };
            let dir = config.node.data_dir.clone();
            return Err(ReplicaStartError::LogLost { group, dir }.into());
        }
        raft::check_snapshot(&snapshots, group, log.purged(group)).await?;
    }
    snapshots.verify(GroupId(CONTROL_GROUP)).await?;
    Ok(log)
}

/// Checks a stopped node like [`read_log`], without locking its directory. Returns the damage at
/// which a cell's replica would halt at once, if there is any.
///
/// # Errors
/// Returns the error with which the node would refuse to start.
pub async fn check_stored_groups(
    config: &Config,
    env: &Env,
) -> Result<Option<SnapshotError>, NodeError> {
    read_log(config, env).await?;
    match read_snapshots(config, env).verify_all().await {
        Ok(()) => Ok(None),
        Err(damage @ SnapshotError::Damaged { .. }) => Ok(Some(damage)),
        Err(error) => Err(error.into()),
    }
}
