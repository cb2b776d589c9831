//! Marker files that record which Raft groups have ever been started on this node, so that a lost
//! log can be detected.
//!
//! A marker is written after the group's log has been initialized and before the replica first
//! votes in an election. A group that has a marker but no log is never started again. The log
//! itself is in the `storage` crate.

use std::io;
use std::path::Path;

use bytes::{Buf as _, Bytes};
use platform::Env;
use raft::Host;
use storage::{EntryId, GroupId, Wal, files};

/// The name prefix of the marker file that records that a Raft group has been started on this node.
/// The group ID follows it.
const MARKER_PREFIX: &str = "started-";

/// The node resources needed to prepare a Raft group for starting.
pub struct GroupStartContext<'a> {
    /// The node's clock, disk, network and executors.
    pub env: &'a Env,
    /// The node's data directory.
    pub dir: &'a Path,
    /// The write-ahead log that all local replicas share.
    pub wal: &'a Wal,
    /// Runs this node's Raft groups.
    pub host: &'a Host,
}

/// Checks that the group's log has not been lost, and writes the group's marker if this is its
/// first start.
///
/// This is crash-safe: an initial vote is stored in the log before the marker is written, so a node
/// that crashes here or before its first entry can restart.
///
/// # Errors
/// Returns `LogLost` if the local log is empty although the marker or the control group shows that
/// the group ran here before.
pub async fn prepare_group(
    context: GroupStartContext<'_>,
    group: GroupId,
    name: &str,
    running: bool,
) -> Result<(), ReplicaStartError> {
    let GroupStartContext { env, dir, wal, host } = context;
    let marked = has_marker(env, dir, group).await?;
    let log = wal.group(group);
    let empty = log.last().is_none() && log.vote().is_none();
    if empty && (marked || running) {
        return Err(ReplicaStartError::LogLost {
            group: name.to_owned(),
            dir: dir.display().to_string(),
        });
    }
    if !marked {
        host.initialize_log(wal, group).await?;
        write_marker(env, dir, group).await?;
    }
    Ok(())
}

/// Returns true if the group has been started in a data directory.
pub async fn has_marker(env: &Env, dir: &Path, group: GroupId) -> io::Result<bool> {
    Ok(files::read(env, &dir.join(marker_file_name(group))).await?.is_some())
}

/// Writes a group's marker file, which prevents the group from starting with an empty log in that
/// directory.
pub async fn write_marker(env: &Env, dir: &Path, group: GroupId) -> io::Result<()> {
    files::write(env, dir, &marker_file_name(group), Bytes::from_static(b"started\n")).await
}

/// Removes the marker of a group that will never start again.
pub async fn remove_marker(env: &Env, dir: &Path, group: GroupId) -> io::Result<()> {
    files::remove(env, dir, &marker_file_name(group)).await
}

/// Returns the groups that have a marker in a data directory, which need not exist.
pub async fn started_groups(env: &Env, dir: &Path) -> io::Result<Vec<GroupId>> {
    let names = match env.disk.list(dir).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        listed => listed?,
    };
    let ids = names.iter().filter_map(|name| name.strip_prefix(MARKER_PREFIX)?.parse().ok());
    Ok(ids.map(GroupId).collect())
}

fn marker_file_name(group: GroupId) -> String {
    format!("{MARKER_PREFIX}{}", group.0)
}

fn cleared_file_name(group: GroupId) -> String {
    format!("{}.cleared", marker_file_name(group))
}

/// Returns the last entry that this node had when it cleared the group's log, if it ever did.
pub(crate) async fn cleared_log_end(
    env: &Env,
    dir: &Path,
    group: GroupId,
) -> io::Result<Option<EntryId>> {
    let Some(mut content) = files::read(env, &dir.join(cleared_file_name(group))).await? else {
        return Ok(None);
    };
    let mut next = || content.try_get_u64_le().map_err(io::Error::other);
    Ok(Some(EntryId { term: next()?, leader_node: next()?, index: next()? }))
}

/// Durably records the last entry of a log that is about to be cleared, unless an earlier log of
/// the group had a later one.
pub(crate) async fn write_cleared_log_end(
    env: &Env,
    dir: &Path,
    group: GroupId,
    end: EntryId,
) -> io::Result<()> {
    let end = cleared_log_end(env, dir, group).await?.map_or(end, |earlier| earlier.max(end));
    let content = [end.term, end.leader_node, end.index].map(u64::to_le_bytes).concat();
    files::write(env, dir, &cleared_file_name(group), content.into()).await
}

/// Returns true if a file name in the data directory is that of a marker, which records that a Raft
/// group has been started on this node.
pub fn is_marker(file: &str) -> bool {
    file.starts_with(MARKER_PREFIX)
}

/// An error that prevents a replica from starting.
#[derive(Debug, thiserror::Error)]
pub enum ReplicaStartError {
    /// The log of a Raft group that previously ran on this node is empty.
    #[error(
        "{group} previously ran on this node, but its log in {dir} is empty; refusing to start \
         because a node that lost its log could vote twice"
    )]
    LogLost {
        /// The name of the Raft group.
        group: String,
        /// The path of the data directory.
        dir: String,
    },
    /// A Raft group failed to start.
    #[error(transparent)]
    Group(#[from] raft::StartError),
    /// A Raft group's membership could not be initialized.
    #[error("failed to initialize a Raft group: {0}")]
    Members(#[from] raft::MembershipError),
    /// An I/O operation failed.
    #[error("I/O error: {0}")]
    Disk(#[from] io::Error),
}
