//! The barrier that the reads of a scope share.
//!
//! One barrier covers all groups. A replica that has passed it has every write that was acknowledged
//! before it began. The scope needs another once it learns of something later, because that may
//! depend on a write to another group, which the local replica of that group still lacks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use proto_api::session::Positions;
use tokio::sync::{OnceCell, watch};
use tokio::time::Instant;

/// For how long a scope keeps a barrier. Work that takes longer then notices that its node is cut off.
const LIFETIME: Duration = Duration::from_secs(2);

/// A barrier that has begun.
pub struct Barrier {
    started: Instant,
    /// The revision of each group's records on this node when it began.
    revisions: Positions,
    read_indexes: watch::Receiver<BTreeMap<u32, u64>>,
    passed: Mutex<BTreeMap<u32, Arc<OnceCell<bool>>>>,
}

impl Barrier {
    /// Creates a barrier. `read_indexes` gains a group's log index once a quorum has confirmed it, and
    /// closes when no more can follow.
    pub fn new(revisions: Positions, read_indexes: watch::Receiver<BTreeMap<u32, u64>>) -> Self {
        Self { started: Instant::now(), revisions, read_indexes, passed: Mutex::default() }
    }

    /// Waits for the log index that a replica must apply. Returns `None` if no leader was confirmed.
    pub async fn read_index(&self, group: u32) -> Option<u64> {
        let mut read_indexes = self.read_indexes.clone();
        let confirmed = read_indexes.wait_for(|indexes| indexes.contains_key(&group)).await.ok()?;
        confirmed.get(&group).copied()
    }

    /// Returns the cached result of whether the local replica of a group has passed the barrier.
    pub fn passed(&self, group: u32) -> Arc<OnceCell<bool>> {
        self.passed.lock().entry(group).or_default().clone()
    }
}

/// What shows that a scope's replicas are current.
#[derive(Clone, Default)]
pub(super) enum Currency {
    /// Nothing. The next read takes a barrier.
    #[default]
    Unknown,
    /// A barrier, for all groups.
    Barrier(Arc<Barrier>),
    /// The scope's latest write or read, for that group alone.
    Group { group: u32, since: Instant },
}

impl Currency {
    /// Returns the barrier that a read of `group` must pass, or `None` if it needs none.
    pub(super) fn barrier_for(
        &mut self,
        group: u32,
        begin: impl FnOnce() -> Barrier,
    ) -> Option<Arc<Barrier>> {
        match self {
            Self::Barrier(barrier) if barrier.started.elapsed() < LIFETIME => Some(barrier.clone()),
            Self::Group { group: known, since }
                if *known == group && since.elapsed() < LIFETIME =>
            {
                None
            }
            _ => {
                let barrier = Arc::new(begin());
                *self = Self::Barrier(barrier.clone());
                Some(barrier)
            }
        }
    }

    /// Ends the barrier if a record of `group` with this revision was written after it began.
    pub(super) fn note_record(&mut self, group: u32, revision: u64) {
        let Self::Barrier(barrier) = self else {
            return;
        };
        if revision <= barrier.revisions.of(group) {
            return;
        }

        let has_passed = barrier.passed(group).get() == Some(&true);
        let since = barrier.started;
        *self = if has_passed { Self::Group { group, since } } else { Self::Unknown };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads a group, and returns true if that began a barrier. Each group has the revision 10.
    fn read(currency: &mut Currency, group: u32) -> bool {
        let mut has_begun = false;
        let barrier = currency.barrier_for(group, || {
            has_begun = true;
            let revisions = Positions(BTreeMap::from([(1, 10), (2, 10)]));
            Barrier::new(revisions, watch::channel(BTreeMap::new()).1)
        });
        if let Some(barrier) = barrier {
            barrier.passed(group).set(true).ok();
        }
        has_begun
    }

    #[tokio::test(start_paused = true)]
    async fn all_groups_share_a_barrier_until_it_expires() {
        let mut currency = Currency::default();
        assert_eq!([1, 2, 1].map(|group| read(&mut currency, group)), [true, false, false]);
        tokio::time::advance(LIFETIME).await;
        assert!(read(&mut currency, 1));
    }

    #[tokio::test(start_paused = true)]
    async fn later_record_needs_a_new_barrier_for_the_other_groups() {
        let mut currency = Currency::default();
        read(&mut currency, 1);
        currency.note_record(1, 10);
        assert!(!read(&mut currency, 2));

        currency.note_record(1, 11);
        assert_eq!([1, 2, 1].map(|group| read(&mut currency, group)), [false, true, false]);
    }
}
