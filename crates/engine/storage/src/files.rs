//! Reads and writes small metadata files in the data directory through the disk abstraction.
//!
//! Writes are atomic and durable. The callers define the file contents.

use std::io;
use std::path::Path;

use bytes::Bytes;
use platform::{CreateMode, DiskQueue, Env, OpenFileOptions};

/// Maximum size to read. Well above a 6 MiB routing configuration plus its envelope.
const FILE_BYTES_MAX: u64 = 12 * 1024 * 1024;

/// The end of the name under which a file is written until it is complete.
pub const TEMP_SUFFIX: &str = ".new";

/// Returns the content of a file, or `None` if it does not exist.
pub async fn read(env: &Env, path: &Path) -> io::Result<Option<Bytes>> {
    let open = OpenFileOptions { create: CreateMode::Never, queue: DiskQueue::Bulk };
    match env.disk.open(path, open).await {
        Ok(file) => {
            let bytes = file.len().await?.min(FILE_BYTES_MAX);
            Ok(Some(file.read_at(0, bytes as usize).await?))
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Atomically and durably creates or replaces a file.
pub async fn write(env: &Env, dir: &Path, name: &str, content: Bytes) -> io::Result<()> {
    let temp_path = dir.join(format!("{name}{TEMP_SUFFIX}"));
    let open = OpenFileOptions { create: CreateMode::IfMissing, queue: DiskQueue::Bulk };
    let file = env.disk.open(&temp_path, open).await?;
    file.truncate(0).await?;
    file.write_at(0, content).await?;
    file.sync().await?;
    drop(file);
    env.disk.rename(&temp_path, &dir.join(name)).await?;
    env.disk.sync_dir(dir).await
}

/// Durably removes a file. Succeeds if the file does not exist.
pub async fn remove(env: &Env, dir: &Path, name: &str) -> io::Result<()> {
    match env.disk.remove(&dir.join(name)).await {
        Ok(()) => env.disk.sync_dir(dir).await,
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

/// How thoroughly the files of a running node are checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CheckDepth {
    /// Each file can be opened.
    Presence,
    /// Each file that a start reads also matches its checksums.
    Content,
}

/// Pauses a check after it has read `bytes`, so that it leaves the disk to the node's work.
pub(crate) async fn pace_check(bytes: usize) {
    const BYTES_PER_MS: u64 = 16 << 10;
    tokio::time::sleep(std::time::Duration::from_millis(bytes as u64 / BYTES_PER_MS)).await;
}
