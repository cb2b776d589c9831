//! Wakes those workers and jobs of a group that have something to do.
//!
//! A worker wakes for a new event. A job wakes when a record of its kind changes or becomes due. One
//! loop watches the replica and the clock for all of them, so a change costs the others nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use platform::WallClock;
use ports::RecordReplica;
use records::Records;
use tokio::sync::{Notify, watch};
use tokio::time::sleep;

/// The shortest time between two looks at the clock alone. Timers that are this close fire together.
const CLOCK_CHECK_MS_MIN: u64 = 10;
/// How often the clock is read while nothing is due sooner. It can step forward.
const CLOCK_CHECK_MS_MAX: u64 = 1_000;

/// The loops of one group that wait for a change to its records, or for a timer to become due.
pub(crate) struct IdleLoops {
    /// The revision at which the loops were started.
    first_revision: u64,
    feed_end: watch::Sender<u64>,
    /// The signal for the jobs of each kind.
    kinds: BTreeMap<&'static str, watch::Sender<()>>,
    /// When the jobs of a kind want to be woken, in Unix milliseconds.
    alarms: Mutex<BTreeMap<&'static str, u64>>,
    /// Signals an alarm that is earlier than all others.
    rescheduled: Notify,
}

impl IdleLoops {
    /// Prepares for the changes that follow `records`, and for jobs of these kinds.
    pub(crate) fn new(records: &Records, kinds: impl Iterator<Item = &'static str>) -> Self {
        Self {
            first_revision: records.revision(),
            feed_end: watch::Sender::new(*records.feed_range().end()),
            kinds: kinds.map(|kind| (kind, watch::Sender::new(()))).collect(),
            alarms: Mutex::default(),
            rescheduled: Notify::new(),
        }
    }

    /// Waits until the feed has an event after the sequence number `position`.
    pub(crate) async fn wait_for_event(&self, position: u64) {
        let mut feed_end = self.feed_end.subscribe();
        while *feed_end.borrow_and_update() <= position {
            platform::changed(&mut feed_end).await;
        }
    }

    /// Returns a signal that changes with the records of a job's kind, and at its alarm.
    pub(crate) fn subscribe(&self, kind: &str) -> watch::Receiver<()> {
        self.kinds[kind].subscribe()
    }

    /// Wakes the jobs of a kind at `wall_ms`, unless they already have an earlier alarm.
    pub(crate) fn set_alarm(&self, kind: &'static str, wall_ms: u64) {
        let mut alarms = self.alarms.lock();
        if alarms.values().all(|other| wall_ms < *other) {
            self.rescheduled.notify_one();
        }

        let alarm = alarms.entry(kind).or_insert(wall_ms);
        *alarm = wall_ms.min(*alarm);
    }

    /// Watches the replica and the clock forever.
    pub(crate) async fn watch(&self, replica: &dyn RecordReplica, clock: &dyn WallClock) {
        let mut revisions = replica.revisions();
        let mut revision = self.first_revision;
        loop {
            revisions.mark_unchanged();
            revision = self.announce_changes(&replica.records(), revision);

            let now_ms = clock.now_ms();
            let wait_ms = self.ring_alarms(now_ms) - now_ms;
            let wait_ms = wait_ms.clamp(CLOCK_CHECK_MS_MIN, CLOCK_CHECK_MS_MAX);
            tokio::select! {
                biased;
                () = platform::changed(&mut revisions) => {}
                () = self.rescheduled.notified() => {}
                () = sleep(Duration::from_millis(wait_ms)) => {}
            }
        }
    }

    /// Wakes the loops that the changes after a revision concern, and returns the new revision.
    fn announce_changes(&self, records: &Records, after: u64) -> u64 {
        let feed_end = *records.feed_range().end();
        self.feed_end.send_if_modified(|known| std::mem::replace(known, feed_end) != feed_end);

        match records.changed_after(after) {
            Some(keys) => keys.for_each(|key| self.wake(key.kind())),
            None => self.kinds.keys().for_each(|kind| self.wake(kind)),
        }
        records.revision()
    }

    /// Wakes the jobs whose alarms are due, and returns the time of the next alarm.
    fn ring_alarms(&self, now_ms: u64) -> u64 {
        let mut alarms = self.alarms.lock();
        alarms.retain(|kind, wall_ms| {
            let is_due = *wall_ms <= now_ms;
            if is_due {
                self.wake(kind);
            }
            !is_due
        });
        alarms.values().copied().min().unwrap_or(u64::MAX)
    }

    fn wake(&self, kind: &str) {
        if let Some(jobs) = self.kinds.get(kind) {
            jobs.send_replace(());
        }
    }
}
