//! The scrub: rereads segments, oldest first, to detect bit rot while peers still have a good copy.
//!
//! Each pass reads every record once and verifies that the index contains it. `cluster::archive`
//! schedules the scrub and repairs damage by copying from a peer.

use std::sync::Arc;

use platform::disk::index::{Index, IndexError};

use super::Archive;
use super::core::{ArchiveCore, EntryLocation};
use super::discard::Discard;
use super::index::entries::{IndexTable, RecordLocation, decode_entry, key};
use super::index::pages::{FileSummary, TableReader};
use super::segment::{FRAME_BYTES_MAX, MARKER_BYTES, SEGMENT_HEADER_BYTES, ScanWindow, SegmentId};
use super::types::{ArchiveError, ScrubReport, SealPosition};

/// Maximum number of bytes per read, in addition to the size of the largest frame.
const PART_BYTES_MAX: u64 = 4 << 20;
/// Bytes read beyond the budget, so that a part contains at least one whole frame of ordinary size.
const LOOKAHEAD_BYTES: u64 = 2 << 20;

/// The remaining part of a file to scrub.
struct ScrubRange {
    file: SegmentId,
    salt: u32,
    from: u64,
    bytes: u64,
    summary: Option<Arc<FileSummary>>,
    discards: Vec<Discard>,
}

impl Archive {
    /// Continues the scrub from where the previous step ended.
    ///
    /// Reads at least `budget_bytes`, a few megabytes at a time, unless the pass ends first. Damage
    /// is recorded in the archive's status, and an index that lacks a record is set aside and
    /// rebuilt.
    pub async fn scrub_step(&self, budget_bytes: u64) -> Result<ScrubReport, ArchiveError> {
        let mut done = ScrubReport::default();
        let before = self.core.state.lock().damages.len();
        let mut lookahead = LOOKAHEAD_BYTES;
        while done.bytes < budget_bytes.max(1) {
            let _locations = self.core.locations.read().await;
            let Some(part) = self.core.next_part() else {
                done.pass_finished = true;
                break;
            };
            let checked = done.bytes;
            let wanted = budget_bytes.min(PART_BYTES_MAX) + lookahead;
            self.core.scrub(part, wanted, &mut done).await?;
            // No progress means that the next frame is very large or damaged.
            lookahead = if done.bytes == checked {
                FRAME_BYTES_MAX as u64 + LOOKAHEAD_BYTES
            } else {
                LOOKAHEAD_BYTES
            };
        }
        done.damages = (self.core.state.lock().damages.len() - before) as u64;
        Ok(done)
    }
}

impl ArchiveCore {
    /// Returns the next part to read, or `None` at the end of a pass.
    fn next_part(&self) -> Option<ScrubRange> {
        let mut state = self.state.lock();
        let cursor = state.scrub_cursor.take();
        let age = |file: SegmentId| (file.day, file);
        let ahead = state.files.iter().filter_map(|(&id, file)| {
            let from = match cursor {
                Some((at, from)) if at == id => from,
                Some((at, _)) if age(at) > age(id) => return None,
                _ => SEGMENT_HEADER_BYTES,
            };
            (from < file.bytes).then_some((id, from, file))
        });
        let (id, from, file) = ahead.min_by_key(|(id, ..)| age(*id))?;
        let summary = match &file.entry_location {
            EntryLocation::Indexed(summary) => Some(summary.clone()),
            EntryLocation::InMemory(_) | EntryLocation::Unindexed => None,
        };
        let discards = state.discards.iter().filter(|discard| discard.cell == id.cell);
        let part = ScrubRange {
            file: id,
            salt: file.salt,
            from,
            bytes: file.bytes,
            summary,
            discards: discards.cloned().collect(),
        };
        state.scrub_cursor = Some((id, from));
        Some(part)
    }

    async fn scrub(
        self: &Arc<Self>,
        part: ScrubRange,
        wanted: u64,
        done: &mut ScrubReport,
    ) -> Result<(), ArchiveError> {
        let bytes = wanted.min(part.bytes - part.from);
        let file = part.file;
        // A file with an unreadable header has no records to check.
        let unreadable = part.summary.as_ref().is_some_and(|summary| summary.records == 0);
        let read = async { self.handle(file).await?.read_at(part.from, bytes as usize).await };
        let read = match read.await {
            _ if unreadable => None,
            Ok(read) if !read.is_empty() => Some(read),
            // Only the last sync marker is missing, and that marker is not itself synced.
            Ok(_) if bytes <= MARKER_BYTES as u64 => None,
            _ if !self.state.lock().files.contains_key(&file) => None,
            _ => {
                self.report_damage(file, part.from, "the file cannot be read");
                None
            }
        };
        let Some(read) = read else {
            self.state.lock().scrub_cursor = Some((file, part.bytes));
            return Ok(());
        };
        let is_short = (read.len() as u64) < bytes;
        let window = ScanWindow {
            salt: part.salt,
            cell: file.cell,
            base: part.from,
            is_last: is_short || part.from + read.len() as u64 >= part.bytes,
            bytes: read,
            invalid_since: None,
        };
        let check = move || {
            let mut locations = Vec::new();
            let scanned = window.scan(|offset, block| {
                locations.extend((0..).zip(&block).map(|(number, stored)| {
                    let location = RecordLocation { offset: offset as u32, number };
                    (stored.record.seal_position(), location)
                }));
            });
            (scanned, locations)
        };
        let (scanned, locations) = self.compute.run(check).await;
        let damages = scanned.damages.iter().map(|(from, _)| *from);
        for from in damages.chain(scanned.invalid_since) {
            self.report_damage(file, from, "record checksum mismatch");
        }
        done.bytes += scanned.next - part.from;
        done.records += locations.len() as u64;
        let next = if is_short { part.bytes } else { scanned.next };
        self.state.lock().scrub_cursor = Some((file, next));
        self.verify_index(part, locations).await;
        Ok(())
    }

    /// Verifies that the index contains every scanned record of an indexed file, and resets the
    /// index if it does not.
    async fn verify_index(
        self: &Arc<Self>,
        part: ScrubRange,
        mut locations: Vec<(SealPosition, RecordLocation)>,
    ) {
        let (Some(summary), Some(index)) = (part.summary, self.state.lock().index.clone()) else {
            return;
        };
        let file = part.file;
        let covered = |at: SealPosition, location: RecordLocation| {
            let covers = |discard: &Discard| discard.covers(file, u64::from(location.offset), at);
            part.discards.iter().any(covers)
        };
        locations.retain(|(at, location)| !covered(*at, *location));
        let verified = index.run(move |index| {
            locations
                .into_iter()
                .try_for_each(|(at, location)| verify_entry(index, file, at, location))
        });
        let Err(fault) = verified.await else { return };
        let unchanged = match self.state.lock().files.get(&file).map(|file| &file.entry_location) {
            Some(EntryLocation::Indexed(present)) => Arc::ptr_eq(present, &summary),
            _ => false,
        };
        if unchanged || !matches!(fault, IndexError::Page { .. }) {
            self.reset_index(index.generation, &fault);
        }
    }
}

fn verify_entry(
    index: &dyn Index,
    file: SegmentId,
    at: SealPosition,
    location: RecordLocation,
) -> Result<(), IndexError> {
    let table = IndexTable::SealOrder;
    let table_reader = TableReader { index, file, table };
    let key = key(table, None, at.sealed, at.conversation);
    let mut found = false;
    table_reader.scan_ascending(&key[..]..=&key[..], &mut |entry| {
        found |= decode_entry(table, file, entry).is_some_and(|hit| hit.location == location);
        true
    })?;
    if !found {
        return Err(IndexError::Page {
            file: file.packed(),
            what: format!("the index has no entry for conversation {}", at.conversation),
        });
    }
    Ok(())
}
