//! Detects a disk that has stopped answering.
//!
//! A disk notes each operation for as long as the system runs it, so a stall stays known after its
//! caller has given up. The operation itself is never failed: it may still complete, and a log that
//! saw a failed sync would stop for good.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::Disk;

/// How long one operation runs before its disk counts as stalled.
pub const DISK_STALL_AFTER: Duration = Duration::from_secs(20);
/// How often [`unless_stalled`] asks the disk.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// An operation that has run for [`DISK_STALL_AFTER`] or longer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskStall {
    operation: &'static str,
    path: Arc<Path>,
}

impl fmt::Display for DiskStall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (operation, path) = (self.operation, self.path.display());
        let seconds = DISK_STALL_AFTER.as_secs();
        write!(f, "the disk hangs: it has taken more than {seconds} s to {operation} {path}")
    }
}

/// Awaits `work`, which must be safe to cancel, unless it is waiting while `disk` is stalled. Use it
/// for work that another node can do instead.
///
/// # Errors
/// Fails with `TimedOut`, and the stall as the message.
pub async fn unless_stalled<T>(disk: &dyn Disk, work: impl Future<Output = T>) -> io::Result<T> {
    let stalled = async {
        loop {
            sleep(POLL_INTERVAL).await;
            if let Some(stall) = disk.stall() {
                return stall;
            }
        }
    };

    tokio::select! {
        biased;
        output = work => Ok(output),
        stall = stalled => Err(io::Error::new(io::ErrorKind::TimedOut, stall.to_string())),
    }
}

/// The operations that one disk is running. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct RunningOperations(Arc<Mutex<Running>>);

#[derive(Default)]
struct Running {
    started_count: u64,
    /// Each operation's start, and what to report if it stalls. The oldest comes first.
    by_number: BTreeMap<u64, (Instant, DiskStall)>,
}

impl RunningOperations {
    /// Counts an operation as running until the result is dropped.
    #[must_use]
    pub(crate) fn start(&self, operation: &'static str, path: &Arc<Path>) -> RunningOperation<'_> {
        let stall = DiskStall { operation, path: path.clone() };
        let mut running = self.0.lock();
        running.started_count += 1;
        let number = running.started_count;
        running.by_number.insert(number, (Instant::now(), stall));
        RunningOperation { operations: self, number }
    }

    /// Returns the oldest operation if it has run for too long.
    pub(crate) fn stall(&self) -> Option<DiskStall> {
        let running = self.0.lock();
        let (started, stall) = running.by_number.values().next()?;
        (started.elapsed() >= DISK_STALL_AFTER).then(|| stall.clone())
    }
}

/// One entry of [`RunningOperations`].
pub(crate) struct RunningOperation<'a> {
    operations: &'a RunningOperations,
    number: u64,
}

impl Drop for RunningOperation<'_> {
    fn drop(&mut self) {
        self.operations.0.lock().by_number.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn one_long_operation_is_a_stall_while_others_complete() {
        let operations = RunningOperations::default();
        let path = Arc::from(Path::new("/data/log"));
        let hung = operations.start("sync", &path);
        for _ in 0..DISK_STALL_AFTER.as_secs() {
            assert_eq!(operations.stall(), None);
            let _read = operations.start("read", &path);
            sleep(Duration::from_secs(1)).await;
        }

        let stall = operations.stall().unwrap().to_string();
        assert_eq!(stall, "the disk hangs: it has taken more than 20 s to sync /data/log");
        drop(hung);
        assert_eq!(operations.stall(), None);
    }
}
