//! The interface to the replicated record stores. Services use it through the typed client in
//! `kit`, and `cluster::cells` implements it.

use std::sync::Arc;

use platform::Compute;
use proto_api::v1::Refusal;
use records::{Query, QueryResult, ReadError, Records, Txn, TxnResult};
use tokio::sync::watch;

use crate::Causes;

/// Reads and writes the record store of any Raft group. Group 0 is the control group, and any other
/// number is a cell.
#[dyn_async::dyn_async]
pub trait RecordStore: Send + Sync + 'static {
    /// Returns the control group and every running cell, in ascending order.
    fn groups(&self) -> Vec<u32>;

    /// Runs a query, which is linearizable unless the current [`Scope`](crate::Scope) allows a replica.
    ///
    /// If `newer_than` is set, the leader first waits up to 3 s for the store's revision to exceed
    /// it.
    ///
    /// # Errors
    /// Returns a refusal with a retry hint if no leader responds within 10 s.
    async fn query(
        &self,
        group: u32,
        query: Query,
        newer_than: Option<u64>,
    ) -> Result<QueryResult, Refusal>;

    /// Commits a transaction through the group's leader. With `may_wait`, a cell's leader holds it for
    /// up to a second, so that it can share a log entry with another.
    ///
    /// # Errors
    /// Returns `OUTCOME_UNKNOWN` if the transaction may have committed. After any other refusal, it
    /// was not applied.
    async fn commit(&self, group: u32, txn: Txn, may_wait: bool) -> Result<TxnResult, Refusal>;

    /// Takes a barrier if the current [`Scope`](crate::Scope) has read as a leader, and no commit has
    /// shown since that this node still led.
    ///
    /// # Errors
    /// Returns a refusal with a retry hint if a quorum does not confirm the term.
    async fn confirm_reads(&self) -> Result<(), Refusal>;

    /// Returns this node's replica of the group. Every node has one of the control group.
    fn replica(&self, group: u32) -> Option<Arc<dyn RecordReplica>>;

    /// Encodes a transaction for `ForwardCall.attached_txn`.
    fn encode_txn(&self, txn: &Txn) -> Vec<u8>;

    /// Decodes a `ForwardCall.attached_txn`.
    ///
    /// # Errors
    /// Returns `INTERNAL` if the bytes are not a transaction.
    fn decode_txn(&self, bytes: &[u8]) -> Result<Txn, Refusal>;
}

/// This node's replica of a group's record store.
pub trait RecordReplica: Send + Sync + 'static {
    /// Returns a snapshot of the records in constant time. It may be stale. Lookups in those of a
    /// cell must use [`read_records`].
    fn records(&self) -> Records;

    /// Subscribes to changes of the store's revision.
    fn revisions(&self) -> watch::Receiver<u64>;

    /// Returns the term in which this node leads the group, once it has applied every entry of
    /// earlier terms.
    fn leader_term(&self) -> Option<u64>;

    /// Returns true if there is a [`Self::leader_term`].
    fn is_leader(&self) -> bool {
        self.leader_term().is_some()
    }

    /// Returns the traces behind the recent events and records. Only a cell keeps them.
    fn causes(&self) -> Arc<Causes> {
        Arc::default()
    }
}

/// Runs lookups that may wait for the disk, on `pool`.
///
/// # Errors
/// Fails if the disk cannot be read. `read` was then abandoned.
pub async fn read_records<T: Send + 'static>(
    pool: &Compute,
    records: Records,
    read: impl FnOnce(Records) -> T + Send + 'static,
) -> Result<T, ReadError> {
    if records.has_table() {
        pool.run(move || records.read(read)).await
    } else {
        records.read(read)
    }
}

/// Like [`read_records`], for lookups that are usually few, and may be abandoned and repeated.
///
/// They first run in this task, because changing threads costs many times as much as a cached row.
///
/// # Errors
/// Fails if the disk cannot be read.
pub async fn look_up_records<T: Send + 'static>(
    pool: &Compute,
    records: Records,
    read: impl Fn(Records) -> T + Send + 'static,
) -> Result<T, ReadError> {
    // Without this, a long series of lookups would never let other tasks run.
    tokio::task::coop::consume_budget().await;
    if let Some(found) = records.read_at_once(&read) {
        return Ok(found);
    }
    read_records(pool, records, read).await
}
