//! Jobs: what happens to a record when it is due.
//!
//! A [`Job`] gets its record, and says what becomes of it. This module decodes the record, commits
//! the outcome and stores a retry. The [`Runner`](crate::Runner) decides when a job runs.
//!
//! Invariant: a job's writes commit together with the deletion or the next version of its record, and
//! only if the record has not changed since it was read.

use ports::requests::errors::is_transient;
use proto_api::v1::Refusal;
use records::Record;

use crate::{Entity, Store, Stored, Transaction};

/// What becomes of a job's record.
#[derive(Debug)]
pub enum Next<R> {
    /// The record is deleted.
    Done,
    /// This version replaces the record. The job runs again when that is due.
    Again(R),
    /// The job cannot continue yet. Nothing is written, and it runs again a second later.
    Wait,
    /// The job has changed or deleted the record itself, in `writes` or in a commit of its own. This
    /// is for code that requests share, and for a job that must act after the commit.
    Written,
}

/// The work for the due records of one kind. It runs on the leader of the record's group, and can run
/// again after a failover.
#[async_trait::async_trait]
pub trait Job: Send + Sync + 'static {
    /// The record whose [due time](Entity::due_at_ms) starts the job.
    type Record: Entity;

    /// True if the job changes something outside the cluster, such as by sending a message. It then
    /// waits during an [`OutboundPause`](crate::OutboundPause).
    const IS_OUTBOUND: bool = false;

    /// True if the job can run within [`Store::as_leader`], which spares it a round trip for each read.
    const READS_AS_LEADER: bool = false;

    /// True if a record needs more than a plain delete when the period of its
    /// [`DataClass`](crate::DataClass) ends. The job then runs for it, even if it is not due.
    const CASCADES: bool = false;

    /// How far ahead a record is ever due, in milliseconds, unless it can be due at any date. A record
    /// that is further ahead was written before the clock stepped back, and becomes due at once.
    const HORIZON_MS: Option<u64> = None;

    /// Returns true if the job would delete data because of its age. It then waits while the date is
    /// in doubt.
    fn deletes(_due: &Self::Record) -> bool {
        false
    }

    /// Returns false to leave a due record for later, for example because its destination is busy.
    /// `running` are the records whose jobs are running in this group. They are not decoded, because
    /// the runner asks this about every record of a backlog.
    fn admits(_due: &Record, _running: &mut dyn Iterator<Item = &Record>) -> bool {
        true
    }

    /// Returns the record to store after an error, with the time of the next attempt. A new leader
    /// then keeps the schedule. Without one, the record stays due, and the runner backs off in memory.
    fn postpone(_failed: &Self::Record, _now_ms: u64) -> Option<Self::Record> {
        None
    }

    /// Does the work for a due record. `writes` commits together with the outcome. The future is
    /// dropped if this node stops leading the group.
    ///
    /// # Errors
    /// After an error, `writes` is discarded, the error is logged, and the job runs again.
    async fn run(
        &self,
        group: u32,
        due: &Stored<Self::Record>,
        writes: &mut Transaction,
    ) -> Result<Next<Self::Record>, Refusal>;
}

/// A [`Job`] for any kind of record, as the [`Registry`](crate::Registry) keeps it.
#[async_trait::async_trait]
pub trait AnyJob: Send + Sync + 'static {
    /// Returns the kind of [`Job::Record`].
    fn kind(&self) -> &'static str;

    /// Returns [`Job::IS_OUTBOUND`].
    fn is_outbound(&self) -> bool;

    /// Returns [`Job::READS_AS_LEADER`].
    fn reads_as_leader(&self) -> bool;

    /// Returns [`Job::CASCADES`].
    fn cascades(&self) -> bool;

    /// Returns [`Job::HORIZON_MS`].
    fn horizon_ms(&self) -> Option<u64>;

    /// Asks [`Job::deletes`].
    fn would_delete(&self, due: &Record) -> bool;

    /// Asks [`Job::admits`].
    fn would_admit(&self, due: &Record, running: &mut dyn Iterator<Item = &Record>) -> bool;

    /// Runs the job once, and commits its outcome.
    ///
    /// # Errors
    /// Returns the refusal of the job or of its commit, even if the record was postponed.
    async fn fire(&self, store: &Store, group: u32, due: &Record) -> Result<(), Refusal>;
}

#[async_trait::async_trait]
impl<J: Job> AnyJob for J {
    fn kind(&self) -> &'static str {
        <J::Record as Entity>::KIND
    }

    fn is_outbound(&self) -> bool {
        J::IS_OUTBOUND
    }

    fn reads_as_leader(&self) -> bool {
        J::READS_AS_LEADER
    }

    fn cascades(&self) -> bool {
        J::CASCADES
    }

    fn horizon_ms(&self) -> Option<u64> {
        J::HORIZON_MS
    }

    fn would_delete(&self, due: &Record) -> bool {
        Stored::<J::Record>::decode(due).is_ok_and(|due| J::deletes(&due.value))
    }

    fn would_admit(&self, due: &Record, running: &mut dyn Iterator<Item = &Record>) -> bool {
        J::admits(due, running)
    }

    async fn fire(&self, store: &Store, group: u32, due: &Record) -> Result<(), Refusal> {
        let due = Stored::<J::Record>::decode(due)?;
        let mut writes = Transaction::default();
        let outcome = self.run(group, &due, &mut writes).await;

        let refused = match outcome {
            Ok(next) => match commit(store, group, &due, next, writes).await {
                // The group takes no writes now, so it would not take the postponed record either.
                Err(refused) if is_transient(&refused) => return Err(refused),
                Err(refused) => refused,
                Ok(()) => return Ok(()),
            },
            Err(refused) => refused,
        };

        if let Some(postponed) = J::postpone(&due.value, store.clock.now_ms()) {
            // A full store may be the reason for the failure.
            let mut writes = Transaction::default();
            writes.use_reserve().may_wait();
            commit(store, group, &due, Next::Again(postponed), writes).await?;
        }
        Err(refused)
    }
}

/// Commits a job's writes with its outcome. After a conflict, the record is due again or is gone.
async fn commit<R: Entity>(
    store: &Store,
    group: u32,
    due: &Stored<R>,
    next: Next<R>,
    mut writes: Transaction,
) -> Result<(), Refusal> {
    match next {
        Next::Done => {
            writes.require_unchanged(due).delete::<R>(&due.value.id());
        }
        Next::Again(record) => {
            writes.update(due, &record);
        }
        Next::Written if !writes.is_empty() => {}
        Next::Written | Next::Wait => return Ok(()),
    }
    store.commit(group, writes).await.map(drop)
}
