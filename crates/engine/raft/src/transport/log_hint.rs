//! Log hints: uses what peers report about their logs to avoid probing for, or resending, entries
//! that they already have.
//!
//! openraft finds the end of the common log prefix by binary search, at one round trip per step. A
//! peer includes a hint in its vote or append response, and the leader then acknowledges the
//! remaining search steps locally.
//!
//! Invariant: a trimmed append is equivalent to the original. Where the two logs could differ, the
//! append is sent unchanged.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use openraft::raft::{AppendEntriesRequest, VoteRequest, VoteResponse};
use parking_lot::Mutex;
use proto_internal::raft::v1 as pb;
use storage::GroupLog;

use crate::log::to_log_id;
use crate::transport::wire::log_id_from_proto;
use crate::types::{LeaderId, LogId, Types};

/// The latest log hint from each peer: its report of which entries it already has. Cheap to clone.
#[derive(Clone, Default)]
pub(super) struct LogHints {
    /// This node's log, used to validate hints. Without it, all hints are ignored.
    log: Option<GroupLog>,
    hint: Arc<Mutex<BTreeMap<u64, LogHint>>>,
    synthesized_acks: Arc<AtomicU64>,
}

/// A peer's report to `leader` that it durably stores all entries up to `last`. That entry was
/// written by an earlier leader and is also in this node's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct LogHint {
    leader: LeaderId,
    last: LogId,
}

impl LogHints {
    pub(super) fn new(log: GroupLog, synthesized_acks: &Arc<AtomicU64>) -> Self {
        Self {
            log: Some(log),
            hint: Arc::default(),
            synthesized_acks: Arc::clone(synthesized_acks),
        }
    }

    /// Records the last log entry that a voter reported when granting its vote. The voter persisted
    /// the vote after its last entry, so that entry is durable.
    pub(super) fn record_vote(
        &self,
        node: u64,
        request: &VoteRequest<Types>,
        answer: &VoteResponse<Types>,
    ) {
        let last = answer.last_log_id.filter(|_| answer.vote_granted);
        self.record(node, request.vote.leader_id, last);
    }

    /// Records the last committed entry that a follower of `leader` reported.
    pub(super) fn record_committed(
        &self,
        node: u64,
        leader: LeaderId,
        committed: Option<pb::LogId>,
    ) {
        let committed = committed.map(log_id_from_proto);
        // Entries written by the current leader must be acknowledged by the followers themselves.
        self.record(node, leader, committed.filter(|last| last.leader_id != leader));
    }

    fn record(&self, node: u64, leader: LeaderId, last: Option<LogId>) {
        let local_log_id = |last: &LogId| Some(to_log_id(self.log.as_ref()?.entry_id(last.index)?));
        if let Some(last) = last.filter(|last| local_log_id(last).as_ref() == Some(last)) {
            let mut hint = self.hint.lock();
            let is_newer = |hint: &LogHint| hint.leader != leader || hint.last.index < last.index;
            if hint.get(&node).is_none_or(is_newer) {
                hint.insert(node, LogHint { leader, last });
            }
        }
    }

    /// Returns a view of what `node` is known to have in its log, for one session of pipelined
    /// appends to it.
    pub(super) fn for_peer(&self, node: u64) -> PeerLogHint {
        PeerLogHint { hints: self.clone(), node, leader: None, is_past_hint: false }
    }
}

/// One peer's report of which entries it already has, as used by one session of pipelined appends.
/// All appends in a session come from the same leader.
pub(super) struct PeerLogHint {
    hints: LogHints,
    node: u64,
    /// The leader that sends the appends, known after the first one.
    leader: Option<LeaderId>,
    /// Whether the appends have moved beyond the entries that the peer reported having, after which
    /// its report is no longer consulted.
    is_past_hint: bool,
}

/// How to handle an append.
pub(super) enum AppendAction {
    /// Acknowledge the append locally, because the peer has all entries up to this ID.
    AckLocally(LogId),
    /// Send this append to the peer.
    Transmit(AppendEntriesRequest<Types>),
}

impl PeerLogHint {
    /// Records the last committed entry that the peer reported.
    pub(super) fn record_committed(&self, committed: Option<pb::LogId>) {
        if let Some(leader) = self.leader {
            self.hints.record_committed(self.node, leader, committed);
        }
    }

    /// Discards the peer's report of which entries it has, after an error or a log conflict, so
    /// that the peer is probed again.
    pub(super) fn forget(&self) {
        self.hints.hint.lock().remove(&self.node);
    }

    /// Returns the last entry known to be in both this node's log and the peer's. Returns `None`
    /// unless the peer reported it to this append's leader and the append does not start after it.
    fn common_prefix_end(&self, append: &AppendEntriesRequest<Types>) -> Option<LogId> {
        let hint = *self.hints.hint.lock().get(&self.node)?;
        let begins_later = append.prev_log_id.is_some_and(|prev| prev.index > hint.last.index);
        (hint.leader == append.vote.leader_id && !begins_later).then_some(hint.last)
    }

    /// Acknowledges the append locally if the peer has all of it and `may_ack` is true. Otherwise
    /// removes the entries that the peer already has.
    ///
    /// A local acknowledgment cannot commit anything, because all of its entries are from earlier
    /// terms. However, openraft treats it as evidence that the peer is alive, so it is counted for
    /// linearizable reads to check.
    pub(super) fn filter_append(
        &mut self,
        append: AppendEntriesRequest<Types>,
        may_ack: bool,
    ) -> AppendAction {
        self.leader = Some(append.vote.leader_id);
        // The hint has served its purpose, and the peer may later leave and clear its log.
        if append.prev_log_id.is_some_and(|prev| prev.leader_id == append.vote.leader_id) {
            self.forget();
        }
        let last = (!self.is_past_hint).then(|| self.common_prefix_end(&append)).flatten();
        let Some(last) = last else {
            self.is_past_hint = true;
            return AppendAction::Transmit(append);
        };
        // The last step of the binary search has no entries.
        let end = append.entries.last().map(|entry| entry.log_id);
        match end.or(append.prev_log_id) {
            Some(end) if may_ack && end.index <= last.index => {
                self.hints.synthesized_acks.fetch_add(1, Ordering::AcqRel);
                AppendAction::AckLocally(end)
            }
            _ => AppendAction::Transmit(trim_prefix(&last, append)),
        }
    }
}

/// Removes the entries up to and including `last`, which both logs contain, from `append`.
fn trim_prefix(
    last: &LogId,
    mut append: AppendEntriesRequest<Types>,
) -> AppendEntriesRequest<Types> {
    let known = append.entries.iter();
    let known = known.take_while(|entry| entry.log_id.index <= last.index);
    if let Some(entry) = known.last() {
        let prev = entry.log_id;
        append.entries.retain(|entry| entry.log_id.index > prev.index);
        append.prev_log_id = Some(prev);
    }
    append
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use bytes::Bytes;
    use openraft::entry::RaftEntry as _;
    use storage::{LogRecord, Wal, WalOptions};

    use super::*;
    use crate::testing::GROUP;
    use crate::transport::wire::{log_id, log_id_to_proto};
    use crate::types::{Body, Entry};

    fn append(indexes: std::ops::Range<u64>) -> AppendEntriesRequest<Types> {
        let entry = |index| Entry::new(log_id(1, 1, index), Body::default());
        AppendEntriesRequest {
            vote: openraft::impls::Vote::new_committed(2, 2),
            prev_log_id: Some(log_id(1, 1, indexes.start - 1)),
            leader_commit: None,
            entries: indexes.map(entry).collect(),
        }
    }

    fn summary(append: &AppendEntriesRequest<Types>) -> (Option<u64>, Vec<u64>) {
        let entries = append.entries.iter().map(|entry| entry.log_id.index);
        (append.prev_log_id.map(|id| id.index), entries.collect())
    }

    #[test]
    fn trimmed_append_starts_after_the_hint_and_keeps_its_end() {
        let last = log_id(1, 1, 7);
        assert_eq!(summary(&trim_prefix(&last, append(5..10))), (Some(7), vec![8, 9]));
        assert_eq!(summary(&trim_prefix(&last, append(4..7))), (Some(6), vec![]));
        assert_eq!(summary(&trim_prefix(&last, append(8..9))), (Some(7), vec![8]));
    }

    async fn log_of(entries: std::ops::RangeInclusive<u64>) -> GroupLog {
        let env = platform::memory::env(1);
        let (wal, _) = Wal::open(&env, Path::new("/log"), WalOptions::small()).await.unwrap();
        let log = wal.group(GROUP);
        let record = |index| LogRecord { term: 1, leader_node: 1, index, payload: Bytes::new() };
        log.append(entries.map(record).collect(), |_| ()).await.unwrap();
        log
    }

    #[tokio::test]
    async fn entries_a_follower_committed_are_acknowledged_locally() {
        let hints = LogHints::new(log_of(1..=9).await, &Arc::default());
        let mut session = hints.for_peer(7);
        let request = session.filter_append(append(2..5), true);
        assert!(matches!(request, AppendAction::Transmit(append) if append.entries.len() == 3));
        session.record_committed(Some(log_id_to_proto(&log_id(1, 1, 6))));

        let mut next = hints.for_peer(7);
        assert!(
            matches!(next.filter_append(append(2..5), true), AppendAction::AckLocally(end) if end.index == 4)
        );
        let beyond = next.filter_append(append(5..9), true);
        assert!(
            matches!(beyond, AppendAction::Transmit(append) if summary(&append) == (Some(6), vec![7, 8]))
        );
        let empty = next.filter_append(append(7..7), true);
        assert!(matches!(empty, AppendAction::AckLocally(end) if end.index == 6));
        // There is no hint for another node, and a failed session invalidates an earlier hint.
        assert!(matches!(
            hints.for_peer(8).filter_append(append(2..5), true),
            AppendAction::Transmit(_)
        ));
        next.forget();
        assert!(matches!(
            hints.for_peer(7).filter_append(append(2..5), true),
            AppendAction::Transmit(_)
        ));
    }

    #[tokio::test]
    async fn hints_about_the_current_leaders_entries_are_ignored() {
        let hints = LogHints::new(log_of(1..=9).await, &Arc::default());
        hints.record_committed(
            7,
            log_id(1, 1, 0).leader_id,
            Some(log_id_to_proto(&log_id(1, 1, 6))),
        );
        assert!(hints.hint.lock().is_empty());
        // A hint that conflicts with the local log is also ignored.
        let leader = log_id(3, 2, 0).leader_id;
        hints.record_committed(7, leader, Some(log_id_to_proto(&log_id(2, 1, 6))));
        assert!(hints.hint.lock().is_empty());
    }
}
