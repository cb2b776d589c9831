//! Recognizes a retried `Open` after the ACD has forgotten its request ID.
//!
//! The ACD answers retries for ten minutes, which covers those that are concurrent. For later ones,
//! the `Open` carries a [receipt](ports::requests::shared_records::receipts) that names its conversation.

use std::sync::Arc;

use acd::command::Open;
use acd::command::reply::CommandResult;
use ports::requests::errors::{is_transient, records_unreadable};
use ports::requests::shared_records::receipts;
use ports::requests::validate;
use proto_api::v1::{OpenRequest, OpenResponse, Refusal};
use proto_internal::raft::v1::ForwardCall;
use records::{Key, Record, Txn};

use crate::actors::CellHandle;
use crate::handlers::LeaderHandler;
use crate::handlers::cross_cell::peer_cells::PeerCall;
use crate::requests::record_calls::Attachment;
use crate::requests::{acd_refusal, action_error};

/// Returns the key of the receipt. As in the ACD, a request ID belongs to a customer's thread.
fn key(open: &Open) -> Key {
    let thread = open.thread.as_ref().map_or("", |thread| thread.as_str());
    let customer = open.customer.as_str();
    receipts::key(&["open", open.account.as_str(), customer, thread, &open.request_id.to_string()])
}

/// Identifies what a request asks for, without its texts. The transcript has the message.
fn fingerprint(open: &Open) -> Vec<u8> {
    let queue = open.queue.as_ref().map_or("", |queue| queue.as_str());
    let agent = open.agent.as_ref().map_or("", |to| to.agent.as_str());
    match open.body {
        Some(_) => Vec::new(),
        None => format!("{queue}\0{agent}").into_bytes(),
    }
}

async fn find_receipt(replica: &CellHandle, key: Key) -> Result<Option<Arc<Record>>, Refusal> {
    let records = replica.view().records();
    if records.usage_of(receipts::KIND).records == 0 {
        return Ok(None);
    }
    let pool = &replica.env().disk_reads;
    let found = ports::look_up_records(pool, records, move |records| records.get(&key));
    found.await.map_err(records_unreadable)
}

impl LeaderHandler {
    /// Returns a handler that commits the receipt of `open` together with it. A service that attaches
    /// a transaction of its own recognizes its retries by that.
    pub(crate) fn with_receipt(&self, open: &Open) -> Self {
        let mut leader = self.clone();
        if self.attachment.is_none() {
            let now_ms = self.handle.env().clock.now_ms();
            let mut receipt = receipts::record(key(open), fingerprint(open), now_ms);
            // The store fills in the conversation.
            receipt.conversation = Some(Box::default());
            // A full store does not keep customers out.
            let txn = Txn { puts: vec![receipt], quota_bytes: u64::MAX, ..Txn::default() };
            leader.attachment = Attachment::new(txn);
        }
        leader
    }

    /// Answers a request that has a receipt here, or in another cell of its account.
    pub(crate) async fn repeated_open(
        &self,
        open: &Open,
        request: &OpenRequest,
        call: &ForwardCall,
    ) -> Result<Option<OpenResponse>, Refusal> {
        let is_recent = self.handle.view().with(|cell, _| {
            let customer = cell.state().customer_for(open);
            customer.iter().flat_map(|known| &known.requests).any(|row| row.id == open.request_id)
        });
        if is_recent || !self.attachment.is_none() {
            return Ok(None);
        }
        if let Some(receipt) = find_receipt(&self.handle, key(open)).await? {
            return self.replay_open(open, &receipt).await.map(Some);
        }
        if call.is_for_former_cell {
            return Ok(None);
        }
        for replica in self.replicas_of(&open.account).iter().skip(1) {
            // A damaged replica of another cell must not stop this one.
            if let Ok(Some(_)) = find_receipt(replica, key(open)).await {
                let cell = replica.view().with(|cell, _| cell.state().meta().cell);
                let target = PeerCall { is_for_former_cell: true, ..PeerCall::cell(cell) };
                return self.open_in(target, request, call).await;
            }
        }
        Ok(None)
    }

    async fn replay_open(&self, open: &Open, receipt: &Record) -> Result<OpenResponse, Refusal> {
        if *receipt.value != *fingerprint(open) {
            return Err(receipts::reused());
        }
        let id = validate::conversation(receipt.conversation.as_deref().unwrap_or_default())?;
        let mut response =
            OpenResponse { conversation_id: id.to_string(), existing: true, ..Default::default() };
        if open.body.is_none() {
            return Ok(response);
        }
        match self.handle.conversation(id).await.map_err(|error| action_error(&error)) {
            Ok(found) if !self.is_erased(&found) => {
                let replayed = acd::replay_archived_open(&found, open);
                if let Some(CommandResult::Opened(opened)) =
                    replayed.map_err(|refused| acd_refusal(&refused))?
                {
                    response.sequence = opened.sequence.map_or(0, |sequence| sequence.0);
                }
            }
            Err(refused) if is_transient(&refused) => return Err(refused),
            // The conversation has been erased or lost, and must not start again.
            _ => {}
        }
        Ok(response)
    }
}
