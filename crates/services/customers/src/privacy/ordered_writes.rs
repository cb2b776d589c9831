//! Commits the writes of an erasure in their order, with as few transactions as that allows.
//!
//! Invariant: a write commits no earlier than those before it, so a repeat after a crash still finds
//! whatever is left through the records that lead to it.

use kit::Transaction;
use proto_api::v1::Refusal;

use crate::Customers;
use crate::directory::busy;

/// Writes to several cells. Consecutive ones to the same cell share a transaction, and reads do not
/// show them until that has committed.
pub(crate) struct OrderedWrites<'a> {
    service: &'a Customers,
    /// The cell of `pending`.
    cell: u32,
    pending: Transaction,
}

impl<'a> OrderedWrites<'a> {
    pub(crate) fn new(service: &'a Customers) -> Self {
        Self { service, cell: 0, pending: Transaction::default() }
    }

    /// Returns the transaction for the next writes to `cell`, after committing those to another.
    pub(crate) async fn to(&mut self, cell: u32) -> Result<&mut Transaction, Refusal> {
        if cell != self.cell {
            self.commit().await?;
            self.cell = cell;
        }
        Ok(self.pending.use_reserve())
    }

    /// Commits what is pending, and returns its revision. Returns `None` if there is nothing.
    ///
    /// # Errors
    /// Returns `CONFLICT` if a precondition does not hold, or a failure to reach the cell.
    pub(crate) async fn commit(&mut self) -> Result<Option<u64>, Refusal> {
        let writes = std::mem::take(&mut self.pending);
        if writes.is_empty() {
            return Ok(None);
        }
        let committed = self.service.context.store.commit(self.cell, writes).await?;
        committed.ok_or_else(busy).map(Some)
    }
}
