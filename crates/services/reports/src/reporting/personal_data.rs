//! Erases the topics of a customer's conversations from the feed and from the facts.
//!
//! Only the worker writes facts. An erasure therefore emits [`TOPIC_ERASED`], and waits until the
//! worker has handled it. The conversations still count in reports, without a topic. It also waits for
//! each [`TICKET_ERASED`], after which a ticket counts without its categories.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kit::ticket_categories::TICKET_ERASED;
use kit::{
    DataSubject, Entity as _, Event, FeedEvent, PersonalData, Redaction, TOPIC_FACT, Transaction,
    Worker as _, contended, event_fact, retry_on_conflict,
};
use proto_api::v1::Refusal;
use records::Query;
use tokio::time::{Instant, sleep};

use crate::reporting::Reporting;
use crate::reporting::facts::Series;
use crate::reporting::stored::{CategoryPass, FactBlock, FactDirectory};
use crate::reporting::v1::ReportGrouping;

/// The event that makes the worker forget a conversation's topic.
pub(crate) const TOPIC_ERASED: &str = "conversation.topic_erased";
/// The conversations that one transaction covers.
const ERASED_PER_COMMIT: usize = 500;
/// How long an erasure waits for the worker before it starts over.
const WORKER_WAIT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(25);
/// For how long the worker handles events at once after an erasure has begun.
const AWAITED_FOR: Duration = Duration::from_secs(3);

impl Reporting {
    /// Returns true if an erasure on this node may be waiting for the worker. Its job runs on the
    /// leader of the customer's cell, as the worker does.
    pub(super) fn is_awaited(&self) -> bool {
        self.last_erasure.lock().is_some_and(|begun| begun.elapsed() < AWAITED_FOR)
    }

    /// Returns a cell's retained events about these conversations.
    async fn events_about(
        &self,
        cell: u32,
        ids: &BTreeSet<String>,
    ) -> Result<Vec<Arc<FeedEvent>>, Refusal> {
        self.events_after(cell, 0, |event| ids.contains(&event.subject)).await
    }

    /// Returns the wanted ones of a cell's retained events after a sequence number.
    async fn events_after(
        &self,
        cell: u32,
        mut after: u64,
        is_wanted: impl Fn(&Event) -> bool,
    ) -> Result<Vec<Arc<FeedEvent>>, Refusal> {
        let mut found = Vec::new();
        let mut newest = None;
        loop {
            let query = Query::Events { after, limit: 0 };
            let page = self.context.store.query(cell, query, None).await?;
            let end = *newest.get_or_insert(page.last_sequence);
            after = page.events.last().map_or(end, |entry| entry.sequence);
            found.extend(page.events.into_iter().filter(|entry| is_wanted(&entry.event)));
            if after >= end {
                return Ok(found);
            }
        }
    }

    /// Returns true if one of a conversation's facts has a topic.
    async fn has_topic(&self, id: &str) -> Result<bool, Refusal> {
        let Some((series, cell, number)) = Series::locate(id) else {
            return Ok(false);
        };
        let store = &self.context.store;
        let directory_id = series.directory_id(number);
        let mut read_id = None;
        // A block that is divided between the two reads may have lost the facts to a new one.
        retry_on_conflict!({
            let directory = store.get::<FactDirectory>(cell, &directory_id).await?;
            let directory = directory.map(|stored| stored.value).unwrap_or_default();
            let block_id = series.block_of(number, &directory);
            if read_id.as_ref() == Some(&block_id) {
                return Ok(false);
            }
            let block = store.get::<FactBlock>(cell, &block_id).await?;
            let block = block.map(|stored| stored.value).unwrap_or_default();
            for entry in block.unpack()?.entries().filter(|entry| entry.fact.number == number) {
                if !entry.names.get(ReportGrouping::Topic).is_empty() {
                    return Ok(true);
                }
            }
            read_id = Some(block_id);
        })
    }

    async fn erase_topics(&self, cell: u32, ids: &BTreeSet<String>) -> Result<(), Refusal> {
        // The feed is read first, because an event leaves it only after its fact is written.
        let mut with_topic = BTreeMap::<String, Vec<u64>>::new();
        for entry in self.events_about(cell, ids).await? {
            if !event_fact(&entry.event, TOPIC_FACT).is_empty() {
                with_topic.entry(entry.event.subject.clone()).or_default().push(entry.sequence);
            }
        }
        for id in ids {
            if !with_topic.contains_key(id) && self.has_topic(id).await? {
                with_topic.insert(id.clone(), Vec::new());
            }
        }
        if with_topic.is_empty() {
            return Ok(());
        }
        let with_topic = Vec::from_iter(with_topic);
        for batch in with_topic.chunks(ERASED_PER_COMMIT) {
            let mut writes = Transaction::default();
            for (id, sequences) in batch {
                for sequence in sequences {
                    writes.redact_event(*sequence);
                }
                writes.event(Event {
                    kind: TOPIC_ERASED.to_owned(),
                    subject: id.clone(),
                    principal: "system".to_owned(),
                    data: Vec::new(),
                });
            }
            writes.use_reserve();
            self.context.store.commit(cell, writes).await?;
        }
        self.await_worker(cell, ids).await
    }

    /// Waits until the worker has handled every [`TOPIC_ERASED`] about these conversations.
    async fn await_worker(&self, cell: u32, ids: &BTreeSet<String>) -> Result<(), Refusal> {
        let events = self.events_about(cell, ids).await?;
        let last = events.iter().rfind(|entry| entry.event.kind == TOPIC_ERASED);
        self.await_position(cell, last.map_or(0, |entry| entry.sequence)).await
    }

    /// Waits until the worker has handled every [`TICKET_ERASED`] so far. The tickets are erased first.
    async fn await_erased_tickets(&self, cell: u32) -> Result<(), Refusal> {
        let store = &self.context.store;
        if store.get::<CategoryPass>(cell, CategoryPass::KIND).await?.is_none() {
            return Ok(());
        }
        let handled = store.worker_position(cell, self.name()).await?;
        let erased = self.events_after(cell, handled, |event| event.kind == TICKET_ERASED).await?;
        self.await_position(cell, erased.last().map_or(0, |entry| entry.sequence)).await
    }

    async fn await_position(&self, cell: u32, sequence: u64) -> Result<(), Refusal> {
        let deadline = Instant::now() + WORKER_WAIT;
        while self.context.store.worker_position(cell, self.name()).await? < sequence {
            if Instant::now() >= deadline {
                return Err(contended());
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}

#[dyn_async::dyn_async]
impl PersonalData for Reporting {
    /// Returns nothing, because an export has the topics with the conversations.
    async fn export(
        &self,
        _subject: &DataSubject,
    ) -> Result<Vec<(&'static str, serde_json::Value)>, Refusal> {
        Ok(Vec::new())
    }

    async fn erase(&self, subject: &DataSubject) -> Result<(), Refusal> {
        *self.last_erasure.lock() = Some(Instant::now());

        let mut by_cell = BTreeMap::<u32, BTreeSet<String>>::new();
        for id in &subject.conversation_ids {
            if let Some((_, cell, _)) = Series::locate(id) {
                by_cell.entry(cell).or_default().insert(id.clone());
            }
        }
        for (cell, ids) in &by_cell {
            self.erase_topics(*cell, ids).await?;
        }
        for cell in self.context.store.cells() {
            self.await_erased_tickets(cell).await?;
        }
        Ok(())
    }

    /// The history has no message text.
    async fn redact(&self, _: &DataSubject, _: &Redaction) -> Result<(), Refusal> {
        Ok(())
    }
}
