//! Tests of workers, timers and retention.

use std::sync::Arc;
use std::time::Duration;

use config::Config;
use ports::RecordReplica as _;
use proto_api::v1::Refusal;
use records::Record;
use telemetry::metrics::MetricsPage;

use crate::store_test::{Item, item};
use crate::testing::{MemoryGroup, context};
use crate::*;

/// Creates an item for each event of the kind `copy`. A second write of an event would fail.
struct Copier;

impl Worker for Copier {
    fn name(&self) -> &'static str {
        "copier"
    }

    fn wants_message_events(&self) -> bool {
        true
    }

    fn handle(
        &self,
        _: u32,
        _: &Snapshot,
        event: &FeedEvent,
        writes: &mut Transaction,
    ) -> Result<(), Refusal> {
        if event.event.kind == "copy" {
            writes.create(&item(&event.sequence.to_string()));
        }
        Ok(())
    }
}

/// Counts how often it fires, and then clears the timer.
struct Counter(Store);

#[async_trait::async_trait]
impl Timer for Counter {
    fn kind(&self) -> &'static str {
        Item::KIND
    }

    async fn fire(&self, group: u32, due: &Record) -> Result<(), Refusal> {
        let due = Stored::<Item>::decode(due)?;
        let fired = Item {
            count: due.value.count + 1,
            due_at_ms: 0,
            ..due.value.clone()
        };
        self.0
            .commit(group, Transaction::default().update(&due, &fired).clone())
            .await
            .map(drop)
    }
}

fn append(group: &MemoryGroup, (kind, subject_bytes): (&str, usize), count: usize) {
    for _ in 0..count {
        group.append_event(
            Event {
                kind: kind.into(),
                subject: "x".repeat(subject_bytes),
                ..Event::default()
            },
            0,
        );
    }
}

/// Advances the paused clock far enough for every background loop to run several times.
async fn advance() {
    tokio::time::sleep(Duration::from_secs(5)).await;
}

#[tokio::test(start_paused = true)]
async fn worker_continues_after_a_failover_and_the_feed_is_trimmed_behind_it() {
    let (context, memory) = context(platform::memory::env(1), Config::default());
    let cell = &memory.groups[1];
    Runner::start(&context, vec![Arc::new(Copier)], vec![]);
    append(cell, ("copy", 0), 10);
    advance().await;
    cell.set_quorum(false);
    append(cell, ("other", 0), 3_000);
    append(cell, ("copy", 0), 10);
    advance().await;
    assert_eq!(cell.records().feed_range(), 1..=3_020);

    cell.set_quorum(true);
    advance().await;
    assert_eq!(cell.records().usage_of(Item::KIND).records, 20);
    assert!(*cell.records().feed_range().start() > 1_000);
    assert!(
        cell.records().wants_message_events() && !memory.groups[0].records().wants_message_events()
    );
}

#[tokio::test(start_paused = true)]
async fn overrun_worker_reports_the_events_that_it_missed() {
    let (context, memory) = context(platform::memory::env(1), Config::default());
    let runner = Runner::start(&context, vec![Arc::new(Copier)], vec![]);
    append(&memory.groups[1], ("copy", 0), 1);
    advance().await;
    append(&memory.groups[1], ("other", 7_000), 5_000);
    let missed = memory.groups[1].records().feed_range().start() - 2;
    advance().await;
    let mut page = MetricsPage::default();
    runner.write_metrics(&mut page);
    let sample =
        format!("antiphon_worker_missed_events_total{{group=\"c1\",worker=\"copier\"}} {missed}\n");
    assert!(missed > 0 && page.into_text().contains(&sample));
}

#[tokio::test(start_paused = true)]
async fn only_due_timers_fire_and_only_expired_records_are_deleted() {
    let (context, memory) = context(platform::memory::env(1), Config::default());
    let mut writes = Transaction::default();
    writes.put(&Item {
        due_at_ms: 1,
        ..item("due")
    });
    writes.put(&Item {
        expires_at_ms: 1,
        ..item("expired")
    });
    writes.put(&Item {
        due_at_ms: u64::MAX,
        expires_at_ms: u64::MAX,
        ..item("later")
    });
    context.store.commit(2, writes).await.unwrap();
    Runner::start(
        &context,
        vec![],
        vec![Arc::new(Counter(context.store.clone()))],
    );
    advance().await;
    let items = Snapshot(memory.groups[2].records()).all::<Item>().unwrap();
    let counts: Vec<_> = items
        .iter()
        .map(|item| (&*item.value.name, item.value.count))
        .collect();
    assert_eq!(counts, [("due", 1), ("later", 0)]);
}
