//! Startup recovery: finds the archive's files and determines which of them the index covers.
//!
//! A file counts as indexed only if its summary covers its full length. `index::builder` rescans all
//! other files.

use std::collections::BTreeMap;
use std::sync::Arc;

use platform::disk::index::{Index, IndexError};

use super::core::{ArchiveCore, BULK, EntryLocation, FileState, read_with_retries};
use super::discard::{self, DiscardsFile};
use super::erase::REPLACEMENT_NAME;
use super::index::IndexHandle;
use super::index::builder::removal_changes;
use super::index::pages::{FileSummary, SUMMARY_PREFIX};
use super::segment::{ARCHIVE_FORMAT, SEGMENT_HEADER_BYTES, SegmentId, read_header};
use super::types::{ArchiveNotice, ArchiveOpenError};
use crate::frame::FileHeader;

/// Loads the file list, the tombstones of discarded records and the index, then starts the index
/// builder for any unindexed files.
pub async fn recover(core: &Arc<ArchiveCore>) -> Result<(), ArchiveOpenError> {
    core.disk.create_dir_all(&core.dir).await?;
    let dirs = core.disk.list_dirs(&core.dir).await?;
    for dir in dirs {
        let cell = dir.parse().ok().filter(|cell: &u32| cell.to_string() == dir);
        if let Some(cell) = cell {
            recover_cell(core, cell).await?;
        }
    }
    match open_index(core).await {
        Ok((index, summaries)) => adopt_index(core, index, summaries),
        Err(fault) => {
            tracing::error!(%fault, "the archive index is broken; setting it aside and rebuilding");
            let mut state = core.state.lock();
            state.index_resets += 1;
            state.push_notice(ArchiveNotice::IndexSetAside { why: fault.to_string() });
        }
    }
    core.start_index_builder();
    Ok(())
}

async fn recover_cell(core: &Arc<ArchiveCore>, cell: u32) -> Result<(), ArchiveOpenError> {
    let dir = core.dir.join(cell.to_string());
    for name in core.disk.list(&dir).await? {
        if let Some(id) = SegmentId::from_file_name(cell, &name) {
            recover_file(core, id).await?;
        } else if name == REPLACEMENT_NAME {
            core.disk.remove(&dir.join(name)).await?;
        }
    }
    // A killed process may have created or renamed a file without syncing the directory.
    core.disk.sync_dir(&dir).await?;
    match discard::load(&*core.disk, &core.dir, cell).await? {
        DiscardsFile::Discards { mut discards, watermark } => {
            let mut state = core.state.lock();
            state.discards.append(&mut discards);
            state.eviction_watermarks.insert(cell, watermark);
        }
        DiscardsFile::Newer(file, found) => return Err(newer_format_error(file, found)),
        DiscardsFile::Damaged(file) => {
            let damage = super::types::DamagedRegion {
                file,
                offset: 0,
                what: "the list of discarded ranges is unreadable",
            };
            tracing::error!(%damage, "archive");
            let mut state = core.state.lock();
            state.last_damage = Some(damage.clone());
            state.push_notice(ArchiveNotice::Damaged(damage));
        }
    }
    Ok(())
}

async fn recover_file(core: &Arc<ArchiveCore>, id: SegmentId) -> Result<(), ArchiveOpenError> {
    let path = core.path(id);
    let file = core.disk.open(&path, BULK).await?;
    let bytes = file.len().await?;
    // Treat a read error in the header like any other header damage.
    let content = read_with_retries(|| file.read_at(0, SEGMENT_HEADER_BYTES as usize)).await;
    let content = content.unwrap_or_default();
    let mut state = FileState {
        salt: 0,
        bytes,
        length_verified: false,
        revision: 0,
        entry_location: EntryLocation::Unindexed,
        indexing_deferred: false,
        last_known_max_sealed: None,
    };
    match read_header(&content, id) {
        FileHeader::Valid { salt } => state.salt = salt,
        FileHeader::Newer(found) => return Err(newer_format_error(path, found)),
        // Records are written only after the header is durable, so this file never held any.
        FileHeader::Invalid if bytes <= SEGMENT_HEADER_BYTES => {
            core.disk.remove(&path).await?;
            return Ok(());
        }
        FileHeader::Invalid => {
            core.report_damage(id, 0, "the segment header is unreadable");
            state.length_verified = true;
            state.entry_location = EntryLocation::Indexed(Arc::default());
        }
    }
    core.state.lock().files.insert(id, state);
    Ok(())
}

/// Opens the index and returns it with the valid file summaries that it contains.
async fn open_index(
    core: &ArchiveCore,
) -> Result<(IndexHandle, BTreeMap<SegmentId, FileSummary>), IndexError> {
    let index = IndexHandle::open(&core.opener, &core.dir, 1).await?;
    let sizes: BTreeMap<SegmentId, u64> = {
        let state = core.state.lock();
        state.files.iter().map(|(id, file)| (*id, file.bytes)).collect()
    };
    let summaries = index.run(move |index| read_summaries(index, &sizes)).await;
    if summaries.is_err()
        && let Err(fault) = index.close().await
    {
        tracing::warn!(%fault, "failed to close the broken archive index; abandoning its thread");
    }
    Ok((index, summaries?))
}

/// Returns the summaries that match their file's length, and removes index data for files that no
/// longer exist.
fn read_summaries(
    index: &mut dyn Index,
    sizes: &BTreeMap<SegmentId, u64>,
) -> Result<BTreeMap<SegmentId, FileSummary>, IndexError> {
    let mut summaries = BTreeMap::new();
    let mut damaged = false;
    index.scan_prefix(
        &[SUMMARY_PREFIX],
        &mut |key, value| match FileSummary::decode(key, value) {
            Some((file, summary)) => drop(summaries.insert(file, summary)),
            None => damaged = true,
        },
    )?;
    if damaged {
        return Err(IndexError::Failed("a file summary is unreadable".to_owned()));
    }
    let missing: Vec<SegmentId> =
        summaries.keys().copied().filter(|file| !sizes.contains_key(file)).collect();
    for file in missing {
        let changes = removal_changes(index, file)?;
        index.write(changes)?;
    }
    summaries.retain(|file, summary| sizes.get(file) == Some(&summary.bytes));
    Ok(summaries)
}

fn adopt_index(
    core: &ArchiveCore,
    index: IndexHandle,
    summaries: BTreeMap<SegmentId, FileSummary>,
) {
    let mut state = core.state.lock();
    state.generation = index.generation;
    state.index = Some(index);
    for (id, summary) in summaries {
        if let Some(file) = state.files.get_mut(&id) {
            file.length_verified = true;
            file.entry_location = EntryLocation::Indexed(Arc::new(summary));
        }
    }
}

fn newer_format_error(file: std::path::PathBuf, found: u8) -> ArchiveOpenError {
    ArchiveOpenError::NewerFormat { file, found, known: ARCHIVE_FORMAT.version }
}
