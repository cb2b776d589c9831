//! Chooses the connection that a full listener closes to make room for a new one.
//!
//! Without eviction, connections that do nothing could lock out health checks, peers and clients.
//! Neither can one network fill the listener with connections that make calls without a credential:
//! the network that has the most of them gives one up.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::FIRST_CALL_GRACE;

/// The number of unauthenticated connections from which a network counts as a crowd. A browser
/// opens up to six.
const CROWD_MIN: usize = 16;

/// Which connection a full listener closes when another one arrives.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EvictionPolicy {
    /// The oldest connection that has never made a call, if it is at least this old.
    UnusedFor(Duration),
    /// The connection that has gone longest without starting a call.
    LeastRecentlyUsed,
}

/// A connection that may be evicted.
#[derive(Clone)]
struct Candidate {
    network: IpAddr,
    since: Instant,
    abort: CancellationToken,
    closed: CancellationToken,
}

/// The candidates for eviction, keyed in the order in which they are evicted.
#[derive(Default)]
struct Candidates {
    queue: BTreeMap<u64, Candidate>,
    last_key: u64,
    unauthenticated: Unauthenticated,
}

/// The connections that have not shown a credential.
#[derive(Default)]
struct Unauthenticated {
    /// By network, and then in the order of their arrival.
    networks: BTreeMap<IpAddr, BTreeMap<u64, Candidate>>,
    /// The networks, ordered by their number of connections.
    sizes: BTreeSet<(usize, IpAddr)>,
}

impl Unauthenticated {
    fn change(&mut self, network: IpAddr, change: impl FnOnce(&mut BTreeMap<u64, Candidate>)) {
        let connections = self.networks.entry(network).or_default();
        self.sizes.remove(&(connections.len(), network));
        change(connections);
        if connections.is_empty() {
            self.networks.remove(&network);
        } else {
            self.sizes.insert((connections.len(), network));
        }
    }

    /// Returns the oldest connection of the largest crowd, if there is a crowd.
    fn oldest_in_crowd(&self) -> Option<&Candidate> {
        let (_, network) = self.sizes.last().filter(|(size, _)| *size >= CROWD_MIN)?;
        self.networks.get(network)?.values().next()
    }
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

    /// Registers a new connection from `network`, which must close as soon as `abort` is canceled.
    pub(crate) fn admit(
        &self,
        network: IpAddr,
        permit: OwnedSemaphorePermit,
        abort: CancellationToken,
    ) -> Slot {
        let closed = CancellationToken::new();
        let candidate = Candidate {
            network,
            since: Instant::now(),
            abort: abort.clone(),
            closed: closed.clone(),
        };
        let mut candidates = self.candidates.lock();
        let id = candidates.push(candidate.clone());
        candidates.unauthenticated.change(network, |connections| {
            connections.insert(id, candidate);
        });
        let activity = Activity(Arc::new(Tracked {
            evictor: self.clone(),
            network,
            id,
            key: Mutex::new(Some(id)),
            is_unauthenticated: AtomicBool::new(true),
        }));
        Slot { abort, activity, _permit: permit, _closed: closed.drop_guard() }
    }

    /// Closes one connection to make room for one from `newcomer`, and waits until its slot is free.
    /// Returns false if none may be closed.
    pub(crate) async fn evict(&self, newcomer: IpAddr) -> bool {
        let Some(victim) = self.choose_victim(newcomer) else {
            return false;
        };
        victim.abort.cancel();
        victim.closed.cancelled().await;
        true
    }

    fn choose_victim(&self, newcomer: IpAddr) -> Option<Candidate> {
        let candidates = self.candidates.lock();
        let idle = candidates.queue.values().next().filter(|first| match self.policy {
            EvictionPolicy::UnusedFor(age) => first.since.elapsed() >= age,
            EvictionPolicy::LeastRecentlyUsed => true,
        });
        let Some(crowded) = candidates.unauthenticated.oldest_in_crowd() else {
            return idle.cloned();
        };
        // A crowd must not displace the handshakes of other networks, nor its own newest connections.
        let has_had_time = |candidate: &Candidate| candidate.since.elapsed() >= FIRST_CALL_GRACE;
        let idle = idle.filter(|idle| idle.network == crowded.network || has_had_time(idle));
        let may_displace = newcomer != crowded.network || has_had_time(crowded);
        idle.or(may_displace.then_some(crowded)).cloned()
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
        let tracked = &self.activity.0;
        let key = tracked.key.lock().take();
        if let Some(key) = key {
            tracked.evictor.candidates.lock().queue.remove(&key);
        }
        tracked.leave_unauthenticated();
    }
}

/// Reports what happens on one connection to its listener. It is an extension of every request, and
/// cheap to clone.
#[derive(Clone)]
pub struct Activity(Arc<Tracked>);

struct Tracked {
    evictor: Evictor,
    network: IpAddr,
    /// The connection's key among the unauthenticated ones.
    id: u64,
    /// The connection's key in the queue, while it is there.
    key: Mutex<Option<u64>>,
    is_unauthenticated: AtomicBool,
}

impl Tracked {
    fn leave_unauthenticated(&self) {
        if self.is_unauthenticated.swap(false, Ordering::Relaxed) {
            let mut candidates = self.evictor.candidates.lock();
            candidates.unauthenticated.change(self.network, |connections| {
                connections.remove(&self.id);
            });
        }
    }
}

impl Activity {
    /// Records that the connection has started a call.
    pub(crate) fn record_call(&self) {
        let evictor = &self.0.evictor;
        let mut key = self.0.key.lock();
        let Some(previous) = key.take() else { return };
        let mut candidates = evictor.candidates.lock();
        let candidate = candidates.queue.remove(&previous);
        if evictor.policy == EvictionPolicy::LeastRecentlyUsed {
            *key = candidate.map(|candidate| candidates.push(candidate));
        }
    }

    /// Records that the connection has shown a credential that a stranger cannot get. It is then no
    /// longer closed because its network has many connections.
    pub fn record_authentication(&self) {
        self.0.leave_unauthenticated();
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::Semaphore;

    use super::*;

    const CROWD: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 1));
    const OTHER: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 2));

    fn connect(evictor: &Evictor, network: IpAddr) -> Slot {
        let permit = Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap();
        evictor.admit(network, permit, CancellationToken::new())
    }

    fn connect_crowd(evictor: &Evictor) -> Vec<Slot> {
        let crowd = Vec::from_iter((0..CROWD_MIN).map(|_| connect(evictor, CROWD)));
        for slot in &crowd {
            slot.activity.record_call();
        }
        crowd
    }

    fn victim(evictor: &Evictor, newcomer: IpAddr) -> Option<IpAddr> {
        evictor.choose_victim(newcomer).map(|victim| victim.network)
    }

    #[tokio::test(start_paused = true)]
    async fn crowd_that_makes_calls_without_a_credential_gives_way() {
        let evictor = Evictor::new(EvictionPolicy::UnusedFor(FIRST_CALL_GRACE));
        let crowd = connect_crowd(&evictor);
        assert_eq!([victim(&evictor, OTHER), victim(&evictor, CROWD)], [Some(CROWD), None]);
        tokio::time::advance(FIRST_CALL_GRACE).await;
        assert_eq!(victim(&evictor, CROWD), Some(CROWD));
        for slot in &crowd {
            slot.activity.record_authentication();
        }
        assert_eq!(victim(&evictor, OTHER), None);
    }

    #[tokio::test(start_paused = true)]
    async fn crowd_does_not_displace_the_handshake_of_a_peer() {
        let evictor = Evictor::new(EvictionPolicy::UnusedFor(Duration::ZERO));
        let crowd = connect_crowd(&evictor);
        let handshake = connect(&evictor, OTHER);
        assert_eq!(victim(&evictor, CROWD), None);
        drop((crowd, handshake));
        assert!(evictor.candidates.lock().unauthenticated.networks.is_empty());
    }
}
