//! Records in the data directory which release its data needs, so that an older binary can say so
//! instead of failing on an entry that it cannot read.

use std::io;
use std::path::{Path, PathBuf};

use control_state::ControlStateWatch;
use platform::Env;
use storage::files;
use types::ids::MachineVersion;
use types::version::{NEWEST_VERSION, first_release};

use crate::NodeError;

/// The file's content is the state machine version and the first release with it, as in `2 0.2.0`.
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

/// Checks that this binary supports the data in `dir`.
///
/// # Errors
/// Returns [`NodeError::ReleaseTooOld`] or a read error.
pub async fn check(env: &Env, dir: &Path) -> Result<(), NodeError> {
    match read(env, dir).await? {
        Some((version, needed)) if version > NEWEST_VERSION => {
            Err(NodeError::ReleaseTooOld { dir: dir.display().to_string(), needed })
        }
        _ => Ok(()),
    }
}

/// Updates the file whenever the cluster finalizes an upgrade. Returns when the replica stops.
pub async fn follow(env: Env, dir: PathBuf, mut control: ControlStateWatch) {
    let stored = read(&env, &dir).await.ok().flatten();
    let mut recorded = stored.map(|(version, _)| version);
    loop {
        let version = control.latest_and_mark_seen().cluster_version;
        if let Some(release) = first_release(version).filter(|_| Some(version) > recorded) {
            let content = format!("{} {release}\n", version.0);
            match files::write(&env, &dir, FILE, content.into()).await {
                Ok(()) => recorded = Some(version),
                Err(error) => tracing::warn!(%error, "failed to record the data format"),
            }
        }
        if control.changed().await.is_err() {
            return;
        }
    }
}
