//! Limits the work that anonymous callers can cause on one node.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// How many operations a budget allows in a burst.
pub(crate) const BURST: u32 = 30;
/// Maximum number of anonymous reads in progress, which leaves room in the compute pool's queue.
pub(crate) const READS_MAX: usize = 16;

pub(crate) struct Budgets {
    /// Writes to the control group.
    pub(crate) votes: Budget,
    /// Writes to the cells.
    pub(crate) failed_searches: Budget,
    /// Calls to the embeddings endpoint on behalf of search boxes.
    pub(crate) embeddings: Budget,
    pub(crate) reads: Semaphore,
}

impl Default for Budgets {
    fn default() -> Self {
        Self {
            votes: Budget::per_second(2),
            failed_searches: Budget::per_second(5),
            embeddings: Budget::per_second(10),
            reads: Semaphore::new(READS_MAX),
        }
    }
}

/// A token bucket.
pub(crate) struct Budget {
    interval: Duration,
    /// When the bucket is full again.
    full_at: Mutex<Instant>,
}

impl Budget {
    fn per_second(rate: u32) -> Self {
        Self {
            interval: Duration::from_secs(1) / rate,
            full_at: Mutex::new(Instant::now()),
        }
    }

    /// Takes a token, and returns false if there is none.
    pub(crate) fn take(&self) -> bool {
        let (mut full_at, now) = (self.full_at.lock(), Instant::now());
        let next = now.max(*full_at) + self.interval;
        let is_allowed = next <= now + self.interval * BURST;
        if is_allowed {
            *full_at = next;
        }
        is_allowed
    }
}
