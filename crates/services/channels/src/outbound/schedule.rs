//! Wakes the outbox after a change of a channel's health.
//!
//! Invariant: a sweep reads only the threads that wait for the account, and a bounded number of its
//! latest customers. Its cost does not depend on the number of open tickets.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::StreamExt as _;
use kit::{Entity, FeedEvent, Order, Scan, Snapshot, Stored, Transaction, Worker};
use ports::requests::CONTROL_GROUP;
use proto_api::v1::Refusal;
use tokio::time::sleep;

use crate::accounts::health::TICK;
use crate::failover::RECENT_MS;
use crate::model::{account_key, identity, recent_prefix, ticket_cell};
use crate::service::Channels;
use crate::stored::{Account, Contact, Health, OutboxTask, SweepState};

const PAGE_SIZE: u32 = 500;
/// The most customers of one account and cell to which an outage is announced, although no reply
/// waits for them.
const RECENT_MAX: u32 = 1_000;
const LOOKUPS_IN_FLIGHT: usize = 32;

/// Counts what waits in each cell. It needs no events.
pub(crate) struct Observer(pub(crate) Arc<Channels>);

impl Worker for Observer {
    fn name(&self) -> &'static str {
        "channels"
    }

    fn may_wait(&self) -> bool {
        true
    }

    fn observe(&self, group: u32, records: &Snapshot) {
        if group != CONTROL_GROUP {
            self.0.count_waiting(group, records);
        }
    }

    fn handle(
        &self,
        _group: u32,
        _records: &Snapshot,
        _entry: &FeedEvent,
        _writes: &mut Transaction,
    ) -> Result<(), Refusal> {
        Ok(())
    }
}

impl Channels {
    /// Wakes an account's threads in the cells that this node leads, whenever the account or one of
    /// its fallbacks goes down or up, and whenever its hold begins or ends.
    pub(crate) async fn run_sweeps(&self, account: &Stored<Account>) {
        let name = &account.value.name;
        let fallbacks = account.value.settings().fallback_accounts;
        loop {
            let is_held = self.recorded_hold(name).is_some();
            let mut state = format!("{} {is_held}", account.revision);
            for name in std::iter::once(name).chain(&fallbacks) {
                let recovered =
                    self.control::<Health>(name).map_or(0, |health| health.recovered_wall_ms);
                state += &format!(" {}/{recovered}", self.is_usable(name));
            }
            let swept = SweepState { account: name.clone(), state };
            // The next round repeats a sweep that failed.
            futures::future::join_all(
                self.context.store.cells().into_iter().map(|cell| self.sweep(cell, &swept)),
            )
            .await;
            sleep(TICK).await;
        }
    }

    async fn sweep(&self, cell: u32, swept: &SweepState) -> Result<(), Refusal> {
        let Some(records) = self.led(cell) else {
            return Ok(());
        };
        let account = swept.account.clone();
        let last =
            self.context.look_up(records.0, move |records| records.get::<SweepState>(&account));
        if last.await?.is_some_and(|stored| stored.value == *swept) {
            return Ok(());
        }
        self.wake_waiting(cell, &swept.account).await?;
        if !self.is_usable(&swept.account) {
            self.wake_recent(cell, &swept.account).await?;
        }
        let mut writes = Transaction::default();
        writes.put(swept);
        self.commit(cell, writes).await.map(drop)
    }

    /// Wakes the threads that have a message for an account, or that will return to it.
    async fn wake_waiting(&self, cell: u32, account: &str) -> Result<(), Refusal> {
        let scan =
            Scan { limit: PAGE_SIZE, ..Scan::index_key(OutboxTask::KIND, &account_key(account)) };
        let mut pages = self.context.store.pages(cell, scan);
        while let Some(page) = pages.next_page::<OutboxTask>().await? {
            let mut writes = Transaction::default();
            for stored in page {
                writes.put(&OutboxTask { due_wall_ms: self.context.now_ms(), ..stored.value });
            }
            if !writes.is_empty() {
                writes.use_reserve();
                self.commit(cell, writes).await?;
            }
        }
        Ok(())
    }

    /// Wakes the tickets of the customers who have just written. A ticket that cannot be found or
    /// woken now fails over with its next reply.
    async fn wake_recent(&self, cell: u32, account: &str) -> Result<(), Refusal> {
        let prefix = recent_prefix(account);
        let since_ms = self.context.now_ms().saturating_sub(RECENT_MS);
        let latest = Scan {
            start: format!("{prefix}{since_ms:013}"),
            reverse: true,
            limit: RECENT_MAX,
            ..Scan::prefix(Contact::KIND, Order::IndexKey, &prefix)
        };
        let contacts = self.context.store.scan::<Contact>(cell, latest).await?.items;
        let lookups = futures::stream::iter(contacts).map(|stored| self.ticket_of(stored.value));
        let found: Vec<Option<String>> = lookups.buffered(LOOKUPS_IN_FLIGHT).collect().await;
        let mut by_cell = BTreeMap::<u32, Transaction>::new();
        for id in found.into_iter().flatten() {
            if let Some(cell) = ticket_cell(&id) {
                let task = OutboxTask::of_ticket(&id, account, self.context.now_ms());
                by_cell.entry(cell).or_default().overwrite(&task);
            }
        }
        for (cell, writes) in by_cell {
            self.context.tolerate("wake the outbox", self.commit(cell, writes).await);
        }
        Ok(())
    }

    /// Returns the ticket that an address last wrote to.
    async fn ticket_of(&self, contact: Contact) -> Option<String> {
        if !contact.ticket_id.is_empty() {
            return Some(contact.ticket_id);
        }
        let tickets = self.tickets.get().ok()?;
        let customer = identity(&contact.account, &contact.address);
        Some(tickets.latest_thread(&customer).await.ok()??.ticket_id)
    }
}
