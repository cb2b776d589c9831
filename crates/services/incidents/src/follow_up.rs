//! Sends one message to each affected customer after an incident.
//!
//! The incident's timer copies the follow-up to every cell as a [`Mailing`]. That record's timer
//! schedules the cell's customers a page at a time, and each customer's own timer sends the message.
//! A failover between a send and its record repeats that send with the same key.

use std::sync::Arc;

use proto_api::v1::Refusal;
use records::Record;
use service_kit::{
    Address, DAY_MS, Entity as _, RetryPolicy, Scan, Stored, Timer, Transaction, is_transient,
};

use crate::affected::{RETENTION_MS, identity_key};
use crate::stored::{Affected, IncidentRecord, Mailing};
use crate::v1::FollowUpState;
use crate::{Service, model, overrides, texts};

/// The time between a cell's messages, in milliseconds.
const SPACING_MS: u64 = 100;
/// The time over which the messages of one page are sent.
const PAGE_SPAN_MS: u64 = PAGE_ITEMS as u64 * SPACING_MS;
const PAGE_ITEMS: u32 = 50;
const CONCURRENT_SENDS_MAX: usize = 8;
/// The attempts of a message, which span about 34 hours.
const RETRY: RetryPolicy = RetryPolicy::growing(30_000, DAY_MS).with_attempts(13);

service_kit::entity!(|mailing| Mailing {
    kind: "incident_mailing",
    id: model::record_id(mailing.incident),
    due_at_ms: mailing.due_wall_ms,
    expires_at_ms: mailing.wall_ms + RETENTION_MS + DAY_MS,
});

/// Copies a pending follow-up to the cells, once the list of customers is complete. Returns true if
/// every cell has it.
pub(crate) async fn distribute(service: &Service, incident: &IncidentRecord) -> bool {
    if !incident.is_follow_up_pending || incident.sweep.is_some() {
        return false;
    }
    let mut writes = Transaction::default();
    writes.create(&Mailing {
        incident: incident.number,
        follow_up: incident.follow_up.clone(),
        cursor: String::new(),
        due_wall_ms: 1,
        wall_ms: service.context.now_ms(),
    });
    overrides::commit_in_all_cells(service, &writes).await
}

/// Adds the writes that make a cell's mailing read its list again, so that it finds a customer that
/// `writes` adds. The mailing starts once the messages that it has already scheduled are due.
pub(crate) async fn restart(
    service: &Service,
    cell: u32,
    incident: u64,
    writes: &mut Transaction,
) -> Result<(), Refusal> {
    let id = model::record_id(incident);
    let due_wall_ms = service.context.now_ms() + PAGE_SPAN_MS;
    match service.context.store.get::<Mailing>(cell, &id).await? {
        Some(read) => writes.put(&Mailing { cursor: String::new(), due_wall_ms, ..read.value }),
        None => writes.require_absent::<Mailing>(&id),
    };
    Ok(())
}

pub(crate) struct MailingTimer(pub(crate) Arc<Service>);

#[async_trait::async_trait]
impl Timer for MailingTimer {
    fn kind(&self) -> &'static str {
        Mailing::KIND
    }

    fn horizon_ms(&self) -> Option<u64> {
        Some(PAGE_SPAN_MS)
    }

    async fn fire(&self, group: u32, due: &Record) -> Result<(), Refusal> {
        let store = &self.0.context.store;
        let due = Stored::<Mailing>::decode(due)?;
        let mut mailing = due.value.clone();
        let scan = Scan {
            cursor: mailing.cursor,
            limit: PAGE_ITEMS,
            ..model::parts_of::<Affected>(mailing.incident)
        };
        let page = store.scan::<Affected>(group, scan).await?;
        let compensation = mailing.follow_up.clone().unwrap_or_default().compensation;
        let mut writes = Transaction::default();
        let mut at_ms = self.0.context.now_ms();
        for found in &page.items {
            if found.value.follow_up() != FollowUpState::Unspecified {
                continue;
            }
            let scheduled = Affected {
                follow_up: FollowUpState::Pending.into(),
                compensation: compensation.clone(),
                send_wall_ms: at_ms,
                ..found.value.clone()
            };
            writes.update(found, &scheduled);
            at_ms += SPACING_MS;
        }
        mailing.due_wall_ms = if page.next_cursor.is_empty() { 0 } else { at_ms };
        mailing.cursor = page.next_cursor;
        writes.update(&due, &mailing);
        store.commit(group, writes).await.map(drop)
    }
}

pub(crate) struct SendTimer(pub(crate) Arc<Service>);

impl SendTimer {
    /// Returns the customer's own address, then their verified ones, and their language.
    async fn addresses(&self, found: &Affected) -> Result<(Vec<Address>, String), Refusal> {
        let own = Address { account: found.account.clone(), customer: found.customer.clone() };
        let profile = self.0.context.links.customers.get()?.find(&own).await?;
        let profile = profile.unwrap_or_default();
        let language = match found.language.is_empty() {
            true => profile.language,
            false => found.language.clone(),
        };
        Ok(([own].into_iter().chain(profile.verified).collect(), language))
    }

    /// Sends to the first address that can accept the message. Returns false if none can.
    ///
    /// After a transient failure no other address is tried, because the message may have arrived.
    async fn send(&self, to: &[Address], key: &str, text: &str) -> Result<bool, Refusal> {
        let channels = self.0.context.links.channels.get()?;
        for address in to {
            match channels.send(address, key, text).await {
                Ok(()) => return Ok(true),
                Err(refused) if is_transient(&refused) => return Err(refused),
                Err(_) => {}
            }
        }
        Ok(false)
    }

    /// Makes one attempt, and returns the customer's next record. Returns `None` if another record
    /// already stands for the same person.
    async fn attempt(&self, cell: u32, found: &Affected) -> Result<Option<Affected>, Refusal> {
        let store = &self.0.context.store;
        let mut next = found.clone();
        let (addresses, language) = self.addresses(found).await?;
        if let [_, _, ..] = &*addresses
            && let Some(first) = addresses.iter().min().filter(|_| found.person.is_empty())
        {
            next.person = identity_key(&first.account, &first.customer);
            let holder = store.find::<Affected>(cell, &next.unique_keys()[0]).await?;
            return Ok(holder.is_none().then_some(next));
        }
        let id = model::record_id(found.incident);
        let mailing = store.get::<Mailing>(cell, &id).await?;
        let follow_up = mailing.and_then(|stored| stored.value.follow_up).unwrap_or_default();
        let text = texts::pick(&follow_up.texts, &language);
        // An address receives a key once, even if records in several cells lead to it.
        let key = format!("follow-up-{}", found.incident);
        let is_sent = !text.is_empty() && self.send(&addresses, &key, &text).await?;
        next.set_follow_up(match is_sent {
            true => FollowUpState::Sent,
            false => FollowUpState::Unreachable,
        });
        next.send_wall_ms = 0;
        Ok(Some(next))
    }

    /// Returns the record of a customer whose attempt has failed.
    fn postponed(&self, mut next: Affected) -> Affected {
        next.attempts += 1;
        next.send_wall_ms = RETRY.due_ms(next.attempts, self.0.context.now_ms());
        if RETRY.is_exhausted(next.attempts) {
            next.set_follow_up(FollowUpState::Unreachable);
            next.send_wall_ms = 0;
        }
        next
    }
}

#[async_trait::async_trait]
impl Timer for SendTimer {
    fn kind(&self) -> &'static str {
        Affected::KIND
    }

    fn horizon_ms(&self) -> Option<u64> {
        Some(PAGE_SPAN_MS.max(RETRY.delay_ms_max))
    }

    fn is_outbound(&self) -> bool {
        true
    }

    fn admits(&self, _due: &Record, running: &mut dyn Iterator<Item = &Record>) -> bool {
        running.count() < CONCURRENT_SENDS_MAX
    }

    async fn fire(&self, group: u32, due: &Record) -> Result<(), Refusal> {
        let store = &self.0.context.store;
        let due = Stored::<Affected>::decode(due)?;
        // A former leader's replica may not show that the message was sent.
        let current = store.get::<Affected>(group, &due.value.id()).await?;
        if current.is_none_or(|current| current.revision != due.revision) {
            return Ok(());
        }
        let mut writes = Transaction::default();
        writes.require_unchanged(&due);
        match self.attempt(group, &due.value).await {
            Ok(Some(next)) => writes.put(&next),
            Ok(None) => writes.delete::<Affected>(&due.value.id()),
            Err(_) => writes.put(&self.postponed(due.value)),
        };
        // If a full store refused the result, the message would be sent again.
        writes.use_reserve();
        store.commit(group, writes).await.map(drop)
    }
}
