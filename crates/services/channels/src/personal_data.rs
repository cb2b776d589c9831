//! Exports and erases what the channels store about a customer.

use futures::future::try_join_all;
use kit::recovery::erasures::IdentitySearch;
use kit::{
    Address, AddressHolder, AddressUse, DataSubject, Entity, PersonalData, Redaction, Scan,
    SingleRequest, Stored, Transaction,
};
use proto_api::v1::Refusal;
use serde_json::{Value, json};

use crate::inbound::masking::{mask_mail, mask_text};
use crate::inbound::screening::suspended;
use crate::model::{identity, identity_id, identity_key};
use crate::service::Channels;
use crate::stored::{
    Alias, Contact, Held, LastInbound, OptOut, Queued, Routing, SuspendedBody, Synonym, Usage,
};
use crate::v1::{Route, SuspendedMessage};

/// The records that one transaction erases.
const ERASED_MAX: u32 = 200;

fn route_json(route: &Route) -> Value {
    json!({"account": route.account, "address": route.address})
}

fn routing_json(routing: &Routing) -> Value {
    let changes = routing
        .changes
        .iter()
        .map(|change| json!({"to": change.to.as_ref().map(route_json), "wallMs": change.wall_ms}));
    json!({
        "ticketId": routing.ticket_id,
        "route": routing.route.as_ref().map(route_json),
        "changes": Vec::from_iter(changes),
    })
}

fn suspended_json(body: &SuspendedBody) -> Value {
    let entry = body.entry();
    json!({
        "sender": entry.sender,
        "subject": entry.subject,
        "reason": entry.reason,
        "receivedWallMs": entry.received_wall_ms,
        "text": mask_text(&body.plain_text()),
        "data": String::from_utf8_lossy(&mask_mail(&body.raw)),
    })
}

pub(crate) fn of_identity<E: Entity>(identity: &Address) -> Scan {
    Scan::index_key(E::KIND, &identity_key(identity))
}

impl Channels {
    async fn export_cell(
        &self,
        cell: u32,
        identity: &Address,
    ) -> Result<Vec<(&'static str, Value)>, Refusal> {
        let store = &self.context.store;
        let id = identity_id(identity);
        let mut data = Vec::new();
        for held in self.held_from(cell, identity).await? {
            let message = held.message.unwrap_or_default();
            let file = held.file.map(|file| file.name);
            let waiting =
                json!({"sentWallMs": message.sent_ms, "text": message.text, "file": file});
            data.push((Held::KIND, waiting));
        }
        if let Some(Stored { value: contact, .. }) = store.get::<Contact>(cell, &id).await? {
            let last = json!({
                "lastMessageWallMs": contact.wall_ms,
                "replyAddress": contact.reply_address,
                "thread": contact.thread,
            });
            data.push((Contact::KIND, last));
        }
        if let Some(stored) = store.get::<OptOut>(cell, &id).await? {
            data.push((OptOut::KIND, json!({"wallMs": stored.value.wall_ms})));
        }
        let scan = of_identity::<SuspendedBody>(identity);
        for body in store.scan_values::<SuspendedBody>(cell, scan).await? {
            data.push((SuspendedMessage::KIND, suspended_json(&body)));
        }
        for queued in store.scan_values::<Queued>(cell, of_identity::<Queued>(identity)).await? {
            let has_credential = !queued.credential_reference.is_empty();
            if queued.is_accepted() || queued.is_for_staff() || has_credential {
                continue;
            }
            let text = mask_text(&queued.content.unwrap_or_default().text);
            data.push((Queued::KIND, json!({"queuedWallMs": queued.queued_wall_ms, "text": text})));
        }
        for routing in store.scan_values::<Routing>(cell, of_identity::<Routing>(identity)).await? {
            data.push((Routing::KIND, routing_json(&routing)));
        }
        Ok(data)
    }

    async fn erase_cell(&self, cell: u32, identity: &Address) -> Result<(), Refusal> {
        let id = &identity_id(identity);
        futures::try_join!(
            self.erase_held(cell, identity),
            self.erase_all::<Queued>(cell, identity, delete::<Queued>),
            self.erase_all::<LastInbound>(cell, identity, delete::<LastInbound>),
            self.erase_all::<Routing>(cell, identity, delete::<Routing>),
            self.erase_all::<Synonym>(cell, identity, delete::<Synonym>),
            self.erase_all::<SuspendedBody>(cell, identity, suspended::remove),
            self.erase_one::<Contact>(cell, id),
            self.erase_one::<Usage>(cell, id),
            self.erase_one::<Alias>(cell, id),
            self.erase_one::<Synonym>(cell, id),
        )?;
        Ok(())
    }

    async fn erase_one<E: Entity>(&self, cell: u32, id: &str) -> Result<(), Refusal> {
        let store = &self.context.store;
        let found = store.get::<E>(cell, id).await?.map(|found| (cell, found.value));
        store.delete_all(Vec::from_iter(found)).await
    }

    /// Commits the writes that `erase` adds for each of an identity's records of one kind.
    async fn erase_all<E: Entity>(
        &self,
        cell: u32,
        identity: &Address,
        erase: fn(&mut Transaction, &str),
    ) -> Result<(), Refusal> {
        let scan = Scan { limit: ERASED_MAX, ..of_identity::<E>(identity) };
        let mut pages = self.context.store.pages(cell, scan);
        while let Some(page) = pages.next_page::<E>().await? {
            let mut writes = Transaction::default();
            for stored in page {
                erase(&mut writes, &stored.value.id());
            }
            if !writes.is_empty() {
                self.commit(cell, writes).await?;
            }
        }
        Ok(())
    }
}

fn delete<E: Entity>(writes: &mut Transaction, id: &str) {
    writes.delete::<E>(id);
}

#[dyn_async::dyn_async]
impl PersonalData for Channels {
    async fn export(&self, subject: &DataSubject) -> Result<Vec<(&'static str, Value)>, Refusal> {
        let mut exports = Vec::new();
        for cell in self.context.store.cells() {
            exports.push(self.export_cell(cell, &subject.identity));
        }
        Ok(try_join_all(exports).await?.into_iter().flatten().collect())
    }

    /// A messenger can know a number's owner under another ID, such as a WhatsApp user ID.
    async fn holders(&self, address: &str) -> Result<Vec<AddressHolder>, Refusal> {
        let mut holders = Vec::new();
        for account in self.customers.number_forms().keys() {
            for spelling in self.customers.spellings_of(account, address).await {
                if let Some(known) = self.synonym(&spelling).await? {
                    let usage = if known.is_forgeable {
                        AddressUse::Unconfirmed
                    } else {
                        AddressUse::Confirmed
                    };
                    holders.push(AddressHolder {
                        identity: identity(account, &known.customer),
                        usage,
                    });
                }
            }
        }
        Ok(holders)
    }

    /// A mail in the outbox can be for a third party.
    fn internal_kinds(&self) -> &'static [&'static str] {
        &[Queued::KIND]
    }

    async fn identify(&self, search: &mut IdentitySearch) -> Result<(), Refusal> {
        let store = &self.context.store;
        let of_contact = |contact: &Contact| vec![identity(&contact.account, &contact.address)];
        search.scan::<Contact>(store, of_contact).await?;
        let of_entry = |entry: &SuspendedMessage| vec![identity(&entry.account, &entry.sender)];
        search.scan::<SuspendedMessage>(store, of_entry).await
    }

    /// An opt-out stays, because the address must still receive nothing. It holds only a hash.
    async fn erase(&self, subject: &DataSubject) -> Result<(), Refusal> {
        let mut erasures = Vec::new();
        for cell in self.context.store.cells() {
            erasures.push(self.erase_cell(cell, &subject.identity));
        }
        try_join_all(erasures).await.map(drop)
    }

    async fn erase_request(&self, request: &SingleRequest) -> Result<(), Refusal> {
        let scan = of_identity::<Queued>(&request.customer);
        for (cell, queued) in self.context.store.scan_cells::<Queued>(scan).await? {
            if queued.continued_ticket().is_some_and(|id| request.covers(id)) {
                let mut writes = Transaction::default();
                writes.delete::<Queued>(&queued.id());
                self.commit(cell, writes).await?;
            }
        }
        Ok(())
    }

    async fn redact(&self, subject: &DataSubject, redaction: &Redaction) -> Result<(), Refusal> {
        self.redact_waiting(&subject.identity, redaction).await
    }
}
