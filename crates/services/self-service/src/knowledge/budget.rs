//! Limits the work that anonymous callers can cause on one node. One network gets at most half of
//! each budget.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ports::requests::budget::Budget;
use ports::requests::slots::{Slot, Slots};

/// How many operations a budget allows in a burst.
pub(crate) const BURST: u32 = 30;
/// Maximum number of anonymous reads in progress, which leaves room in the compute pool's queue.
pub(crate) const READS_MAX: u32 = 16;
/// Maximum number of image reads in progress. They can wait for other nodes, so they have their own
/// limit.
const IMAGES_MAX: u32 = 16;
/// Maximum size of the images that clients have yet to receive, in KiB. It shrinks with the node's memory.
const UNSENT_IMAGES_KIB: usize = 512 * 1024;
/// The least part of that for one network, in KiB. It has room for the largest image.
const NETWORK_IMAGES_KIB_MIN: u32 = 32 * 1024;

pub(crate) struct Budgets {
    /// Writes to the control group.
    pub(crate) votes: Budget,
    /// Writes to the cells.
    pub(crate) failed_searches: Budget,
    /// Calls to the embeddings endpoint on behalf of search boxes.
    pub(crate) embeddings: Budget,
    pub(crate) reads: Slots,
    pub(crate) images: Slots,
    /// In KiB.
    pub(crate) unsent_images: Slots,
}

impl Budgets {
    pub(crate) fn new(memory: platform::MemoryBudget) -> Self {
        let images_kib = memory.scale(UNSENT_IMAGES_KIB) as u32;
        let network_kib = (images_kib / 8).max(NETWORK_IMAGES_KIB_MIN);
        Self {
            votes: per_second("votes", 2),
            failed_searches: per_second("failed searches", 5),
            embeddings: per_second("semantic searches", 10),
            reads: Slots::new("help center requests", READS_MAX / 4, READS_MAX),
            images: Slots::new("image requests", IMAGES_MAX / 4, IMAGES_MAX),
            unsent_images: Slots::new("KiB of images", network_kib, images_kib),
        }
    }
}

fn per_second(what: &'static str, rate: u32) -> Budget {
    let period = Duration::from_secs(BURST.into()) / rate;
    Budget::new(what, period, u64::from(BURST / 2), BURST.into())
}

/// An anonymous request's permit. The default is for other callers, who need none.
#[derive(Clone, Default)]
pub(crate) struct Turn {
    /// The network that the request came from.
    pub(crate) network: Option<IpAddr>,
    _slot: Option<Arc<Slot>>,
}

impl Turn {
    pub(crate) async fn wait(slots: &Slots, network: Option<IpAddr>) -> Self {
        Self { network, _slot: Some(Arc::new(slots.take(network, 1).await)) }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_job_holds_the_permit_of_a_dropped_request() {
        let slots = Slots::new("reads", 1, 1);
        let is_free = || slots.try_take(None, 1).is_ok();
        let turn = Turn::wait(&slots, None).await;
        let job = turn.hold(is_free);
        drop(turn);
        assert!(!job());
        assert!(is_free());
    }
}
