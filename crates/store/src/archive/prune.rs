//! Pruning: deletes files whose records have expired, then evicts the oldest files if the archive
//! exceeds its size limit.
//!
//! Within a cell, seal order alone decides what is deleted, never the clock. A file's entries are
//! dropped with it, even when the index cannot be written. Eviction always extends to the end of a
//! verifiable range, and the eviction watermark survives a crash unless the disk was full. The
//! `archive` crate decides when to prune and supplies the retention policies.

use std::collections::{BTreeMap, BTreeSet};

use runtime::index::Index;

use super::Archive;
use super::builder::removal;
use super::core::{Core, FileState, Holds, State};
use super::segment::FileId;
use super::types::{ArchiveError, Keep, Pruned};
use std::sync::Arc;

/// Running totals of the files deleted by one prune.
#[derive(Default)]
pub struct Dropped {
    pub pruned: Pruned,
    days: BTreeSet<u32>,
}

/// The files that a prune will delete.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Doomed {
    pub files: BTreeSet<FileId>,
    /// The new eviction watermark of each cell that loses records for lack of space.
    pub floors: BTreeMap<u32, u64>,
}

impl Archive {
    /// Returns the cells that have files in the archive.
    pub fn cells(&self) -> BTreeSet<u32> {
        let state = self.core.state.lock();
        state.files.keys().map(|file| file.cell).collect()
    }

    /// Returns the highest seal index stored for `cell`, or `None` while one of its files has not
    /// been scanned yet.
    pub fn newest(&self, cell: u32) -> Option<u64> {
        let state = self.core.state.lock();
        let ours = state.files.iter().filter(|(id, _)| id.cell == cell);
        ours.map(|(id, file)| match &file.holds {
            Holds::Unindexed => file.newest(*id),
            // A file without any readable record counts as 0.
            Holds::Active(_) | Holds::Indexed(_) => Some(file.newest(*id).unwrap_or(0)),
        })
        .try_fold(0, |newest, found| Some(found?.max(newest)))
    }

    /// Returns the eviction watermark of `cell`: records sealed up to this log index were evicted
    /// for lack of space. Returns 0 if none were.
    pub fn dropped_upto(&self, cell: u32) -> u64 {
        let state = self.core.state.lock();
        state.floors.get(&cell).copied().unwrap_or_default()
    }

    /// Returns the number of bytes by which protected records will keep the archive above
    /// `archive_max_bytes` after pruning. Returns 0 if the archive will fit, or if a cell with
    /// files has no retention policy.
    pub fn over_cap(&self, keeps: &[Keep]) -> u64 {
        if !self.core.state.lock().all_named(keeps) {
            return 0;
        }
        let doomed = self.core.doomed(keeps);
        let state = self.core.state.lock();
        let stays = state.files.iter();
        let stays = stays.filter(|(id, _)| !doomed.files.contains(id));
        let bytes: u64 = stays.map(|(_, file)| file.bytes).sum();
        bytes.saturating_sub(self.core.options.archive_max_bytes)
    }
}

impl State {
    /// Returns true if every cell that has files has a retention policy.
    fn all_named(&self, keeps: &[Keep]) -> bool {
        let named: BTreeSet<u32> = keeps.iter().map(|keep| keep.cell).collect();
        self.files.keys().all(|file| named.contains(&file.cell))
    }

    /// Returns the cell's file with the lowest maximum seal index, and that index, ignoring files
    /// already selected for deletion.
    fn oldest(&self, keep: &Keep, doomed: &BTreeSet<FileId>) -> Option<(FileId, u64)> {
        let files = self.files.iter();
        let ours = files.filter(|(id, _)| id.cell == keep.cell && !doomed.contains(id));
        let known = ours.filter_map(|(id, file)| Some((*id, file.newest(*id)?)));
        known.min_by_key(|(id, newest)| (*newest, *id))
    }

    /// Returns true if a file with no readable records should be deleted. That is the case when
    /// other files of its cell are being deleted and no readable file of the same or an earlier day
    /// remains.
    fn goes_with_others(&self, id: FileId, doomed: &BTreeSet<FileId>) -> bool {
        let stays = |(other, file): (&FileId, &FileState)| {
            let older = other.cell == id.cell && other.day <= id.day;
            older && !file.is_unreadable() && !doomed.contains(other)
        };
        doomed.iter().any(|other| other.cell == id.cell) && !self.files.iter().any(stays)
    }
}

impl FileState {
    /// Returns the highest seal index in the file, or `None` if it is unknown.
    pub fn newest(&self, id: FileId) -> Option<u64> {
        match &self.holds {
            Holds::Active(entries) => entries.newest(id),
            Holds::Indexed(mark) => (mark.records > 0).then_some(mark.sealed.max),
            Holds::Unindexed => self.newest_before,
        }
    }

    /// Returns the lowest seal index in the file, or `None` if it is unknown.
    fn oldest(&self, id: FileId) -> Option<u64> {
        match &self.holds {
            Holds::Active(entries) => entries.oldest(id),
            Holds::Indexed(mark) => (mark.records > 0).then_some(mark.sealed.min),
            Holds::Unindexed => None,
        }
    }

    fn is_unreadable(&self) -> bool {
        matches!(&self.holds, Holds::Indexed(mark) if mark.records == 0)
    }
}

impl Core {
    /// Selects the files to delete: those that have expired, and those that must be evicted to meet
    /// the size limit.
    pub fn doomed(&self, keeps: &[Keep]) -> Doomed {
        let state = self.state.lock();
        let mut doomed = Doomed::default();
        for keep in keeps {
            while let Some((file, newest)) = state.oldest(keep, &doomed.files)
                && newest <= keep.after
            {
                doomed.files.insert(file);
            }
            let Some(before) = keep.before else { continue };
            let ours = state.files.iter().filter(|(id, _)| id.cell == keep.cell);
            let later = ours.filter(|(id, file)| file.oldest(**id).is_some_and(|at| at > before));
            doomed.files.extend(later.map(|(id, _)| *id));
        }
        let bytes_of = |id: &FileId| state.files.get(id).map_or(0, |file| file.bytes);
        let all: u64 = state.files.values().map(|file| file.bytes).sum();
        let mut bytes = all - doomed.files.iter().map(bytes_of).sum::<u64>();
        // Evict only when all policies are known, so that one cell does not lose records to make
        // space for another cell's droppable files.
        let all_named = state.all_named(keeps);
        while all_named && bytes > self.options.archive_max_bytes {
            let heads = keeps.iter().filter_map(|keep| {
                let (file, newest) = state.oldest(keep, &doomed.files)?;
                (newest <= keep.spared_after).then_some((keep, file, newest))
            });
            // Seal indexes are comparable only within a cell. Across cells, compare the day in the
            // file name.
            let Some((keep, _, newest)) = heads.min_by_key(|(_, file, _)| (file.day, *file)) else {
                break;
            };
            let floor = keep.end_of(newest);
            while let Some((file, newest)) = state.oldest(keep, &doomed.files)
                && newest <= floor
            {
                bytes -= bytes_of(&file);
                doomed.files.insert(file);
            }
            doomed.floors.insert(keep.cell, floor);
        }
        let unreadable = state.files.iter().filter(|(_, file)| file.is_unreadable());
        let empty = unreadable.filter(|(id, _)| state.goes_with_others(**id, &doomed.files));
        let empty: Vec<FileId> = empty.map(|(id, _)| *id).collect();
        doomed.files.extend(empty);
        doomed
    }

    /// Deletes a file that is no longer being written, and then its index entries.
    ///
    /// If the disk is too full to update the index, the orphaned entries are removed when the file
    /// name is reused or the index is next opened.
    pub async fn drop_file(
        self: &Arc<Self>,
        id: FileId,
        dropped: &mut Dropped,
    ) -> Result<(), ArchiveError> {
        let (file, index) = {
            let mut state = self.state.lock();
            let Some(file) = state.files.remove(&id) else {
                return Ok(());
            };
            (file, state.index.clone())
        };
        self.forget_handle(id);
        self.build();
        let path = self.path(id);
        self.disk.remove(&path).await?;
        if let Some(dir) = path.parent() {
            self.disk.sync_dir(dir).await?;
        }
        if let Some(index) = index
            && self.has_room().await
        {
            let remove = move |index: &mut dyn Index| {
                let changes = removal(index, id)?;
                index.write(changes)
            };
            if let Err(fault) = index.run(remove).await {
                self.fault(index.generation, &fault);
            }
        }
        let pruned = &mut dropped.pruned;
        dropped.days.insert(u32::from(id.day));
        pruned.days = dropped.days.iter().copied().collect();
        pruned.files += 1;
        pruned.bytes += file.bytes;
        pruned.records += match &file.holds {
            Holds::Active(entries) => u64::from(entries.records),
            Holds::Indexed(mark) => u64::from(mark.records),
            Holds::Unindexed => 0,
        };
        Ok(())
    }
}
