//! Runs workers, jobs and retention for the groups that this node leads.
//!
//! All progress is stored in records, so a new leader continues where the previous one stopped. A
//! worker's writes commit together with its cursor, so they take effect exactly once. A worker may
//! see an event again, and a job may run again, after a failover.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::{BoxFuture, join_all};
use futures::stream::FuturesUnordered;
use mutants::mutant;
use parking_lot::Mutex;
use platform::telemetry::metrics::{MetricDesc, MetricKind, MetricsPage};
use platform::{Tracer, WallClock};
use ports::requests::CONTROL_GROUP;
use ports::requests::errors::is_transient;
use ports::{Causes, Effect, ProblemSource, Quota, RecordReplica, Scope};
use proto_api::v1::Refusal;
use records::{FeedEvent, Key, MESSAGE_EVENTS_KIND, Precondition, Record, Records, limits};
use tokio::time::{Instant, sleep, sleep_until};

use crate::jobs::backoff::{Backoffs, Delayed};
use crate::jobs::cursor::Cursor;
use crate::jobs::deletion_log::DeletionLog;
use crate::jobs::idle::IdleLoops;
use crate::jobs::retention::Enforcer;
use crate::jobs::retry::RetryPolicy;
use crate::settings::resident_text::OrphanSweeper;
use crate::store::entity::Snapshot;
use crate::store::former_periods;
use crate::store::transaction::{Headroom, Transaction};
use crate::{AnyJob, JobRules, ServiceContext, Span};

/// The shortest time between two batches of a worker, or two selections of a job's due records.
const PAUSE_MIN: Duration = Duration::from_millis(2);
/// How much longer than a selection the pause after it is, so that searching a backlog takes at most a
/// fifth of a thread.
const PAUSE_FACTOR: u32 = 4;
/// The time between two batches for which no one waits, and after which work that could not start is
/// tried again.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How often a node checks which groups it leads, and how often a leader deletes expired data.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of events or expired records in one transaction.
const BATCH_MAX: usize = 1_000;
/// The number of consumed events that the feed retains for `antiphon webhook events`. It is also how far
/// a worker that has nothing to write reads ahead of its stored cursor.
const RETAINED_EVENTS: u64 = 1_000;
/// Maximum number of events that one transaction drops from the feed.
const TRIMMED_EVENTS_MAX: u64 = 5_000;
/// The size of the feed at which events are dropped although a worker has not handled them. It is
/// about 50,000 events. The feed of a cell may also take a quarter of the cell's quota.
const FEED_BYTES_MIN: u64 = 32 << 20;
/// How far a timer may exceed its horizon, because another node's time differs slightly.
const HORIZON_MARGIN_MS: u64 = 60_000;
/// Maximum number of jobs of one kind that run at the same time in one group.
const CONCURRENT_JOBS_MAX: usize = 64;
/// Maximum number of due records that one selection offers to their job.
const EXAMINED_MAX: usize = 10_000;

/// A consumer of every group's event feed.
pub trait Worker: Send + Sync + 'static {
    /// Returns a stable name, which identifies the cursor and labels the metrics.
    fn name(&self) -> &'static str;

    /// Returns true while the worker needs an event for every message.
    fn wants_message_events(&self) -> bool {
        false
    }

    /// Returns true if no one waits for the worker's writes. It then handles events in batches, and
    /// not at once. See also [`Transaction::may_wait`].
    fn may_wait(&self) -> bool {
        false
    }

    /// Returns how long a worker that has caught up lets new events gather. A conversation's events
    /// come in quick succession, and then need only one transaction. A worker can shorten the time
    /// while they gather.
    fn gathering_time(&self) -> Duration {
        Duration::ZERO
    }

    /// Takes the measurements that a [`ProblemSource`] or a metric needs from a group's records,
    /// which those cannot read themselves. The leader calls this about once a second.
    fn observe(&self, _group: u32, _records: &Snapshot) {}

    /// Adds the writes for one event, at most 512 KiB, to the group's transaction. The transaction
    /// also contains the writes for earlier events, which `records` does not show yet.
    ///
    /// A read of `records` may abandon the call, which is then repeated on a thread that can wait for
    /// the disk. A worker never waits for the network. It writes a record with a timer instead.
    ///
    /// # Errors
    /// After an error, nothing is written and the worker receives the same events again.
    fn handle(
        &self,
        group: u32,
        records: &Snapshot,
        event: &FeedEvent,
        writes: &mut Transaction,
    ) -> Result<(), Refusal>;
}

const fn gauge(
    name: &'static str,
    help: &'static str,
    labels: &'static [&'static str],
) -> MetricDesc {
    MetricDesc { name, kind: MetricKind::Gauge, help, labels }
}

const RECORDS: MetricDesc = gauge(
    "antiphon_records",
    "Records in the local replica of a group's record store.",
    &["group"],
);
const RECORD_BYTES: MetricDesc = gauge(
    "antiphon_record_store_bytes",
    "Bytes that a group's records count against its quota.",
    &["group"],
);
const QUOTA_BYTES: MetricDesc =
    gauge("antiphon_record_store_quota_bytes", "The quota of a group's record store.", &["group"]);
const WORKER_LAG: MetricDesc = gauge(
    "antiphon_worker_lag_events",
    "Events that a worker has not handled yet. Exported by the group's leader.",
    &["group", "worker"],
);
const WORKER_MISSED: MetricDesc = MetricDesc {
    name: "antiphon_worker_missed_events_total",
    kind: MetricKind::Counter,
    help: "Events that were dropped from a full feed before a worker had handled them.",
    labels: &["group", "worker"],
};
const TIMER_DELAY: MetricDesc = gauge(
    "antiphon_timer_delay_seconds",
    "How long the oldest due timer of a record kind has been waiting. Exported by the group's leader.",
    &["group", "kind"],
);

/// The metrics that [`Runner::write_metrics`] exports.
pub const METRICS: &[MetricDesc] =
    &[RECORDS, RECORD_BYTES, QUOTA_BYTES, WORKER_LAG, WORKER_MISSED, TIMER_DELAY];

/// What a worker writes for the next events of a feed.
struct Batch {
    /// The sequence number after which the batch starts.
    start: u64,
    /// The sequence number of its last event.
    end: u64,
    /// The number of events that left the feed before the batch.
    missed: u64,
    /// Includes the cursor. Empty if the cursor need not be stored yet.
    writes: Transaction,
    /// The spans of the traced events for which the worker has written. They end with the commit.
    spans: Vec<Span>,
}

/// Continues the traces of a group's events.
struct EventTracing {
    tracer: Tracer,
    causes: Arc<Causes>,
}

impl EventTracing {
    /// Has a worker handle an event. If the event is traced, so are the records and the events that
    /// the worker adds for it, as children of the returned span.
    fn handle(
        &self,
        worker: &dyn Worker,
        group: u32,
        records: &Snapshot,
        event: &FeedEvent,
        writes: &mut Transaction,
    ) -> Result<Option<Span>, Refusal> {
        let cause = self.causes.get(&Effect::Event(event.sequence));
        writes.effects = cause.map(|_| Vec::new());
        worker.handle(group, records, event, writes)?;
        let Some(effects) = writes.effects.take().filter(|effects| !effects.is_empty()) else {
            return Ok(None);
        };
        let mut span = Span::job(&self.tracer, cause, "worker", worker.name());
        span.set("antiphon.event", &event.event.kind);
        if let Some(trace) = span.trace() {
            writes.txn.traces.extend(effects.into_iter().map(|id| (id, trace.to_string())));
        }
        Ok(Some(span))
    }
}

impl Batch {
    fn plan(
        group: u32,
        records: &Snapshot,
        worker: &dyn Worker,
        position: u64,
        tracing: &EventTracing,
    ) -> Result<Self, Refusal> {
        let stored = records.get::<Cursor>(worker.name())?;
        let mut cursor = stored.as_ref().map(|stored| stored.value.clone()).unwrap_or_default();
        let committed = cursor.sequence;
        let position = position.max(cursor.sequence);
        // A worker without a cursor is new, and starts at the oldest retained event.
        let dropped = match records.0.feed_range().start() - 1 {
            // The feed was still empty when the cluster was restored.
            before if position == 0 && before == records.0.era().number() => 0,
            before => before.saturating_sub(position),
        };
        let missed = if stored.is_some() { dropped } else { 0 };
        cursor.worker = worker.name().to_owned();
        cursor.sequence = position + dropped;
        cursor.missed += missed;
        if missed > 0 || (stored.is_none() && dropped > 0) {
            cursor.add_gap(records);
        }
        let mut writes = Transaction::default();
        let mut spans = Vec::new();
        for event in records.0.events_after(position).take(BATCH_MAX) {
            spans.extend(tracing.handle(worker, group, records, &event, &mut writes)?);
            cursor.sequence = event.sequence + u64::from(mutant!(CursorSkipsEvent));
            cursor.wall_ms = event.wall_ms;
            if writes.bytes() > limits::TXN_BYTES_MAX / 4 {
                break;
            }
        }
        let is_caught_up = cursor.sequence >= *records.0.feed_range().end();
        writes.may_wait = worker.may_wait() && is_caught_up;
        if writes.is_empty() && missed == 0 && cursor.sequence - committed < RETAINED_EVENTS {
            return Ok(Self { start: position, end: cursor.sequence, missed, writes, spans });
        }
        match &stored {
            Some(stored) => writes.update(stored, &cursor),
            None => writes.create(&cursor),
        };
        writes.headroom.get_or_insert(Headroom::Upkeep);
        Ok(Self { start: position, end: cursor.sequence, missed, writes, spans })
    }
}

/// The state of one kind's timers.
#[derive(Default)]
struct DueTimers {
    /// The records whose jobs may start now.
    admitted: Vec<Arc<Record>>,
    /// True if a record is due, but may not start yet.
    has_left_over: bool,
    /// When the next record becomes due, unless the selection has ended before it.
    next_due_ms: Option<u64>,
}

impl DueTimers {
    /// Selects due records that are not `running`, have not just `failed`, and are not `delayed`.
    fn select(
        records: &Records,
        rules: JobRules,
        clock: &dyn WallClock,
        mut running: BTreeMap<Key, Arc<Record>>,
        failed: &BTreeSet<Key>,
        delayed: &Delayed,
    ) -> Self {
        let now_ms = clock.now_ms();
        let is_settled = clock.is_settled();
        let may_delete = clock.may_delete();

        let mut due = Self::default();
        let mut examined = 0;
        for record in records.timers(rules.kind).filter(|record| !delayed.contains(record)) {
            if record.due_at_ms > now_ms {
                due.next_due_ms = Some(record.due_at_ms);
                break;
            }
            if !is_settled || running.len() == CONCURRENT_JOBS_MAX || examined == EXAMINED_MAX {
                due.has_left_over = true;
                break;
            }
            if running.contains_key(&record.key) {
                continue;
            }

            let is_eligible =
                !failed.contains(&record.key) && (may_delete || !(rules.deletes)(&record));
            examined += usize::from(is_eligible);
            if is_eligible && (rules.admits)(&record, &mut running.values().map(Arc::as_ref)) {
                running.insert(record.key.clone(), record.clone());
                due.admitted.push(record);
            } else {
                due.has_left_over = true;
            }
        }
        due
    }
}

/// Runs a node's workers and jobs.
pub struct Runner {
    context: ServiceContext,
    workers: Vec<Arc<dyn Worker>>,
    jobs: Vec<Arc<dyn AnyJob>>,
    /// The last event that each worker has handled on this node, by group and worker name.
    positions: Mutex<BTreeMap<(u32, &'static str), u64>>,
    /// Why a worker cannot continue, by group and worker name.
    stalls: Mutex<BTreeMap<(u32, &'static str), String>>,
    /// When the earliest timer of each kind is due, by group and kind, as of the last upkeep.
    earliest_timers: Mutex<BTreeMap<(u32, &'static str), u64>>,
}

impl Runner {
    /// Starts the runner. It stops when the node does.
    pub fn start(
        context: &ServiceContext,
        workers: Vec<Arc<dyn Worker>>,
        mut jobs: Vec<Arc<dyn AnyJob>>,
    ) -> Arc<Self> {
        jobs.push(Arc::new(OrphanSweeper(context.clone())));
        let runner = Arc::new(Self {
            context: context.clone(),
            workers,
            jobs,
            positions: Mutex::default(),
            stalls: Mutex::default(),
            earliest_timers: Mutex::default(),
        });
        context.problems.add_source(&runner);
        let running = runner.clone();
        let stop = context.stop.clone();
        let task = async move { stop.run_until_cancelled(running.run()).await };
        context.env.edge.spawn("service runner", task).detach();
        runner
    }

    async fn run(self: Arc<Self>) {
        let mut tasks = BTreeMap::new();
        loop {
            let led: BTreeMap<_, _> =
                self.replicas().filter(|(_, replica)| replica.is_leader()).collect();
            // A task finishes only by panicking, and is then started again.
            tasks.retain(|group, task: &mut LeaderTask| {
                led.contains_key(group) && !task.0.is_finished()
            });
            for (group, replica) in led {
                let start =
                    || self.context.env.edge.spawn("workers", self.clone().lead(group, replica));
                tasks.entry(group).or_insert_with(|| LeaderTask(start()));
            }
            self.context.env.timer_clock.wait_for_poll(UPKEEP_INTERVAL).await;
        }
    }

    fn replicas(&self) -> impl Iterator<Item = (u32, Arc<dyn RecordReplica>)> + '_ {
        let store = &self.context.store;
        store.groups().into_iter().filter_map(|group| Some((group, store.replica(group)?)))
    }

    async fn lead(self: Arc<Self>, group: u32, replica: Arc<dyn RecordReplica>) {
        let idle = IdleLoops::new(&replica.records(), self.jobs.iter().map(|job| job.rules().kind));
        let retention =
            Enforcer { context: &self.context, group, replica: &*replica, jobs: &self.jobs };
        let mut loops: Vec<BoxFuture<'_, ()>> = vec![
            Box::pin(self.run_maintenance(group, &*replica)),
            Box::pin(retention.run()),
            Box::pin(former_periods::convert_all(&self.context, group, &*replica)),
            Box::pin(idle.watch(&*replica, &*self.context.env.clock)),
        ];
        for worker in &self.workers {
            loops.push(Box::pin(self.run_worker(group, &*replica, worker, &idle)));
        }
        for job in &self.jobs {
            loops.push(Box::pin(self.run_jobs(group, &*replica, job, &idle)));
        }
        join_all(loops).await;
    }

    async fn run_worker(
        &self,
        group: u32,
        replica: &dyn RecordReplica,
        worker: &Arc<dyn Worker>,
        idle: &IdleLoops,
    ) {
        let mut position = 0;
        let mut is_caught_up = false;
        loop {
            let has_new_events = position < *replica.records().feed_range().end();
            if std::mem::take(&mut is_caught_up) && has_new_events {
                let started = Instant::now();
                while let Some(left) = worker.gathering_time().checked_sub(started.elapsed())
                    && !left.is_zero()
                {
                    sleep(left.min(POLL_INTERVAL)).await;
                }
            }
            let records = replica.records();
            let feed_end = *records.feed_range().end();
            let handling = self.handle_batch(group, records, replica.causes(), worker, position);
            let handled = Scope::background(worker.name()).run(handling).await;
            match &handled {
                Err(refused) if refused.retry_after_ms == 0 => {
                    let reason = refused.message.clone();
                    self.stalls.lock().insert((group, worker.name()), reason)
                }
                _ => self.stalls.lock().remove(&(group, worker.name())),
            };
            match handled {
                Ok(handled) => {
                    let has_advanced = position < handled;
                    position = handled;
                    self.positions.lock().insert((group, worker.name()), position);
                    match (handled < feed_end, has_advanced) {
                        (true, true) => sleep(Duration::from_millis(1)).await,
                        (true, false) => sleep(POLL_INTERVAL).await,
                        (false, _) => {
                            is_caught_up = true;
                            let pause = if worker.may_wait() { POLL_INTERVAL } else { PAUSE_MIN };
                            let earliest = Instant::now() + pause;
                            idle.wait_for_event(position).await;
                            pause_until(earliest).await;
                        }
                    }
                }
                Err(refused) => {
                    self.context.store.failures.note_in(worker.name(), "handle events", &refused);
                    sleep(RetryPolicy::RUNNER.delay(1)).await;
                }
            }
        }
    }

    /// Handles the next events after `position` or the stored cursor, whichever is later, and returns
    /// the new position.
    async fn handle_batch(
        &self,
        group: u32,
        records: Records,
        causes: Arc<Causes>,
        worker: &Arc<dyn Worker>,
        position: u64,
    ) -> Result<u64, Refusal> {
        let store = &self.context.store;
        let handler = worker.clone();
        let tracing = EventTracing { tracer: self.context.env.tracer.clone(), causes };
        let plan =
            move |records: &Snapshot| Batch::plan(group, records, &*handler, position, &tracing);

        // A batch that has gathered is rarely short enough for this thread.
        let batch = if worker.may_wait() {
            store.read(records, plan).await
        } else {
            self.context.look_up(records, plan).await
        };
        let Batch { start, end, missed, writes, spans } = batch?;
        if !writes.is_empty() && store.commit(group, writes).await?.is_none() {
            return Ok(start);
        }
        drop(spans);
        if missed > 0 {
            tracing::error!(
                group,
                worker = worker.name(),
                missed,
                "the event feed overflowed, and a worker missed events"
            );
        }
        Ok(end)
    }

    async fn run_jobs(
        &self,
        group: u32,
        replica: &dyn RecordReplica,
        job: &Arc<dyn AnyJob>,
        idle: &IdleLoops,
    ) {
        let rules = job.rules();
        // Only a restore creates the pause, so it cannot begin later.
        while rules.is_outbound && self.context.store.is_outbound_paused() {
            sleep(UPKEEP_INTERVAL).await;
        }
        let causes = replica.causes();
        let mut firing = FuturesUnordered::new();
        let mut running = BTreeMap::<Key, Arc<Record>>::new();
        // The records that have failed wait until every other due record has had its turn.
        let mut failed = BTreeSet::<Key>::new();
        let mut backoffs = Backoffs::default();
        let mut changes = idle.subscribe(rules.kind);
        loop {
            changes.mark_unchanged();
            let started = Instant::now();
            let delayed = backoffs.delayed();
            let mut select_at = delayed.until;
            let selecting = self.due_timers(replica.records(), rules, &running, &failed, delayed);
            let Ok(due) = selecting.await else {
                sleep(RetryPolicy::RUNNER.delay(1)).await;
                continue;
            };
            let pause = (started.elapsed() * PAUSE_FACTOR).clamp(PAUSE_MIN, POLL_INTERVAL);
            let earliest = Instant::now() + pause;

            for record in due.admitted {
                running.insert(record.key.clone(), record.clone());
                let cause = causes.fire(&record);
                let span = Span::job(&self.context.env.tracer, cause, "timer", rules.kind);
                firing.push(fire(&self.context, group, &**job, record, span));
            }

            if let Some(due_ms) = due.next_due_ms {
                idle.set_alarm(rules.kind, due_ms);
            }
            if running.len() < CONCURRENT_JOBS_MAX && !failed.is_empty() {
                failed.clear();
                select_at = Some(earliest);
            } else if due.has_left_over {
                // Nothing announces that the date is no longer in doubt.
                select_at = Some(Instant::now() + POLL_INTERVAL);
            }

            // A job that ends frees its slot at once, so a slow one delays no other.
            while select_at.is_none_or(|at| Instant::now() < at) {
                let pausing = sleep_until(select_at.unwrap_or(earliest));
                tokio::select! {
                    biased;
                    Some((record, attempt)) = firing.next() => {
                        running.remove(&record.key);
                        if attempt != Attempt::Advanced {
                            failed.insert(record.key.clone());
                        }
                        if attempt == Attempt::Blocked {
                            backoffs.note_failure(&record);
                        } else {
                            backoffs.forget(&record);
                        }
                    }
                    () = platform::changed(&mut changes) => {}
                    () = pausing, if select_at.is_some() => break,
                }
                select_at = Some(earliest);
            }
        }
    }

    async fn due_timers(
        &self,
        records: Records,
        rules: JobRules,
        running: &BTreeMap<Key, Arc<Record>>,
        failed: &BTreeSet<Key>,
        delayed: Delayed,
    ) -> Result<DueTimers, Refusal> {
        if records.usage_of(rules.kind).records == 0 {
            return Ok(DueTimers::default());
        }
        let clock = self.context.env.clock.clone();
        let running = running.clone();
        let failed = failed.clone();
        let select = move |records: &Snapshot| {
            Ok(DueTimers::select(&records.0, rules, &*clock, running.clone(), &failed, &delayed))
        };
        self.context.look_up(records, select).await
    }

    /// Deletes expired records and consumed events, and maintains the subscription to message events.
    async fn run_maintenance(self: &Arc<Self>, group: u32, replica: &dyn RecordReplica) {
        let store = &self.context.store;
        let mut deleted = DeletionLog::new(group);
        loop {
            let runner = self.clone();
            let plan = move |records: &Snapshot| {
                runner.observe(group, records);
                Ok((runner.misdated_timers(&records.0), runner.maintenance(group, records)))
            };
            let (misdated, maintenance) =
                store.read(replica.records(), plan).await.unwrap_or_default();
            let timers = misdated.txn.puts.len();
            if timers > 0 {
                match store.commit(group, misdated).await {
                    Ok(Some(_)) => {
                        tracing::info!(group, timers, "reset timers that a wrong clock had set")
                    }
                    Ok(None) => {}
                    Err(refused) => store.failures.note_in("timers", "reset timers", &refused),
                }
            }
            let expired = maintenance.txn.deletes.clone();
            let feed_start = *replica.records().feed_range().start();
            let has_backlog = maintenance.txn.deletes.len() > BATCH_MAX / 4
                || maintenance.txn.trim_feed_through >= feed_start + TRIMMED_EVENTS_MAX / 2;
            let result = if maintenance.is_empty() {
                Ok(None)
            } else {
                store.commit(group, maintenance).await
            };
            match &result {
                Ok(Some(_)) => deleted.add(&expired),
                Ok(None) => {}
                Err(refused) => store.failures.note_in("retention", "delete old data", refused),
            }
            deleted.log_if_due();
            sleep(if has_backlog && result.is_ok() { POLL_INTERVAL } else { UPKEEP_INTERVAL })
                .await;
        }
    }

    fn observe(&self, group: u32, records: &Snapshot) {
        self.workers.iter().for_each(|worker| worker.observe(group, records));
        for kind in self.jobs.iter().map(|job| job.rules().kind) {
            // A timer that is due at once has no time to measure from.
            let earliest = records.0.timers_from(kind, 2).next();
            let due_at_ms = earliest.map_or(u64::MAX, |record| record.due_at_ms);
            self.earliest_timers.lock().insert((group, kind), due_at_ms);
        }
    }

    /// Makes the timers due that are beyond their kind's [horizon](crate::Job::HORIZON_MS).
    fn misdated_timers(&self, records: &Records) -> Transaction {
        let clock = &self.context.env.clock;
        if !clock.is_settled() {
            return Transaction::default();
        }
        let now_ms = clock.now_ms();
        let misdated = self.jobs.iter().filter_map(|job| {
            let rules = job.rules();
            let latest_ms = now_ms + rules.horizon_ms? + HORIZON_MARGIN_MS;
            Some(records.timers_from(rules.kind, latest_ms))
        });
        let mut writes = Transaction::default();
        for record in misdated.flatten().take(BATCH_MAX / 2) {
            let unchanged = Precondition::Revision(record.key.clone(), record.revision);
            writes.txn.preconditions.push(unchanged);
            writes.txn.puts.push(Record { due_at_ms: now_ms.max(1), ..Record::clone(&record) });
            if writes.bytes() > limits::TXN_BYTES_MAX / 4 {
                break;
            }
        }
        writes
    }

    /// Returns the size of a group's feed beyond which unhandled events are dropped.
    fn feed_bytes_max(&self, group: u32) -> u64 {
        match group {
            CONTROL_GROUP => FEED_BYTES_MIN,
            cell => FEED_BYTES_MIN.max(self.context.store.quota_bytes(cell) / 4),
        }
    }

    fn maintenance(&self, group: u32, records: &Snapshot) -> Transaction {
        let mut maintenance = Transaction::default();
        let clock = &self.context.env.clock;
        let expired = records.0.kinds().flat_map(|kind| records.0.expired(kind, clock.now_ms()));
        let count = if clock.may_delete() { BATCH_MAX / 2 } else { 0 };
        for record in expired.take(count) {
            if let Some(conversion) = self.context.conversion(&record) {
                // It can add a few bytes, and must not stop the deletions in a full store.
                maintenance.use_reserve().append(conversion);
                if maintenance.bytes() > former_periods::BATCH_BYTES {
                    break;
                }
                continue;
            }
            let unchanged = Precondition::Revision(record.key.clone(), record.revision);
            maintenance.txn.preconditions.push(unchanged);
            maintenance.txn.deletes.push(record.key.clone());
        }

        let txn = &mut maintenance.txn;
        let feed = records.0.feed_range();
        let cursor = |worker: &Arc<dyn Worker>| records.get::<Cursor>(worker.name()).ok().flatten();
        let cursors = self
            .workers
            .iter()
            .map(|worker| cursor(worker).map_or(0, |cursor| cursor.value.sequence));
        let consumed =
            cursors.min().unwrap_or(*feed.end()).min(feed.end().saturating_sub(RETAINED_EVENTS));
        // The sequence numbers jump after a restore, so they alone do not tell the feed's length.
        let is_long = records.0.feed_len() >= RETAINED_EVENTS * 3 / 2;
        if is_long && consumed >= feed.start() + RETAINED_EVENTS / 2 {
            txn.trim_feed_through = consumed.min(feed.start() + TRIMMED_EVENTS_MAX);
        } else if records.0.feed_bytes() > self.feed_bytes_max(group) {
            txn.trim_feed_through = feed.start() + TRIMMED_EVENTS_MAX / 2;
        }
        let subscription = Key::new(MESSAGE_EVENTS_KIND, "workers");
        let wanted = group != CONTROL_GROUP
            && self.workers.iter().any(|worker| worker.wants_message_events());
        match (wanted, records.0.wants_message_events()) {
            (true, false) => txn.puts.push(Record::new(subscription, Vec::new())),
            (false, true) => txn.deletes.push(subscription),
            _ => {}
        }
        maintenance
    }

    /// Adds the [`METRICS`] of the local replicas to a page.
    pub fn write_metrics(&self, page: &mut MetricsPage) {
        let now_ms = self.context.now_ms();
        let mut samples: Vec<(MetricDesc, Vec<String>, f64)> = Vec::new();
        for (group, replica) in self.replicas() {
            let records = Snapshot(replica.records());
            let name = crate::group_name(group);
            let mut sample = |desc, label: Option<&str>, value: f64| {
                samples.push((
                    desc,
                    [&*name].into_iter().chain(label).map(str::to_owned).collect(),
                    value,
                ));
            };
            let usage = records.0.usage();
            sample(RECORDS, None, usage.records as f64);
            sample(RECORD_BYTES, None, usage.bytes as f64);
            sample(QUOTA_BYTES, None, self.context.store.quota_bytes(group) as f64);
            for worker in &self.workers {
                let cursor = records.get::<Cursor>(worker.name()).ok().flatten();
                let cursor = cursor.map(|cursor| cursor.value).unwrap_or_default();
                sample(WORKER_MISSED, Some(worker.name()), cursor.missed as f64);
                if replica.is_leader() {
                    let position = self.positions.lock().get(&(group, worker.name())).copied();
                    let position = position.unwrap_or_default().max(cursor.sequence);
                    sample(
                        WORKER_LAG,
                        Some(worker.name()),
                        records.0.feed_range().end().saturating_sub(position) as f64,
                    );
                }
            }
            let kinds: BTreeSet<_> = self.jobs.iter().map(|job| job.rules().kind).collect();
            for kind in kinds.into_iter().filter(|_| replica.is_leader()) {
                let oldest = self.earliest_timers.lock().get(&(group, kind)).copied();
                let oldest = oldest.unwrap_or(now_ms);
                sample(TIMER_DELAY, Some(kind), now_ms.saturating_sub(oldest) as f64 / 1_000.0);
            }
        }
        for desc in METRICS {
            let mut metric = page.metric(desc);
            for (_, labels, value) in samples.iter().filter(|(sampled, ..)| sampled == desc) {
                metric.sample(&labels.iter().map(String::as_str).collect::<Vec<_>>(), *value);
            }
        }
    }
}

impl ProblemSource for Runner {
    fn problems(&self) -> Vec<String> {
        let stalls = self.stalls.lock().clone();
        let mut problems = Vec::new();
        for (group, _) in self.context.store.led_groups() {
            let mut workers_by_reason = BTreeMap::<&str, Vec<&str>>::new();
            for ((_, worker), reason) in stalls.iter().filter(|(key, _)| key.0 == group) {
                workers_by_reason.entry(reason).or_default().push(worker);
            }
            problems.extend(workers_by_reason.iter().map(|(reason, workers)| {
                let name = crate::group_name(group);
                let workers = workers.join(", ");
                format!("the events of {name} are waiting to be handled ({workers}): {reason}")
            }));
        }
        problems
    }

    fn quotas(&self) -> Vec<Quota> {
        let store = &self.context.store;
        let quotas = |(group, records): (u32, Snapshot)| {
            let stored = Quota {
                name: "records",
                scope: crate::group_name(group),
                used: records.0.usage().bytes,
                limit: store.quota_bytes(group),
                advice: store.quota_advice(group),
            };
            let feed = Quota {
                name: "event_feed",
                scope: crate::group_name(group),
                used: records.0.feed_bytes(),
                limit: self.feed_bytes_max(group),
                advice: "at 100%, reports and webhooks lose events; find out why a worker is behind",
            };
            [stored, feed]
        };
        store.led_groups().into_iter().flat_map(quotas).collect()
    }
}

/// How one run of a job has left its record.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Attempt {
    /// The record has changed or is gone.
    Advanced,
    /// The job waits, or has failed for a reason that passes by itself. It is not delayed further,
    /// because customers wait for many jobs when an outage ends.
    Interrupted,
    /// The job has failed for a reason that may last for days.
    Blocked,
}

/// Runs a job once. If the record is unchanged, the job keeps its slot for the retry delay, which
/// bounds the attempts per second however many records fail.
async fn fire(
    context: &ServiceContext,
    group: u32,
    job: &dyn AnyJob,
    record: Arc<Record>,
    span: Span,
) -> (Arc<Record>, Attempt) {
    let store = &context.store;
    let JobRules { kind, reads_as_leader, .. } = job.rules();
    let firing = async {
        if reads_as_leader {
            store.as_leader(kind, group, job.fire(store, group, &record)).await
        } else {
            job.fire(store, group, &record).await
        }
    };
    let result = span.run(Scope::background(kind).run(firing)).await;
    span.end(&result);
    if let Err(refused) = &result {
        store.failures.note_in(kind, "run a timer", refused);
    }

    let key = record.key.clone();
    let records = store.replica(group).map(|replica| replica.records()).unwrap_or_default();
    let latest = context.look_up(records, move |records| Ok(records.0.get(&key))).await;
    let has_advanced =
        latest.is_ok_and(|latest| latest.is_none_or(|latest| latest.revision != record.revision));
    if has_advanced {
        return (record, Attempt::Advanced);
    }

    sleep(RetryPolicy::RUNNER.delay(1)).await;
    match result {
        Err(refused) if !is_transient(&refused) => (record, Attempt::Blocked),
        _ => (record, Attempt::Interrupted),
    }
}

/// Waits until `end`. A timer would delay the caller even if that has passed.
async fn pause_until(end: Instant) {
    if Instant::now() < end {
        sleep_until(end).await;
    }
}

/// The task that runs one group's workers and jobs. Dropping it stops them.
struct LeaderTask(platform::Task<()>);

impl Drop for LeaderTask {
    fn drop(&mut self) {
        self.0.abort();
    }
}
