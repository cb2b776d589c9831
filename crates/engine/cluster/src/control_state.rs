//! The control group's state as seen by one node.
//!
//! [`ControlMachine`] adapts the state machine in the `topology` crate to Raft. After each batch of
//! entries it publishes the new state, which the rest of the node reads through a
//! [`ControlStateWatch`]. Only the control leader changes the state; its request handlers and tasks
//! are in `control_plane`.

mod clock;
mod machine;

use std::sync::Arc;

use platform::TimerClock;
use records::Records;
use tokio::sync::watch;
use tokio::sync::watch::error::RecvError;
use topology::ControlState;
use types::ids::CellTime;
use types::routing_config::VersionedRoutingConfig;

use clock::ControlClock;

pub use machine::{ControlMachine, control_machine};
pub use ports::CONTROL_GROUP;

/// Watches the control group's state (membership, placement and routing configuration) on the local
/// replica.
///
/// Reads return a snapshot of the state and never a lock guard. A reader that held a guard and read
/// again while a writer was waiting would deadlock, and block every other thread too.
#[derive(Clone)]
pub struct ControlStateWatch {
    states: watch::Receiver<Arc<ControlState>>,
    records: watch::Receiver<Records>,
    record_revisions: watch::Receiver<u64>,
    clock: Arc<ControlClock>,
}

impl ControlStateWatch {
    /// Returns the timestamp for an entry that this node proposes as the leader of `term`.
    pub fn stamp(&self, term: u64) -> CellTime {
        self.clock.stamp(term, self.latest().now)
    }

    /// Returns a snapshot of the control group's record store in constant time.
    pub fn records(&self) -> Records {
        self.records.borrow().clone()
    }

    /// Subscribes to changes of the record store's revision. They do not count as changes of the
    /// state.
    pub fn record_revisions(&self) -> watch::Receiver<u64> {
        let mut revisions = self.record_revisions.clone();
        revisions.mark_unchanged();
        revisions
    }

    /// Returns the latest state.
    pub fn latest(&self) -> Arc<ControlState> {
        Arc::clone(&self.states.borrow())
    }

    /// Returns the latest state and marks it as seen, so that `changed` waits for a newer one.
    pub fn latest_and_mark_seen(&mut self) -> Arc<ControlState> {
        Arc::clone(&self.states.borrow_and_update())
    }

    /// Waits for a state that has not been seen yet. Fails once the replica has stopped.
    pub async fn changed(&mut self) -> Result<(), RecvError> {
        self.states.changed().await
    }

    /// Waits for a state that satisfies `wanted` and returns it. Fails once the replica has
    /// stopped.
    pub async fn wait_for(
        &mut self,
        mut wanted: impl FnMut(&ControlState) -> bool,
    ) -> Result<Arc<ControlState>, RecvError> {
        let found = self.states.wait_for(|state| wanted(state)).await?;
        Ok(Arc::clone(&found))
    }
}

/// Caches a value derived from the control state, so that it is computed once per state.
pub struct DerivedCache<T> {
    last: Option<(Arc<ControlState>, T)>,
}

impl<T> Default for DerivedCache<T> {
    fn default() -> Self {
        Self { last: None }
    }
}

impl<T: Clone> DerivedCache<T> {
    /// Returns `derive(state)`, reusing the cached value if the state is unchanged.
    pub fn get_or_compute(
        &mut self,
        state: &Arc<ControlState>,
        derive: impl FnOnce(&ControlState) -> T,
    ) -> T {
        // Pointer equality is sufficient: the cached `Arc` keeps the allocation alive, so no other
        // state can have its address.
        if let Some((last, derived)) = &self.last
            && Arc::ptr_eq(last, state)
        {
            return derived.clone();
        }
        let derived = derive(state);
        self.last = Some((Arc::clone(state), derived.clone()));
        derived
    }
}

/// Lets tests supply states directly, without a replica.
impl From<watch::Receiver<Arc<ControlState>>> for ControlStateWatch {
    fn from(states: watch::Receiver<Arc<ControlState>>) -> Self {
        Self {
            states,
            records: watch::channel(Records::default()).1,
            record_revisions: watch::channel(0).1,
            clock: Arc::new(ControlClock::new(TimerClock::default())),
        }
    }
}

/// Watches the active routing configuration of the local control replica.
pub type RoutingConfigWatch = watch::Receiver<Option<VersionedRoutingConfig>>;

/// The display name of the control group, as shown by `antiphon status`.
pub const CONTROL_NAME: &str = "control";

/// The release version that this node reports to its peers.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

#[cfg(test)]
mod tests {
    use super::*;

    /// This test would deadlock if the reader held a lock guard.
    #[test]
    fn holding_a_state_does_not_block_publishing_a_newer_one() {
        let (newest, states) = watch::channel(Arc::<ControlState>::default());
        let states = ControlStateWatch::from(states);
        let before = states.latest();

        let after = ControlState { wall_ms: 1, ..Default::default() };
        newest.send_replace(Arc::new(after));

        assert_eq!(before.wall_ms, 0);
        assert_eq!(states.latest().wall_ms, 1);
    }

    #[test]
    fn derived_value_is_recomputed_only_when_the_state_changes() {
        let at = |wall_ms| Arc::new(ControlState { wall_ms, ..Default::default() });
        let (mut derived, mut times) = (DerivedCache::default(), 0);
        let wall_ms = |state: &Arc<ControlState>| {
            let found = derived.get_or_compute(state, |state| {
                times += 1;
                state.wall_ms
            });
            (found, times)
        };
        let (one, two) = (at(1), at(2));
        let found = [&one, &one, &two, &two, &one].map(wall_ms);
        assert_eq!(found, [(1, 1), (1, 1), (2, 2), (2, 2), (1, 3)]);
    }
}
