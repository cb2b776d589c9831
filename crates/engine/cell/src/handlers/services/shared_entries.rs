//! Lets transactions share a log entry: those that arrive together, and those for which no one waits.
//!
//! Most of a small entry's cost is its messages and its syncs, and most transactions are bookkeeping:
//! a cursor, a finished job, a row of a report. These wait here until the cell commits its next
//! transaction, or for [`WAIT_MAX`].
//!
//! Invariants: transactions share an entry only if neither touches what the other writes, so the
//! result is that of committing them one after the other. If the shared entry is not applied, each is
//! committed alone, so one transaction never fails because of another.

use std::sync::Arc;
use std::time::Duration;

use acd::command::Command;
use acd::command::reply::CommandResult;
use futures::future::join_all;
use parking_lot::Mutex;
use ports::requests::errors::{internal, outcome_unknown};
use proto_api::v1::Refusal;
use records::limits::TXN_BYTES_MAX;
use records::{Key, Precondition, Records, Txn, TxnResult};
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::handlers::LeaderHandler;
use crate::requests::action_error;

/// The longest time for which a transaction waits for another.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// The number of waiting transactions at which they commit at once. A kind of timer runs 64 at a
/// time, so a backlog of them never waits.
const WAITING_MAX: usize = 32;
/// The size up to which transactions share an entry.
const SHARED_BYTES_MAX: u64 = TXN_BYTES_MAX / 4;

type Outcome = Result<TxnResult, Refusal>;

/// A transaction, and the caller who waits for its result.
pub(crate) struct Pending {
    txn: Arc<Txn>,
    /// The term in which it arrived. It commits in no other.
    term: u64,
    outcome: oneshot::Sender<Outcome>,
}

/// The transactions that wait for a cell's next one.
pub(crate) type WaitingTxns = Arc<Mutex<Vec<Pending>>>;

fn written(txn: &Txn) -> impl Iterator<Item = &Key> {
    txn.puts.iter().map(|record| &record.key).chain(&txn.deletes)
}

/// Returns true if `writer` can make a precondition false.
fn may_break(writer: &Txn, precondition: &Precondition) -> bool {
    match precondition {
        Precondition::Revision(checked, _) | Precondition::Absent(checked) => {
            written(writer).any(|key| key == checked)
        }
        Precondition::IndexKeyUnused(checked, index_key) => writer.puts.iter().any(|record| {
            record.key.kind() == checked.kind()
                && record.index_keys.iter().any(|used| **used == **index_key)
        }),
    }
}

/// Returns true if `writer` changes something that `other` checks or changes.
fn affects(writer: &Txn, other: &Txn) -> bool {
    other.preconditions.iter().any(|precondition| may_break(writer, precondition))
        || written(other).any(|own| written(writer).any(|key| key == own))
}

/// Returns true if a transaction changes only its own records, and is small.
fn is_plain(txn: &Txn) -> bool {
    txn.trim_feed_through == 0 && txn.redacted_events.is_empty() && txn.bytes() <= SHARED_BYTES_MAX
}

/// Adds `next` to a transaction if they can share an entry, and returns true if so.
fn join(shared: &mut Txn, next: &Txn) -> bool {
    let can_share =
        is_plain(shared) && is_plain(next) && !affects(shared, next) && !affects(next, shared);
    if can_share {
        shared.preconditions.extend_from_slice(&next.preconditions);
        shared.puts.extend_from_slice(&next.puts);
        shared.deletes.extend_from_slice(&next.deletes);
        shared.events.extend_from_slice(&next.events);
        shared.traces.extend(next.traces.clone());
        shared.quota_bytes = shared.quota_bytes.min(next.quota_bytes);
    }
    can_share
}

/// The transactions of one log entry.
struct SharedEntry {
    txn: Arc<Txn>,
    term: u64,
    members: Vec<Pending>,
}

impl SharedEntry {
    fn of(first: Pending) -> Self {
        Self { txn: first.txn.clone(), term: first.term, members: vec![first] }
    }
}

/// Returns true if a record that a transaction has read is known to have changed since.
fn is_outdated(txn: &Txn, records: &Records) -> bool {
    let has_changed = |records: Records| {
        txn.preconditions.iter().any(|precondition| match precondition {
            Precondition::Revision(key, revision) => {
                records.get(key).is_none_or(|record| record.revision != *revision)
            }
            Precondition::Absent(_) | Precondition::IndexKeyUnused(..) => false,
        })
    };
    records.read_at_once(has_changed).unwrap_or(false)
}

/// Puts each transaction into the first entry that can take it.
///
/// One that is outdated, or conflicts with an earlier one, would make all others in its entry fail.
fn into_entries(mut all: Vec<Pending>, records: &Records) -> Vec<SharedEntry> {
    // A caller that has stopped waiting may have been replaced by one that decides differently.
    all.retain(|next| !next.outcome.is_closed());
    let is_alone = all.len() == 1;
    let (outdated, current): (Vec<_>, Vec<_>) =
        all.into_iter().partition(|next| !is_alone && is_outdated(&next.txn, records));

    let mut entries = Vec::<SharedEntry>::new();
    for next in current {
        let joined = entries.iter_mut().position(|entry| {
            entry.term == next.term && join(Arc::make_mut(&mut entry.txn), &next.txn)
        });
        match joined {
            Some(position) => entries[position].members.push(next),
            None => entries.push(SharedEntry::of(next)),
        }
    }

    entries.extend(outdated.into_iter().map(SharedEntry::of));
    entries
}

impl LeaderHandler {
    /// Commits a transaction together with those that wait. With `may_wait`, it first waits itself.
    pub(crate) async fn commit_shared(&self, txn: Arc<Txn>, may_wait: bool) -> Outcome {
        let term = self.handle.serving_term().map_err(|error| action_error(&error))?;
        // A transaction without records, such as a trim of the feed, leaves the others waiting.
        if written(&txn).next().is_none() {
            return self.commit_alone(txn, term).await;
        }
        let (outcome, mut receiver) = oneshot::channel();
        let count = {
            let mut waiting = self.waiting_txns.lock();
            waiting.push(Pending { txn, term, outcome });
            waiting.len()
        };
        if may_wait
            && count < WAITING_MAX
            && let Ok(received) = timeout(WAIT_MAX, &mut receiver).await
        {
            return received.unwrap_or_else(|_| Err(outcome_unknown()));
        }

        let leader = self.clone();
        // A separate task commits, so that canceling this call does not cancel the others.
        let committing = async move {
            // The tasks that are ready to run may have transactions too.
            tokio::task::yield_now().await;
            let waiting = std::mem::take(&mut *leader.waiting_txns.lock());
            let entries = into_entries(waiting, &leader.handle.view().records());
            join_all(entries.into_iter().map(|entry| leader.commit_entry(entry))).await;
        };
        self.handle.env().edge.spawn("commit", committing).detach();
        receiver.await.unwrap_or_else(|_| Err(outcome_unknown()))
    }

    async fn commit_entry(&self, entry: SharedEntry) {
        let shared = self.commit_alone(entry.txn, entry.term).await;
        let was_skipped = shared.as_ref().is_ok_and(Result::is_err);
        let needs_own_entries = was_skipped && entry.members.len() > 1;
        let shared = &shared;
        let finish = |member: Pending| async move {
            let outcome = if needs_own_entries {
                self.commit_alone(member.txn, member.term).await
            } else {
                shared.clone()
            };
            // The caller may have stopped waiting.
            drop(member.outcome.send(outcome));
        };
        join_all(entry.members.into_iter().map(finish)).await;
    }

    async fn commit_alone(&self, txn: Arc<Txn>, term: u64) -> Outcome {
        let result = self.handle.in_term(term).execute(Command::Txn(txn)).await;
        match result.map_err(|error| action_error(&error))? {
            CommandResult::Txn(result) => Ok(*result),
            _ => Err(internal("a transaction produced an unexpected result type")),
        }
    }
}

#[cfg(test)]
mod tests {
    use records::Record;

    use super::*;

    /// Returns a transaction that creates a ticket, unless another one has the same cause.
    fn creation(id: &str, cause: &str) -> Txn {
        let key = Key::new("ticket", id);
        let record = Record::new(key.clone(), Vec::new());
        Txn {
            preconditions: vec![Precondition::IndexKeyUnused(key, cause.to_owned())],
            puts: vec![Record { index_keys: Box::new([cause.into()]), ..record }],
            ..Txn::default()
        }
    }

    #[test]
    fn creations_share_an_entry_unless_they_claim_the_same_unique_key() {
        let mut shared = creation("1", "first mail");
        assert!(join(&mut shared, &creation("2", "second mail")));
        assert!(!join(&mut shared, &creation("3", "first mail")));
        assert_eq!(shared.puts.len(), 2);
    }

    #[test]
    fn transaction_does_not_join_one_that_is_about_to_fail() {
        let gone = Precondition::Revision(Key::new("ticket", "deleted"), 7);
        let outdated = Txn { preconditions: vec![gone], ..creation("0", "old mail") };
        let conflicting = creation("2", "first mail");
        let txns = [outdated, creation("1", "first mail"), conflicting, creation("3", "last mail")];
        let mut all = Vec::new();
        let mut callers = Vec::new();
        for txn in txns {
            let (outcome, caller) = oneshot::channel();
            all.push(Pending { txn: Arc::new(txn), term: 1, outcome });
            callers.push(caller);
        }

        let entries = into_entries(all, &Records::default());
        assert_eq!(Vec::from_iter(entries.iter().map(|entry| entry.members.len())), [2, 1, 1]);
    }
}
