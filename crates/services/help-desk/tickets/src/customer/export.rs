//! Exports a customer's tickets, and sets apart what is not for them to read.

use std::collections::BTreeSet;

use kit::{DataSubject, Entity as _, SingleRequest, Stored};
use proto_api::v1::Refusal;
use serde_json::{Value, json};

use crate::Tickets;
use crate::customer::erasure::{copies_of, envelopes_of};
use crate::model::entities::{customer_key, parts, tickets_of};
use crate::model::policy::label;
use crate::stored::{EntryRecord, EnvelopeRecord, ReplyAddress, TicketRecord};
use crate::v1::{Mailbox, SenderWarning, TicketChannel, TicketEntry, TicketSource};

/// The exported kind of a ticket that only staff see, such as a sub-task.
pub(crate) const INTERNAL_TICKET: &str = "internal_ticket";
/// The exported kind of a note, a change, or a mail from or to other people.
pub(crate) const INTERNAL_ENTRY: &str = "internal_entry";

/// Returns true if the customer has written an entry or was sent it. `is_by_mail` says that their ID
/// is the address in their mails. `author` is the address that their answers go to.
fn is_for_customer(entry: &TicketEntry, customer: &str, author: &str, is_by_mail: bool) -> bool {
    let Some(mail) = &entry.mail else {
        return entry.public;
    };
    let is_own = mail.sender() == customer || mail.warning() == SenderWarning::ContactForm;
    let is_addressed = !is_by_mail || mail.includes(customer) || mail.includes(author);
    is_own || (entry.public && !mail.from_participant && is_addressed)
}

fn entry_json(content: &EntryRecord) -> Value {
    let entry = content.entry();
    let changes = entry.changes.iter().map(|change| [&change.field, &change.from, &change.to]);
    let addresses = |all: &[Mailbox]| -> Vec<String> {
        all.iter().map(|mailbox| mailbox.address.clone()).collect()
    };
    let mail = entry.mail.as_ref().map(|mail| {
        json!({
            "subject": mail.subject, "from": addresses(mail.from.as_slice()),
            "to": addresses(&mail.to), "cc": addresses(&mail.cc),
        })
    });
    json!({
        "wallMs": entry.wall_ms, "kind": entry.kind().as_str_name(), "public": entry.public,
        "author": label(entry.actor_kind().as_str_name()), "text": entry.text, "mail": mail,
        "changes": Vec::from_iter(changes),
        "attachments": Vec::from_iter(entry.attachments.iter().map(|file| &file.name)),
    })
}

fn ticket_json(record: &TicketRecord, timeline: &[EntryRecord]) -> Value {
    let ticket = record.ticket();
    let compensations = ticket.compensations.iter().map(|compensation| {
        let state = label(compensation.state().as_str_name());
        json!({ "amountMinor": compensation.amount_minor, "currency": compensation.currency, "state": state })
    });
    json!({
        "ticketId": ticket.ticket_id, "subject": ticket.subject, "customerName": ticket.customer_name,
        "customerLevel": ticket.customer_level, "language": ticket.language, "type": ticket.r#type,
        "status": label(ticket.status().as_str_name()), "tags": ticket.tags, "fields": ticket.fields,
        "conversationIds": ticket.conversation_ids, "createdWallMs": ticket.created_wall_ms,
        "customerTags": ticket.customer_tags, "externalId": ticket.external_id,
        "organization": ticket.organization,
        "replyEmail": ticket.reply_email, "participants": record.mail().participants,
        "compensations": Vec::from_iter(compensations),
        "timeline": Vec::from_iter(timeline.iter().map(entry_json)),
    })
}

/// An export in progress.
#[derive(Default)]
struct Export {
    records: Vec<(&'static str, Value)>,
    internal_entries: Vec<EntryRecord>,
    /// The files of the entries that are for the customer.
    own_file_ids: BTreeSet<String>,
}

impl Export {
    /// Sets an entry apart, or returns it if it is for the customer.
    fn sort(&mut self, content: EntryRecord, is_own: bool) -> Option<EntryRecord> {
        if !is_own {
            self.internal_entries.push(content);
            return None;
        }
        self.own_file_ids.extend(content.file_ids().into_iter().cloned());
        Some(content)
    }

    fn add_ticket(&mut self, record: &TicketRecord, author: &str, entries: Vec<EntryRecord>) {
        let ticket = record.ticket();
        let is_internal = ticket.internal || ticket.source() == TicketSource::Survey;
        let is_by_mail = ticket.channel() == TicketChannel::Email;
        let mut timeline = Vec::new();
        // The entries of other identities are exported with those.
        for content in entries.into_iter().filter(|content| content.owner.is_none()) {
            let is_own = is_for_customer(content.entry(), &ticket.customer, author, is_by_mail);
            timeline.extend(self.sort(content, is_own && !is_internal));
        }
        let kind = if is_internal { INTERNAL_TICKET } else { TicketRecord::KIND };
        self.records.push((kind, ticket_json(record, &timeline)));
    }

    fn add_entry(&mut self, kind: &'static str, content: EntryRecord, is_own: bool) {
        if let Some(content) = self.sort(content, is_own) {
            self.records.push((kind, entry_json(&content)));
        }
    }

    fn finish(mut self) -> Vec<(&'static str, Value)> {
        for content in &self.internal_entries {
            // A customer's file stays theirs when staff forward it.
            let mut file_ids = content.file_ids();
            file_ids.retain(|id| !self.own_file_ids.contains(*id));
            let mut value = entry_json(content);
            value["ticketId"] = json!(content.ticket_id);
            value["messageId"] = json!(content.entry().message_id);
            value["fileIds"] = json!(file_ids);
            self.records.push((INTERNAL_ENTRY, value));
        }
        self.records
    }
}

impl Tickets {
    pub(crate) async fn export_single_request(
        &self,
        request: &SingleRequest,
    ) -> Result<Vec<(&'static str, Value)>, Refusal> {
        let mut export = Export::default();
        for id in &request.ticket_ids {
            let Some((cell, found)) = self.find(id).await? else { continue };
            let scan = parts::<EntryRecord>(id);
            let mut entries = self.context.store.scan_values::<EntryRecord>(cell, scan).await?;

            // A merge with another author's ticket has copied what they wrote, but not as public.
            entries.retain(|content| {
                let TicketEntry { public, copied_from, .. } = content.entry();
                *public || copied_from.is_empty() || request.covers(copied_from)
            });
            let author = found.value.mail().author(&request.customer.customer);
            export.add_ticket(&found.value, author, entries);
        }
        Ok(export.finish())
    }

    pub(crate) async fn export_personal_data(
        &self,
        subject: &DataSubject,
    ) -> Result<Vec<(&'static str, Value)>, Refusal> {
        let store = &self.context.store;
        let identity = &subject.identity;
        let customer = identity.customer.as_str();
        let mut export = Export::default();
        for (cell, record) in store.scan_cells::<TicketRecord>(tickets_of(identity)).await? {
            let entries = store.scan_values(cell, parts::<EntryRecord>(&record.id())).await?;
            export.add_ticket(&record, customer, entries);
        }
        for (_, content) in store.scan_cells::<EntryRecord>(copies_of(subject)).await? {
            let is_own = is_for_customer(content.entry(), customer, customer, true);
            export.add_entry(EntryRecord::KIND, content, is_own);
        }

        // An envelope's mail is not yet marked as public, or as a participant's.
        for (_, envelope) in store.scan_cells::<EnvelopeRecord>(envelopes_of(subject)).await? {
            let mut content = envelope.content.unwrap_or_default();
            let (_, message_id) = envelope.id.split_once('/').unwrap_or_default();
            message_id.clone_into(&mut content.entry_mut().message_id);
            let is_own = content.entry().mail.as_ref().is_none_or(|mail| mail.sender() == customer);
            export.add_entry(EnvelopeRecord::KIND, content, is_own);
        }

        for block in self.blocks_of(identity).await? {
            let times = json!({
                "createdWallMs": block.created_wall_ms,
                "expiresWallMs": block.expires_wall_ms,
            });
            export.records.push((kit::block_list::BLOCK_KIND, times));
        }

        let key = customer_key(identity);
        for cell in store.cells() {
            for mail in self.participant_mails(cell, subject).await? {
                // The address has an identity on each account, which exports that account's mails.
                let found = store.get::<TicketRecord>(cell, &mail.ticket_id).await?;
                if found.is_some_and(|found| found.value.ticket().account == identity.account) {
                    export.records.push((EntryRecord::KIND, entry_json(&mail)));
                }
            }
            if let Some(Stored { value, .. }) = store.get::<ReplyAddress>(cell, &key).await? {
                let address = json!({ "address": value.address, "confirmed": value.is_confirmed });
                export
                    .records
                    .extend(value.address.is_some().then_some((ReplyAddress::KIND, address)));
                for other in value.others {
                    let address =
                        json!({ "address": other.address, "confirmed": other.is_confirmed });
                    export.records.push((ReplyAddress::KIND, address));
                }
            }
        }
        Ok(export.finish())
    }
}
