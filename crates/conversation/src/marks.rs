//! Keeps the state machine hashes of the most recently applied entries for comparison with other
//! replicas.
//!
//! Memory use is fixed, and only entries that this replica has applied are kept. The Raft group
//! keeps the log hashes, and `leader::checkpoint` chooses the index to compare.

use std::collections::VecDeque;

use domain::cell::checkpoint::Digest;
use domain::ids::LogIndex;

/// Number of hashes kept. A checkpoint is due every 10,000 entries, so its index is always covered.
/// At a cell's peak rate of 20,000 entries/s the buffer spans 0.8 s, while collecting hashes and
/// committing the checkpoint takes a few round trips. At 24 bytes each, this is 384 KiB per cell.
const MARKS_MAX: usize = 16_384;

/// The state machine hash after each of the most recent entries, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Marks {
    last: VecDeque<(LogIndex, Digest)>,
}

impl Marks {
    /// Records the hash after the entry at `index`, which must be greater than all recorded
    /// indexes.
    pub(crate) fn push(&mut self, index: LogIndex, chain: Digest) {
        if self.last.len() == MARKS_MAX {
            self.last.pop_front();
        }
        self.last.push_back((index, chain));
    }

    /// Returns the hash after the entry at `index`, if that entry was a command and is still in the
    /// buffer.
    pub(crate) fn at(&self, index: LogIndex) -> Option<Digest> {
        let found = self.last.binary_search_by_key(&index, |(at, _)| *at).ok()?;
        self.last.get(found).map(|(_, chain)| *chain)
    }

    /// Clears the buffer and starts from the hash of a restored state.
    pub(crate) fn restart(&mut self, index: LogIndex, chain: Digest) {
        self.last.clear();
        self.push(index, chain);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_most_recent_hashes_are_kept() {
        let mut marks = Marks::default();
        let chain = |n: u64| Digest([n as u8; 16]);
        // Every third index is a command.
        let indexes = (0..MARKS_MAX as u64 + 2).map(|n| n * 3);
        for index in indexes {
            marks.push(LogIndex(index), chain(index));
        }
        assert_eq!(marks.at(LogIndex(3)), None, "forgotten");
        assert_eq!(marks.at(LogIndex(6)), Some(chain(6)));
        assert_eq!(marks.at(LogIndex(7)), None, "not a command");
        assert_eq!(marks.last.len(), MARKS_MAX);
        marks.restart(LogIndex(5), chain(1));
        assert_eq!(marks.at(LogIndex(6)), None);
        assert_eq!(marks.at(LogIndex(5)), Some(chain(1)));
    }
}
