//! Gives tickets their external IDs, and finds them by those, within the caller's rights.

use kit::{Entity as _, Snapshot, Transaction, one_line};
use ports::requests::errors::not_found;
use proto_api::v1::{ErrorReason, Principal, Refusal};

use crate::Tickets;
use crate::conversation::threads::Located;
use crate::integration::external_id::{self, Claim};
use crate::stored::TicketRecord;

/// The limit of `CreateTicketRequest.external_id`.
const BYTES_MAX: usize = 255;

fn unless_hidden(read: Result<Located, Refusal>) -> Result<Option<Located>, Refusal> {
    match read {
        Err(refused) if refused.reason() == ErrorReason::NotFound => Ok(None),
        found => found.map(Some),
    }
}

impl Tickets {
    /// Returns the writes that must commit with a ticket of `cell` that gets an external ID. An empty
    /// ID needs none.
    pub(crate) async fn claim_external_id(
        &self,
        cell: u32,
        wanted: &str,
        caller: &Principal,
    ) -> Result<Transaction, Refusal> {
        if wanted.is_empty() {
            return Ok(Transaction::default());
        }
        match Box::pin(external_id::claim(&self.context, cell, wanted)).await? {
            Claim::Free(writes) => Ok(writes),
            Claim::Taken(id) => {
                let is_visible =
                    unless_hidden(Box::pin(self.visible(&id, caller)).await)?.is_some();
                Err(external_id::taken(is_visible.then_some(id.as_str())))
            }
        }
    }

    /// Like [`Self::claim_external_id`], for a ticket that exists and may have the ID already.
    pub(crate) async fn claim_for_ticket(
        &self,
        ticket_id: &str,
        wanted: &str,
        caller: &Principal,
    ) -> Result<Transaction, Refusal> {
        let (cell, found) = self.visible(ticket_id, caller).await?;
        if found.value.ticket().external_id != wanted {
            return self.claim_external_id(cell, wanted, caller).await;
        }
        let mut writes = Transaction::default();
        writes.require_unchanged(&found);
        Ok(writes)
    }

    /// Gives the new ticket in an import's `writes` an external ID, and returns false if that is
    /// invalid or taken.
    pub(crate) async fn import_external_id(
        &self,
        ticket_id: &str,
        wanted: &str,
        writes: &mut Transaction,
    ) -> Result<bool, Refusal> {
        let written = writes.latest::<TicketRecord>(&Snapshot::default(), ticket_id)?;
        let Some(mut record) = written.filter(|_| one_line(wanted, BYTES_MAX) == wanted) else {
            return Ok(false);
        };
        let (cell, _) = self.locate(ticket_id)?;
        let Claim::Free(claim) = external_id::claim(&self.context, cell, wanted).await? else {
            return Ok(false);
        };
        wanted.clone_into(&mut record.ticket.get_or_insert_default().external_id);
        writes.overwrite(&record).append(claim);
        Ok(true)
    }

    /// Like [`Self::visible_with_chat`], for the ticket with an external ID.
    pub(crate) async fn visible_by_external_id(
        &self,
        wanted: &str,
        caller: &Principal,
    ) -> Result<Located, Refusal> {
        let found = match external_id::find(&self.context.store, wanted).await? {
            Some(id) => unless_hidden(self.visible_with_chat(&id, caller).await)?,
            None => None,
        };
        found.ok_or_else(|| not_found(TicketRecord::KIND, wanted))
    }
}
