//! Lets a command use the data directory of a node that runs as a service.
//!
//! The command locks a file in the directory. The node's process notices the lock, stops the node, and
//! starts it again once the lock is released. That also happens if the command dies, and it needs no
//! service manager.

use std::fs::{File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use sd_notify::NotifyState;

use crate::local::systemd;

const FILE: &str = "pause.lock";
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Keeps the node of a data directory stopped until it is dropped.
pub struct Pause {
    path: PathBuf,
    _lock: File,
}

impl Pause {
    /// Asks the node in `dir` to stop. Waits for another command that has done so.
    pub fn request(dir: &Path) -> io::Result<Self> {
        let path = dir.join(FILE);
        let lock = File::create(&path)?;
        lock.lock()?;
        Ok(Self { path, _lock: lock })
    }
}

impl Drop for Pause {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_file(&self.path) {
            eprintln!("warning: cannot delete {}: {error}", self.path.display());
        }
    }
}

fn is_requested(dir: &Path) -> bool {
    let is_locked = |file: File| matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock));
    File::open(dir.join(FILE)).is_ok_and(is_locked)
}

/// Waits until a command asks the node in `dir` to stop.
pub async fn requested(dir: &Path) {
    while !is_requested(dir) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    tracing::warn!("stopping the node until a command has finished with its data directory");
}

/// Waits until no command keeps the node in `dir` stopped.
pub async fn ended(dir: &Path) {
    while is_requested(dir) {
        systemd::notify(&[NotifyState::Status("Paused by a command"), NotifyState::Watchdog]);
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
