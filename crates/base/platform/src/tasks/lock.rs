//! A reader-writer lock for state that the executors share.

use std::time::Duration;

use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use tokio::runtime::{Handle, RuntimeFlavor};

/// How long a task waits for the lock before it makes way for the other tasks of its thread.
const WAIT_MAX: Duration = Duration::from_millis(2);

/// A reader-writer lock whose waiters do not hold up their executor.
///
/// A task that cannot get the lock within 2 ms first hands the other tasks of its thread to a new
/// thread. A slow reader therefore delays the writer, but not the heartbeats that share its thread.
#[derive(Debug, Default)]
pub struct YieldingRwLock<T>(RwLock<T>);

impl<T> YieldingRwLock<T> {
    /// Creates an unlocked lock.
    pub fn new(value: T) -> Self {
        Self(RwLock::new(value))
    }

    /// Waits for shared access.
    pub fn read(&self) -> RwLockReadGuard<'_, T> {
        let guard = self.0.try_read_for(WAIT_MAX);
        guard.unwrap_or_else(|| off_executor(|| self.0.read()))
    }

    /// Waits for exclusive access.
    pub fn write(&self) -> RwLockWriteGuard<'_, T> {
        let guard = self.0.try_write_for(WAIT_MAX);
        guard.unwrap_or_else(|| off_executor(|| self.0.write()))
    }
}

#[allow(
    clippy::disallowed_methods,
    reason = "the simulation has one thread, so it never waits for a lock"
)]
fn off_executor<T>(wait: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(wait),
        _ => wait(),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, mpsc};

    use super::*;
    use crate::Executor;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn other_tasks_run_while_a_writer_waits_for_a_reader() {
        let executor = Executor::new("raft", Handle::current());
        let lock = Arc::new(YieldingRwLock::new(0));
        let (sender, ran) = mpsc::sync_channel(2);
        let reader = lock.read();
        let write = {
            let (lock, sender) = (lock.clone(), sender.clone());
            async move {
                sender.send("writer").unwrap();
                *lock.write() += 1;
            }
        };
        let writer = executor.spawn("writer", write);
        assert_eq!(ran.recv(), Ok("writer"));

        let heartbeat = async move { sender.send("heartbeat").unwrap() };
        executor.spawn("heartbeat", heartbeat).detach();
        let next = ran.recv_timeout(Duration::from_secs(30));
        drop(reader);
        assert_eq!(next, Ok("heartbeat"));
        writer.await.unwrap();
        assert_eq!(*lock.read(), 1);
    }
}
