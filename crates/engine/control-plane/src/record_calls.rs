//! Serves the control group's record store to the services of any node.

use cell::requests::record_calls::{answer_query, requested_txn};
use ports::requests::errors::internal;
use ports::requests::methods::Handlers;
use proto_api::v1::Refusal;
use proto_internal::store::v1::{CommitTxnRequest, CommitTxnResponse, QueryRecordsRequest};
use records::Records;
use topology::{ControlCommand, ControlOutcome};

use super::convert::control_error;
use super::handler::ControlHandler;

/// Declares the methods of the record store, which only nodes call.
pub(super) fn declare(handlers: &mut Handlers<ControlHandler>) {
    handlers.add::<QueryRecordsRequest>(|control, request, _| {
        let revisions = control.proposer.state().record_revisions();
        // The control group's records are in memory.
        Box::pin(async move {
            let inline = platform::Compute::inline();
            answer_query(request, revisions, &inline, move || control.read_records()).await
        })
    });
    handlers.add::<CommitTxnRequest>(|control, request, _| Box::pin(control.commit_txn(request)));
}

impl ControlHandler {
    async fn read_records(&self) -> Result<Records, Refusal> {
        self.proposer.read_barrier().await?;
        Ok(self.proposer.state().records())
    }

    async fn commit_txn(&self, request: &CommitTxnRequest) -> Result<CommitTxnResponse, Refusal> {
        let command = ControlCommand::Txn(requested_txn(request)?);
        match self.proposer.propose(command).await {
            Ok(ControlOutcome::Txn(result)) => Ok(codec::records::txn_result_to_wire(result)),
            Ok(_) => Err(internal("unexpected reply to a transaction")),
            Err(error) => Err(control_error(&error)),
        }
    }
}
