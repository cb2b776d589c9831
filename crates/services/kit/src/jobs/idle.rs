//! Lets the workers and timers of a group that have nothing to do share one wait.

use std::time::Duration;

use parking_lot::Mutex;
use platform::WallClock;
use ports::RecordReplica;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

/// How often the clock is read while nothing is due sooner. It can step forward.
const CLOCK_CHECK_MS: u64 = 1_000;

/// The loops of one group that wait for a change to its records, or for a timer to become due.
#[derive(Default)]
pub(crate) struct IdleLoops {
    /// The earliest condition that any loop waits for, or `None` if none waits.
    awaited: Mutex<Option<Awaited>>,
    /// Signals a change of `awaited`.
    joined: Notify,
    wake: Notify,
}

#[derive(Clone, Copy)]
struct Awaited {
    revision: u64,
    due_at_ms: u64,
}

impl IdleLoops {
    /// Waits until the records are newer than `revision`, or the clock has reached `due_at_ms`. May
    /// return earlier.
    pub(crate) async fn wait(&self, revision: u64, due_at_ms: Option<u64>) {
        let woken = self.wake.notified();
        {
            let own = Awaited { revision, due_at_ms: due_at_ms.unwrap_or(u64::MAX) };
            let mut awaited = self.awaited.lock();
            let earliest = awaited.get_or_insert(own);
            earliest.revision = earliest.revision.min(own.revision);
            earliest.due_at_ms = earliest.due_at_ms.min(own.due_at_ms);
        }
        self.joined.notify_one();
        woken.await;
    }

    /// Watches the replica and the clock forever. Wakes all loops when one of them can continue, but
    /// at most once in `interval`.
    pub(crate) async fn watch(
        &self,
        replica: &dyn RecordReplica,
        clock: &dyn WallClock,
        interval: Duration,
    ) {
        let mut revisions = replica.revisions();
        loop {
            let revision = *revisions.borrow_and_update();
            let now_ms = clock.now_ms();
            let is_met =
                |awaited: &mut Awaited| revision > awaited.revision || now_ms >= awaited.due_at_ms;
            if self.awaited.lock().take_if(is_met).is_some() {
                self.wake.notify_waiters();
                sleep(interval).await;
                continue;
            }
            let due_at_ms = self.awaited.lock().map_or(u64::MAX, |awaited| awaited.due_at_ms);
            let wait_ms = due_at_ms.saturating_sub(now_ms).min(CLOCK_CHECK_MS);
            let changed = async {
                tokio::select! {
                    biased;
                    () = platform::changed(&mut revisions) => {}
                    () = self.joined.notified() => {}
                }
            };
            timeout(Duration::from_millis(wait_ms).max(interval), changed).await.ok();
        }
    }
}
