//! A ticket's timer, which takes SLA steps, closes and deletes it, and its export and erasure.

use proto_api::v1::Refusal;
use records::Record;
use serde_json::{Value, json};
use service_kit::{DataSubject, Entity, Order, PersonalData, Scan, Stored, Timer, Transaction};

use crate::edit::{Actor, Edit};
use crate::entities::{Dimension, customer_key, parts_prefix};
use crate::model::label;
use crate::stored::{EntryRecord, Notification, Notified, Outgoing, Payouts, TicketRecord};
use crate::v1::TicketStatus;
use crate::{Service, Shared};

pub(crate) struct Lifecycle(pub(crate) Shared);

#[async_trait::async_trait]
impl Timer for Lifecycle {
    fn kind(&self) -> &'static str {
        TicketRecord::KIND
    }

    /// Closing a resolved ticket cannot be undone either.
    fn deletes(&self, due: &Record) -> bool {
        Stored::<TicketRecord>::decode(due).is_ok_and(|due| {
            [TicketStatus::Resolved, TicketStatus::Closed].contains(&due.value.ticket().status())
        })
    }

    fn cascades(&self) -> bool {
        true
    }

    async fn fire(&self, cell: u32, due: &Record) -> Result<(), Refusal> {
        let due = Stored::<TicketRecord>::decode(due)?;
        let policy = self.0.policy()?;
        let status = due.value.ticket().status();
        if status == TicketStatus::Closed && due.value.due_wall_ms != 0 {
            // An earlier version fixed this date, which the retention period replaces.
            let mut writes = Transaction::default();
            writes.update(&due, &TicketRecord { due_wall_ms: 0, ..due.value.clone() });
            writes.use_reserve();
            return self.0.context.store.commit(cell, writes).await.map(drop);
        }
        if status == TicketStatus::Closed {
            self.0.delete(cell, &due).await?;
            let ticket = due.value.id();
            tracing::info!(ticket, "retention deleted a closed ticket");
            return Ok(());
        }
        let mut edit = Edit::new(&policy, due, Actor::system());
        if status == TicketStatus::Resolved {
            edit.move_to(TicketStatus::Closed);
        }
        let (mut writes, _) = edit.finish();
        // A full store must not stop escalations, or the closing that leads to deletion.
        writes.use_reserve();
        self.0.context.store.commit(cell, writes).await.map(drop)
    }
}

fn parts<E: Entity>(ticket_id: &str) -> Scan {
    Scan::prefix(E::KIND, Order::Id, &parts_prefix(ticket_id))
}

fn tickets_of(subject: &DataSubject) -> Scan {
    let prefix = Dimension::Customer(&customer_key(&subject.identity)).prefix();
    Scan::prefix(TicketRecord::KIND, Order::IndexKey, &prefix)
}

impl Service {
    async fn delete_parts<E: Entity>(
        &self,
        cell: u32,
        id: &str,
        last: &mut Transaction,
    ) -> Result<(), Refusal> {
        for part in self.context.store.scan_all::<E>(cell, parts::<E>(id)).await? {
            last.delete::<E>(&part.value.id());
            if last.bytes() > records::limits::TXN_BYTES_MAX / 2 {
                self.context.store.commit(cell, std::mem::take(last)).await?;
            }
        }
        Ok(())
    }

    /// Deletes a ticket with its parts, unless it has changed. The ticket goes last, so that an
    /// interrupted deletion is found again.
    async fn delete(&self, cell: u32, found: &Stored<TicketRecord>) -> Result<(), Refusal> {
        let id = found.value.id();
        let mut writes = Transaction::default();
        self.delete_parts::<Outgoing>(cell, &id, &mut writes).await?;
        self.delete_parts::<Notification>(cell, &id, &mut writes).await?;
        self.delete_parts::<EntryRecord>(cell, &id, &mut writes).await?;
        writes.require_unchanged(found).delete::<TicketRecord>(&id);
        self.context.store.commit(cell, writes).await.map(drop)
    }
}

fn to_json(record: &TicketRecord, entries: Vec<Stored<EntryRecord>>) -> Value {
    let ticket = record.ticket();
    let entries = entries.into_iter().filter_map(|stored| stored.value.entry).map(|entry| {
        let changes = entry.changes.iter().map(|change| [&change.field, &change.from, &change.to]);
        json!({
            "wallMs": entry.wall_ms, "kind": entry.kind().as_str_name(), "public": entry.public,
            "author": label(entry.actor_kind().as_str_name()), "text": entry.text,
            "changes": Vec::from_iter(changes),
            "attachments": Vec::from_iter(entry.attachments.iter().map(|file| &file.name)),
        })
    });
    let compensations = ticket.compensations.iter().map(|compensation| {
        let state = label(compensation.state().as_str_name());
        json!({ "amountMinor": compensation.amount_minor, "currency": compensation.currency, "state": state })
    });
    json!({
        "ticketId": ticket.ticket_id, "subject": ticket.subject, "customerName": ticket.customer_name,
        "customerLevel": ticket.customer_level, "language": ticket.language, "type": ticket.r#type,
        "status": label(ticket.status().as_str_name()), "tags": ticket.tags, "fields": ticket.fields,
        "conversationIds": ticket.conversation_ids, "createdWallMs": ticket.created_wall_ms,
        "compensations": Vec::from_iter(compensations), "timeline": Vec::from_iter(entries),
    })
}

#[async_trait::async_trait]
impl PersonalData for Service {
    async fn export(&self, subject: &DataSubject) -> Result<Vec<(&'static str, Value)>, Refusal> {
        let mut exported = Vec::new();
        let store = &self.context.store;
        for (cell, record) in store.scan_cells::<TicketRecord>(tickets_of(subject)).await? {
            let entries = store.scan_all(cell, parts::<EntryRecord>(&record.id())).await?;
            exported.push((TicketRecord::KIND, to_json(&record, entries)));
        }
        Ok(exported)
    }

    async fn erase(&self, subject: &DataSubject) -> Result<(), Refusal> {
        let store = &self.context.store;
        let key = customer_key(&subject.identity);
        let first = Scan { limit: 1, ..tickets_of(subject) };
        for cell in store.cells() {
            while let Some(found) = store.scan(cell, first.clone()).await?.items.pop() {
                self.delete(cell, &found).await?;
            }
            if store.get::<Notified>(cell, &key).await?.is_some()
                || store.get::<Payouts>(cell, &key).await?.is_some()
            {
                let mut writes = Transaction::default();
                writes.delete::<Notified>(&key).delete::<Payouts>(&key);
                store.commit(cell, writes).await?;
            }
        }
        Ok(())
    }
}
