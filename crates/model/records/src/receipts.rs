//! Remembers recent transactions by request ID, so that a retry is not applied twice.

use std::sync::Arc;

use rpds::RedBlackTreeMapSync;

use crate::limits::{OVERHEAD_BYTES, RECEIPT_MS, RECEIPTS_BYTES_MAX};

/// Writing a record of this kind replaces the responses in all receipts with [`PURGED_RESPONSE`],
/// because a response can quote a record that has been erased since.
pub const PURGE_MARK_KIND: &str = "purge_mark";
/// What a receipt has in place of a purged response.
pub const PURGED_RESPONSE: &[u8] = &[0];

/// The record of a committed transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Receipt {
    /// The transaction's request ID.
    pub request_id: Arc<str>,
    /// The revision that the transaction created.
    pub revision: u64,
    /// The group's logical time of the commit, in milliseconds.
    pub at_ms: u64,
    /// The transaction's `response`.
    pub response: Box<[u8]>,
}

impl Receipt {
    fn bytes(&self) -> u64 {
        OVERHEAD_BYTES + (self.request_id.len() + self.response.len()) as u64
    }
}

#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Receipts {
    by_id: RedBlackTreeMapSync<Arc<str>, Arc<Receipt>>,
    pub(crate) by_revision: RedBlackTreeMapSync<u64, Arc<Receipt>>,
    bytes: u64,
}

impl Receipts {
    pub(crate) fn get(&self, request_id: &str) -> Option<&Arc<Receipt>> {
        self.by_id.get(request_id)
    }

    pub(crate) fn insert(&mut self, receipt: Arc<Receipt>) {
        self.bytes += receipt.bytes();
        self.by_id.insert_mut(receipt.request_id.clone(), receipt.clone());
        self.by_revision.insert_mut(receipt.revision, receipt);
    }

    /// Forgets the responses. The receipts stay, so a retry is still not applied twice.
    pub(crate) fn purge_responses(&mut self) {
        let before = std::mem::take(self);
        for receipt in before.by_revision.values() {
            let mut receipt = Receipt::clone(receipt);
            if !receipt.response.is_empty() {
                receipt.response = PURGED_RESPONSE.into();
            }
            self.insert(Arc::new(receipt));
        }
    }

    /// Drops the receipts that are too old at the logical time `now_ms`, or exceed the size limit.
    pub(crate) fn expire(&mut self, now_ms: u64) {
        while let Some(oldest) = self.by_revision.first().map(|(_, oldest)| oldest.clone())
            && (now_ms.saturating_sub(oldest.at_ms) > RECEIPT_MS || self.bytes > RECEIPTS_BYTES_MAX)
        {
            self.bytes -= oldest.bytes();
            self.by_id.remove_mut(&oldest.request_id);
            self.by_revision.remove_mut(&oldest.revision);
        }
    }
}
