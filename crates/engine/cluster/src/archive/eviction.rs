//! Decides, on a cell's leader, which sealed (ended and immutable) conversations are archived
//! safely enough to be evicted from the cell's in-memory state.
//!
//! The leader polls the voters for the digest of their archived copy and compares it with its own
//! state, so a faulty archive on the leader does not block eviction. The leader's copy is read back
//! from disk like any other. Each peer has one second to respond. The candidate range stays fixed
//! until it has been evicted.
//!
//! The quorum rules are in `quorum` and the request handlers are in `peer_rpc`. `cell::actors`
//! proposes the eviction.

use std::sync::Arc;
use std::time::Duration;

use acd::archive::{ArchiveRecord, ArchivedUpto};
use acd::conversation::Conversation;
use acd::state::checkpoint::Digest;
use cell::actors::{CellReplica, EvictableRange};
use futures::future::join_all;
use ports::Group;
use proto_internal::raft::v1::{ArchiveDigestRequest, ArchiveDigestResponse};
use storage::archive::{ArchiveError, ChainError, Hash16, SealPosition};
use types::ids::{CellId, LogIndex, NodeId};

use super::peer_rpc::PEER_CALL_TIMEOUT;
use super::quorum::{RangeDigest, VoterPoll, VoterReport, chain_hashes};
use super::record::record_hash;
use super::{CellArchive, DAY_MS};

/// Interval at which the leader asks the voters whether they have archived the conversations that
/// are due for eviction from memory.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum number of archived conversations that one log entry evicts from the cell's in-memory
/// state. Evicting this many takes milliseconds.
const EVICTION_BATCH_MAX: usize = 2_048;

/// Background task that asks the voters what they have archived, and publishes the range of
/// conversations that is safe to evict from memory.
pub(crate) struct EvictionPoller {
    archive: CellArchive,
    group: raft::GroupHandle<CellReplica>,
    candidate: Option<EvictionCandidate>,
    /// Number of polling rounds so far for the range of conversations that is next to be evicted.
    rounds: u32,
}

/// A range of ended conversations that is due for eviction from memory, as recorded in the leader's
/// state.
#[derive(Debug, Clone, PartialEq, Eq)]
struct EvictionCandidate {
    after: LogIndex,
    upto: LogIndex,
    hashes: Arc<[Hash16]>,
    /// Digest and count of `hashes`.
    range_digest: RangeDigest,
    /// The day on which the last of the conversations ended, in days since 1970-01-01.
    ended_day: u32,
}

impl EvictionCandidate {
    fn new(after: LogIndex, upto: LogIndex, hashes: Vec<Hash16>, ended_day: u32) -> Self {
        let range_digest = RangeDigest::from_hashes(&hashes);
        Self { after, upto, range_digest, hashes: hashes.into(), ended_day }
    }
}

impl EvictionPoller {
    pub(crate) fn new(archive: CellArchive, group: raft::GroupHandle<CellReplica>) -> Self {
        Self { archive, group, candidate: None, rounds: 0 }
    }

    /// Polls the voters periodically until the node stops.
    pub(crate) async fn run(mut self) {
        let stop = self.archive.shared.node_archive.stop.clone();
        // Clear any result left by a previous run of this task that panicked.
        self.archive.shared.safe.send_replace(None);
        let clock = self.archive.shared.node_archive.env.timer_clock.clone();
        while stop.run_until_cancelled(clock.wait_for_poll(POLL_INTERVAL)).await.is_some()
            && stop.run_until_cancelled(self.round()).await.is_some()
        {}
    }

    /// Runs one polling round. It always replaces the published result, because an older result may
    /// refer to a different state.
    async fn round(&mut self) {
        let leadership = *self.group.leadership().borrow();
        let safe = if leadership.is_self && !self.archive.is_halted() {
            self.find_evictable(leadership.term).await
        } else {
            self.candidate = None;
            None
        };
        self.archive.shared.safe.send_replace(safe);
    }

    /// Polls the voters and returns the range of conversations that can be evicted from memory, if
    /// a quorum has archived it.
    async fn find_evictable(&mut self, term: u64) -> Option<EvictableRange> {
        let candidate = self.next_candidate().await;
        let has_expired = self.archive.has_expired_ranges();
        if candidate.hashes.is_empty() && !has_expired {
            return None;
        }
        let poll = self.poll_voters(&candidate).await;
        self.rounds = self.rounds.saturating_add(1);
        let day = poll.day()?;
        let node_archive = &self.archive.shared.node_archive;
        let retention_days =
            if has_expired { node_archive.confirmed_retention_days().await } else { None };
        let keep_from_day = retention_days.map_or(0, |days| day.saturating_sub(days));
        let record = self.archive.archive_record();
        if record.upto != candidate.after {
            return None;
        }
        let next = if candidate.hashes.is_empty() {
            expiry_command(&record, candidate.upto, keep_from_day)?
        } else if poll.allows_eviction(candidate.range_digest, self.rounds) {
            eviction_command(&record, &candidate, day, keep_from_day)
        } else {
            return None;
        };
        Some(EvictableRange { term, after: candidate.after, next })
    }

    /// Returns the range of conversations to evict next. That is the current candidate if it has
    /// not been evicted yet, and otherwise a new one built from the conversations sealed (made
    /// immutable) so far.
    async fn next_candidate(&mut self) -> EvictionCandidate {
        let after = self.archive.evicted_upto();
        if let Some(candidate) = &self.candidate
            && candidate.after == after
        {
            return candidate.clone();
        }
        let (after, upto, sealed) = self.archive.shared.view.with(|cell, applied| {
            let after = cell.state().meta().archive.upto;
            let sealed = cell.state().sealed_between(after, applied, EVICTION_BATCH_MAX + 1);
            (after, applied, sealed)
        });
        let upto = match sealed.last() {
            // Conversations sealed by the same log entry are evicted together.
            Some((last, _)) if sealed.len() > EVICTION_BATCH_MAX => LogIndex(last.0 - 1),
            Some((last, _)) => *last,
            None => upto,
        };
        let sealed = sealed.into_iter().filter(|(index, _)| *index <= upto);
        let sealed: Vec<_> = sealed.map(|(_, conversation)| conversation).collect();
        let ended_ms = sealed.iter().map(|conversation| conversation.last_wall_ms()).max();
        let ended_day = u32::try_from(ended_ms.unwrap_or_default() / DAY_MS).unwrap_or(u32::MAX);
        let hashes = self.archive.compute_hashes(sealed).await;
        let candidate = EvictionCandidate::new(after, upto, hashes, ended_day);
        self.candidate = (!candidate.hashes.is_empty()).then(|| candidate.clone());
        self.rounds = 0;
        candidate
    }

    async fn poll_voters(&self, candidate: &EvictionCandidate) -> VoterPoll {
        let mut sets = Vec::new();
        for voters in self.group.status().voter_sets {
            let reports = voters.iter().map(|voter| self.voter_report(*voter, candidate));
            sets.push(join_all(reports).await);
        }
        VoterPoll { sets }
    }

    /// Fetches one voter's report on whether it has archived the candidate's conversations. The
    /// local node is checked in the same way as the peers.
    async fn voter_report(&self, voter: u64, candidate: &EvictionCandidate) -> VoterReport {
        let node_archive = &self.archive.shared.node_archive;
        let expected = candidate.range_digest;
        let (after, upto) = (candidate.after.0, candidate.upto.0);
        let (range_digest, day) = if voter == node_archive.node {
            let range_digest = self.archive.read_range_digest(after, upto);
            (range_digest.await, Some(node_archive.today()))
        } else {
            let request = ArchiveDigestRequest {
                after,
                upto,
                count: expected.count,
                digest: expected.digest.to_vec().into(),
            };
            parse_report(self.archive.call_peer(voter, request, PEER_CALL_TIMEOUT).await)
        };
        if voter == node_archive.node
            && range_digest.is_some_and(|range_digest| range_digest != expected)
        {
            self.archive.request_rewrite();
        }
        VoterReport { site: self.archive.site_of(voter), range_digest, day }
    }
}

fn parse_report(answer: Option<ArchiveDigestResponse>) -> (Option<RangeDigest>, Option<u32>) {
    let Some(holds) = answer else {
        return (None, None);
    };
    let digest = holds.digest.as_ref().try_into().ok();
    let held =
        digest.filter(|_| holds.written).map(|digest| RangeDigest { digest, count: holds.count });
    (held, Some(holds.day))
}

/// Builds the command that evicts archived conversations from memory. The cell records evictions as
/// one range per day. That is the day on which the conversations ended, so that an outage does not
/// extend their retention, but at most `day`. If it is earlier than the day of the last range, the
/// last range is extended.
fn eviction_command(
    record: &ArchiveRecord,
    candidate: &EvictionCandidate,
    day: u32,
    keep_from_day: u32,
) -> ArchivedUpto {
    let day = day.min(candidate.ended_day);
    let day = record.ranges.last().map_or(day, |last| last.day.max(day));
    let start = record.digest_before(day).0;
    ArchivedUpto {
        upto: candidate.upto,
        count: candidate.range_digest.count,
        day,
        digest: Digest(chain_hashes(start, &candidate.hashes)),
        keep_from_day,
        rewrites: record.rewrites,
    }
}

/// Builds an eviction command that evicts no conversations, so that archived days past their
/// retention expire even when there is nothing to evict. It extends the cell's last archived range
/// by zero conversations.
fn expiry_command(
    record: &ArchiveRecord,
    upto: LogIndex,
    keep_from_day: u32,
) -> Option<ArchivedUpto> {
    let (first, last) = (record.ranges.first()?, record.ranges.last()?);
    (first.day < keep_from_day && record.upto < upto).then_some(ArchivedUpto {
        upto,
        count: 0,
        day: last.day,
        digest: last.digest,
        keep_from_day,
        rewrites: record.rewrites,
    })
}

impl CellArchive {
    /// Returns the cell state's record of the ranges of conversations that have been evicted to the
    /// archive.
    pub fn archive_record(&self) -> ArchiveRecord {
        let view = &self.shared.view;
        view.with(|cell, _| cell.state().meta().archive.clone())
    }

    /// Returns the log index up to which sealed (ended and immutable) conversations have been
    /// evicted from the cell's in-memory state.
    pub(super) fn evicted_upto(&self) -> LogIndex {
        let view = &self.shared.view;
        view.with(|cell, _| cell.state().meta().archive.upto)
    }

    /// Returns true if the cell state lists archived days that are past retention according to the
    /// local clock.
    fn has_expired_ranges(&self) -> bool {
        let oldest = self.archive_record().ranges.first().map(|range| range.day);
        oldest.is_some_and(|day| day < self.shared.node_archive.oldest_retained_day())
    }

    /// Computes the hash that each conversation has as an archive record.
    pub(super) async fn compute_hashes(&self, sealed: Vec<Arc<Conversation>>) -> Vec<Hash16> {
        let compute = &self.shared.node_archive.env.compute;
        let hash = move || sealed.iter().map(|conversation| record_hash(conversation)).collect();
        compute.run(hash).await
    }

    /// Reads the conversations sealed in the log span `(after, upto]`, which are not yet evicted
    /// from memory, back from the local archive and returns their digest. Returns `None` if they
    /// are not all written or cannot be read.
    pub(super) async fn read_range_digest(&self, after: u64, upto: u64) -> Option<RangeDigest> {
        let written = self.shared.verified.lock().written();
        if after < written.after || written.upto < upto {
            return None;
        }
        let cell = self.shared.cell.0;
        match self.shared.node_archive.store.chain(cell, after, upto, [0; 16]).await {
            Ok(chained) => Some(RangeDigest { digest: chained.digest, count: chained.count }),
            Err(error) => {
                tracing::warn!(cell = CellId(cell).name(), after, upto, %error, "failed to read back an archive range");
                // Only missing records need a rewrite. It would not help with a busy store or a
                // failing disk.
                if matches!(error, ChainError::Missing { .. }) {
                    self.request_rewrite();
                }
                None
            }
        }
    }

    /// Discards all local records from position `from` to position `to`, inclusive.
    pub async fn discard(&self, from: SealPosition, to: SealPosition) -> Result<(), ArchiveError> {
        let store = &self.shared.node_archive.store;
        store.discard(self.shared.cell.0, from, to).await
    }

    fn site_of(&self, node: u64) -> String {
        let control = self.shared.node_archive.control.latest();
        let known = control.nodes.get(&NodeId(node));
        known.map(|node| node.site.to_string()).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use acd::archive::ArchivedRange;

    use super::*;

    fn record(days: &[u32]) -> ArchiveRecord {
        let range = |(at, day): (usize, &u32)| ArchivedRange {
            after: LogIndex(at as u64 * 10),
            upto: LogIndex(at as u64 * 10 + 10),
            day: *day,
            count: 1,
            digest: Digest([at as u8 + 1; 16]),
            rewrite: 0,
        };
        ArchiveRecord {
            upto: LogIndex(days.len() as u64 * 10),
            ranges: days.iter().enumerate().map(range).collect(),
            ..ArchiveRecord::default()
        }
    }

    fn candidate() -> EvictionCandidate {
        EvictionCandidate::new(LogIndex(20), LogIndex(30), vec![[7; 16], [8; 16]], 102)
    }

    #[test]
    fn digest_continues_within_a_day_and_restarts_on_a_new_day() {
        let record = record(&[100, 101]);
        let same = eviction_command(&record, &candidate(), 101, 11);
        assert_eq!(same.digest.0, chain_hashes([2; 16], &candidate().hashes));
        let next = eviction_command(&record, &candidate(), 102, 12);
        assert_eq!((next.day, next.keep_from_day), (102, 12));
        assert_eq!(next.digest.0, candidate().range_digest.digest);
    }

    #[test]
    fn earlier_day_extends_the_last_range() {
        let record = record(&[100, 101]);
        let next = eviction_command(&record, &candidate(), 0, 0);
        assert_eq!((next.day, next.keep_from_day), (101, 0));
        assert_eq!(next.digest.0, chain_hashes([2; 16], &candidate().hashes));
    }

    #[test]
    fn old_ranges_expire_without_an_eviction() {
        let record = record(&[100, 101]);
        assert_eq!(expiry_command(&record, LogIndex(25), 100), None, "no range has expired");
        assert_eq!(expiry_command(&record, LogIndex(20), 101), None, "the log has not advanced");
        let next =
            expiry_command(&record, LogIndex(25), 101).expect("one range should have expired");
        assert_eq!((next.count, next.day, next.digest.0), (0, 101, [2; 16]));
    }
}
