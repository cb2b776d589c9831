//! Finds an address in the tickets of identities that have another ID, and removes it from them.
//!
//! A widget's customer gives an address for the answers, and a mail names its participants.

use std::collections::BTreeMap;

use customers::{GivenAddress as _, ListedTicket};
use kit::block_list::ANONYMOUS_PREFIX;
use kit::{Address, AddressHolder, AddressUse, Entity as _, Scan, Transaction, contended};
use proto_api::v1::Refusal;

use crate::Tickets;
use crate::customer::single_requests::stand_in_for;
use crate::model::entities::{received_keys, sender_key, tickets_of};
use crate::stored::{EntryRecord, ReplyAddress, TicketRecord};
use crate::v1::{CustomerEmail, Reach};

/// Returns true if a ticket's customer has sent a mail in the name of `author`, as a contact form does.
/// The copy from another author's merged ticket is not public.
fn is_sent_for(content: &EntryRecord, customer: &str, author: &str) -> bool {
    let entry = content.entry();
    let mail = entry.mail.as_ref().filter(|mail| mail.sender() == customer);
    let reply_to = mail.and_then(|mail| mail.reply_to.as_ref());
    entry.public && reply_to.is_some_and(|named| named.address == author)
}

impl Tickets {
    /// Returns up to `limit` of an identity's tickets.
    pub(crate) async fn list_tickets_of(
        &self,
        identity: &Address,
        limit: usize,
    ) -> Result<Vec<ListedTicket>, Refusal> {
        let scan = Scan { limit: limit as u32, ..tickets_of(identity) };
        let mut listed = Vec::new();
        for cell in self.cells_of(identity)? {
            for found in self.context.store.scan::<TicketRecord>(cell, scan.clone()).await?.items {
                let ticket = found.value.ticket.unwrap_or_default();
                listed.push(ListedTicket {
                    ticket_id: ticket.ticket_id,
                    subject: ticket.subject,
                    customer_name: ticket.customer_name,
                });
            }
        }
        listed.truncate(limit);
        Ok(listed)
    }

    /// Returns the identities that have given an address in the widget.
    pub(crate) async fn visitors_with(&self, address: &str) -> Result<Vec<AddressHolder>, Refusal> {
        let mut confirmations: BTreeMap<Address, bool> = BTreeMap::new();
        for (_, found) in customers::with_address::<TicketRecord>(&self.context, address).await? {
            let ticket = found.value.ticket();
            *confirmations.entry(ticket.identity()).or_default() |= ticket.reach() == Reach::Email;
        }
        for (_, found) in customers::with_address::<ReplyAddress>(&self.context, address).await? {
            let linked = found.value.linked();
            let is_confirmed = linked.iter().any(|own| own.address == address && own.is_confirmed);
            *confirmations.entry(found.value.identity()).or_default() |= is_confirmed;
        }

        let mut holders = Vec::new();
        for (identity, is_confirmed) in confirmations {
            for usage in self.uses_by(&identity, address, is_confirmed).await? {
                holders.push(AddressHolder { identity: identity.clone(), usage });
            }
        }
        Ok(holders)
    }

    /// Returns all tickets of an anonymous visitor, who is a browser that two people may have used.
    /// Any other identity has none.
    pub(crate) async fn tickets_of_browser(
        &self,
        identity: &Address,
    ) -> Result<Vec<TicketRecord>, Refusal> {
        let mut tickets = Vec::new();
        if identity.customer.starts_with(ANONYMOUS_PREFIX) {
            for cell in self.cells_of(identity)? {
                let own =
                    self.context.store.scan_values::<TicketRecord>(cell, tickets_of(identity));
                tickets.extend(own.await?);
            }
        }
        Ok(tickets)
    }

    /// Returns what of a visitor's data belongs to an address that they have given.
    async fn uses_by(
        &self,
        identity: &Address,
        address: &str,
        is_confirmed: bool,
    ) -> Result<Vec<AddressUse>, Refusal> {
        let mut tickets = Vec::new();
        for record in self.tickets_of_browser(identity).await? {
            tickets.push(self.check_author(record).await?);
        }
        let has_other_address = |record: &TicketRecord| {
            let given = record.ticket().reply_email.as_str();
            given != address && (!given.is_empty() || record.has_lost_address())
        };
        let is_shared = tickets.iter().any(has_other_address);
        if is_confirmed && !is_shared {
            return Ok(vec![AddressUse::Confirmed]);
        }

        tickets.retain(|record| is_shared && record.given_addresses().contains(&address));
        if tickets.is_empty() {
            return Ok(vec![AddressUse::Unconfirmed]);
        }
        let request = |record: &TicketRecord| AddressUse::Request {
            stand_in: stand_in_for(record),
            is_confirmed: is_confirmed && !record.has_lost_address(),
        };
        Ok(tickets.iter().map(request).collect())
    }

    /// Returns the other customers in whose tickets an address has sent or received mail, and their
    /// requests that name it as the author.
    pub(crate) async fn correspondents_of(
        &self,
        address: &str,
    ) -> Result<Vec<AddressHolder>, Refusal> {
        let store = &self.context.store;
        let scan_of = |key: &str| Scan::index_key(EntryRecord::KIND, key);
        let mut mails = store.scan_cells::<EntryRecord>(scan_of(&sender_key(address))).await?;

        // Nearly every mail is to one of the company's own addresses. A search reads only the index,
        // whereas an erasure also finds the mails that are still waiting for their keys.
        if self.can_receive(address)? {
            for key in received_keys(address) {
                let received = store.scan_cells::<EntryRecord>(scan_of(&key)).await?.into_iter();
                mails
                    .extend(received.filter(|(_, mail)| mail.given_addresses().contains(&address)));
            }
        }
        let mut by_ticket: BTreeMap<(u32, String), Vec<EntryRecord>> = BTreeMap::new();
        for (cell, mail) in mails {
            by_ticket.entry((cell, mail.ticket_id.clone())).or_default().push(mail);
        }

        let mut holders = Vec::new();
        for ((cell, id), mails) in by_ticket {
            let found = store.get::<TicketRecord>(cell, &id).await?;
            let Some(found) = found.filter(|found| found.value.ticket().customer != address) else {
                continue;
            };
            let identity = found.value.ticket().identity();
            if mails.iter().any(|mail| is_sent_for(mail, &identity.customer, address)) {
                let stand_in = stand_in_for(&found.value);
                let usage = AddressUse::Request { stand_in, is_confirmed: false };
                holders.push(AddressHolder { identity: identity.clone(), usage });
            }
            holders.push(AddressHolder { identity, usage: AddressUse::Participant(id) });
        }
        Ok(holders)
    }

    /// Removes an address that visitors have given, so that it is neither shown nor written to again.
    pub(crate) async fn forget_reply_address(&self, address: &str) -> Result<(), Refusal> {
        let store = &self.context.store;
        // These go first, because a ticket takes its address from them.
        for (cell, found) in customers::with_address::<ReplyAddress>(&self.context, address).await?
        {
            // No address remains the default, or the tickets that lose theirs would take another's.
            let mut others = found.value.linked();
            others.retain(|other| other.address != address);
            let mut writes = Transaction::default();
            if others.is_empty() {
                writes.require_unchanged(&found).delete::<ReplyAddress>(&found.value.id());
            } else {
                let used_wall_ms = found.value.used_wall_ms;
                let empty = ReplyAddress::or_new(None, &found.value.identity());
                writes
                    .update(&found, &ReplyAddress { others, used_wall_ms, ..empty })
                    .use_reserve();
            }
            store.commit(cell, writes).await?.ok_or_else(contended)?;
        }

        let without_address = |found: &TicketRecord| {
            let mut record = TicketRecord { has_erased_address: true, ..found.clone() };
            record.doubtful_address.clear();
            let ticket = record.ticket.get_or_insert_default();
            ticket.reach_at(&CustomerEmail::default());
            // A ticket that has left the widget still has the address.
            ticket.reply_email.clear();
            ticket.redactions += 1;
            record
        };
        customers::forget_in_each(&self.context, address, without_address).await
    }
}
