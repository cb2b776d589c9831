//! The contents of one in-memory file, including its unsynced writes.
//!
//! Synced writes survive a power loss. Other writes are lost or torn at sector boundaries. File
//! names and fault injection are in `disk`.

use bytes::Bytes;

use crate::Random;

/// The sector size, which is the granularity of a torn write.
const SECTOR_BYTES: u64 = 512;

/// A file's current contents and the writes that a power loss could undo.
#[derive(Default)]
pub(super) struct FileState {
    pub(super) bytes: Vec<u8>,
    pub(super) writes: Vec<Write>,
}

/// A write that is not yet durable, with the bytes that it overwrote.
pub(super) struct Write {
    pub(super) offset: u64,
    pub(super) new: Bytes,
    old: Vec<u8>,
    len_before: usize,
    len_after: usize,
    pub(super) status: SyncStatus,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SyncStatus {
    Unsynced,
    Synced,
    Dropped,
}

impl FileState {
    pub(super) fn write(&mut self, offset: u64, new: Bytes) {
        let (start, len_before) = (offset as usize, self.bytes.len());
        let end = start + new.len();
        let old =
            self.bytes.get(start.min(len_before)..end.min(len_before)).unwrap_or_default().to_vec();
        self.put(start, &new);
        let len_after = self.bytes.len();
        self.writes.push(Write {
            offset,
            new,
            old,
            len_before,
            len_after,
            status: SyncStatus::Unsynced,
        });
    }

    pub(super) fn truncate(&mut self, len: usize) {
        let len_before = self.bytes.len();
        let old = self.bytes.get(len..).unwrap_or_default().to_vec();
        self.resize(len);
        let offset = len.min(len_before) as u64;
        let write = Write {
            offset,
            new: Bytes::new(),
            old,
            len_before,
            len_after: len,
            status: SyncStatus::Unsynced,
        };
        self.writes.push(write);
    }

    fn put(&mut self, start: usize, bytes: &[u8]) {
        if self.bytes.len() < start {
            self.resize(start);
        }
        let (inside, beyond) = bytes.split_at(bytes.len().min(self.bytes.len() - start));
        self.bytes[start..start + inside.len()].copy_from_slice(inside);
        self.bytes.extend_from_slice(beyond);
    }

    /// Truncates the file or extends it with zeros. It avoids `Vec::resize`, which writes one byte
    /// at a time in a debug build.
    fn resize(&mut self, len: usize) {
        self.bytes.truncate(len);
        let mut zeros = vec![0; len - self.bytes.len()];
        self.bytes.append(&mut zeros);
    }

    pub(super) fn mark_unsynced_as(&mut self, status: SyncStatus) {
        let open = self.writes.iter_mut().filter(|write| write.status == SyncStatus::Unsynced);
        open.for_each(|write| write.status = status);
        if self.writes.iter().all(|write| write.status == SyncStatus::Synced) {
            self.writes.clear();
        }
    }

    pub(super) fn power_loss(&mut self, torn: Option<&Random>) {
        let writes = std::mem::take(&mut self.writes);
        for write in writes.iter().rev() {
            self.resize(write.len_before);
            self.put(write.offset as usize, &write.old);
            self.bytes.truncate(write.len_before);
        }
        for write in &writes {
            match (write.status, torn) {
                (SyncStatus::Synced, _) => self.redo(write),
                (SyncStatus::Unsynced, Some(random)) => self.redo_torn(write, random),
                (SyncStatus::Unsynced, None) | (SyncStatus::Dropped, _) => {}
            }
        }
    }

    fn redo(&mut self, write: &Write) {
        if write.new.is_empty() {
            self.resize(write.len_after);
        } else {
            self.put(write.offset as usize, &write.new);
        }
    }

    fn redo_torn(&mut self, write: &Write, random: &Random) {
        if write.new.is_empty() {
            if random.below(2) == 0 {
                self.redo(write);
            }
            return;
        }
        let end = write.offset + write.new.len() as u64;
        let mut at = write.offset;
        while at < end {
            let next = ((at / SECTOR_BYTES + 1) * SECTOR_BYTES).min(end);
            if random.below(2) == 0 {
                let range = (at - write.offset) as usize..(next - write.offset) as usize;
                self.put(at as usize, &write.new[range]);
            }
            at = next;
        }
    }
}
