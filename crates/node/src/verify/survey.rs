//! The first pass over a log: checks its hash chain and finds the truncations, the commit index and
//! the skip markers.
//!
//! The chain is recomputed over every record, including those that were later truncated. Memory use
//! grows with the number of truncations, not of entries. The `verifier` module interprets the
//! entries.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use pb::raft::v1::{EntryBody, LogId, entry_body};
use prost::Message;
use store::{Chain, Found, FoundAt, Record};

use super::{Breach, rules};

/// Number of recent chain hashes kept for handling a truncation. Only uncommitted entries are
/// truncated, and a leader has at most a few thousand of those. At 24 bytes each, they take 1.5 MiB
/// per group.
const CHAINS_MAX: usize = 65_536;
/// The first byte of an encoded entry body that is a skip marker.
const TAG_SKIP: u8 = 0x1a;

/// Results of the first pass for one Raft group.
#[derive(Default)]
pub(crate) struct Survey {
    /// True if the log was compacted, so that it cannot be replayed from the beginning.
    pub(crate) is_cut_short: bool,
    /// The highest index that is known to be committed.
    pub(crate) committed: Option<u64>,
    /// Index of the last entry.
    pub(crate) last: Option<u64>,
    /// Skip markers: maps the index of each marker to the index of the entry that it skips.
    words: BTreeMap<u64, u64>,
    /// For each truncation, its position among this group's log records and the last index that it
    /// kept.
    cuts: Vec<(u64, Option<u64>)>,
    /// Number of this group's log records read so far.
    read: u64,
    known: bool,
    tail: Chain,
    chains: VecDeque<(u64, Chain)>,
    /// The chain hash at the index of the group's snapshot, if the log covers it.
    pub(crate) at_snapshot: Option<Chain>,
    /// The chain hash at the last committed entry.
    pub(crate) at_committed: Option<Chain>,
    pub(crate) breach: Option<Breach>,
}

impl Survey {
    /// Processes the group's next log record. `snapshot` is the index of the group's snapshot.
    pub(crate) fn take(
        &mut self,
        found: Found,
        snapshot: Option<u64>,
        place: &dyn Fn() -> FoundAt,
    ) {
        self.read += 1;
        match found {
            Found::Entry { record, chain } => {
                self.entry(&record, chain, place);
                if Some(record.index) == snapshot {
                    self.at_snapshot = Some(self.tail);
                }
            }
            Found::Truncated { keep } => self.cut(keep),
            Found::Purged { upto, chain } => {
                if Some(upto.index) == snapshot {
                    self.at_snapshot.get_or_insert(chain);
                }
                // The replica installed a snapshot from the leader, and the log restarts after it.
                if self.last.is_none_or(|last| last < upto.index) {
                    self.is_cut_short = true;
                    self.begin_at(upto.index, chain);
                }
            }
            Found::Committed(mark) => self.note_committed(&mark),
            Found::Restated {
                last, committed, ..
            } => {
                if !self.known {
                    self.is_cut_short = last.is_some();
                    if let Some((id, chain)) = last {
                        self.begin_at(id.index, chain);
                    }
                    if let Some(mark) = committed {
                        self.note_committed(&mark);
                    }
                }
            }
        }
        self.known = true;
    }

    fn begin_at(&mut self, index: u64, chain: Chain) {
        self.last = Some(index);
        self.tail = chain;
        self.chains.clear();
        self.chains.push_back((index, chain));
    }

    fn note_committed(&mut self, mark: &[u8]) {
        if let Ok(id) = LogId::decode(mark) {
            self.committed = self.committed.max(Some(id.index));
        }
    }

    fn entry(&mut self, record: &Record, written: Chain, place: &dyn Fn() -> FoundAt) {
        let index = record.index;
        let chain = self.tail.next(record.term, index, &record.payload);
        let follows = self.last.is_none_or(|last| last + 1 == index);
        if self.breach.is_none() && (chain != written || !follows) {
            let (rule, seen) = match follows {
                true => (
                    rules::LOG_CHAIN,
                    format!("the stored chain hash is {written}, but the content hashes to {chain}"),
                ),
                false => (
                    rules::NO_GAP,
                    format!("the previous entry has index {}", self.last.unwrap_or(0)),
                ),
            };
            let at = place();
            self.breach = Some(Breach {
                place: Some(format!("file {}, byte {}", at.file.display(), at.offset)),
                ..Breach::new(index, rule, seen)
            });
        }
        // Continue from the stored hash, so that an altered record is reported only once. Later
        // records were chained to its original content.
        self.tail = written;
        self.last = Some(index);
        if self.chains.len() == CHAINS_MAX {
            self.chains.pop_front();
        }
        self.chains.push_back((index, written));
        if let Some(entry) = skip_word(&record.payload) {
            self.words.insert(index, entry);
        }
    }

    fn cut(&mut self, kept: Option<(u64, Chain)>) {
        let keep = kept.map(|(index, _)| index);
        self.cuts.push((self.read, keep));
        self.words.retain(|index, _| Some(*index) <= keep);
        while self
            .chains
            .back()
            .is_some_and(|(index, _)| Some(*index) > keep)
        {
            self.chains.pop_back();
        }
        // The kept index may precede everything read so far, because a log that was copied into a
        // newer segment is first truncated to its start.
        if let Some(kept) = kept.filter(|_| self.chains.is_empty()) {
            self.chains.push_back(kept);
        }
        self.tail = kept.map_or(Chain::default(), |(_, chain)| chain);
        self.last = keep;
    }

    /// Finishes the first pass and returns a filter that selects the committed entries.
    pub(crate) fn finish(&mut self) -> Standing {
        let committed = self.committed.min(self.last);
        let found = self
            .chains
            .iter()
            .rev()
            .find(|(index, _)| Some(*index) == committed);
        self.at_committed = found.map(|(_, chain)| *chain);
        let words = self
            .words
            .iter()
            .filter(|(word, _)| Some(**word) <= committed);
        let skips: BTreeSet<u64> = words.map(|(_, entry)| *entry).collect();
        // Working backward, compute the lowest index that any later truncation keeps.
        let mut least = None;
        let mut cuts: Vec<(u64, Option<u64>)> = Vec::with_capacity(self.cuts.len());
        for (at, keep) in self.cuts.iter().rev() {
            let lowest = least.map_or(*keep, |least: Option<u64>| least.min(*keep));
            least = Some(lowest);
            cuts.push((*at, lowest));
        }
        cuts.reverse();
        Standing {
            committed,
            last: self.last,
            skips,
            cuts,
            read: 0,
        }
    }
}

/// Selects, during the second pass, the entries that are committed and were never truncated.
#[derive(Default)]
pub(crate) struct Standing {
    pub(crate) committed: Option<u64>,
    pub(crate) last: Option<u64>,
    pub(crate) skips: BTreeSet<u64>,
    /// For each truncation, its position among the log records and the lowest index that it or any
    /// later one keeps.
    cuts: Vec<(u64, Option<u64>)>,
    read: u64,
}

impl Standing {
    /// Advances past the next log record and returns true if it is a committed entry that was never
    /// truncated. Call this for every record, with `None` for those that are not entries.
    pub(crate) fn stands(&mut self, index: Option<u64>) -> bool {
        self.read += 1;
        let Some(index) = index else { return false };
        let next = self.cuts.partition_point(|(at, _)| *at <= self.read);
        let cut = self
            .cuts
            .get(next)
            .is_some_and(|(_, keep)| Some(index) > *keep);
        !cut && Some(index) <= self.committed
    }
}

/// Returns the index of the entry to skip if `body` is a skip marker.
pub(super) fn skip_word(body: &Bytes) -> Option<u64> {
    if body.first() != Some(&TAG_SKIP) {
        return None;
    }
    match EntryBody::decode(body.clone()).ok()?.kind? {
        entry_body::Kind::Skip(skip) => Some(skip.index),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds a sequence of log records as a segment would contain them.
    #[derive(Default)]
    struct Made {
        found: Vec<Found>,
        chains: Vec<Chain>,
    }

    impl Made {
        fn entry(&mut self, term: u64, payload: &'static [u8]) {
            let index = self.chains.len() as u64 + 1;
            let before = self.chains.last().copied().unwrap_or_default();
            let chain = before.next(term, index, payload);
            self.chains.push(chain);
            let record = Record {
                term,
                leader_node: 1,
                index,
                payload: Bytes::from_static(payload),
            };
            self.found.push(Found::Entry { record, chain });
        }

        fn cut(&mut self, keep: u64) {
            self.chains.truncate(keep as usize);
            let chain = self.chains.last().map(|chain| (keep, *chain));
            self.found.push(Found::Truncated { keep: chain });
        }

        fn committed(&mut self, index: u64) {
            let mark = LogId {
                term: 1,
                leader_node: 1,
                index,
            };
            self.found
                .push(Found::Committed(mark.encode_to_vec().into()));
        }

        fn surveyed(&self) -> Survey {
            let mut survey = Survey::default();
            let place = || FoundAt {
                file: "segment".into(),
                offset: 8,
            };
            for found in &self.found {
                survey.take(found.clone(), None, &place);
            }
            survey
        }

        /// Returns the payloads of the committed entries that were not truncated.
        fn standing(&self) -> Vec<Bytes> {
            let mut standing = self.surveyed().finish();
            let stand = self.found.iter().filter_map(|found| match found {
                Found::Entry { record, .. } => standing
                    .stands(Some(record.index))
                    .then(|| record.payload.clone()),
                _ => {
                    standing.stands(None);
                    None
                }
            });
            stand.collect()
        }
    }

    #[test]
    fn truncated_and_uncommitted_entries_are_filtered_out() {
        let mut made = Made::default();
        made.entry(1, b"one");
        made.entry(1, b"lost");
        made.entry(1, b"lost too");
        made.cut(1);
        made.entry(2, b"two");
        made.committed(2);
        made.entry(2, b"not yet");
        assert_eq!(made.surveyed().breach, None);
        assert_eq!(made.standing(), [&b"one"[..], b"two"]);
    }

    #[test]
    fn log_copied_into_a_newer_segment_is_read_without_the_older_segments() {
        let mut made = Made::default();
        for _ in 0..3 {
            made.entry(1, b"carried");
        }
        let last = made.chains[2];
        let id = store::EntryId {
            term: 1,
            leader_node: 1,
            index: 3,
        };
        let again = made.found.split_off(1);
        made.chains.truncate(3);
        made.found = vec![
            Found::Restated {
                last: Some((id, last)),
                purged: Some(1),
                committed: None,
            },
            Found::Truncated {
                keep: Some((1, made.chains[0])),
            },
        ];
        made.found.extend(again);
        made.committed(3);
        assert_eq!(made.surveyed().breach, None);
        assert_eq!(made.standing(), [&b"carried"[..], b"carried"]);
    }

    #[test]
    fn only_the_first_chain_mismatch_is_reported() {
        let mut made = Made::default();
        for _ in 0..4 {
            made.entry(1, b"as it was");
        }
        if let Found::Entry { record, .. } = &mut made.found[1] {
            record.payload = Bytes::from_static(b"as it is");
        }
        let breach = made.surveyed().breach.expect("the altered record should be detected");
        assert_eq!((breach.index, breach.rule.as_str()), (2, rules::LOG_CHAIN));
        assert_eq!(breach.place.as_deref(), Some("file segment, byte 8"));
    }

    #[test]
    fn skip_marker_takes_effect_only_once_committed() {
        // An encoded `EntryBody` with a skip marker for entry 1.
        const WORD: &[u8] = &[0x1a, 2, 8, 1];
        let mut made = Made::default();
        made.entry(1, b"poison");
        made.entry(1, WORD);
        made.committed(1);
        assert!(made.surveyed().finish().skips.is_empty());
        made.committed(2);
        assert_eq!(made.surveyed().finish().skips, BTreeSet::from([1]));
        made.cut(1);
        assert!(made.surveyed().finish().skips.is_empty());
    }
}
