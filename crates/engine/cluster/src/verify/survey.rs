//! The first pass over a log: checks its hash chain and finds the truncations, the commit index and
//! the skip markers.
//!
//! The chain is recomputed over every record, including those that were later truncated. Memory use
//! grows with the number of truncations, not of entries. The `verifier` module interprets the
//! entries.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use prost::Message;
use proto_internal::raft::v1::{EntryBody, LogId, entry_body};
use storage::{ChainHash, FoundAt, LogRecord, ScannedRecord};

use super::{RuleViolation, rules};

/// Number of recent values of the log's running hash that are kept, so that it can be rewound at a
/// truncation. Only uncommitted entries are truncated, and a leader has at most a few thousand of
/// those. At 24 bytes each, they take 1.5 MiB per group.
const CHAINS_MAX: usize = 65_536;
/// The first byte of an encoded entry body that is a skip marker (an operator's instruction to skip
/// an earlier entry).
const TAG_SKIP: u8 = 0x1a;

/// What the first pass over the log found for one Raft group: its truncations, commit index and
/// entries to skip.
#[derive(Default)]
pub(crate) struct LogSurvey {
    /// True if the log was compacted, so that it cannot be replayed from the beginning.
    pub(crate) is_compacted: bool,
    /// The highest index that is known to be committed.
    pub(crate) committed: Option<u64>,
    /// Index of the last entry.
    pub(crate) last: Option<u64>,
    /// Skip markers: maps the index of each marker to the index of the entry that it skips.
    skip_markers: BTreeMap<u64, u64>,
    /// For each truncation, its position among this group's log records and the last index that it
    /// kept.
    truncations: Vec<(u64, Option<u64>)>,
    /// Number of this group's log records read so far.
    records_read: u64,
    has_records: bool,
    tail: ChainHash,
    chains: VecDeque<(u64, ChainHash)>,
    /// The log's running hash at the index of the group's snapshot, if the log covers it.
    pub(crate) at_snapshot: Option<ChainHash>,
    /// The log's running hash at the last committed entry.
    pub(crate) at_committed: Option<ChainHash>,
    pub(crate) violation: Option<RuleViolation>,
}

impl LogSurvey {
    /// Processes the group's next log record. `snapshot` is the index of the group's snapshot.
    pub(crate) fn process(
        &mut self,
        found: ScannedRecord,
        snapshot: Option<u64>,
        location: &dyn Fn() -> FoundAt,
    ) {
        self.records_read += 1;
        match found {
            ScannedRecord::Entry { record, chain } => {
                self.entry(&record, chain, location);
                if Some(record.index) == snapshot {
                    self.at_snapshot = Some(self.tail);
                }
            }
            ScannedRecord::Truncated { keep } => self.truncate(keep),
            ScannedRecord::Purged { upto, chain } => {
                if Some(upto.index) == snapshot {
                    self.at_snapshot.get_or_insert(chain);
                }
                // The replica installed a snapshot from the leader, and the log restarts after it.
                if self.last.is_none_or(|last| last < upto.index) {
                    self.is_compacted = true;
                    self.restart_at(upto.index, chain);
                }
            }
            ScannedRecord::Committed(mark) => self.record_commit(&mark),
            ScannedRecord::Summary { last, committed, .. } => {
                if !self.has_records {
                    self.is_compacted = last.is_some();
                    if let Some((id, chain)) = last {
                        self.restart_at(id.index, chain);
                    }
                    if let Some(mark) = committed {
                        self.record_commit(&mark);
                    }
                }
            }
        }
        self.has_records = true;
    }

    fn restart_at(&mut self, index: u64, chain: ChainHash) {
        self.last = Some(index);
        self.tail = chain;
        self.chains.clear();
        self.chains.push_back((index, chain));
    }

    fn record_commit(&mut self, mark: &[u8]) {
        if let Ok(id) = LogId::decode(mark) {
            self.committed = self.committed.max(Some(id.index));
        }
    }

    fn entry(&mut self, record: &LogRecord, written: ChainHash, location: &dyn Fn() -> FoundAt) {
        let index = record.index;
        let chain = self.tail.next(record.term, index, &record.payload);
        let follows = self.last.is_none_or(|last| last + 1 == index);
        if self.violation.is_none() && (chain != written || !follows) {
            let (rule, detail) = if follows {
                (
                    rules::LOG_CHAIN,
                    format!(
                        "the stored chain hash is {written}, but the content hashes to {chain}"
                    ),
                )
            } else {
                (rules::NO_GAP, format!("the previous entry has index {}", self.last.unwrap_or(0)))
            };
            let at = location();
            self.violation = Some(RuleViolation {
                location: Some(format!("file {}, byte {}", at.file.display(), at.offset)),
                ..RuleViolation::new(index, rule, detail)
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
        if let Some(entry) = parse_skip_marker(&record.payload) {
            self.skip_markers.insert(index, entry);
        }
    }

    fn truncate(&mut self, kept: Option<(u64, ChainHash)>) {
        let keep = kept.map(|(index, _)| index);
        self.truncations.push((self.records_read, keep));
        self.skip_markers.retain(|index, _| Some(*index) <= keep);
        while self.chains.back().is_some_and(|(index, _)| Some(*index) > keep) {
            self.chains.pop_back();
        }
        // The kept index may precede everything read so far, because a log that was copied into a
        // newer segment is first truncated to its start.
        if let Some(kept) = kept.filter(|_| self.chains.is_empty()) {
            self.chains.push_back(kept);
        }
        self.tail = kept.map_or(ChainHash::default(), |(_, chain)| chain);
        self.last = keep;
    }

    /// Finishes the first pass and returns a filter that selects the committed entries.
    pub(crate) fn finish(&mut self) -> CommittedFilter {
        let committed = self.committed.min(self.last);
        let found = self.chains.iter().rev().find(|(index, _)| Some(*index) == committed);
        self.at_committed = found.map(|(_, chain)| *chain);
        let skip_markers =
            self.skip_markers.iter().filter(|(marker_index, _)| Some(**marker_index) <= committed);
        let skips: BTreeSet<u64> = skip_markers.map(|(_, entry)| *entry).collect();
        // Working backward, compute the lowest index that any later truncation keeps.
        let mut least = None;
        let mut truncations: Vec<(u64, Option<u64>)> = Vec::with_capacity(self.truncations.len());
        for (at, keep) in self.truncations.iter().rev() {
            let lowest = least.map_or(*keep, |least: Option<u64>| least.min(*keep));
            least = Some(lowest);
            truncations.push((*at, lowest));
        }
        truncations.reverse();
        CommittedFilter { committed, last: self.last, skips, truncations, records_read: 0 }
    }
}

/// Selects, during the second pass, the entries that are committed and were never truncated.
#[derive(Default)]
pub(crate) struct CommittedFilter {
    pub(crate) committed: Option<u64>,
    pub(crate) last: Option<u64>,
    pub(crate) skips: BTreeSet<u64>,
    /// For each truncation, its position among the log records and the lowest index that it or any
    /// later one keeps.
    truncations: Vec<(u64, Option<u64>)>,
    records_read: u64,
}

impl CommittedFilter {
    /// Advances past the next log record and returns true if it is a committed entry that was never
    /// truncated. Call this for every record, with `None` for those that are not entries.
    pub(crate) fn accept_next(&mut self, index: Option<u64>) -> bool {
        self.records_read += 1;
        let Some(index) = index else { return false };
        let next = self.truncations.partition_point(|(at, _)| *at <= self.records_read);
        let truncate = self.truncations.get(next).is_some_and(|(_, keep)| Some(index) > *keep);
        !truncate && Some(index) <= self.committed
    }
}

/// Returns the index of the entry to skip if `body` is a skip marker.
pub(super) fn parse_skip_marker(body: &Bytes) -> Option<u64> {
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
    struct LogBuilder {
        found: Vec<ScannedRecord>,
        chains: Vec<ChainHash>,
    }

    impl LogBuilder {
        fn entry(&mut self, term: u64, payload: &'static [u8]) {
            let index = self.chains.len() as u64 + 1;
            let before = self.chains.last().copied().unwrap_or_default();
            let chain = before.next(term, index, payload);
            self.chains.push(chain);
            let record =
                LogRecord { term, leader_node: 1, index, payload: Bytes::from_static(payload) };
            self.found.push(ScannedRecord::Entry { record, chain });
        }

        fn truncate(&mut self, keep: u64) {
            self.chains.truncate(keep as usize);
            let chain = self.chains.last().map(|chain| (keep, *chain));
            self.found.push(ScannedRecord::Truncated { keep: chain });
        }

        fn committed(&mut self, index: u64) {
            let mark = LogId { term: 1, leader_node: 1, index };
            self.found.push(ScannedRecord::Committed(mark.encode_to_vec().into()));
        }

        fn surveyed(&self) -> LogSurvey {
            let mut survey = LogSurvey::default();
            let location = || FoundAt { file: "segment".into(), offset: 8 };
            for found in &self.found {
                survey.process(found.clone(), None, &location);
            }
            survey
        }

        /// Returns the payloads of the committed entries that were not truncated.
        fn committed_payloads(&self) -> Vec<Bytes> {
            let mut standing = self.surveyed().finish();
            let stand = self.found.iter().filter_map(|found| match found {
                ScannedRecord::Entry { record, .. } => {
                    standing.accept_next(Some(record.index)).then(|| record.payload.clone())
                }
                _ => {
                    standing.accept_next(None);
                    None
                }
            });
            stand.collect()
        }
    }

    #[test]
    fn truncated_and_uncommitted_entries_are_filtered_out() {
        let mut builder = LogBuilder::default();
        builder.entry(1, b"one");
        builder.entry(1, b"lost");
        builder.entry(1, b"lost too");
        builder.truncate(1);
        builder.entry(2, b"two");
        builder.committed(2);
        builder.entry(2, b"not yet");
        assert_eq!(builder.surveyed().violation, None);
        assert_eq!(builder.committed_payloads(), [&b"one"[..], b"two"]);
    }

    #[test]
    fn log_copied_into_a_newer_segment_is_read_without_the_older_segments() {
        let mut builder = LogBuilder::default();
        for _ in 0..3 {
            builder.entry(1, b"carried");
        }
        let last = builder.chains[2];
        let id = storage::EntryId { term: 1, leader_node: 1, index: 3 };
        let again = builder.found.split_off(1);
        builder.chains.truncate(3);
        builder.found = vec![
            ScannedRecord::Summary { last: Some((id, last)), purged: Some(1), committed: None },
            ScannedRecord::Truncated { keep: Some((1, builder.chains[0])) },
        ];
        builder.found.extend(again);
        builder.committed(3);
        assert_eq!(builder.surveyed().violation, None);
        assert_eq!(builder.committed_payloads(), [&b"carried"[..], b"carried"]);
    }

    #[test]
    fn only_the_first_chain_mismatch_is_reported() {
        let mut builder = LogBuilder::default();
        for _ in 0..4 {
            builder.entry(1, b"as it was");
        }
        if let ScannedRecord::Entry { record, .. } = &mut builder.found[1] {
            record.payload = Bytes::from_static(b"as it is");
        }
        let violation =
            builder.surveyed().violation.expect("the altered record should be detected");
        assert_eq!((violation.index, violation.rule.as_str()), (2, rules::LOG_CHAIN));
        assert_eq!(violation.location.as_deref(), Some("file segment, byte 8"));
    }

    #[test]
    fn skip_marker_takes_effect_only_once_committed() {
        // An encoded `EntryBody` with a skip marker for entry 1.
        const SKIP_MARKER: &[u8] = &[0x1a, 2, 8, 1];
        let mut builder = LogBuilder::default();
        builder.entry(1, b"poison");
        builder.entry(1, SKIP_MARKER);
        builder.committed(1);
        assert!(builder.surveyed().finish().skips.is_empty());
        builder.committed(2);
        assert_eq!(builder.surveyed().finish().skips, BTreeSet::from([1]));
        builder.truncate(1);
        assert!(builder.surveyed().finish().skips.is_empty());
    }
}
