//! Records in the data directory which release its data needs, so that an older binary can say so
//! instead of failing on an entry that it cannot read.
//!
//! Invariant: the file is written before the control group's marker.

use std::io;
use std::path::{Path, PathBuf};

use cluster::cells::group_markers::has_marker;
use cluster::control_state::{CONTROL_GROUP, ControlStateWatch};
use platform::Env;
use storage::{GroupId, files};
use types::ids::MachineVersion;
use types::version::{FIRST_VERSION, NEWEST_VERSION, first_release};

use crate::bootstrap::NodeError;

/// The file's content is the state machine version and the first release with it, as in `10 0.3.0`.
/// Every release must be able to read this.
const FILE: &str = "format";

async fn read(env: &Env, dir: &Path) -> io::Result<Option<(MachineVersion, String)>> {
    let content = match env.disk.read(&dir.join(FILE), 256).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        read => read?,
    };
    let text = String::from_utf8_lossy(&content);
    let mut words = text.split_whitespace();
    let version = words.next().and_then(|word| word.parse().ok());
    Ok(version.map(MachineVersion).zip(words.next().map(str::to_owned)))
}

/// Records that the data in `dir` needs `version`.
pub(crate) async fn write(env: &Env, dir: &Path, version: MachineVersion) -> io::Result<()> {
    let release = first_release(version).ok_or_else(|| io::Error::other("unknown data format"))?;
    files::write(env, dir, FILE, format!("{} {release}\n", version.0).into()).await
}

/// Records the first format in a directory that has none.
///
/// # Errors
/// Fails on a disk error.
pub async fn initialize(env: &Env, dir: &Path) -> io::Result<()> {
    match read(env, dir).await? {
        Some(_) => Ok(()),
        None => write(env, dir, FIRST_VERSION).await,
    }
}

/// Checks that this binary supports the data in `dir`.
///
/// # Errors
/// Returns [`NodeError::ReleaseTooOld`], [`NodeError::DataTooOld`] or a read error.
pub async fn check(env: &Env, dir: &Path) -> Result<(), NodeError> {
    let too_old = || NodeError::DataTooOld { dir: dir.display().to_string() };
    match read(env, dir).await? {
        Some((version, needed)) if version > NEWEST_VERSION => {
            Err(NodeError::ReleaseTooOld { dir: dir.display().to_string(), needed })
        }
        Some((version, _)) if version < FIRST_VERSION => Err(too_old()),
        None if has_marker(env, dir, GroupId(CONTROL_GROUP)).await? => Err(too_old()),
        _ => Ok(()),
    }
}

/// Updates the file whenever the cluster finalizes an upgrade. Returns when the replica stops.
pub async fn follow(env: Env, dir: PathBuf, mut control: ControlStateWatch) {
    let stored = read(&env, &dir).await.ok().flatten();
    let mut recorded = stored.map(|(version, _)| version);
    loop {
        let version = control.latest_and_mark_seen().cluster_version;
        if Some(version) > recorded {
            match write(&env, &dir, version).await {
                Ok(()) => recorded = Some(version),
                Err(error) => tracing::warn!(%error, "failed to record the data format"),
            }
        }
        if control.changed().await.is_err() {
            return;
        }
    }
}
