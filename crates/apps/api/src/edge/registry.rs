//! The registry of client streams that are open on this node.
//!
//! The number of streams never exceeds the limit. A drain signals each stream once, spread evenly
//! over the drain period. `stream` produces each stream's final messages.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use futures::task::AtomicWaker;
use ports::requests::errors::node_full;
use proto_api::v1::Refusal;
use tokio::time::Instant;

/// Counts, limits and drains client streams. Cheap to clone.
#[derive(Clone)]
pub struct StreamRegistry {
    shared: Arc<RegistryState>,
}

struct RegistryState {
    limit: usize,
    next: AtomicU64,
    open: Mutex<BTreeMap<u64, Arc<StreamSignal>>>,
}

impl RegistryState {
    fn open(&self) -> MutexGuard<'_, BTreeMap<u64, Arc<StreamSignal>>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl StreamRegistry {
    /// Creates a registry that admits up to `limit` concurrent streams.
    pub fn new(limit: usize) -> Self {
        Self {
            shared: Arc::new(RegistryState {
                limit,
                next: AtomicU64::new(0),
                open: Mutex::default(),
            }),
        }
    }

    /// Returns the maximum number of open streams.
    pub(crate) fn limit(&self) -> usize {
        self.shared.limit
    }

    /// Returns the number of open streams.
    pub fn count(&self) -> usize {
        self.shared.open().len()
    }

    /// Signals every open stream to end, spaced evenly across `over`, and returns after the last
    /// signal. The edge refuses new streams in the meantime because the node is draining.
    pub async fn drain(&self, over: Duration) {
        let signals: Vec<_> = self.shared.open().values().cloned().collect();
        let start = Instant::now();
        let count = u32::try_from(signals.len()).unwrap_or(u32::MAX).max(1);
        let step = over / count;
        for (at, signal) in (0_u32..).zip(signals) {
            tokio::time::sleep_until(start + step * at).await;
            signal.advance(ClientStreamPhase::Draining);
        }
    }

    /// Admits a new stream. `node` is this node's name, for the error message.
    ///
    /// # Errors
    ///
    /// Returns `RESOURCE_EXHAUSTED` if the stream limit has been reached.
    pub(crate) fn admit(&self, node: &str) -> Result<StreamPermit, Refusal> {
        let mut open = self.shared.open();
        if open.len() >= self.shared.limit {
            return Err(node_full(node, self.shared.limit));
        }
        let key = self.shared.next.fetch_add(1, Ordering::Relaxed);
        let signal = Arc::new(StreamSignal::default());
        open.insert(key, signal.clone());
        Ok(StreamPermit { streams: self.clone(), key, signal })
    }
}

/// The lifecycle phase of a stream. It only ever advances.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub(crate) enum ClientStreamPhase {
    /// The stream is open in both directions.
    Open = 0,
    /// The client has stopped sending. Pending requests still get responses.
    HalfClosed = 1,
    /// The client has disconnected.
    Disconnected = 2,
    /// The node is draining.
    Draining = 3,
    /// The client violated the protocol.
    Violated = 4,
}

/// The state that the two directions of a stream share, with a waker for each.
#[derive(Default)]
pub(crate) struct StreamSignal {
    phase: AtomicU8,
    violation: OnceLock<Refusal>,
    up: AtomicWaker,
    down: AtomicWaker,
}

/// One direction of a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Direction {
    /// From the client.
    Up,
    /// To the client.
    Down,
}

impl StreamSignal {
    pub(crate) fn phase(&self) -> ClientStreamPhase {
        match self.phase.load(Ordering::Acquire) {
            0 => ClientStreamPhase::Open,
            1 => ClientStreamPhase::HalfClosed,
            2 => ClientStreamPhase::Disconnected,
            3 => ClientStreamPhase::Draining,
            _ => ClientStreamPhase::Violated,
        }
    }

    /// Returns the current phase and registers `direction` to be woken when it changes.
    pub(crate) fn watch(
        &self,
        direction: Direction,
        context: &mut Context<'_>,
    ) -> ClientStreamPhase {
        let waker = match direction {
            Direction::Up => &self.up,
            Direction::Down => &self.down,
        };
        // Register before reading the phase, so that a concurrent change is not missed.
        waker.register(context.waker());
        self.phase()
    }

    /// Advances to `phase`, unless the stream is already past it, and wakes both directions.
    pub(crate) fn advance(&self, phase: ClientStreamPhase) {
        self.phase.fetch_max(phase as u8, Ordering::AcqRel);
        self.wake(Direction::Up);
        self.wake(Direction::Down);
    }

    /// Wakes the task that polls `direction`.
    pub(crate) fn wake(&self, direction: Direction) {
        match direction {
            Direction::Up => self.up.wake(),
            Direction::Down => self.down.wake(),
        }
    }

    /// Ends the stream because the client violated the protocol.
    pub(crate) fn violate(&self, refusal: Refusal) {
        // Only the first violation is kept, because it ends the stream.
        let _ = self.violation.set(refusal);
        self.advance(ClientStreamPhase::Violated);
    }

    pub(crate) fn violation(&self) -> Option<&Refusal> {
        self.violation.get()
    }

    /// Resolves when the node starts draining. Used by server-streaming calls, in which the client
    /// sends only one request.
    pub(crate) async fn draining(&self) {
        let reached = |context: &mut Context<'_>| match self.watch(Direction::Down, context) {
            ClientStreamPhase::Draining => Poll::Ready(()),
            _ => Poll::Pending,
        };
        std::future::poll_fn(reached).await;
    }
}

/// A stream's slot in the registry of open streams. Dropping it frees the slot and wakes the task
/// that handles the stream's other direction.
pub(crate) struct StreamPermit {
    streams: StreamRegistry,
    key: u64,
    pub(crate) signal: Arc<StreamSignal>,
}

impl Drop for StreamPermit {
    fn drop(&mut self) {
        self.streams.shared.open().remove(&self.key);
        self.signal.advance(ClientStreamPhase::Disconnected);
    }
}

#[cfg(test)]
mod tests {
    use proto_api::v1::ErrorReason;

    use super::*;

    #[test]
    fn full_registry_refuses_until_a_stream_closes() {
        let streams = StreamRegistry::new(1);
        let first = streams.admit("fra-n1").expect("there is room");
        let refused = streams.admit("fra-n1").map(drop).expect_err("full");
        assert_eq!(refused.reason(), ErrorReason::ResourceExhausted);
        assert_eq!(refused.metadata["node"], "fra-n1");
        assert!(refused.retry_after_ms > 0);
        drop(first);
        assert!(streams.admit("fra-n1").is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn drain_is_spread_over_the_period() {
        let streams = StreamRegistry::new(4);
        let permits: Vec<_> =
            (0..4).map(|_| streams.admit("fra-n1").expect("there is room")).collect();
        let start = Instant::now();
        streams.drain(Duration::from_secs(4)).await;
        assert_eq!(start.elapsed(), Duration::from_secs(3));
        assert!(permits.iter().all(|permit| permit.signal.phase() == ClientStreamPhase::Draining));
    }

    #[test]
    fn a_phase_never_goes_back() {
        let signal = StreamSignal::default();
        signal.advance(ClientStreamPhase::Draining);
        signal.advance(ClientStreamPhase::HalfClosed);
        assert_eq!(signal.phase(), ClientStreamPhase::Draining);
    }
}
