//! Serves the cell's record store to the services of any node.

use ports::requests::errors::exhausted;
use ports::requests::methods::Handlers;
use proto_api::v1::Refusal;
use proto_internal::store::v1::{CommitTxnRequest, CommitTxnResponse, QueryRecordsRequest};
use records::Records;

use crate::handlers::LeaderHandler;
use crate::requests::action_error;
use crate::requests::record_calls::{answer_query, requested_txn};

/// The memory of the writes that await a checkpoint, at which further ones must wait too. It
/// shrinks with the node's memory, and must stay above the size at which `raft` starts a checkpoint.
const UNMERGED_BYTES_MAX: usize = 384 << 20;

/// Declares the methods of the record store, which only nodes call.
pub(crate) fn declare(handlers: &mut Handlers<LeaderHandler>) {
    handlers.add::<QueryRecordsRequest>(|leader, request, _| {
        let revisions = leader.handle.view().record_revisions();
        Box::pin(answer_query(request, revisions, &leader.handle.env().disk_reads, move || {
            leader.read_records()
        }))
    });
    handlers.add::<CommitTxnRequest>(|leader, request, _| Box::pin(leader.commit_txn(request)));
}

impl LeaderHandler {
    async fn read_records(&self) -> Result<Records, Refusal> {
        let records = self.handle.read(|cell| cell.state().records().clone());
        records.await.map_err(|error| action_error(&error))
    }

    async fn commit_txn(&self, request: &CommitTxnRequest) -> Result<CommitTxnResponse, Refusal> {
        let txn = requested_txn(request)?;
        let records = self.handle.view().records();
        let bytes_max = self.handle.env().memory.scale(UNMERGED_BYTES_MAX);
        if !txn.puts.is_empty()
            && records.has_table()
            && records.unmerged_bytes() > bytes_max as u64
        {
            return Err(exhausted("bytes of records waiting for the disk", bytes_max));
        }
        drop(records);
        let result = self.commit_shared(txn, request.may_wait).await?;
        Ok(codec::records::txn_result_to_wire(result))
    }
}
