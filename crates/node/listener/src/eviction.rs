//! Chooses the connection that a full listener closes to make room for a new one.
//!
//! Without eviction, connections that do nothing could lock out health checks, peers and clients.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};

/// Which connection a full listener closes when another one arrives.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EvictionPolicy {
    /// The oldest connection that has never made a call, if it is at least this old.
    UnusedFor(Duration),
    /// The connection that has gone longest without starting a call.
    LeastRecentlyUsed,
}

/// A connection that may be evicted.
struct Candidate {
    since: Instant,
    abort: CancellationToken,
    closed: CancellationToken,
}

/// The candidates for eviction, keyed in the order in which they are evicted.
#[derive(Default)]
struct Candidates {
    queue: BTreeMap<u64, Candidate>,
    last_key: u64,
}

impl Candidates {
    fn push(&mut self, candidate: Candidate) -> u64 {
        self.last_key += 1;
        self.queue.insert(self.last_key, candidate);
        self.last_key
    }
}

/// Tracks which connections of one listener may be evicted. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Evictor {
    policy: EvictionPolicy,
    candidates: Arc<Mutex<Candidates>>,
}

impl Evictor {
    pub(crate) fn new(policy: EvictionPolicy) -> Self {
        Self { policy, candidates: Arc::default() }
    }

    /// Registers a new connection, which must close as soon as `abort` is canceled.
    pub(crate) fn admit(&self, permit: OwnedSemaphorePermit, abort: CancellationToken) -> Slot {
        let closed = CancellationToken::new();
        let key = self.candidates.lock().push(Candidate {
            since: Instant::now(),
            abort: abort.clone(),
            closed: closed.clone(),
        });
        Slot {
            abort,
            activity: Activity { evictor: self.clone(), key: Arc::new(Mutex::new(Some(key))) },
            _permit: permit,
            _closed: closed.drop_guard(),
        }
    }

    /// Closes one connection and waits until its slot is free. Returns false if the policy allows
    /// none to be closed.
    pub(crate) async fn evict(&self) -> bool {
        let Some(victim) = self.take_victim() else {
            return false;
        };
        victim.abort.cancel();
        victim.closed.cancelled().await;
        true
    }

    fn take_victim(&self) -> Option<Candidate> {
        let mut candidates = self.candidates.lock();
        let first = candidates.queue.first_entry()?;
        match self.policy {
            EvictionPolicy::UnusedFor(age) if first.get().since.elapsed() < age => None,
            _ => Some(first.remove()),
        }
    }
}

/// A connection's share of the listener's limit. Drop it when the connection has closed.
pub(crate) struct Slot {
    /// Canceled when the connection must close immediately.
    pub(crate) abort: CancellationToken,
    pub(crate) activity: Activity,
    _permit: OwnedSemaphorePermit,
    /// Declared last, so that the permit is released before the evictor continues.
    _closed: DropGuard,
}

impl Drop for Slot {
    fn drop(&mut self) {
        let Activity { evictor, key } = &self.activity;
        let key = key.lock().take();
        if let Some(key) = key {
            evictor.candidates.lock().queue.remove(&key);
        }
    }
}

/// Reports the calls of one connection to the evictor. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Activity {
    evictor: Evictor,
    /// The connection's key, while it is a candidate.
    key: Arc<Mutex<Option<u64>>>,
}

impl Activity {
    /// Records that the connection has started a call.
    pub(crate) fn record_call(&self) {
        let mut key = self.key.lock();
        let Some(previous) = key.take() else { return };
        let mut candidates = self.evictor.candidates.lock();
        let candidate = candidates.queue.remove(&previous);
        if self.evictor.policy == EvictionPolicy::LeastRecentlyUsed {
            *key = candidate.map(|candidate| candidates.push(candidate));
        }
    }
}
