//! The parts of the record store's calls that are the same on a cell's leader and on the control
//! group's leader.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ports::requests::errors::{message_malformed, txn_refusal};
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;
use proto_internal::store::v1::{CommitTxnRequest, QueryRecordsRequest, QueryRecordsResponse};
use records::{Query, Records, Txn};
use tokio::sync::watch;

/// How long a query waits for a newer revision.
const WATCH_WAIT: Duration = Duration::from_secs(3);

/// The transaction that is attached to a call. Only the call's first command carries it, so that it
/// commits at most once. Clones share that state.
#[derive(Clone, Default)]
pub struct Attachment(Option<Arc<(Arc<Txn>, AtomicBool)>>);

impl Attachment {
    /// Decodes and validates the transaction of a call that has one.
    ///
    /// # Errors
    /// Fails if the transaction is malformed, invalid or too large.
    pub fn of(call: &ForwardCall) -> Result<Self, Refusal> {
        if call.attached_txn.is_empty() {
            return Ok(Self::default());
        }
        let txn =
            codec::records::decode_txn(&call.attached_txn).map_err(|_| message_malformed())?;
        txn.validate().map_err(|error| txn_refusal(&error))?;
        Ok(Self::new(txn))
    }

    /// Attaches a valid transaction.
    pub fn new(txn: Txn) -> Self {
        Self(Some(Arc::new((Arc::new(txn), AtomicBool::new(false)))))
    }

    /// Returns true if the call has no transaction.
    pub fn is_none(&self) -> bool {
        self.0.is_none()
    }

    /// Returns the transaction, unless there is none or it was already taken.
    pub fn take(&self) -> Option<Arc<Txn>> {
        let (txn, is_taken) = self.0.as_deref()?;
        (!is_taken.swap(true, Ordering::Relaxed)).then(|| txn.clone())
    }
}

/// Returns the transaction of a commit request.
///
/// # Errors
/// Returns `MESSAGE_MALFORMED` if the request has no well-formed transaction.
pub fn requested_txn(request: &CommitTxnRequest) -> Result<Arc<Txn>, Refusal> {
    let txn = request.txn.as_ref().and_then(|txn| codec::records::txn(txn).ok());
    txn.map(Arc::new).ok_or_else(message_malformed)
}

/// Answers a query. `read` takes a linearizable snapshot of the store that `revisions` watches.
///
/// # Errors
/// Returns `MESSAGE_MALFORMED`, or the refusal of `read`.
pub async fn answer_query<F: Future<Output = Result<Records, Refusal>>>(
    request: &QueryRecordsRequest,
    mut revisions: watch::Receiver<u64>,
    disk_reads: &platform::Compute,
    read: impl Fn() -> F,
) -> Result<QueryRecordsResponse, Refusal> {
    let query = codec::records::query(request).map_err(|_| message_malformed())?;
    // Reading first lets a node that is not the leader refuse at once.
    let mut records = read().await?;
    if let Some(known) = request.newer_than.filter(|known| records.revision() <= *known) {
        drop(records);
        let newer = async { revisions.wait_for(|revision| *revision > known).await.is_ok() };
        let _ = tokio::time::timeout(WATCH_WAIT, newer).await;
        records = read().await?;
    }
    let result = match query {
        Query::Revision | Query::Changes { .. } => Ok(records.query(&query)),
        _ => {
            ports::look_up_records(disk_reads, records, move |records| records.query(&query)).await
        }
    };
    Ok(codec::records::query_result_to_wire(
        result.map_err(ports::requests::errors::records_unreadable)?,
    ))
}
