//! Retries failed disk reads for a running replica.
//!
//! openraft permanently stops a replica, including its voting, when a read returns an error. This
//! module retries instead, so a failing disk only causes a delay. The failure is reported to the
//! operator, and a leader that is blocked by it transfers leadership.
//!
//! Reads are not retried during startup. A node that cannot read its disk then fails to start and
//! reports why.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use store::WalError;
use tokio::time::Instant;

use crate::replica::{MetricsOf, Shared};

/// The delay before retrying a failed read.
const PAUSE: Duration = Duration::from_millis(100);
/// A read that failed within this time counts as still failing. Retries are one delay plus one
/// round trip apart.
const LASTS: Duration = Duration::from_secs(3);
/// A byte count larger than any log, yet far enough below `u64::MAX` that adding to it cannot
/// overflow.
const ANY_LOG_BYTES: u64 = u64::MAX / 2;

/// The consumer that a disk read is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum For {
    /// The local state machine, which cannot apply entries until the read succeeds.
    Machine,
    /// A follower that needs the data to catch up.
    Follower,
}

/// The most recent failed read.
pub(crate) struct Unread {
    at: Instant,
    reason: Arc<str>,
}

impl Unread {
    fn lasts(&self) -> bool {
        self.at.elapsed() <= LASTS
    }
}

impl Shared {
    /// Records a failed read and waits until it can be retried.
    ///
    /// # Errors
    /// Returns `error` if the replica is starting or has stopped, because reads are not retried
    /// then.
    pub(crate) async fn wait_for_disk(&self, whom: For, error: io::Error) -> io::Result<()> {
        if !self.is_running() {
            return Err(error);
        }
        let failed = Unread {
            at: Instant::now(),
            reason: error.to_string().into(),
        };
        let before = self.unread.lock().insert(whom, failed);
        if before.is_none_or(|before| !before.lasts()) {
            tracing::error!(%error, "a replica's disk read failed; retrying");
        }
        tokio::time::sleep(PAUSE).await;
        Ok(())
    }

    /// Records that the state machine's read has succeeded.
    pub(crate) fn goes_on(&self) {
        self.unread.lock().remove(&For::Machine);
    }

    /// Returns the error message of a disk read that is still failing, if any.
    pub(crate) fn unread(&self) -> Option<Arc<str>> {
        let unread = self.unread.lock();
        let mut lasting = unread.values().filter(|unread| unread.lasts());
        lasting.next().map(|unread| Arc::clone(&unread.reason))
    }

    /// Returns true if the state machine is blocked on a failing disk read.
    pub(crate) fn machine_waits(&self) -> bool {
        self.unread.lock().contains_key(&For::Machine)
    }

    /// Awaits a state machine operation, unless the state machine is blocked on its disk.
    ///
    /// A snapshot holds the snapshot permit that all groups on the node share, so it must not wait
    /// for a blocked state machine.
    ///
    /// # Errors
    /// Fails if the state machine is or becomes blocked on a disk read.
    pub(crate) async fn unless_machine_waits<T>(
        &self,
        answering: impl Future<Output = T>,
    ) -> io::Result<T> {
        let waiting = async {
            while !self.machine_waits() {
                tokio::time::sleep(PAUSE).await;
            }
        };
        tokio::select! {
            biased;
            () = waiting => Err(io::Error::other("the state machine is blocked on a failing disk read")),
            answer = answering => Ok(answer),
        }
    }

    /// Returns true if the replica cannot apply entries, because it is halted or blocked on its
    /// disk.
    pub(crate) fn stands_still(&self) -> bool {
        self.halted().is_some() || self.machine_waits()
    }

    /// Marks the replica as shutting down, which stops read retries. openraft's core task may
    /// itself be waiting for the state machine.
    pub(crate) fn end(&self) {
        self.is_over.store(true, Ordering::Relaxed);
    }

    /// Requests a new snapshot of the in-memory state, because the one on disk is unreadable.
    pub(crate) fn want_snapshot(&self) {
        self.unsnapped_bytes
            .fetch_max(ANY_LOG_BYTES, Ordering::Relaxed);
    }

    fn is_running(&self) -> bool {
        let runs = |raft: &MetricsOf| raft.borrow_watched().running_state.is_ok();
        !self.is_over.load(Ordering::Relaxed) && self.raft.get().is_some_and(runs)
    }
}

/// Returns true if a log read failed because of the disk: an I/O error or corrupt data.
pub(crate) fn is_of_disk(error: &io::Error) -> bool {
    let cause = error.get_ref();
    let cause = cause.and_then(|cause| cause.downcast_ref::<WalError>());
    matches!(
        cause,
        Some(WalError::Read { .. } | WalError::Damaged { .. })
    )
}
