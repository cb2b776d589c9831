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
use storage::WalError;
use tokio::time::Instant;

use crate::replica::{RaftMetricsReceiver, ReplicaShared};

/// The delay before retrying a failed read.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// A read that failed within this time counts as still failing. Retries are one delay plus one
/// round trip apart.
const FAILURE_WINDOW: Duration = Duration::from_secs(3);
/// The value that is reported as bytes logged since the last snapshot in order to force a new
/// snapshot. It is larger than any log, yet far enough below `u64::MAX` that adding to it cannot
/// overflow.
const FORCE_SNAPSHOT_BYTES: u64 = u64::MAX / 2;

/// The consumer that a disk read is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ReadConsumer {
    /// The local state machine, which cannot apply entries until the read succeeds.
    StateMachine,
    /// A follower that needs the data to catch up.
    Follower,
}

/// The most recent failed read.
pub(crate) struct ReadFailure {
    at: Instant,
    reason: Arc<str>,
}

impl ReadFailure {
    fn is_recent(&self) -> bool {
        self.at.elapsed() <= FAILURE_WINDOW
    }
}

impl ReplicaShared {
    /// Records a failed read and waits until it can be retried.
    ///
    /// # Errors
    /// Returns `error` if the replica is starting or has stopped, because reads are not retried
    /// then.
    pub(crate) async fn wait_for_disk(
        &self,
        consumer: ReadConsumer,
        error: io::Error,
    ) -> io::Result<()> {
        if !self.is_running() {
            return Err(error);
        }
        let failed = ReadFailure { at: Instant::now(), reason: error.to_string().into() };
        let before = self.read_failures.lock().insert(consumer, failed);
        if before.is_none_or(|before| !before.is_recent()) {
            tracing::error!(%error, "a replica's disk read failed; retrying");
        }
        tokio::time::sleep(RETRY_DELAY).await;
        Ok(())
    }

    /// Records that the state machine's read has succeeded.
    pub(crate) fn clear_apply_read_failure(&self) {
        self.read_failures.lock().remove(&ReadConsumer::StateMachine);
    }

    /// Returns the error message of a disk read that is still failing, if any.
    pub(crate) fn disk_read_error(&self) -> Option<Arc<str>> {
        let unread = self.read_failures.lock();
        let mut recent = unread.values().filter(|unread| unread.is_recent());
        recent.next().map(|unread| Arc::clone(&unread.reason))
    }

    /// Returns true if the state machine is blocked on a failing disk read.
    pub(crate) fn is_blocked_on_disk(&self) -> bool {
        self.read_failures.lock().contains_key(&ReadConsumer::StateMachine)
    }

    /// Awaits a state machine operation, unless the state machine is blocked on its disk.
    ///
    /// A snapshot holds the snapshot permit that all groups on the node share, so it must not wait
    /// for a blocked state machine.
    ///
    /// # Errors
    /// Fails if the state machine is or becomes blocked on a disk read.
    pub(crate) async fn unless_blocked_on_disk<T>(
        &self,
        operation: impl Future<Output = T>,
    ) -> io::Result<T> {
        let waiting = async {
            while !self.is_blocked_on_disk() {
                tokio::time::sleep(RETRY_DELAY).await;
            }
        };
        tokio::select! {
            biased;
            () = waiting => Err(io::Error::other("the state machine is blocked on a failing disk read")),
            answer = operation => Ok(answer),
        }
    }

    /// Returns true if the replica cannot apply entries, because its state machine has panicked or
    /// is blocked on a failing disk read.
    pub(crate) fn is_apply_blocked(&self) -> bool {
        self.halted().is_some() || self.is_blocked_on_disk()
    }

    /// Marks the replica as shutting down, which stops read retries. openraft's core task may
    /// itself be waiting for the state machine.
    pub(crate) fn begin_shutdown(&self) {
        self.is_shutting_down.store(true, Ordering::Relaxed);
    }

    /// Requests a new snapshot of the in-memory state, because the one on disk is unreadable.
    pub(crate) fn request_snapshot(&self) {
        self.bytes_since_snapshot.fetch_max(FORCE_SNAPSHOT_BYTES, Ordering::Relaxed);
    }

    fn is_running(&self) -> bool {
        let runs = |raft: &RaftMetricsReceiver| raft.borrow_watched().running_state.is_ok();
        !self.is_shutting_down.load(Ordering::Relaxed) && self.raft_metrics.get().is_some_and(runs)
    }
}

/// Returns true if a log read failed because of the disk: an I/O error or corrupt data.
pub(crate) fn is_disk_error(error: &io::Error) -> bool {
    let cause = error.get_ref();
    let cause = cause.and_then(|cause| cause.downcast_ref::<WalError>());
    matches!(cause, Some(WalError::Read { .. } | WalError::Damaged { .. }))
}
