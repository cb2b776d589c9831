//! Executes the writes of clients that return a ticket.
//!
//! The files of the ticket's new entries are kept in the same commit.
//!
//! A retry gets the ticket as it is now. If that has been erased, or is hidden from the caller, the
//! retry still succeeds, but gets only the ticket's ID.

use kit::{Reference, Transaction, Written, principal};
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;

use crate::Tickets;
use crate::v1::{ReplyToTicketResponse, Ticket, TicketEntry};

/// A ticket, and the entry that a write has added to it, if any.
pub(crate) type Changed = ReplyToTicketResponse;

impl Tickets {
    /// Executes a client's write. `rule` returns the ticket, and only the sequence number of an entry.
    pub(crate) async fn write_entry<F>(
        &self,
        call: &ForwardCall,
        cell: u32,
        request_id: &str,
        rule: impl Fn() -> F,
    ) -> Result<Changed, Refusal>
    where
        F: Future<Output = Result<(Transaction, Changed), Refusal>>,
    {
        let refer = |changed: &Changed| Reference {
            number: changed.entry.as_ref().map_or(0, |entry| entry.sequence.into()),
            ..Reference::to(changed.ticket.as_ref().map_or("", |ticket| &ticket.ticket_id))
        };
        let rule = || async {
            let (mut writes, changed) = rule().await?;
            if let Some(ticket) = &changed.ticket {
                Box::pin(self.keep_written(&mut writes, cell, ticket)).await?;
            }
            Ok((writes, changed))
        };
        match self.context.store.write_object(call, cell, request_id, refer, rule).await? {
            Written::Now(changed) => Ok(changed),
            Written::Earlier(reference) => self.show_again(reference, call).await,
        }
    }

    /// Like [`Self::write_entry`], for a rule that returns only the ticket.
    pub(crate) async fn write_ticket<F>(
        &self,
        call: &ForwardCall,
        cell: u32,
        request_id: &str,
        rule: impl Fn() -> F,
    ) -> Result<Ticket, Refusal>
    where
        F: Future<Output = Result<(Transaction, Ticket), Refusal>>,
    {
        let rule = || async {
            let (writes, ticket) = rule().await?;
            Ok((writes, Changed { ticket: Some(ticket), entry: None }))
        };
        Ok(self.write_entry(call, cell, request_id, rule).await?.ticket.unwrap_or_default())
    }

    /// Returns the result of an earlier attempt of a request. See [`kit::Store::remembered`].
    pub(crate) async fn repeated(
        &self,
        call: &ForwardCall,
        request_id: &str,
    ) -> Result<Option<Changed>, Refusal> {
        match self.context.store.remembered(call, request_id).await? {
            Some(reference) => self.show_again(reference, call).await.map(Some),
            None => Ok(None),
        }
    }

    async fn show_again(&self, earlier: Reference, call: &ForwardCall) -> Result<Changed, Refusal> {
        let bare = Ticket { ticket_id: earlier.id.clone(), ..Ticket::default() };
        let read = |earlier: Reference| async move {
            let (_, found) = self.visible(&earlier.id, principal(call)?).await?;
            let sequence = u32::try_from(earlier.number).ok().filter(|sequence| *sequence != 0);
            let entry = sequence.map(|sequence| TicketEntry { sequence, ..TicketEntry::default() });
            self.with_entry(Changed { ticket: found.value.ticket, entry }).await
        };
        let mut shown = Written::Earlier(earlier).or_read(&self.context.store, read).await?;
        shown.ticket.get_or_insert(bare);
        Ok(shown)
    }

    /// Replaces the sequence number of an entry by the entry.
    pub(crate) async fn with_entry(&self, mut changed: Changed) -> Result<Changed, Refusal> {
        if let Some((ticket, named)) = changed.ticket.as_ref().zip(changed.entry.as_ref()) {
            let (cell, id) = self.locate(&ticket.ticket_id)?;
            let found = self.entry(cell, &id, named.sequence).await?;
            changed.entry = found.and_then(|found| found.value.entry);
        }
        Ok(changed)
    }

    /// Returns an entry that a call has changed, if its caller may see the ticket.
    pub(crate) async fn written_entry(
        &self,
        id: &str,
        sequence: u32,
        call: &ForwardCall,
    ) -> Result<Option<TicketEntry>, Refusal> {
        let reference = Reference { number: sequence.into(), ..Reference::to(id) };
        Ok(self.show_again(reference, call).await?.entry)
    }
}
