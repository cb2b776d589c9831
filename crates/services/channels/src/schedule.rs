//! Wakes the outbox for a conversation: after its events, after a change of its channel's health,
//! and after events were missed.

use std::sync::Arc;

use proto_api::v1::{ListConversationsRequest, Refusal};
use requests::CONTROL_GROUP;
use service_kit::{
    Entity, FeedEvent, Order, Scan, Snapshot, Stored, Timer, Transaction, Worker,
    locate_conversation,
};
use tokio::time::sleep;

use crate::health::TICK;
use crate::model::account_key;
use crate::service::Service;
use crate::stored::{Account, Health, Rescan, Routing, Swept, Wake};

/// The events after which a conversation can have something to send, or can have ended.
const WAKING_EVENTS: &[&str] = &[
    "conversation.abandoned",
    "conversation.closed",
    "conversation.opened",
    "message.created",
    "notice.created",
];
const PAGE_SIZE: u32 = 500;

pub(crate) struct Scheduler(pub(crate) Arc<Service>);

impl Worker for Scheduler {
    fn name(&self) -> &'static str {
        "channels"
    }

    fn observe(&self, group: u32, records: &Snapshot) {
        if group != CONTROL_GROUP {
            self.0.count_waiting(group, records);
        }
    }

    fn handle(
        &self,
        group: u32,
        records: &Snapshot,
        entry: &FeedEvent,
        writes: &mut Transaction,
    ) -> Result<(), Refusal> {
        if group == CONTROL_GROUP {
            return Ok(());
        }
        let event = &entry.event;
        let now_ms = self.0.context.now_ms();
        // The feed retains events that were handled, so its oldest one is new only after a gap.
        if entry.sequence > 1 && entry.sequence == *records.0.feed_range().start() {
            let control = self.0.context.store.local_control();
            if control.0.of_kind(Account::KIND).next().is_some() {
                writes.overwrite(&Rescan { due_wall_ms: now_ms, page_token: String::new() });
            }
        }
        let fact = |name: &str| service_kit::event_fact(event, name);
        if fact("asynchronous") == "true" && WAKING_EVENTS.contains(&event.kind.as_str()) {
            let route =
                records.get::<Routing>(&event.subject)?.and_then(|routing| routing.value.route);
            let account = route.as_ref().map_or(fact("account"), |route| &route.account);
            writes.overwrite(&Wake::due(&event.subject, account, now_ms));
            // Replies must leave a full store.
            writes.use_reserve();
        }
        Ok(())
    }
}

/// Wakes every conversation that has a route or is open and asynchronous.
pub(crate) struct RescanTimer(pub(crate) Arc<Service>);

#[async_trait::async_trait]
impl Timer for RescanTimer {
    fn kind(&self) -> &'static str {
        Rescan::KIND
    }

    fn horizon_ms(&self) -> Option<u64> {
        Some(0)
    }

    async fn fire(&self, cell: u32, due: &records::Record) -> Result<(), Refusal> {
        let service = &self.0;
        let due = Stored::<Rescan>::decode(due)?;
        if due.value.page_token.is_empty() {
            let unfinished = Scan::prefix(Routing::KIND, Order::IndexKey, &account_key(""));
            service.wake_all(cell, unfinished).await?;
        }
        let request = ListConversationsRequest {
            page_size: PAGE_SIZE,
            page_token: due.value.page_token.clone(),
            include_synthetic: true,
            ..ListConversationsRequest::default()
        };
        let page = service.context.api.call_as_system(&request).await?;
        if page.missing_cells.contains(&service_kit::group_name(cell)) {
            return Err(requests::errors::read_timed_out());
        }
        let mut writes = Transaction::default();
        let now_ms = service.context.now_ms();
        for found in page.conversations.iter().filter(|found| found.asynchronous) {
            if locate_conversation(&found.conversation_id)?.0 == cell {
                writes.overwrite(&Wake::due(&found.conversation_id, &found.account, now_ms));
            }
        }
        writes.require_unchanged(&due);
        match page.next_page_token.is_empty() {
            true => writes.delete::<Rescan>(&due.value.id()),
            false => writes.put(&Rescan { due_wall_ms: now_ms, page_token: page.next_page_token }),
        };
        service.commit(cell, writes).await.map(drop)
    }
}

impl Service {
    /// Wakes an account's conversations in the cells that this node leads, whenever the account or
    /// one of its fallbacks goes down or up.
    pub(crate) async fn run_sweeps(&self, account: &Stored<Account>) {
        let name = &account.value.name;
        let fallbacks = account.value.settings().fallback_accounts;
        loop {
            let mut state = account.revision.to_string();
            for name in std::iter::once(name).chain(&fallbacks) {
                let recovered =
                    self.control::<Health>(name).map_or(0, |health| health.recovered_wall_ms);
                state += &format!(" {}/{recovered}", self.is_usable(name));
            }
            let swept = Swept { account: name.clone(), state };
            // The next round repeats a sweep that failed.
            futures::future::join_all(
                self.context.store.cells().into_iter().map(|cell| self.sweep(cell, &swept)),
            )
            .await;
            sleep(TICK).await;
        }
    }

    async fn sweep(&self, cell: u32, swept: &Swept) -> Result<(), Refusal> {
        let Some(records) = self.led(cell) else {
            return Ok(());
        };
        let account = swept.account.clone();
        let last =
            self.context.store.read(records.0, move |records| records.get::<Swept>(&account));
        if last.await?.is_some_and(|stored| stored.value == *swept) {
            return Ok(());
        }
        self.wake_all(cell, Scan::index_key(Routing::KIND, &account_key(&swept.account))).await?;
        let mut writes = Transaction::default();
        writes.put(swept);
        self.commit(cell, writes).await.map(drop)
    }

    async fn wake_all(&self, cell: u32, mut scan: Scan) -> Result<(), Refusal> {
        scan.limit = PAGE_SIZE;
        let mut pages = self.context.store.pages(cell, scan);
        while let Some(page) = pages.next_page::<Routing>().await? {
            let mut writes = Transaction::default();
            for Stored { value, .. } in &page {
                writes.overwrite(&Wake::due(
                    &value.conversation_id,
                    &value.route().account,
                    self.context.now_ms(),
                ));
            }
            if !writes.is_empty() {
                self.commit(cell, writes).await?;
            }
        }
        Ok(())
    }
}
