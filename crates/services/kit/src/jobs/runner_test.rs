//! Tests of workers, jobs and retention.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use platform::Certainty;
use platform::config::Config;
use platform::telemetry::metrics::MetricsPage;
use ports::RecordReplica as _;
use ports::requests::errors::{internal, not_leader};
use proto_api::v1::Refusal;

use crate::store::store_test::{Item, item};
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
struct Counter;

#[dyn_async::dyn_async]
impl Job for Counter {
    type Record = Item;

    fn deletes(due: &Item) -> bool {
        due.name == "deleting"
    }

    async fn run(
        &self,
        _: u32,
        due: &Stored<Item>,
        _: &mut Transaction,
    ) -> Result<Next<Item>, Refusal> {
        Ok(Next::Again(Item { count: due.value.count + 1, due_at_ms: 0, ..due.value.clone() }))
    }
}

fn append(group: &MemoryGroup, kind: &str, subject_bytes: usize, count: usize) {
    for _ in 0..count {
        group.append_event(
            Event { kind: kind.into(), subject: "x".repeat(subject_bytes), ..Event::default() },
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
    append(cell, "copy", 0, 10);
    advance().await;
    cell.set_quorum(false);
    append(cell, "other", 0, 3_000);
    append(cell, "copy", 0, 10);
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
async fn worker_handles_each_of_a_quick_series_of_events_at_once() {
    let (context, memory) = context(platform::memory::env(1), Config::default());
    let cell = &memory.groups[1];
    Runner::start(&context, vec![Arc::new(Copier)], vec![]);
    advance().await;

    for count in 1..=10 {
        append(cell, "copy", 0, 1);
        tokio::time::sleep(Duration::from_millis(5)).await;
        assert_eq!(cell.records().usage_of(Item::KIND).records, count);
    }
}

/// A [`Counter`] that takes an hour for the item named `slow`.
struct Uneven;

#[dyn_async::dyn_async]
impl Job for Uneven {
    type Record = Item;

    async fn run(
        &self,
        group: u32,
        due: &Stored<Item>,
        writes: &mut Transaction,
    ) -> Result<Next<Item>, Refusal> {
        if due.value.name == "slow" {
            tokio::time::sleep(Duration::from_secs(3_600)).await;
        }
        Counter.run(group, due, writes).await
    }
}

#[tokio::test(start_paused = true)]
async fn job_starts_at_once_while_a_slow_one_runs() {
    let (context, memory) = context(platform::memory::env(1), Config::default());
    put_due(&context, "slow").await;
    Runner::start(&context, vec![], vec![Arc::new(Uneven)]);
    advance().await;

    for _ in 0..10 {
        put_due(&context, "quick").await;
        tokio::time::sleep(Duration::from_millis(5)).await;
        assert_eq!(fired(&memory.groups[1]), ["quick 1", "slow 0"]);
    }
}

/// A worker that fails while its flag is set, and is otherwise a [`Copier`].
struct Stalling(Mutex<bool>);

impl Worker for Stalling {
    fn name(&self) -> &'static str {
        "stalling"
    }

    fn handle(
        &self,
        group: u32,
        records: &Snapshot,
        event: &FeedEvent,
        writes: &mut Transaction,
    ) -> Result<(), Refusal> {
        if *self.0.lock() {
            return Err(Refusal::default());
        }
        Copier.handle(group, records, event, writes)
    }
}

#[tokio::test(start_paused = true)]
async fn stalled_worker_loses_no_event_of_a_large_feed() {
    let (context, memory) = context(platform::memory::env(1), Config::default());
    let cell = &memory.groups[1];
    let worker = Arc::new(Stalling(Mutex::new(true)));
    Runner::start(&context, vec![worker.clone()], vec![]);
    append(cell, "copy", 0, 10);
    append(cell, "other", 7_000, 6_000);
    tokio::time::sleep(Duration::from_secs(600)).await;
    assert!(cell.records().feed_bytes() > 40_000_000);

    *worker.0.lock() = false;
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(cell.records().usage_of(Item::KIND).records, 10);
    assert!(cell.records().feed_bytes() < 20_000_000);
}

#[tokio::test(start_paused = true)]
async fn overrun_worker_reports_the_events_that_it_missed() {
    let (context, memory) = context(platform::memory::env(1), Config::default());
    let runner = Runner::start(&context, vec![Arc::new(Copier)], vec![]);
    append(&memory.groups[1], "copy", 0, 1);
    advance().await;
    append(&memory.groups[1], "other", 0, 500);
    memory.groups[1].drop_events(100);
    let missed = memory.groups[1].records().feed_range().start() - 2;
    advance().await;
    let mut page = MetricsPage::default();
    runner.write_metrics(&mut page);
    let sample =
        format!("antiphon_worker_missed_events_total{{group=\"c1\",worker=\"copier\"}} {missed}\n");
    assert!(missed > 0 && page.into_text().contains(&sample));
}

/// Handles no event.
struct Stalled;

impl Worker for Stalled {
    fn name(&self) -> &'static str {
        "stalled"
    }

    fn handle(
        &self,
        _: u32,
        _: &Snapshot,
        _: &FeedEvent,
        _: &mut Transaction,
    ) -> Result<(), Refusal> {
        Err(internal("refused"))
    }
}

#[tokio::test(start_paused = true)]
async fn feed_keeps_a_stalled_workers_events_as_far_as_the_quota_allows() {
    for (config, keeps_all) in [(Config::default(), true), (small_quota(), false)] {
        let (context, memory) = context(platform::memory::env(1), config);
        Runner::start(&context, vec![Arc::new(Stalled)], vec![]);
        append(&memory.groups[1], "other", 7_000, 5_000);
        advance().await;
        assert_eq!(memory.groups[1].records().feed_len() == 5_000, keeps_all);
    }
}

#[tokio::test(start_paused = true)]
async fn only_due_timers_fire_and_only_expired_records_are_deleted() {
    let (context, memory) = context(platform::memory::env(1), Config::default());
    let mut writes = Transaction::default();
    writes.put(&Item { due_at_ms: 1, ..item("due") });
    writes.put(&Item { expires_at_ms: 1, ..item("expired") });
    writes.put(&Item { due_at_ms: u64::MAX, expires_at_ms: u64::MAX, ..item("later") });
    context.store.commit(2, writes).await.unwrap();
    Runner::start(&context, vec![], vec![Arc::new(Counter)]);
    advance().await;
    let items = Snapshot(memory.groups[2].records()).all::<Item>().unwrap();
    let counts: Vec<_> = items.iter().map(|item| (&*item.value.name, item.value.count)).collect();
    assert_eq!(counts, [("due", 1), ("later", 0)]);
}

fn small_quota() -> Config {
    let mut config = Config::default();
    config.records.cell_quota_mib = 1;
    config
}

#[tokio::test(start_paused = true)]
async fn quota_is_a_problem_from_80_percent_and_workers_continue_above_it() {
    let (context, memory) = context(platform::memory::env(1), small_quota());
    Runner::start(&context, vec![Arc::new(Copier)], vec![]);
    assert!(context.problems.list().is_empty());
    testing::fill(&context.store, 1, Headroom::None).await;
    assert!(context.problems.list()[0].starts_with("the records quota of c1 is 99% full"));
    append(&memory.groups[1], "copy", 0, 10);
    advance().await;
    let records = Snapshot(memory.groups[1].records());
    assert_eq!(records.0.usage_of(Item::KIND).records, 10);

    testing::fill(&context.store, 1, Headroom::Upkeep).await;
    append(&memory.groups[1], "copy", 0, 10);
    advance().await;
    assert!(context.problems.list()[0].contains("waiting to be handled (copier)"));
}

/// Fails for every item except the one named `last`.
struct Picky;

#[dyn_async::dyn_async]
impl Job for Picky {
    type Record = Item;

    async fn run(
        &self,
        group: u32,
        due: &Stored<Item>,
        writes: &mut Transaction,
    ) -> Result<Next<Item>, Refusal> {
        match due.value.name.as_str() {
            "last" => Counter.run(group, due, writes).await,
            _ => Err(internal("refused")),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn timers_that_keep_failing_do_not_block_later_ones() {
    let (context, _memory) = context(platform::memory::env(1), Config::default());
    let mut writes = Transaction::default();
    let names = (0..100).map(|number| number.to_string());
    for name in names.chain(["last".to_owned()]) {
        writes.put(&Item { due_at_ms: 1, ..item(&name) });
    }
    context.store.commit(1, writes).await.unwrap();
    Runner::start(&context, vec![], vec![Arc::new(Picky)]);
    advance().await;
    let last = context.store.get::<Item>(1, "last").await.unwrap();
    assert_eq!(last.unwrap().value.count, 1);
}

/// A [`Counter`] whose timers are set at most a minute ahead.
struct Retrier;

#[dyn_async::dyn_async]
impl Job for Retrier {
    type Record = Item;

    const HORIZON_MS: Option<u64> = Some(60_000);

    async fn run(
        &self,
        group: u32,
        due: &Stored<Item>,
        writes: &mut Transaction,
    ) -> Result<Next<Item>, Refusal> {
        Counter.run(group, due, writes).await
    }
}

/// A clock that stands still, and whose certainty the test sets.
struct DoubtfulClock(Mutex<Certainty>);

impl platform::WallClock for DoubtfulClock {
    fn now_ms(&self) -> u64 {
        1_000
    }

    fn certainty(&self) -> Certainty {
        *self.0.lock()
    }
}

/// Returns the name of each item in a group, and how often its timer has fired.
fn fired(group: &MemoryGroup) -> Vec<String> {
    let items = Snapshot(group.records()).all::<Item>().unwrap();
    let describe = |item: &Stored<Item>| format!("{} {}", item.value.name, item.value.count);
    items.iter().map(describe).collect()
}

#[tokio::test(start_paused = true)]
async fn nothing_is_deleted_while_the_date_is_in_doubt() {
    let clock = Arc::new(DoubtfulClock(Mutex::new(Certainty::Unsettled)));
    let env = platform::Env { clock: clock.clone(), ..platform::memory::env(1) };
    let (context, memory) = context(env, Config::default());
    let mut writes = Transaction::default();
    for name in ["deleting", "due"] {
        writes.put(&Item { due_at_ms: 1, ..item(name) });
    }
    writes.put(&Item { expires_at_ms: 1, ..item("expired") });
    context.store.commit(1, writes).await.unwrap();
    let counter = Arc::new(Counter);
    Runner::start(&context, vec![], vec![counter]);
    let cell = &memory.groups[1];

    advance().await;
    assert_eq!(fired(cell), ["deleting 0", "due 0", "expired 0"]);
    *clock.0.lock() = Certainty::InDoubt;
    advance().await;
    assert_eq!(fired(cell), ["deleting 0", "due 1", "expired 0"]);
    *clock.0.lock() = Certainty::Trusted;
    advance().await;
    assert_eq!(fired(cell), ["deleting 1", "due 1"]);
}

#[tokio::test(start_paused = true)]
async fn timer_that_was_set_before_the_clock_stepped_back_fires() {
    let (context, memory) = context(platform::memory::env(1), Config::default());
    let now_ms = context.now_ms();
    let mut writes = Transaction::default();
    for (name, ahead_ms) in [("misdated", 7_200_000), ("soon", 60_000)] {
        writes.put(&Item { due_at_ms: now_ms + ahead_ms, ..item(name) });
    }
    context.store.commit(1, writes).await.unwrap();
    let retrier = Arc::new(Retrier);
    Runner::start(&context, vec![], vec![retrier]);
    advance().await;
    assert_eq!(fired(&memory.groups[1]), ["misdated 1", "soon 0"]);
}

/// Creates the item `effect`, and then is done or fails with the refusal that the test has set.
#[derive(Default)]
struct Finisher {
    refusal: Mutex<Option<Refusal>>,
    runs: Mutex<u32>,
}

#[dyn_async::dyn_async]
impl Job for Finisher {
    type Record = Item;

    fn postpone(failed: &Item, now_ms: u64) -> Option<Item> {
        let postponed = Item { due_at_ms: now_ms + 3_600_000, ..failed.clone() };
        (failed.name == "postponing").then_some(postponed)
    }

    async fn run(
        &self,
        _: u32,
        _: &Stored<Item>,
        writes: &mut Transaction,
    ) -> Result<Next<Item>, Refusal> {
        *self.runs.lock() += 1;
        writes.put(&item("effect"));
        self.refusal.lock().clone().map_or(Ok(Next::Done), Err)
    }
}

/// Stores an item in cell 1 that is due at once.
async fn put_due(context: &ServiceContext, name: &str) {
    let mut writes = Transaction::default();
    writes.put(&Item { due_at_ms: 1, ..item(name) });
    context.store.commit(1, writes).await.unwrap();
}

/// Runs a [`Finisher`] that fails with `refusal` for the item `name`, for five minutes.
async fn fail_for_long(context: &ServiceContext, name: &str, refusal: Refusal) -> Arc<Finisher> {
    put_due(context, name).await;
    let job = Arc::new(Finisher { refusal: Mutex::new(Some(refusal)), ..Finisher::default() });
    Runner::start(context, vec![], vec![job.clone()]);
    tokio::time::sleep(Duration::from_secs(300)).await;
    job
}

/// Deletes its record, and notes for each outcome whether it was committed.
#[derive(Default)]
struct Witness(Mutex<Vec<bool>>);

#[dyn_async::dyn_async]
impl Job for Witness {
    type Record = Item;

    async fn run(
        &self,
        _: u32,
        _: &Stored<Item>,
        _: &mut Transaction,
    ) -> Result<Next<Item>, Refusal> {
        Ok(Next::Done)
    }

    async fn after_commit(
        &self,
        _: u32,
        _: &Item,
        outcome: Result<&Next<Item>, &Refusal>,
    ) -> Result<(), Refusal> {
        self.0.lock().push(outcome.is_ok());
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn job_learns_of_a_refused_and_a_committed_outcome_but_not_of_a_conflict() {
    let (context, memory) = context(platform::memory::env(1), Config::default());
    let cell = &memory.groups[1];
    put_due(&context, "due").await;
    let due = cell.records().get(&records::Key::new(Item::KIND, "due")).unwrap();
    let witness = Witness::default();

    cell.set_quorum(false);
    witness.fire(&context.store, 1, &due).await.unwrap_err();
    cell.set_quorum(true);
    for _ in 0..2 {
        witness.fire(&context.store, 1, &due).await.unwrap();
    }
    assert_eq!(*witness.0.lock(), [false, true]);
}

#[tokio::test(start_paused = true)]
async fn writes_of_a_job_commit_only_with_the_deletion_of_its_unchanged_record() {
    let (context, memory) = context(platform::memory::env(1), Config::default());
    let cell = &memory.groups[1];
    let read = || cell.records().get(&records::Key::new(Item::KIND, "due")).unwrap();
    put_due(&context, "due").await;
    let stale = read();
    put_due(&context, "due").await;

    Finisher::default().fire(&context.store, 1, &stale).await.unwrap();
    assert_eq!(fired(cell), ["due 0"]);

    Finisher::default().fire(&context.store, 1, &read()).await.unwrap();
    assert_eq!(fired(cell), ["effect 0"]);
}

#[tokio::test(start_paused = true)]
async fn blocked_job_backs_off_and_continues_once_the_cause_is_gone() {
    let (context, memory) = context(platform::memory::env(1), Config::default());
    let job = fail_for_long(&context, "due", internal("refused")).await;
    let runs = *job.runs.lock();
    assert!((10..30).contains(&runs), "{runs} runs");
    assert_eq!(fired(&memory.groups[1]), ["due 0"]);

    *job.refusal.lock() = None;
    tokio::time::sleep(Duration::from_secs(62)).await;
    assert_eq!(fired(&memory.groups[1]), ["effect 0"]);
}

#[tokio::test(start_paused = true)]
async fn job_is_not_delayed_once_its_record_changes_or_an_outage_ends() {
    let blocked = internal("refused");
    let outage = not_leader(None);
    for (refusal, is_changed) in [(blocked, true), (outage, false)] {
        let (context, memory) = context(platform::memory::env(1), Config::default());
        let job = fail_for_long(&context, "due", refusal).await;

        *job.refusal.lock() = None;
        if is_changed {
            put_due(&context, "due").await;
        }
        tokio::time::sleep(Duration::from_secs(2)).await;
        assert_eq!(fired(&memory.groups[1]), ["effect 0"], "changed: {is_changed}");
        context.stop.cancel();
    }
}

#[tokio::test(start_paused = true)]
async fn failed_job_stores_its_postponed_record_without_its_writes() {
    let (context, memory) = context(platform::memory::env(1), Config::default());
    let job = fail_for_long(&context, "postponing", internal("refused")).await;
    assert_eq!(*job.runs.lock(), 1);
    assert_eq!(fired(&memory.groups[1]), ["postponing 0"]);
}
