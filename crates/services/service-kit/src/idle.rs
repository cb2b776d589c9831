//! Lets the workers and timers of a group that have nothing to do share one poll.

use std::time::Duration;

use parking_lot::Mutex;
use platform::WallClock;
use ports::RecordReplica;
use tokio::sync::Notify;
use tokio::time::sleep;

/// The loops of one group that wait for a change to its records, or for a timer to become due.
#[derive(Default)]
pub(crate) struct IdleLoops {
    /// The earliest condition that any loop waits for, or `None` if none waits.
    awaited: Mutex<Option<Awaited>>,
    wake: Notify,
}

#[derive(Clone, Copy)]
struct Awaited {
    revision: u64,
    due_at_ms: u64,
}

impl IdleLoops {
    /// Waits for the first poll at which the records are newer than `revision`, or the clock has
    /// reached `due_at_ms`. May return at an earlier poll.
    pub(crate) async fn wait(&self, revision: u64, due_at_ms: Option<u64>) {
        let woken = self.wake.notified();
        {
            let own = Awaited { revision, due_at_ms: due_at_ms.unwrap_or(u64::MAX) };
            let mut awaited = self.awaited.lock();
            let earliest = awaited.get_or_insert(own);
            earliest.revision = earliest.revision.min(own.revision);
            earliest.due_at_ms = earliest.due_at_ms.min(own.due_at_ms);
        }
        woken.await;
    }

    /// Polls the replica and the clock forever, and wakes all loops when one of them can continue.
    pub(crate) async fn watch(
        &self,
        replica: &dyn RecordReplica,
        clock: &dyn WallClock,
        interval: Duration,
    ) {
        loop {
            sleep(interval).await;
            let revision = replica.records().revision();
            let now_ms = clock.now_ms();
            let is_met =
                |awaited: &mut Awaited| revision != awaited.revision || now_ms >= awaited.due_at_ms;
            if self.awaited.lock().take_if(is_met).is_some() {
                self.wake.notify_waiters();
            }
        }
    }
}
