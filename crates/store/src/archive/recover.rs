//! Startup recovery: finds the archive's files and determines which of them the index covers.
//!
//! A file counts as indexed only if its summary covers its full length. `index_builder` rescans all
//! other files.

use std::collections::BTreeMap;
use std::sync::Arc;

use runtime::index::{Index, IndexFault};

use super::builder::removal;
use super::core::{BULK, Core, FileState, Holds, read_patiently};
use super::discard::{self, Loaded};
use super::index::Opened;
use super::pages::{MARKS, Mark};
use super::segment::{ARCHIVE, FileId, SEGMENT_HEAD_BYTES, read_head};
use super::types::{ArchiveNotice, ArchiveOpenError};
use crate::frame::FileHead;

/// Loads the file list, the discards and the index, then starts the index builder for any unindexed
/// files.
pub async fn recover(core: &Arc<Core>) -> Result<(), ArchiveOpenError> {
    core.disk.create_dir_all(&core.dir).await?;
    let dirs = core.disk.list_dirs(&core.dir).await?;
    for dir in dirs {
        let cell = dir
            .parse()
            .ok()
            .filter(|cell: &u32| cell.to_string() == dir);
        if let Some(cell) = cell {
            recover_cell(core, cell).await?;
        }
    }
    match open_index(core).await {
        Ok((index, marks)) => take_over(core, index, marks),
        Err(fault) => {
            tracing::error!(%fault, "the archive index is broken; setting it aside and rebuilding");
            let mut state = core.state.lock();
            state.set_aside += 1;
            state.note(ArchiveNotice::IndexSetAside {
                why: fault.to_string(),
            });
        }
    }
    core.build();
    Ok(())
}

async fn recover_cell(core: &Arc<Core>, cell: u32) -> Result<(), ArchiveOpenError> {
    let dir = core.dir.join(cell.to_string());
    for name in core.disk.list(&dir).await? {
        if let Some(id) = FileId::named(cell, &name) {
            recover_file(core, id).await?;
        }
    }
    // A killed process may have created or renamed a file without syncing the directory.
    core.disk.sync_dir(&dir).await?;
    match discard::load(&*core.disk, &core.dir, cell).await? {
        Loaded::Discards {
            mut discards,
            floor,
        } => {
            let mut state = core.state.lock();
            state.discards.append(&mut discards);
            state.floors.insert(cell, floor);
        }
        Loaded::Newer(file, found) => return Err(newer(file, found)),
        Loaded::Damaged(file) => {
            let damage = super::types::Damage {
                file,
                offset: 0,
                what: "the list of discarded ranges is unreadable",
            };
            tracing::error!(%damage, "archive");
            let mut state = core.state.lock();
            state.last_damage = Some(damage.clone());
            state.note(ArchiveNotice::Damaged(damage));
        }
    }
    Ok(())
}

async fn recover_file(core: &Arc<Core>, id: FileId) -> Result<(), ArchiveOpenError> {
    let path = core.path(id);
    let file = core.disk.open(&path, BULK).await?;
    let bytes = file.len().await?;
    // Treat a read error in the header like any other header damage.
    let content = read_patiently(|| file.read_at(0, SEGMENT_HEAD_BYTES as usize)).await;
    let content = content.unwrap_or_default();
    let mut state = FileState {
        salt: 0,
        bytes,
        settled: false,
        revision: 0,
        holds: Holds::Unindexed,
        waits: false,
        newest_before: None,
    };
    match read_head(&content, id) {
        FileHead::Valid { salt } => state.salt = salt,
        FileHead::Newer(found) => return Err(newer(path, found)),
        // Records are written only after the header is durable, so this file never held any.
        FileHead::Invalid if bytes <= SEGMENT_HEAD_BYTES => {
            core.disk.remove(&path).await?;
            return Ok(());
        }
        FileHead::Invalid => {
            core.damaged(id, 0, "the segment header is unreadable");
            state.settled = true;
            state.holds = Holds::Indexed(Arc::default());
        }
    }
    core.state.lock().files.insert(id, state);
    Ok(())
}

/// Opens the index and returns it with the valid file summaries that it contains.
async fn open_index(core: &Core) -> Result<(Opened, BTreeMap<FileId, Mark>), IndexFault> {
    let index = Opened::open(&core.opener, &core.dir, 1).await?;
    let sizes: BTreeMap<FileId, u64> = {
        let state = core.state.lock();
        state
            .files
            .iter()
            .map(|(id, file)| (*id, file.bytes))
            .collect()
    };
    let marks = index.run(move |index| read_marks(index, &sizes)).await;
    if marks.is_err()
        && let Err(fault) = index.close().await
    {
        tracing::warn!(%fault, "failed to close the broken archive index; abandoning its thread");
    }
    Ok((index, marks?))
}

/// Returns the summaries that match their file's length, and removes index data for files that no
/// longer exist.
fn read_marks(
    index: &mut dyn Index,
    sizes: &BTreeMap<FileId, u64>,
) -> Result<BTreeMap<FileId, Mark>, IndexFault> {
    let mut marks = BTreeMap::new();
    let mut damaged = false;
    index.each(&[MARKS], &mut |key, value| match Mark::decode(key, value) {
        Some((file, mark)) => drop(marks.insert(file, mark)),
        None => damaged = true,
    })?;
    if damaged {
        return Err(IndexFault::Failed("a file summary is unreadable".to_owned()));
    }
    let gone: Vec<FileId> = marks
        .keys()
        .copied()
        .filter(|file| !sizes.contains_key(file))
        .collect();
    for file in gone {
        let changes = removal(index, file)?;
        index.write(changes)?;
    }
    marks.retain(|file, mark| sizes.get(file) == Some(&mark.bytes));
    Ok(marks)
}

fn take_over(core: &Core, index: Opened, marks: BTreeMap<FileId, Mark>) {
    let mut state = core.state.lock();
    state.generation = index.generation;
    state.index = Some(index);
    for (id, mark) in marks {
        if let Some(file) = state.files.get_mut(&id) {
            file.settled = true;
            file.holds = Holds::Indexed(Arc::new(mark));
        }
    }
}

fn newer(file: std::path::PathBuf, found: u8) -> ArchiveOpenError {
    ArchiveOpenError::NewerFormat {
        file,
        found,
        known: ARCHIVE.version,
    }
}
