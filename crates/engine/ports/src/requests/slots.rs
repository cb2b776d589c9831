//! Shares a limited resource, such as streams or buffer space, among the networks of clients.
//!
//! Invariant: a network holds at most its share. A client waits for its network's share first, so
//! the waiting clients of one network do not delay those of another.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use prost::bytes::Bytes;
use proto_api::v1::Refusal;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::requests::errors::exhausted;

/// The number of networks below which those that hold nothing are not yet removed.
const PRUNE_MIN: usize = 64;

/// A resource with a limit for each network, and one for all networks together. Clones share it.
#[derive(Clone)]
pub struct Slots(Arc<Pool>);

struct Pool {
    what: &'static str,
    per_network: u32,
    total: u32,
    shared: Arc<Semaphore>,
    networks: Mutex<Networks>,
}

/// The share of each network, which exists for as long as a client holds or awaits a part of it.
#[derive(Default)]
struct Networks {
    shares: BTreeMap<IpAddr, Weak<Semaphore>>,
    /// The size of `shares` at which it is pruned next.
    prune_at: usize,
}

/// A part of a resource. Dropping it gives the part back.
pub struct Slot {
    slots: Slots,
    own: Option<OwnedSemaphorePermit>,
    shared: OwnedSemaphorePermit,
}

impl Slots {
    /// Creates a resource. `what` is a plural noun for its unit.
    pub fn new(what: &'static str, per_network: u32, total: u32) -> Self {
        Self(Arc::new(Pool {
            what,
            per_network: per_network.min(total),
            total,
            shared: Arc::new(Semaphore::new(total as usize)),
            networks: Mutex::default(),
        }))
    }

    /// Takes `amount` units at once. Without a network, only the total applies.
    ///
    /// # Errors
    /// Returns `RESOURCE_EXHAUSTED` if the network's share or the total is in use.
    pub fn try_take(&self, network: Option<IpAddr>, amount: u32) -> Result<Slot, Refusal> {
        let share = network.map(|network| self.share(network));
        self.try_take_from(share, amount)
    }

    /// Waits for `amount` units, or for all that the caller can get if that is less. The caller
    /// bounds the wait.
    pub async fn take(&self, network: Option<IpAddr>, amount: u32) -> Slot {
        let (own, amount) = match network {
            Some(network) => {
                let amount = amount.min(self.0.per_network);
                (Some(acquire(self.share(network), amount).await), amount)
            }
            None => (None, amount.min(self.0.total)),
        };
        let shared = acquire(self.0.shared.clone(), amount).await;
        Slot { slots: self.clone(), own, shared }
    }

    fn try_take_from(&self, share: Option<Arc<Semaphore>>, amount: u32) -> Result<Slot, Refusal> {
        let pool = &self.0;
        let own = share.map(|share| share.try_acquire_many_owned(amount)).transpose();
        let own = own.map_err(|_| {
            exhausted(&format!("{} from this address", pool.what), pool.per_network as usize)
        })?;
        let shared = pool.shared.clone().try_acquire_many_owned(amount);
        let shared = shared.map_err(|_| exhausted(pool.what, pool.total as usize))?;
        Ok(Slot { slots: self.clone(), own, shared })
    }

    fn share(&self, network: IpAddr) -> Arc<Semaphore> {
        let mut networks = self.0.networks.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(share) = networks.shares.get(&network).and_then(Weak::upgrade) {
            return share;
        }
        if networks.shares.len() >= networks.prune_at {
            networks.shares.retain(|_, share| share.strong_count() > 0);
            networks.prune_at = PRUNE_MIN.max(2 * networks.shares.len());
        }
        let share = Arc::new(Semaphore::new(self.0.per_network as usize));
        networks.shares.insert(network, Arc::downgrade(&share));
        share
    }
}

async fn acquire(semaphore: Arc<Semaphore>, amount: u32) -> OwnedSemaphorePermit {
    semaphore.acquire_many_owned(amount).await.expect("the semaphores are never closed")
}

impl Slot {
    /// Takes as many more units as are needed to hold `amount`.
    ///
    /// # Errors
    /// Fails like [`Slots::try_take`], and then holds as much as before.
    pub fn grow_to(&mut self, amount: usize) -> Result<(), Refusal> {
        let missing = amount.saturating_sub(self.shared.num_permits());
        if missing == 0 {
            return Ok(());
        }
        let share = self.own.as_ref().map(|own| own.semaphore().clone());
        let more = self.slots.try_take_from(share, u32::try_from(missing).unwrap_or(u32::MAX))?;
        if let Some((own, more)) = self.own.as_mut().zip(more.own) {
            own.merge(more);
        }
        self.shared.merge(more.shared);
        Ok(())
    }

    /// Returns `bytes` in a buffer that holds this slot until its last copy is dropped.
    pub fn attach(self, bytes: Bytes) -> Bytes {
        Bytes::from_owner(Attached { bytes, _slot: self })
    }
}

struct Attached {
    bytes: Bytes,
    _slot: Slot,
}

impl AsRef<[u8]> for Attached {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    fn network(number: u32) -> Option<IpAddr> {
        Some(number.to_be_bytes().into())
    }

    #[test]
    fn network_holds_at_most_its_share_until_it_drops_the_slot() {
        let slots = Slots::new("things", 3, 5);
        let mut first = slots.try_take(network(1), 1).unwrap();
        first.grow_to(3).unwrap();
        assert!(first.grow_to(4).is_err());
        assert!(slots.try_take(network(1), 1).is_err());
        let _second = slots.try_take(network(2), 2).unwrap();
        assert!(slots.try_take(network(3), 1).is_err(), "the total is in use");
        let bytes = first.attach(Bytes::from_static(b"content"));
        assert!(slots.try_take(network(1), 1).is_err());
        drop(bytes);
        assert!(slots.try_take(network(1), 3).is_ok());
    }

    #[test]
    fn waiting_clients_of_one_network_do_not_delay_another() {
        let slots = Slots::new("things", 1, 2);
        let held = slots.try_take(network(1), 1).unwrap();
        let mut waiting = Box::pin(slots.take(network(1), 1));
        assert!(waiting.as_mut().now_or_never().is_none());
        assert!(slots.take(network(2), 1).now_or_never().is_some());
        drop(held);
        assert!(waiting.now_or_never().is_some());
    }

    #[test]
    fn networks_that_hold_nothing_are_forgotten() {
        let slots = Slots::new("things", 1, 2);
        let _held = slots.try_take(network(0), 1).unwrap();
        assert!((1..1_000).all(|number| slots.try_take(network(number), 1).is_ok()));
        assert!(slots.0.networks.lock().unwrap().shares.len() <= PRUNE_MIN);
        assert!(slots.try_take(network(0), 1).is_err());
    }
}
