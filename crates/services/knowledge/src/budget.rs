//! Limits the work that anonymous callers can cause on one node.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

/// How many operations a budget allows in a burst.
pub(crate) const BURST: u32 = 30;
/// Maximum number of anonymous reads in progress, which leaves room in the compute pool's queue.
pub(crate) const READS_MAX: usize = 16;
/// Maximum number of image reads in progress. They can wait for other nodes, so they have their own
/// limit.
const IMAGES_MAX: usize = 16;

pub(crate) struct Budgets {
    /// Writes to the control group.
    pub(crate) votes: Budget,
    /// Writes to the cells.
    pub(crate) failed_searches: Budget,
    /// Calls to the embeddings endpoint on behalf of search boxes.
    pub(crate) embeddings: Budget,
    pub(crate) reads: Arc<Semaphore>,
    pub(crate) images: Arc<Semaphore>,
}

impl Default for Budgets {
    fn default() -> Self {
        Self {
            votes: Budget::per_second(2),
            failed_searches: Budget::per_second(5),
            embeddings: Budget::per_second(10),
            reads: Arc::new(Semaphore::new(READS_MAX)),
            images: Arc::new(Semaphore::new(IMAGES_MAX)),
        }
    }
}

/// An anonymous request's permit. The default is for other callers, who need none.
#[derive(Clone, Default)]
pub(crate) struct Turn {
    _permit: Option<Arc<OwnedSemaphorePermit>>,
}

impl Turn {
    pub(crate) async fn wait(permits: &Arc<Semaphore>) -> Self {
        let permit = permits.clone().acquire_owned().await;
        Self { _permit: permit.ok().map(Arc::new) }
    }

    /// Makes a compute job hold the permit, because a queued job outlives a dropped request.
    pub(crate) fn hold<T, F: FnOnce() -> T>(&self, job: F) -> impl FnOnce() -> T + use<T, F> {
        let turn = self.clone();
        move || {
            let _turn = turn;
            job()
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
        Self { interval: Duration::from_secs(1) / rate, full_at: Mutex::new(Instant::now()) }
    }

    /// Takes a token, and returns false if there is none.
    pub(crate) fn take(&self) -> bool {
        let mut full_at = self.full_at.lock();
        let now = Instant::now();
        let next = now.max(*full_at) + self.interval;
        let is_allowed = next <= now + self.interval * BURST;
        if is_allowed {
            *full_at = next;
        }
        is_allowed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_job_holds_the_permit_of_a_dropped_request() {
        let permits = Arc::new(Semaphore::new(1));
        let turn = Turn::wait(&permits).await;
        let job = turn.hold(|| permits.available_permits());
        drop(turn);
        assert_eq!(job(), 0);
        assert_eq!(permits.available_permits(), 1);
    }
}
