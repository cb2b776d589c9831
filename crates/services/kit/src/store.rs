//! The typed client for the record stores of all Raft groups.
//!
//! Generic methods are compiled for each type, and an `async fn` in each crate that awaits it. They
//! therefore only convert, and leave the work to functions that return boxed futures.

mod account_records;
pub(crate) mod cells;
#[cfg(test)]
mod cells_test;
pub(crate) mod conflict;
pub(crate) mod entity;
pub(crate) mod fence;
pub(crate) mod former_periods;
pub mod kinds;
pub(crate) mod paging;
#[cfg(test)]
mod paging_test;
pub(crate) mod serial_numbers;
pub(crate) mod shared_read;
#[cfg(test)]
pub(crate) mod store_test;
pub(crate) mod transaction;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use mutants::mutant;
use platform::config::Config;
use platform::keyring::Keyring;
use platform::{Compute, Env, WallClock};
use ports::requests::budget::{Budget, DAY};
use ports::requests::disk_room::{anonymous_quota_bytes, disk_quota_bytes};
use ports::requests::errors::{
    RefusalExt as _, disks_full, field_invalid, forming, internal, is_transient, not_found,
    not_leader, records_unreadable, refusal,
};
use ports::requests::{CONTROL_GROUP, validate};
use ports::{ReadMode, RecordReplica, RecordStore, Scope};
use proto_api::v1::{ErrorReason, Refusal};
use records::{Key, Query, QueryResult, Record, Records, Scan, Txn, TxnCommitted, TxnError};
use tokio::sync::watch;

use crate::Span;
use crate::jobs::failures::FailureLog;
use crate::rpc::writes::CONTROL_WRITES_PER_DAY;
use crate::store::entity::{Entity, Page, Snapshot, Stored};
use crate::store::transaction::Transaction;
use crate::vault::superseded_keys;

/// How long [`Store::get_or_local`] waits for the control leader.
const LEADER_WAIT: Duration = Duration::from_secs(2);

/// A future that is compiled once, in this crate.
pub(crate) type Pending<'a, T> = BoxFuture<'a, Result<T, Refusal>>;

/// Reads and writes entities in any Raft group. Cheap to clone.
///
/// Reads are linearizable, except in a read-only RPC whose client has a session token. If they need a
/// leader and the group has none, they fail with a retry hint.
#[derive(Clone)]
pub struct Store {
    pub(crate) records: Arc<dyn RecordStore>,
    pub(crate) keyring: Keyring,
    pub(crate) clock: Arc<dyn WallClock>,
    config: watch::Receiver<Config>,
    disk_reads: Compute,
    pub(crate) failures: FailureLog,
    /// The writes of each caller, counted while the control group has too many receipts.
    pub(crate) control_writes: Arc<Budget<String>>,
}

impl Store {
    /// Creates a client that takes the quotas from `config`.
    pub fn new(
        records: Arc<dyn RecordStore>,
        keyring: Keyring,
        config: watch::Receiver<Config>,
        env: &Env,
    ) -> Self {
        let clock = env.clock.clone();
        let disk_reads = env.disk_reads.clone();
        let failures = FailureLog::default();
        let control_writes = Arc::new(Budget::new("changes", DAY, CONTROL_WRITES_PER_DAY, 0));
        Self { records, keyring, clock, config, disk_reads, failures, control_writes }
    }

    /// Returns the control group and every running cell, in ascending order.
    pub fn groups(&self) -> Vec<u32> {
        self.records.groups()
    }

    /// Returns the running cells, in ascending order. A node that is starting may know none.
    pub fn cells(&self) -> Vec<u32> {
        let mut cells = self.groups();
        cells.retain(|group| *group != CONTROL_GROUP);
        cells
    }

    /// Returns true if a cell that an ID names does not exist, or was abandoned.
    ///
    /// Use this instead of searching [`Self::cells`]. A new cell serves before it is listed there, and
    /// a node that is starting lists none; its reads then tell the caller to retry.
    pub fn lacks_cell(&self, cell: u32) -> bool {
        let cells = self.cells();
        !cells.is_empty() && !cells.contains(&cell) && self.replica(cell).is_none()
    }

    /// Returns this node's replica of a group, if it has one.
    pub fn replica(&self, group: u32) -> Option<Arc<dyn RecordReplica>> {
        self.records.replica(group)
    }

    /// Returns the groups that this node leads, with their records.
    pub fn led_groups(&self) -> Vec<(u32, Snapshot)> {
        let led = |group| {
            let replica = self.replica(group).filter(|replica| replica.is_leader())?;
            Some((group, Snapshot(replica.records())))
        };
        self.groups().into_iter().filter_map(led).collect()
    }

    /// Runs `work` so that its reads of `cell` need no round trip, if this node leads the cell.
    ///
    /// They are as good as linearizable reads. A write to the cell commits only in the term in which
    /// they were made, and a write to another group or a result without a write first takes a
    /// barrier. `work` must call [`Self::end_leader_reads`] before it changes anything outside the
    /// record stores and the engine. `cause` labels the metrics.
    ///
    /// # Errors
    /// Returns the refusal of `work`, or one with a retry hint if this node no longer leads.
    pub async fn as_leader<T>(
        &self,
        cause: &'static str,
        cell: u32,
        work: impl Future<Output = Result<T, Refusal>>,
    ) -> Result<T, Refusal> {
        let outer = Scope::current().unwrap_or_else(|| Scope::background(cause));
        let replica = self.replica(cell).filter(|_| cell != CONTROL_GROUP);
        let term = replica.and_then(|replica| replica.leader_term());
        // Within another leader's scope, a write must pass that scope's checks.
        let Some(term) = term.filter(|_| outer.mode() == ReadMode::Barrier) else {
            return outer.run(work).await;
        };
        let scope = outer.as_leader(cause, cell, term);
        let result = scope.run(work).await;
        // Work that reports each of its parts, such as a bulk update, is repeated by the next leader.
        if scope.leader_reads(|reads| reads.is_deposed) {
            return Err(not_leader(None));
        }
        // After one commit, every read has seen all that was acknowledged before `work` began. A
        // temporary failure says nothing about the data.
        let needs_barrier = scope.leader_reads(|reads| reads.confirmed == 0)
            && !result.as_ref().is_err_and(is_transient);
        if needs_barrier && !mutant!(AnswerWithoutBarrier) {
            scope.run(self.records.confirm_reads()).await?;
        }
        result
    }

    /// Checks that the reads within [`Self::as_leader`] were current, which is free directly after a
    /// commit. Later reads take a barrier, and later writes commit in any term.
    ///
    /// # Errors
    /// Returns a refusal with a retry hint if this node no longer leads.
    pub async fn end_leader_reads(&self) -> Result<(), Refusal> {
        if let Some(scope) = Scope::current() {
            scope.leader_reads(|reads| reads.has_ended = true);
        }
        self.records.confirm_reads().await
    }

    /// Announces that a read-only RPC is about to write. If it has read a replica, it ends here and
    /// starts again with current data, so that what it does before its commit happens only once.
    pub async fn before_write(&self) {
        if let Some(scope) = Scope::current().filter(|scope| scope.mode() == ReadMode::Replica) {
            scope.refuse_write().await
        }
    }

    /// Runs a part of a read-only RPC on this node's replicas. If the part is about to write, it ends
    /// with `None`, and the rest of the RPC continues. Outside a request, the part runs unrestricted.
    pub async fn unless_writing<F: Future>(&self, part: F) -> Option<F::Output> {
        match Scope::current() {
            Some(scope) => scope.read_replicas(part).await,
            None => Some(part.await),
        }
    }

    /// Runs reads that must be linearizable, even in a read-only RPC whose client has a session token.
    ///
    /// # Errors
    /// Returns the refusal of `reads`, or `INTERNAL` if it tries to write.
    pub async fn read_after_barriers<T>(
        &self,
        reads: impl Future<Output = Result<T, Refusal>>,
    ) -> Result<T, Refusal> {
        let Some(scope) = Scope::current() else {
            return reads.await;
        };
        let result = scope.read_after_barriers(reads).await;
        result.unwrap_or_else(|| Err(internal("a read has tried to write")))
    }

    /// Runs one of several concurrent parts of a job that reads and writes. Each read sees all that
    /// was acknowledged before the job began, or before the part's latest write returned.
    ///
    /// # Errors
    /// Returns the refusal of `work`, or that of [`Self::end_leader_reads`].
    pub async fn read_write_after_barriers<T>(
        &self,
        work: impl Future<Output = Result<T, Refusal>>,
    ) -> Result<T, Refusal> {
        let Some(scope) = Scope::current() else {
            return work.await;
        };
        self.before_write().await;
        self.end_leader_reads().await?;
        scope.run_independently(work).await
    }

    /// Runs lookups in a snapshot of a cell, on a thread that may wait for the disk.
    ///
    /// # Errors
    /// Returns the refusal of `read`, or one with a retry hint if the disk cannot be read.
    pub async fn read<T: Send + 'static>(
        &self,
        records: Records,
        read: impl FnOnce(&Snapshot) -> Result<T, Refusal> + Send + 'static,
    ) -> Result<T, Refusal> {
        let read = move |records| read(&Snapshot(records));
        let result = ports::read_records(&self.disk_reads, records, read).await;
        result.map_err(|error| self.failed("read records", records_unreadable(error)))?
    }

    /// Logs a failure, and returns it.
    fn failed(&self, action: &'static str, refused: Refusal) -> Refusal {
        self.failures.note(action, &refused);
        refused
    }

    /// Like [`Self::read`], for this node's replica of a cell. Without one, there are no records.
    pub async fn read_local<T: Send + 'static>(
        &self,
        cell: u32,
        read: impl FnOnce(&Snapshot) -> Result<T, Refusal> + Send + 'static,
    ) -> Result<T, Refusal> {
        let records = self.replica(cell).map(|replica| replica.records());
        self.read(records.unwrap_or_default(), read).await
    }

    /// Returns a view of this node's replica of the control group.
    pub fn local_control(&self) -> Snapshot {
        Snapshot(self.replica(CONTROL_GROUP).map(|replica| replica.records()).unwrap_or_default())
    }

    /// Returns a group's quota in bytes, without any [`Headroom`](crate::Headroom).
    pub fn quota_bytes(&self, group: u32) -> u64 {
        let config = self.config.borrow().records.clone();
        if group == CONTROL_GROUP {
            return u64::from(config.control_quota_mib) << 20;
        }
        let on_disk = disk_quota_bytes(&self.local_control().0, group);
        match config.cell_quota_mib {
            0 => on_disk,
            mib => on_disk.min(u64::from(mib) << 20),
        }
    }

    /// Checks that a cell's disks have room for new data of anonymous visitors. On a node without
    /// a replica of the cell, the cell counts as empty.
    ///
    /// # Errors
    /// Returns `RESOURCE_EXHAUSTED` if the remaining room is for staff and known customers.
    pub fn check_room_for_anonymous(&self, cell: u32) -> Result<(), Refusal> {
        let used_bytes = self.replica(cell).map_or(0, |replica| replica.records().usage().bytes);
        let quota_bytes = anonymous_quota_bytes(&self.local_control().0, cell);
        if used_bytes < quota_bytes { Ok(()) } else { Err(disks_full()) }
    }

    /// Returns what an operator can do about a group that has reached its quota.
    pub fn quota_advice(&self, group: u32) -> &'static str {
        let configured_bytes = u64::from(self.config.borrow().records.cell_quota_mib) << 20;
        match group {
            CONTROL_GROUP => {
                "at 100%, new data is refused; raise records.control_quota_mib, or shorten the \
                 retention of reports, which covers past schedules"
            }
            _ if configured_bytes > 0 && self.quota_bytes(group) == configured_bytes => {
                "at 100%, new data is refused; raise records.cell_quota_mib"
            }
            _ => "at 100%, new data is refused; enlarge the disks or shorten the retention",
        }
    }

    /// Runs an untyped query. If `newer_than` is set, it first waits up to 3 s for a later revision,
    /// which makes it a watch.
    pub fn query(
        &self,
        group: u32,
        query: Query,
        newer_than: Option<u64>,
    ) -> Pending<'_, QueryResult> {
        Box::pin(async move {
            let result = self.records.query(group, query, newer_than).await;
            result.map_err(|refused| self.failed("read records", refused))
        })
    }

    /// Returns the entity with this ID.
    pub async fn get<E: Entity>(&self, group: u32, id: &str) -> Result<Option<Stored<E>>, Refusal> {
        Stored::decode_found(self.record(group, Query::Get(Key::new(E::KIND, id))).await?)
    }

    /// Returns the entity with this ID, which a client has named.
    ///
    /// # Errors
    /// Returns `NOT_FOUND`, or a failure to reach the leader.
    pub async fn existing<E: Entity>(&self, group: u32, id: &str) -> Result<Stored<E>, Refusal> {
        self.get(group, id).await?.ok_or_else(|| not_found(E::KIND, id))
    }

    /// Returns the entities whose IDs are these conversation IDs, each with its conversation's cell.
    pub async fn get_by_conversation<E: Entity>(
        &self,
        conversation_ids: &[String],
    ) -> Result<Vec<(u32, E)>, Refusal> {
        let mut found = Vec::new();
        for id in conversation_ids {
            let cell = validate::conversation(id)?.cell.0;
            found.extend(self.get::<E>(cell, id).await?.map(|stored| (cell, stored.value)));
        }
        Ok(found)
    }

    /// Returns the control group's entity with this ID. If the leader does not respond within 2 s, it
    /// comes from the local replica, and may be stale. [`Self::as_leader`] reads it as a session does.
    pub async fn get_or_local<E: Entity>(&self, id: &str) -> Result<Option<Stored<E>>, Refusal> {
        Stored::decode_found(self.record_or_local(Key::new(E::KIND, id)).await)
    }

    /// Returns the first entity that has this index key.
    pub async fn find<E: Entity>(
        &self,
        group: u32,
        index_key: &str,
    ) -> Result<Option<Stored<E>>, Refusal> {
        let scan = Scan { limit: 1, ..Scan::index_key(E::KIND, index_key) };
        Stored::decode_found(self.record(group, Query::Scan(scan)).await?)
    }

    pub(crate) fn record(&self, group: u32, query: Query) -> Pending<'_, Option<Arc<Record>>> {
        Box::pin(async move { Ok(self.query(group, query, None).await?.records.pop()) })
    }

    fn record_or_local(&self, key: Key) -> BoxFuture<'_, Option<Arc<Record>>> {
        Box::pin(async move {
            let read = self.record(CONTROL_GROUP, Query::Get(key.clone()));
            let leads = |scope: &Arc<Scope>| {
                matches!(scope.mode(), ReadMode::Leader { .. })
                    && !scope.leader_reads(|reads| reads.has_ended)
            };
            let read = async {
                match Scope::current().filter(leads) {
                    Some(scope) => scope.read_replicas(read).await,
                    None => Some(read.await),
                }
            };
            match tokio::time::timeout(LEADER_WAIT, read).await {
                Ok(Some(Ok(found))) => found,
                _ => self.local_control().0.get(&key),
            }
        })
    }

    /// Returns one page of a scan.
    pub async fn scan<E: Entity>(&self, group: u32, scan: Scan) -> Result<Page<E>, Refusal> {
        Page::decode(self.query(group, Query::Scan(scan), None).await?)
    }

    /// Commits a transaction that no client requested, and returns the new revision. Returns `None`
    /// if a precondition does not hold. Only its preconditions make a repeat harmless.
    ///
    /// # Errors
    /// Returns `RECORD_QUOTA_EXCEEDED`, or a failure to reach the leader. After `OUTCOME_UNKNOWN`,
    /// the transaction may have committed.
    pub fn commit(&self, group: u32, transaction: Transaction) -> Pending<'_, Option<u64>> {
        Box::pin(async move {
            crate::rpc::writes::note_effect();
            let may_wait = transaction.may_wait;
            let committed = self.send(group, self.finish(group, transaction), may_wait).await?;
            Ok(committed.map(|committed| committed.revision))
        })
    }

    /// Encodes a transaction for `ForwardCall.attached_txn`, so that it commits in the same log entry
    /// as that call's command to `group`.
    pub fn attachment(&self, group: u32, transaction: Transaction) -> Vec<u8> {
        self.records.encode_txn(&self.finish(group, transaction))
    }

    /// Sets the quota of a transaction, and the conditions for the secrets that it writes.
    pub(crate) fn finish(&self, group: u32, mut transaction: Transaction) -> Txn {
        superseded_keys::require_current(&mut transaction.txn);
        Txn {
            quota_bytes: transaction.headroom().limit_bytes(self.quota_bytes(group)),
            uses_reserve: transaction.headroom() == crate::Headroom::Reserve,
            ..transaction.txn
        }
    }

    /// Commits a transaction in a span, which its timers and events then continue.
    pub(crate) async fn send(
        &self,
        group: u32,
        mut txn: Txn,
        may_wait: bool,
    ) -> Result<Option<TxnCommitted>, Refusal> {
        let mut span = Span::step("commit");
        if let Some(trace) = span.trace().or_else(platform::trace::current) {
            let subjects = txn.events.iter().map(|event| event.subject.as_str());
            let ids = txn.puts.iter().map(|record| record.key.id()).chain(subjects);
            txn.traces = ids.map(|id| (id.to_owned(), trace.to_string())).collect();
            let kinds = BTreeSet::from_iter(txn.puts.iter().map(|record| record.key.kind()));
            span.set("antiphon.kinds", Vec::from_iter(kinds).join(" "));
            span.set("antiphon.group", crate::group_name(group));
        }
        let result = span.run(self.send_fenced(group, txn, may_wait)).await;
        span.end(&result);
        result.map_err(|refused| self.failed("commit", refused))
    }

    async fn send_fenced(
        &self,
        group: u32,
        mut txn: Txn,
        may_wait: bool,
    ) -> Result<Option<TxnCommitted>, Refusal> {
        let fence = fence::precondition();
        let is_fenced = fence.is_some();
        if let Some(precondition) = fence {
            txn.preconditions.insert(0, precondition);
        }
        let key_conditions = superseded_keys::positions(&txn);
        let result = match txn.validate() {
            Ok(()) => self.records.commit(group, txn, may_wait).await?,
            Err(invalid) => Err(invalid),
        };
        match result {
            Ok(committed) => Ok(Some(committed)),
            Err(TxnError::PreconditionFailed { index: 0 }) if is_fenced => Err(fence::closed()),
            Err(TxnError::PreconditionFailed { index }) if key_conditions.contains(&index) => {
                Err(forming("this node's copy of the cluster key"))
            }
            Err(TxnError::PreconditionFailed { .. }) => Ok(None),
            Err(TxnError::QuotaExceeded { .. }) => {
                let limit = self.quota_bytes(group);
                let advice = self.quota_advice(group);
                let message =
                    format!("the record store has reached its quota of {limit} bytes; {advice}");
                Err(refusal(ErrorReason::RecordQuotaExceeded, message).with("limitBytes", limit))
            }
            Err(error @ TxnError::TooLarge { bytes, limit }) => {
                let refused = refusal(
                    ErrorReason::MessageTooLarge,
                    format!("the change is too large: {error}"),
                );
                Err(refused.with("bytes", bytes).with("limitBytes", limit))
            }
            Err(TxnError::InvalidKey) => {
                Err(field_invalid("id", "is empty, too long or contains a NUL character"))
            }
        }
    }
}
