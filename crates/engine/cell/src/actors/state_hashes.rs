//! Keeps the state machine hashes of the most recently applied entries for comparison with other
//! replicas.
//!
//! Memory use is fixed, and only entries that this replica has applied are kept. The Raft group
//! keeps the log hashes, and `leader::checkpoint` chooses the index to compare.

use std::collections::VecDeque;

use acd::state::checkpoint::Digest;
use types::ids::LogIndex;

/// Number of hashes kept. A checkpoint is due every 10,000 entries, so its index is always covered.
/// At a cell's peak rate of 20,000 entries/s the buffer spans 0.8 s, while collecting hashes and
/// committing the checkpoint takes a few round trips. At 24 bytes each, this is 384 KiB per cell.
pub(crate) const STATE_HASHES_MAX: usize = 16_384;

/// The state machine hash after each of the most recent entries, oldest first.
#[derive(Debug, Default)]
pub(crate) struct StateHashes {
    entries: VecDeque<(LogIndex, Digest)>,
}

impl StateHashes {
    /// Records the hash after the entry at `index`, which must be greater than all recorded
    /// indexes.
    pub(crate) fn push(&mut self, index: LogIndex, chain: Digest) {
        if self.entries.len() == STATE_HASHES_MAX {
            self.entries.pop_front();
        }
        self.entries.push_back((index, chain));
    }

    /// Returns the hash after the entry at `index`, if that entry was a command and is still in the
    /// buffer.
    pub(crate) fn at(&self, index: LogIndex) -> Option<Digest> {
        let found = self.entries.binary_search_by_key(&index, |(at, _)| *at).ok()?;
        self.entries.get(found).map(|(_, chain)| *chain)
    }

    /// Clears the buffer and starts from the hash of a restored state.
    pub(crate) fn reset(&mut self, index: LogIndex, chain: Digest) {
        self.entries.clear();
        self.push(index, chain);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_most_recent_hashes_are_kept() {
        let mut hashes = StateHashes::default();
        let chain = |n: u64| Digest([n as u8; 16]);
        // Every third index is a command.
        let indexes = (0..STATE_HASHES_MAX as u64 + 2).map(|n| n * 3);
        for index in indexes {
            hashes.push(LogIndex(index), chain(index));
        }
        assert_eq!(hashes.at(LogIndex(3)), None, "forgotten");
        assert_eq!(hashes.at(LogIndex(6)), Some(chain(6)));
        assert_eq!(hashes.at(LogIndex(7)), None, "not a command");
        assert_eq!(hashes.entries.len(), STATE_HASHES_MAX);
        hashes.reset(LogIndex(5), chain(1));
        assert_eq!(hashes.at(LogIndex(6)), None);
        assert_eq!(hashes.at(LogIndex(5)), Some(chain(1)));
    }
}
