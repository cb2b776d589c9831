//! Sends a ticket's notifications to its customer, in order.
//!
//! A record is deleted only after its message was sent, so a failover loses none. It can repeat a
//! send, with the same key.

use proto_api::v1::{ErrorReason, Refusal};
use records::Record;
use service_kit::{
    Address, Entity as _, MINUTE_MS, Order, RetryPolicy, Scan, Stored, Timer, Transaction,
};

use crate::Shared;
use crate::edit::Actor;
use crate::entities::{REPLY_WINDOW_MS, customer_key, parts_prefix};
use crate::jobs::is_permanent;
use crate::model::one_line;
use crate::stored::{Notified, Outgoing};
use crate::v1::{EntryKind, NotificationKind};

/// The attempts of a notification, which span three days.
const RETRY: RetryPolicy = RetryPolicy::growing(2_000, 10 * MINUTE_MS).with_attempts(441);
const CONCURRENT_SENDS_MAX: usize = 8;
const REASON_BYTES_MAX: usize = 200;

/// Returns true if the channel may allow the message later, as when its reply window opens again.
fn is_blocked(refused: &Refusal) -> bool {
    refused.reason() == ErrorReason::NotAllowed
}

pub(crate) struct Outbox(pub(crate) Shared);

impl Outbox {
    /// Sends a message on the customer's own channel, or else on a verified one. A customer who has
    /// no external channel reads the ticket in the widget.
    async fn send(&self, message: &Outgoing) -> Result<(), Refusal> {
        let links = &self.0.context.links;
        let (_, found) = self.0.read(&message.ticket_id).await?;
        let channels = links.channels.get()?;
        let owner = found.value.ticket().identity();
        let profile = links.customers.get()?.find(&owner).await?;
        let mut addresses = [vec![owner.clone()], profile.unwrap_or_default().verified].concat();
        addresses.retain(|address| channels.info(&address.account).is_some());
        addresses.sort_by_key(|address| {
            channels.info(&address.account).is_some_and(|channel| channel.is_down)
        });
        let mut text = message.text.clone();
        for id in &message.attachment_ids {
            text = text + "\n" + &links.files.get()?.url(&owner, id, REPLY_WINDOW_MS)?;
        }
        let mut result = Ok(());
        for address in &addresses {
            match channels.send(address, &message.id(), &text).await {
                Ok(()) => return self.remember(address, &message.ticket_id).await,
                Err(refused) if is_permanent(&refused) => {
                    if !result.as_ref().is_err_and(is_blocked) {
                        result = Err(refused);
                    }
                }
                // No other address is tried now, because the message may have arrived.
                Err(refused) => return Err(refused),
            }
        }
        result
    }

    /// Records that the next conversation from an address is a reply to this ticket.
    async fn remember(&self, address: &Address, ticket_id: &str) -> Result<(), Refusal> {
        let context = &self.0.context;
        let mut writes = Transaction::default();
        let cell = context.cluster.cell_for_customer(&address.account, &address.customer)?;
        writes.put(&Notified {
            customer_key: customer_key(address),
            account: address.account.clone(),
            ticket_id: ticket_id.to_owned(),
            wall_ms: self.0.context.now_ms(),
        });
        context.store.commit(cell, writes).await.map(drop)
    }

    /// Records a failure in the timeline and notifies staff. The message is replaced by `retry`, or
    /// else deleted.
    async fn report(
        &self,
        due: &Stored<Outgoing>,
        retry: Option<&Outgoing>,
        reason: &str,
    ) -> Result<(), Refusal> {
        self.0
            .change_as(Actor::system(), &due.value.ticket_id, |edit| {
                edit.log(EntryKind::NotificationFailed, reason);
                edit.notify_responsible(NotificationKind::Undelivered);
                let writes = edit.writes.require_unchanged(due).use_reserve();
                match retry {
                    Some(message) => writes.put(message),
                    None => writes.delete::<Outgoing>(&due.value.id()),
                };
                Ok(true)
            })
            .await
    }
}

#[async_trait::async_trait]
impl Timer for Outbox {
    fn kind(&self) -> &'static str {
        Outgoing::KIND
    }

    fn horizon_ms(&self) -> Option<u64> {
        Some(RETRY.delay_ms_max)
    }

    fn is_outbound(&self) -> bool {
        true
    }

    fn admits(&self, _due: &Record, running: &mut dyn Iterator<Item = &Record>) -> bool {
        running.count() < CONCURRENT_SENDS_MAX
    }

    async fn fire(&self, cell: u32, due: &Record) -> Result<(), Refusal> {
        let store = &self.0.context.store;
        let due = Stored::<Outgoing>::decode(due)?;
        let mut message = due.value.clone();
        let mut writes = Transaction::default();
        // This read also keeps a former leader from sending what its successor has sent.
        let mut scan = Scan::prefix(Outgoing::KIND, Order::Id, &parts_prefix(&message.ticket_id));
        scan.limit = 1;
        let Some(first) = store.scan::<Outgoing>(cell, scan).await?.items.pop() else {
            return Ok(());
        };
        if first != due {
            message.due_wall_ms = first.value.due_wall_ms.max(self.0.context.now_ms()) + 500;
            writes.update(&due, &message);
            return store.commit(cell, writes).await.map(drop);
        }
        match self.send(&message).await {
            Err(refused) if refused.reason() != ErrorReason::NotFound => {
                let is_final = is_permanent(&refused) && !is_blocked(&refused);
                message.attempts += 1;
                if is_final || RETRY.is_exhausted(message.attempts) {
                    return self.report(&due, None, "").await;
                }
                message.due_wall_ms = RETRY.due_ms(message.attempts, self.0.context.now_ms());
                if is_blocked(&refused) && !message.is_blocked {
                    message.is_blocked = true;
                    let reason = one_line(&refused.message, REASON_BYTES_MAX);
                    return self.report(&due, Some(&message), &reason).await;
                }
                writes.update(&due, &message)
            }
            _ => writes.delete::<Outgoing>(&message.id()),
        };
        store.commit(cell, writes).await.map(drop)
    }
}
