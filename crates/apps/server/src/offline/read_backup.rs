//! Reads the conversations in a backup without restoring it.

use std::io;
use std::path::Path;
use std::time::Duration;

use acd::Cell;
use acd::conversation::Conversation;
use admin::backup::{BackupError, StoredBackup};
use platform::Env;
use storage::archive::{
    Archive, ArchiveError, ArchiveOptions, PAGE_RECORDS_MAX, PageRequest, SearchScope,
};
use tokio::time::Instant;

/// How long the index of an extracted archive may take to build.
const INDEX_TIMEOUT: Duration = Duration::from_secs(3_600);

/// Decodes the state of every cell in a backup, which includes the conversations not yet archived.
///
/// # Errors
/// Fails if a cell's part is missing or damaged.
pub async fn read_backup_cells(backup: &StoredBackup) -> Result<Vec<Cell>, BackupError> {
    let mut cells = Vec::new();
    for cell in backup.cells() {
        let chunks = backup.state(cell).await?.chunks;
        cells.push(codec::snapshot::decode_cell(&chunks).map_err(damaged)?);
    }
    Ok(cells)
}

/// Calls `visit` with each archived conversation of a backup that closed at or after `from_wall_ms`.
/// The backup's files are extracted into the empty directory `scratch`.
///
/// # Errors
/// Fails if a part is missing or damaged, or if the files cannot be written.
pub async fn read_backup_archive(
    env: &Env,
    scratch: &Path,
    backup: &StoredBackup,
    from_wall_ms: u64,
    visit: &mut dyn FnMut(&Conversation),
) -> Result<(), BackupError> {
    for cell in backup.cells() {
        backup.extract_files(cell, scratch).await?;
    }
    let archive = cluster::archive::open(env, scratch, ArchiveOptions::default()).await?;
    let scanned = scan(&archive, from_wall_ms, visit).await;
    archive.close().await;
    scanned
}

async fn scan(
    archive: &Archive,
    from_wall_ms: u64,
    visit: &mut dyn FnMut(&Conversation),
) -> Result<(), BackupError> {
    let scope = SearchScope { cell: None, closed_ms: from_wall_ms..=u64::MAX };
    let mut page = PageRequest { after: None, records_max: PAGE_RECORDS_MAX };
    let deadline = Instant::now() + INDEX_TIMEOUT;
    loop {
        let found = match archive.by_time(scope.clone(), page).await {
            // A backup has no index. Each lookup waits a while for it to be built.
            Err(ArchiveError::Rebuilding { .. }) if Instant::now() < deadline => continue,
            found => found.map_err(io::Error::other)?,
        };
        if !found.damaged.is_empty() {
            return Err(damaged("an archived conversation is unreadable"));
        }
        for record in &found.records {
            visit(&codec::archive::decode(&record.blob).map_err(damaged)?);
        }
        page.after = found.next;
        if page.after.is_none() {
            return Ok(());
        }
    }
}

fn damaged(error: impl ToString) -> BackupError {
    BackupError::Damaged(error.to_string())
}
