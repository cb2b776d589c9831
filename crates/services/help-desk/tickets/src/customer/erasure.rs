//! Deletes a ticket with its parts, and erases a customer from all tickets.

use std::collections::BTreeSet;
use std::slice;

use customers::GivenAddress as _;
use futures::future::{join_all, try_join_all};
use kit::recovery::erasures::IdentitySearch;
use kit::{
    Address, AddressHolder, DataSubject, Entity, Order, PersonalData, Redaction, Scan,
    SingleRequest, Stored, Transaction, contended, retry_on_conflict,
};
use ports::requests::errors::is_permanent;
use proto_api::v1::Refusal;
use serde_json::Value;

use crate::Tickets;
use crate::customer::export::{INTERNAL_ENTRY, INTERNAL_TICKET};
use crate::customer::single_requests::stand_in_for;
use crate::edit::events::TicketEvent;
use crate::model::entities::{
    customer_key, envelope_id, owner_key, parts, received_keys, recipient_key, sender_key,
    tickets_of,
};
use crate::stored::{
    DraftRecord, EntryRecord, EnvelopeRecord, Followers, Job, LatestTicket, MergeCursor,
    Notification, Payouts, ReplyAddress, TicketRecord,
};

/// The number of envelopes or copied entries that one transaction erases.
const ERASED_PER_COMMIT: u32 = 100;
/// The tickets that an erasure deletes concurrently. Each takes a round trip between sites.
const ERASED_AT_ONCE: u32 = 128;

pub(crate) fn envelopes_of(subject: &DataSubject) -> Scan {
    Scan::prefix(EnvelopeRecord::KIND, Order::Id, &envelope_id(&subject.identity, ""))
}

/// Selects the entries that merges have copied into the tickets of other identities.
pub(crate) fn copies_of(subject: &DataSubject) -> Scan {
    Scan::index_key(EntryRecord::KIND, &owner_key(&subject.identity))
}

impl Tickets {
    async fn delete_parts<E: Entity>(
        &self,
        cell: u32,
        ticket: &Stored<TicketRecord>,
        last: &mut Transaction,
    ) -> Result<(), Refusal> {
        let store = &self.context.store;
        let mut pages = store.pages(cell, parts::<E>(&ticket.value.id()));
        while let Some(page) = pages.next_page::<E>().await? {
            for part in page {
                last.delete::<E>(&part.value.id());
            }
            if last.bytes() > records::limits::TXN_BYTES_MAX / 2 {
                last.require_unchanged(ticket);
                store.commit(cell, std::mem::take(last)).await?;
            }
        }
        Ok(())
    }

    /// Deletes a ticket with its parts, unless it has changed. The ticket goes last, so that an
    /// interrupted deletion is found again.
    pub(crate) async fn delete(
        &self,
        cell: u32,
        found: &Stored<TicketRecord>,
        is_erased: bool,
    ) -> Result<(), Refusal> {
        let store = &self.context.store;
        let id = found.value.id();
        let mut orphans = Vec::new();
        if is_erased && found.value.ticket().awaits_reply {
            orphans = self.merged_from_others(cell, &id).await?;
        }
        let mut writes = Transaction::default();
        self.delete_parts::<Followers>(cell, found, &mut writes).await?;
        self.delete_parts::<DraftRecord>(cell, found, &mut writes).await?;
        self.delete_parts::<Notification>(cell, found, &mut writes).await?;
        self.delete_parts::<EntryRecord>(cell, found, &mut writes).await?;
        self.delete_parts::<MergeCursor>(cell, found, &mut writes).await?;
        // Their senders still wait. The job reopens a merged ticket that leads to no ticket.
        for orphan in &orphans {
            writes.put(&Job::merge(orphan, self.context.now_ms())).use_reserve();
        }
        let key = customer_key(&found.value.ticket().identity());
        let latest = store.get::<LatestTicket>(cell, &key).await?;
        if let Some(latest) = latest.filter(|latest| latest.value.ticket_id == id) {
            writes.require_unchanged(&latest).delete::<LatestTicket>(&key);
        }
        if let Some(deleted) = found.value.deleted_import(is_erased) {
            writes.put(&deleted).use_reserve();
        }
        // Reports would keep it in the backlog.
        if found.value.ticket().is_active() {
            writes.event(TicketEvent::Deleted.to_event(&id, "system"));
        }
        if is_erased {
            writes.event(TicketEvent::Erased.to_event(&id, "system"));
        }
        writes.require_unchanged(found);
        kit::integration::deletions::delete::<TicketRecord>(&self.context, cell, &id, &mut writes)
            .await?;
        store.commit(cell, writes).await.map(drop)
    }

    /// Deletes an identity's own records in a cell.
    async fn erase_own(&self, cell: u32, subject: &DataSubject) -> Result<(), Refusal> {
        let store = &self.context.store;
        let key = customer_key(&subject.identity);
        let payouts = store.get::<Payouts>(cell, &key).await?;
        let reply_address = store.get::<ReplyAddress>(cell, &key).await?;

        futures::try_join!(
            self.erase_envelopes(cell, subject),
            self.erase_tickets(cell, subject),
            store.delete_all(Vec::from_iter(payouts.map(|found| (cell, found.value)))),
            store.delete_all(Vec::from_iter(reply_address.map(|found| (cell, found.value)))),
        )?;
        Ok(())
    }

    /// Removes an identity from the drafts and the other customers' tickets in a cell.
    async fn erase_in_others(&self, cell: u32, subject: &DataSubject) -> Result<(), Refusal> {
        self.erase_copies(cell, subject).await?;
        self.erase_drafts(cell, &owner_key(&subject.identity)).await?;
        self.erase_drafts(cell, &recipient_key(&subject.identity.customer)).await?;

        let mails = self.participant_mails(cell, subject).await?;
        self.forget_address(cell, &subject.identity, &mails).await?;
        for mail in &mails {
            self.erase_mail(cell, mail).await?;
        }
        Ok(())
    }

    /// Deletes an identity's tickets in a cell. One that has changed meanwhile is found again.
    async fn erase_tickets(&self, cell: u32, subject: &DataSubject) -> Result<(), Refusal> {
        let scan = Scan { limit: ERASED_AT_ONCE, ..tickets_of(&subject.identity) };
        loop {
            let tickets = self.context.store.scan::<TicketRecord>(cell, scan.clone()).await?.items;
            if tickets.is_empty() {
                return Ok(());
            }
            let mut deletions = Vec::new();
            for found in &tickets {
                deletions.push(self.delete(cell, found, true));
            }
            join_all(deletions).await.into_iter().collect::<Result<(), Refusal>>()?;
        }
    }

    async fn erase_envelopes(&self, cell: u32, subject: &DataSubject) -> Result<(), Refusal> {
        let store = &self.context.store;
        let scan = Scan { limit: ERASED_PER_COMMIT, ..envelopes_of(subject) };
        loop {
            let mut writes = Transaction::default();
            for found in store.scan::<EnvelopeRecord>(cell, scan.clone()).await?.items {
                writes.delete::<EnvelopeRecord>(&found.value.id);
            }
            if writes.is_empty() {
                return Ok(());
            }
            store.commit(cell, writes).await?;
        }
    }

    async fn erase_copies(&self, cell: u32, subject: &DataSubject) -> Result<(), Refusal> {
        let store = &self.context.store;
        let scan = Scan { limit: ERASED_PER_COMMIT, ..copies_of(subject) };
        loop {
            let copies = store.scan::<EntryRecord>(cell, scan.clone()).await?.items;
            let Some(id) = copies.first().map(|first| first.value.ticket_id.clone()) else {
                return Ok(());
            };
            let mut writes = Transaction::default();
            for found in copies.iter().filter(|found| found.value.ticket_id == id) {
                writes.delete::<EntryRecord>(&found.value.id());
            }
            let excerpts = Vec::from_iter(copies.iter().map(|found| found.value.entry().excerpt()));
            let mut pages = store.pages(cell, parts::<EntryRecord>(&id));
            while let Some(page) = pages.next_page::<EntryRecord>().await? {
                for other in &page {
                    if let Some(changed) = other.value.without_preview(&excerpts) {
                        writes.update(other, &changed);
                    }
                }
            }
            // The search index reads a ticket's entries again only if its record changes.
            if let Some(ticket) = store.get::<TicketRecord>(cell, &id).await? {
                let mut record = ticket.value.clone();
                if let Some(thread) = &mut record.mail {
                    thread.merged_senders.retain(|sender| *sender != subject.identity.customer);
                }
                record.ticket.get_or_insert_default().redactions += 1;
                let preview = &mut record.ticket.get_or_insert_default().preview;
                if excerpts.contains(preview) {
                    preview.clear();
                }
                writes.update(&ticket, &record).use_reserve();
            }
            store.commit(cell, writes).await?;
        }
    }

    /// Returns the mails that a person has written in a cell's tickets of other customers. Such an
    /// answer finds its ticket through any mailbox.
    pub(crate) async fn participant_mails(
        &self,
        cell: u32,
        subject: &DataSubject,
    ) -> Result<Vec<EntryRecord>, Refusal> {
        let store = &self.context.store;
        let sender = &subject.identity;
        let channel = self.channels.info(&sender.account);
        let is_mailbox = channel.is_some_and(|channel| channel.is_email);
        let scan = Scan::index_key(EntryRecord::KIND, &sender_key(&sender.customer));
        let mut mails = Vec::new();
        for content in store.scan_values::<EntryRecord>(cell, scan).await? {
            let Some(found) = store.get::<TicketRecord>(cell, &content.ticket_id).await? else {
                continue;
            };
            let owner = content.owner_in(found.value.ticket());
            let is_same_person = is_mailbox || owner.account == sender.account;
            if is_same_person && owner.customer != sender.customer {
                mails.push(content);
            }
        }
        Ok(mails)
    }

    /// Removes a person's address from a cell's tickets of other customers, so that it is neither
    /// shown nor written to again. `mails` are those that the person has written there.
    async fn forget_address(
        &self,
        cell: u32,
        person: &Address,
        mails: &[EntryRecord],
    ) -> Result<(), Refusal> {
        let store = &self.context.store;
        let address = person.customer.as_str();
        let mut ticket_ids = BTreeSet::from_iter(mails.iter().map(|mail| mail.ticket_id.clone()));
        if self.can_receive(address)? {
            let keys = received_keys(address);
            for (_, mail) in
                customers::with_address_keys::<EntryRecord>(&self.context, cell, &keys).await?
            {
                if mail.value.given_addresses().contains(&address) {
                    ticket_ids.insert(mail.value.ticket_id);
                }
            }
        }

        for id in &ticket_ids {
            // The ticket goes first, because it is found only through its entries.
            self.forget_in_ticket(cell, id, address, None).await?;
            let mut pages = store.pages(cell, parts::<EntryRecord>(id));
            while let Some(page) = pages.next_page::<EntryRecord>().await? {
                for content in page {
                    if content.value.without_recipient(address) != content.value {
                        self.forget_in_ticket(cell, id, address, Some(&content)).await?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Removes an address from a ticket and from one of its entries, unless it is the customer's.
    async fn forget_in_ticket(
        &self,
        cell: u32,
        id: &str,
        address: &str,
        content: Option<&Stored<EntryRecord>>,
    ) -> Result<(), Refusal> {
        let store = &self.context.store;
        let found = store.get::<TicketRecord>(cell, id).await?;
        let Some(found) = found.filter(|found| found.value.ticket().customer != address) else {
            return Ok(());
        };
        let mut record = found.value.clone();
        if let Some(thread) = &mut record.mail {
            thread.forget(address, &found.value.ticket().customer);
        }
        let mut writes = Transaction::default();
        if let Some(content) = content {
            writes.update(content, &content.value.without_recipient(address));
            record.ticket.get_or_insert_default().redactions += 1;
        }
        writes.update(&found, &record).use_reserve();
        store.commit(cell, writes).await?.map(drop).ok_or_else(contended)
    }

    /// Deletes a participant's mail with its previews, and the files that no other entry has. The
    /// files go first, so that an interrupted deletion finds them again.
    pub(crate) async fn erase_mail(&self, cell: u32, mail: &EntryRecord) -> Result<(), Refusal> {
        let store = &self.context.store;
        let files = &self.files;
        let excerpt = mail.entry().excerpt();
        retry_on_conflict!({
            let Some(found) = store.get::<TicketRecord>(cell, &mail.ticket_id).await? else {
                return Ok(());
            };
            let mut writes = Transaction::default();
            let mut file_ids = mail.file_ids();
            let mut pages = store.pages(cell, parts::<EntryRecord>(&mail.ticket_id));
            while let Some(page) = pages.next_page::<EntryRecord>().await? {
                for other in page.iter().filter(|other| other.value.id() != mail.id()) {
                    let used = other.value.file_ids();
                    file_ids.retain(|id| !used.contains(*id));
                    if let Some(changed) = other.value.without_preview(slice::from_ref(&excerpt)) {
                        writes.update(other, &changed);
                    }
                }
            }
            let owner = mail.owner_in(found.value.ticket());
            for id in file_ids {
                if let Err(refused) = files.release(&owner, id, &mail.ticket_id).await
                    && !is_permanent(&refused)
                {
                    return Err(refused);
                }
            }
            let mut record = found.value.clone();
            if record.ticket().preview == excerpt {
                record.ticket.get_or_insert_default().preview.clear();
            }
            if let Some(thread) = &mut record.mail {
                let own = mail.entry().mail.as_ref();
                if own.is_some_and(|headers| headers.subject == thread.subject) {
                    thread.subject.clear();
                }
            }
            writes.delete::<EntryRecord>(&mail.id());
            record.ticket.get_or_insert_default().redactions += 1;
            writes.update(&found, &record).use_reserve();
            if store.commit(cell, writes).await?.is_some() {
                return Ok(());
            }
        })
    }
}

#[dyn_async::dyn_async]
impl PersonalData for Tickets {
    async fn export(&self, subject: &DataSubject) -> Result<Vec<(&'static str, Value)>, Refusal> {
        self.export_personal_data(subject).await
    }

    fn internal_kinds(&self) -> &'static [&'static str] {
        &[INTERNAL_TICKET, INTERNAL_ENTRY]
    }

    async fn holders(&self, address: &str) -> Result<Vec<AddressHolder>, Refusal> {
        let (visitors, correspondents) =
            futures::try_join!(self.visitors_with(address), self.correspondents_of(address))?;
        Ok([visitors, correspondents].concat())
    }

    /// [`Self::erase`] removes a participant's address, together with their mails.
    async fn forget(&self, address: &str) -> Result<(), Refusal> {
        self.forget_reply_address(address).await
    }

    async fn identify(&self, search: &mut IdentitySearch) -> Result<(), Refusal> {
        let identities = |record: &TicketRecord| {
            let ticket = record.ticket();
            let mail = record.mail();
            let others = mail.participants.iter().chain(&mail.proposed_copies);
            let others = others.chain(&mail.third_parties);
            let on_account = |address: &String| Address {
                account: ticket.account.clone(),
                customer: address.clone(),
            };
            let customers = others.chain([&ticket.customer]).map(on_account);
            Vec::from_iter(customers.chain([stand_in_for(record)]))
        };
        search.scan::<TicketRecord>(&self.context.store, identities).await?;
        customers::identify_addresses::<TicketRecord>(&self.context, search).await?;
        customers::identify_addresses::<ReplyAddress>(&self.context, search).await
    }

    async fn erase(&self, subject: &DataSubject) -> Result<(), Refusal> {
        let cells = self.context.store.cells();
        let own = Vec::from_iter(cells.iter().map(|cell| self.erase_own(*cell, subject)));
        futures::try_join!(try_join_all(own), self.erase_blocks(&subject.identity))?;

        // This comes last, because a merged ticket that exists can still be copied.
        let traces = Vec::from_iter(cells.iter().map(|cell| self.erase_in_others(*cell, subject)));
        try_join_all(traces).await.map(drop)
    }

    async fn find_request(&self, ticket_id: &str) -> Result<Option<SingleRequest>, Refusal> {
        Box::pin(self.single_request(ticket_id)).await
    }

    async fn export_request(
        &self,
        request: &SingleRequest,
    ) -> Result<Vec<(&'static str, Value)>, Refusal> {
        self.export_single_request(request).await
    }

    async fn erase_request(&self, request: &SingleRequest) -> Result<(), Refusal> {
        Box::pin(self.delete_request(request)).await
    }

    /// The redaction has started with the tickets.
    async fn redact(&self, _: &DataSubject, _: &Redaction) -> Result<(), Refusal> {
        Ok(())
    }
}
