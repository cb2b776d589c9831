//! Finds and deletes the tickets of a [`SingleRequest`].
//!
//! Invariant: the request's own ticket is deleted last, because everything else is found through it.

use std::collections::BTreeSet;

use kit::{Address, Entity as _, Order, Scan, SingleRequest, contended};
use ports::requests::errors::is_permanent;
use proto_api::v1::Refusal;

use crate::Tickets;
use crate::conversation::current::CatchUp;
use crate::model::entities::{Dimension, parts, parts_prefix};
use crate::stored::{EntryRecord, MergeCursor, TicketRecord};

/// Returns the identity that stands for a ticket's request.
pub(crate) fn stand_in_for(record: &TicketRecord) -> Address {
    SingleRequest::stand_in(&record.ticket().ticket_id, record.ticket().created_wall_ms)
}

impl Tickets {
    /// Returns the request of a ticket, or `None` if the ticket does not exist.
    pub(crate) async fn single_request(&self, id: &str) -> Result<Option<SingleRequest>, Refusal> {
        let Some((_, found)) = self.find(id).await? else {
            return Ok(None);
        };
        // The latest messages of a live chat, and their files, are not in its ticket yet.
        self.up_to_date(&found, CatchUp::IfLive).await?;
        let ticket = found.value.ticket();

        let customer = ticket.identity();
        let mut ticket_ids = vec![id.to_owned()];
        let mut conversation_ids = BTreeSet::new();
        let mut pending = ticket_ids.clone();
        while let Some(next) = pending.pop() {
            let Some((cell, member)) = self.find(&next).await? else { continue };
            conversation_ids.extend(self.conversations_in(cell, &member.value).await?);
            for other in self.attached_to(cell, &member.value).await? {
                let ticket = other.ticket();
                let is_same_author = ticket.parent_id == next || other.redirects;
                if is_same_author
                    && ticket.identity() == customer
                    && !ticket_ids.contains(&ticket.ticket_id)
                {
                    ticket_ids.push(ticket.ticket_id.clone());
                    pending.push(ticket.ticket_id.clone());
                }
            }
        }

        Ok(Some(SingleRequest {
            customer,
            customer_name: ticket.customer_name.clone(),
            subject: ticket.subject.clone(),
            ticket_ids,
            conversation_ids: Vec::from_iter(conversation_ids),
        }))
    }

    /// Returns a ticket's conversations. Its own list has only the latest ones, and after a merge
    /// also those of other authors.
    async fn conversations_in(
        &self,
        cell: u32,
        record: &TicketRecord,
    ) -> Result<Vec<String>, Refusal> {
        let scan = parts::<EntryRecord>(&record.id());
        let mut ids = vec![record.ticket().conversation_id.clone()];
        for content in self.context.store.scan_values::<EntryRecord>(cell, scan).await? {
            let entry = content.entry();
            if entry.copied_from.is_empty() {
                ids.push(entry.conversation_id.clone());
            }
        }
        ids.retain(|id| !id.is_empty());
        Ok(ids)
    }

    /// Returns a ticket's sub-tasks, and the tickets that were merged into it.
    async fn attached_to(
        &self,
        cell: u32,
        record: &TicketRecord,
    ) -> Result<Vec<TicketRecord>, Refusal> {
        let store = &self.context.store;
        let id = record.id();
        let subtasks =
            Scan::prefix(TicketRecord::KIND, Order::IndexKey, &Dimension::Parent(&id).prefix());
        let subtasks = store.scan_cells::<TicketRecord>(subtasks).await?;
        let mut attached = Vec::from_iter(subtasks.into_iter().map(|(_, subtask)| subtask));

        for cursor in store.scan_values::<MergeCursor>(cell, parts::<MergeCursor>(&id)).await? {
            let source = self.find(cursor.id.trim_start_matches(&parts_prefix(&id))).await?;
            attached.extend(source.map(|(_, source)| source.value));
        }
        Ok(attached)
    }

    /// Deletes a request's tickets, with their files and their copies in other tickets.
    pub(crate) async fn delete_request(&self, request: &SingleRequest) -> Result<(), Refusal> {
        for id in request.ticket_ids.iter().rev() {
            let Some((cell, found)) = self.find(id).await? else { continue };

            // A conversation that has opened meanwhile must be erased first, by another pass.
            let ticket = found.value.ticket();
            let is_known = |id: &str| id.is_empty() || request.covers(id);
            if !is_known(&ticket.conversation_id) {
                return Err(contended());
            }

            self.erase_merged_copies(request, &ticket.merged_into).await?;
            self.release_all_files(cell, &found.value).await?;
            self.delete(cell, &found, true).await?;
            if self.find(id).await?.is_some() {
                return Err(contended());
            }
        }
        Ok(())
    }

    /// Deletes the copies of a request's entries along the chain of merges that starts at `first_id`.
    async fn erase_merged_copies(
        &self,
        request: &SingleRequest,
        first_id: &str,
    ) -> Result<(), Refusal> {
        let mut visited = BTreeSet::new();
        let mut next = first_id.to_owned();
        while !next.is_empty() && !request.covers(&next) && visited.insert(next.clone()) {
            let Some((cell, target)) = self.find(&next).await? else { break };
            let entries =
                self.context.store.scan_values::<EntryRecord>(cell, parts::<EntryRecord>(&next));
            for copy in entries.await? {
                if request.covers(&copy.entry().copied_from) {
                    self.erase_mail(cell, &copy).await?;
                }
            }
            next.clone_from(&target.value.ticket().merged_into);
        }
        Ok(())
    }

    /// Deletes a ticket's files, apart from those that another ticket has too.
    async fn release_all_files(&self, cell: u32, record: &TicketRecord) -> Result<(), Refusal> {
        let files = &self.files;
        let id = record.id();
        for content in
            self.context.store.scan_values::<EntryRecord>(cell, parts::<EntryRecord>(&id)).await?
        {
            let owner = content.owner_in(record.ticket());
            for file_id in content.file_ids() {
                if let Err(refused) = files.release(&owner, file_id, &id).await
                    && !is_permanent(&refused)
                {
                    return Err(refused);
                }
            }
        }
        Ok(())
    }
}
