//! Decides, on a cell's leader, which sealed conversations can be evicted from the cell state.
//!
//! The leader polls the voters for the digest of their archived copy and compares it with its own
//! state, so a faulty archive on the leader does not block eviction. The leader's copy is read back
//! from disk like any other. Each peer has one second to respond. The candidate range stays fixed
//! until it has been evicted.
//!
//! The quorum rules are in `quorum` and the request handlers are in `peer_rpc`. The `actors` crate
//! proposes the eviction.

use std::sync::Arc;
use std::time::Duration;

use conversation::{CellReplica, Safe};
use domain::cell::archive::{ArchiveRecord, ArchivedUpto};
use domain::cell::checkpoint::Digest;
use domain::cell::conversation::Conversation;
use domain::ids::{LogIndex, NodeId};
use futures::future::join_all;
use pb::raft::v1::{ArchiveHoldsRequest, forward_answer, forward_call};
use ports::Group;
use store::archive::{ArchiveError, ChainError, Hash16, Sealing};
use tokio::time::sleep;

use super::CellArchive;
use super::agree::{Held, Word, day_reached, fold, may_leave};
use super::ask::ASK_WAIT;
use super::record::hash_of;

/// Interval at which the leader polls the voters.
const ROUND: Duration = Duration::from_millis(500);
/// Maximum number of conversations that one log entry evicts. Evicting this many takes
/// milliseconds.
const LEAVING_MAX: usize = 2_048;

/// Background task that polls the voters and publishes the range that is safe to evict.
pub(crate) struct Collector {
    archive: CellArchive,
    group: raft::GroupHandle<CellReplica>,
    leaving: Option<Leaving>,
    /// Number of rounds for which the current candidate has been polled.
    rounds: u32,
}

/// A range that is due for eviction, as recorded in the leader's state.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Leaving {
    after: LogIndex,
    upto: LogIndex,
    hashes: Arc<[Hash16]>,
    /// Digest and count of `hashes`.
    held: Held,
}

impl Leaving {
    fn new(after: LogIndex, upto: LogIndex, hashes: Vec<Hash16>) -> Self {
        Self {
            after,
            upto,
            held: Held::of(&hashes),
            hashes: hashes.into(),
        }
    }
}

impl Collector {
    pub(crate) fn new(archive: CellArchive, group: raft::GroupHandle<CellReplica>) -> Self {
        Self {
            archive,
            group,
            leaving: None,
            rounds: 0,
        }
    }

    /// Polls the voters periodically until the node stops.
    pub(crate) async fn run(mut self) {
        let stop = self.archive.shared.of.stop.clone();
        // Clear any result left by a previous run of this task that panicked.
        self.archive.shared.safe.send_replace(None);
        while stop.unless(sleep(ROUND)).await.is_some() && stop.unless(self.round()).await.is_some()
        {
        }
    }

    /// Runs one polling round. It always replaces the published result, because an older result may
    /// refer to a different state.
    async fn round(&mut self) {
        let leadership = *self.group.leadership().borrow();
        let safe = match leadership.is_self && !self.archive.is_halted() {
            true => self.collect(leadership.term).await,
            false => {
                self.leaving = None;
                None
            }
        };
        self.archive.shared.safe.send_replace(safe);
    }

    /// Polls the voters and returns the range that can be evicted, if a quorum has archived it.
    async fn collect(&mut self, term: u64) -> Option<Safe> {
        let leaving = self.next_leaving().await;
        let forgets = self.archive.has_old_ranges();
        if leaving.hashes.is_empty() && !forgets {
            return None;
        }
        let words = self.ask(&leaving).await;
        self.rounds = self.rounds.saturating_add(1);
        let day = day_reached(&words)?;
        let keep_from_day = day.saturating_sub(self.archive.shared.of.options.archive_days);
        let record = self.archive.record();
        if record.upto != leaving.after {
            return None;
        }
        let next = match leaving.hashes.is_empty() {
            true => forgetting(&record, leaving.upto, keep_from_day)?,
            false if may_leave(leaving.held, &words, self.rounds) => {
                leaves(&record, &leaving, (day, keep_from_day))
            }
            false => return None,
        };
        Some(Safe {
            term,
            after: leaving.after,
            next,
        })
    }

    /// Returns the current candidate if it has not been evicted yet. Otherwise, builds a new one
    /// from the conversations sealed so far.
    async fn next_leaving(&mut self) -> Leaving {
        let after = self.archive.left_upto();
        if let Some(leaving) = &self.leaving
            && leaving.after == after
        {
            return leaving.clone();
        }
        let (after, upto, sealed) = self.archive.shared.view.with(|cell, applied| {
            let after = cell.state().meta().archive.upto;
            let sealed = cell.state().sealed_between(after, applied, LEAVING_MAX + 1);
            (after, applied, sealed)
        });
        let upto = match sealed.last() {
            // Conversations sealed by the same log entry are evicted together.
            Some((last, _)) if sealed.len() > LEAVING_MAX => LogIndex(last.0 - 1),
            Some((last, _)) => *last,
            None => upto,
        };
        let sealed = sealed.into_iter().filter(|(index, _)| *index <= upto);
        let sealed: Vec<_> = sealed.map(|(_, conversation)| conversation).collect();
        let leaving = Leaving::new(after, upto, self.archive.hashes(sealed).await);
        self.leaving = (!leaving.hashes.is_empty()).then(|| leaving.clone());
        self.rounds = 0;
        leaving
    }

    async fn ask(&self, leaving: &Leaving) -> Vec<Word> {
        let voters = self.group.status().voters;
        let words = voters.iter().map(|voter| self.word(*voter, leaving));
        join_all(words).await
    }

    /// Fetches one voter's report. The local node is checked in the same way as the peers.
    async fn word(&self, voter: u64, leaving: &Leaving) -> Word {
        let of = &self.archive.shared.of;
        let expected = leaving.held;
        let (after, upto) = (leaving.after.0, leaving.upto.0);
        let (held, day) = match voter == of.node {
            true => {
                let held = self.archive.holds(after, upto);
                (held.await, Some(of.today()))
            }
            false => {
                let request = forward_call::Request::ArchiveHolds(ArchiveHoldsRequest {
                    after,
                    upto,
                    count: expected.count,
                    digest: expected.digest.to_vec().into(),
                });
                read_word(self.archive.ask_peer(voter, request, ASK_WAIT).await)
            }
        };
        if voter == of.node && held.is_some_and(|held| held != expected) {
            self.archive.write_anew();
        }
        Word {
            site: self.archive.site_of(voter),
            held,
            day,
        }
    }
}

fn read_word(answer: Option<forward_answer::Response>) -> (Option<Held>, Option<u32>) {
    let Some(forward_answer::Response::ArchiveHolds(holds)) = answer else {
        return (None, None);
    };
    let digest = holds.digest.as_ref().try_into().ok();
    let held = digest.filter(|_| holds.written).map(|digest| Held {
        digest,
        count: holds.count,
    });
    (held, Some(holds.day))
}

/// Builds the command that evicts a range. If `day` is earlier than the day of the last range, the
/// last range is extended.
fn leaves(
    record: &ArchiveRecord,
    leaving: &Leaving,
    (day, keep_from_day): (u32, u32),
) -> ArchivedUpto {
    let day = record.ranges.last().map_or(day, |last| last.day.max(day));
    let start = record.digest_before(day).0;
    ArchivedUpto {
        upto: leaving.upto,
        count: leaving.held.count,
        day,
        digest: Digest(fold(start, &leaving.hashes)),
        keep_from_day,
    }
}

/// Builds the command that expires old ranges when there is nothing to evict. It extends the last
/// range by zero conversations.
fn forgetting(record: &ArchiveRecord, upto: LogIndex, keep_from_day: u32) -> Option<ArchivedUpto> {
    let (first, last) = (record.ranges.first()?, record.ranges.last()?);
    (first.day < keep_from_day && record.upto < upto).then_some(ArchivedUpto {
        upto,
        count: 0,
        day: last.day,
        digest: last.digest,
        keep_from_day,
    })
}

impl CellArchive {
    /// Returns the cell state's record of the ranges that have been evicted.
    pub(super) fn record(&self) -> ArchiveRecord {
        let view = &self.shared.view;
        view.with(|cell, _| cell.state().meta().archive.clone())
    }

    /// Returns the log index up to which sealed conversations have been evicted from the cell
    /// state.
    pub(super) fn left_upto(&self) -> LogIndex {
        let view = &self.shared.view;
        view.with(|cell, _| cell.state().meta().archive.upto)
    }

    /// Returns true if the cell state lists ranges that are past retention according to the local
    /// clock.
    fn has_old_ranges(&self) -> bool {
        let oldest = self.record().ranges.first().map(|range| range.day);
        oldest.is_some_and(|day| day < self.shared.of.keep_from())
    }

    /// Computes the hash that each conversation has as an archive record.
    pub(super) async fn hashes(&self, sealed: Vec<Arc<Conversation>>) -> Vec<Hash16> {
        let compute = &self.shared.of.env.compute;
        let hash = move || {
            sealed
                .iter()
                .map(|conversation| hash_of(conversation))
                .collect()
        };
        compute.run(hash).await
    }

    /// Reads a range that has not been evicted yet back from the local archive and returns its
    /// digest. Returns `None` if the range is not fully written or cannot be read.
    pub(super) async fn holds(&self, after: u64, upto: u64) -> Option<Held> {
        let written = self.shared.checked.lock().written();
        if after < written.after || written.upto < upto {
            return None;
        }
        let cell = self.shared.cell.0;
        match self.shared.of.store.chain(cell, after, upto, [0; 16]).await {
            Ok(chained) => Some(Held {
                digest: chained.digest,
                count: chained.count,
            }),
            Err(error) => {
                tracing::warn!(cell, after, upto, %error, "failed to read back an archive range");
                // Only missing records need a rewrite. It would not help with a busy store or a
                // failing disk.
                if matches!(error, ChainError::Missing { .. }) {
                    self.write_anew();
                }
                None
            }
        }
    }

    /// Discards all local records from position `from` to position `to`, inclusive.
    pub(super) async fn discard(&self, from: Sealing, to: Sealing) -> Result<(), ArchiveError> {
        let store = &self.shared.of.store;
        store.discard(self.shared.cell.0, from, to).await
    }

    fn site_of(&self, node: u64) -> String {
        let control = self.shared.of.control.latest();
        let known = control.nodes.get(&NodeId(node));
        known.map(|node| node.site.to_string()).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use domain::cell::archive::ArchivedRange;

    use super::*;

    fn record(days: &[u32]) -> ArchiveRecord {
        let range = |(at, day): (usize, &u32)| ArchivedRange {
            after: LogIndex(at as u64 * 10),
            upto: LogIndex(at as u64 * 10 + 10),
            day: *day,
            count: 1,
            digest: Digest([at as u8 + 1; 16]),
        };
        ArchiveRecord {
            upto: LogIndex(days.len() as u64 * 10),
            ranges: days.iter().enumerate().map(range).collect(),
        }
    }

    fn leaving() -> Leaving {
        Leaving::new(LogIndex(20), LogIndex(30), vec![[7; 16], [8; 16]])
    }

    #[test]
    fn digest_continues_within_a_day_and_restarts_on_a_new_day() {
        let record = record(&[100, 101]);
        let same = leaves(&record, &leaving(), (101, 11));
        assert_eq!(same.digest.0, fold([2; 16], &leaving().hashes));
        let next = leaves(&record, &leaving(), (102, 12));
        assert_eq!((next.day, next.keep_from_day), (102, 12));
        assert_eq!(next.digest.0, leaving().held.digest);
    }

    #[test]
    fn earlier_day_extends_the_last_range() {
        let record = record(&[100, 101]);
        let next = leaves(&record, &leaving(), (0, 0));
        assert_eq!((next.day, next.keep_from_day), (101, 0));
        assert_eq!(next.digest.0, fold([2; 16], &leaving().hashes));
    }

    #[test]
    fn old_ranges_expire_without_an_eviction() {
        let record = record(&[100, 101]);
        assert_eq!(forgetting(&record, LogIndex(25), 100), None, "no range has expired");
        assert_eq!(
            forgetting(&record, LogIndex(20), 101),
            None,
            "the log has not advanced"
        );
        let next = forgetting(&record, LogIndex(25), 101).expect("one range should have expired");
        assert_eq!((next.count, next.day, next.digest.0), (0, 101, [2; 16]));
    }
}
