//! Marker files that record which Raft groups have ever been started on this node, so that a lost
//! log can be detected.
//!
//! A marker is written after the group's log has been initialized and before the replica first
//! votes in an election. A group that has a marker but no log is never started again. The log
//! itself is in the `storage` crate.

use std::io;
use std::path::Path;

use bytes::Bytes;
use platform::Env;
use raft::Host;
use storage::{GroupId, Wal};

use crate::error::NodeError;
use crate::files;

/// The file name prefix of a marker. The group ID follows it.
const MARKER_PREFIX: &str = "started-";

/// The node resources needed to prepare a Raft group for starting.
pub(crate) struct GroupStartContext<'a> {
    pub(crate) env: &'a Env,
    pub(crate) dir: &'a Path,
    pub(crate) wal: &'a Wal,
    pub(crate) host: &'a Host,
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
pub(crate) async fn prepare_group(
    context: GroupStartContext<'_>,
    group: GroupId,
    (name, running): (&str, bool),
) -> Result<(), NodeError> {
    let GroupStartContext {
        env,
        dir,
        wal,
        host,
    } = context;
    let marked = files::read(env, &dir.join(marker_file_name(group)))
        .await?
        .is_some();
    let log = wal.group(group);
    let empty = log.last().is_none() && log.vote().is_none();
    if empty && (marked || running) {
        return Err(NodeError::LogLost {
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

/// Writes a group's marker file, which prevents the group from starting with an empty log in that
/// directory.
pub(crate) async fn write_marker(env: &Env, dir: &Path, group: GroupId) -> io::Result<()> {
    files::write(
        env,
        dir,
        &marker_file_name(group),
        Bytes::from_static(b"started\n"),
    )
    .await
}

fn marker_file_name(group: GroupId) -> String {
    format!("{MARKER_PREFIX}{}", group.0)
}

/// Returns true if a file name in the data directory is that of a group marker.
pub(crate) fn is_marker(file: &str) -> bool {
    file.starts_with(MARKER_PREFIX)
}
