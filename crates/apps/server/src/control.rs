//! The control group on this node: its state machine, its request handlers and the leader's
//! reconciliation tasks.
//!
//! Every node can read the latest control state that its replica has applied. Only the leader
//! changes that state. The rules are in the `topology` crate, and the serialization formats are in
//! the `codec` crate.

mod abandon;
mod clock;
mod convert;
mod drain_requests;
mod encoding;
pub(crate) mod handler;
mod history;
mod layout;
mod machine;
mod pauses;
mod propose;
pub(crate) mod reconcile;
mod remove;
mod replace;
pub(crate) mod sites;
mod step;

#[cfg(test)]
pub(crate) mod step_test;

use std::sync::Arc;

use tokio::sync::watch;
use tokio::sync::watch::error::RecvError;
use topology::ControlState;
use types::routing_config::VersionedRoutingConfig;

use clock::ControlClock;
pub(crate) use convert::{node_view, wrong_cluster};
pub(crate) use encoding::sample_routing_config;
pub(crate) use machine::{ControlMachine, control_machine};
pub(crate) use propose::Proposer;

/// Watches the control state of the local replica.
///
/// Reads return a snapshot of the state and never a lock guard. A reader that held a guard and read
/// again while a writer was waiting would deadlock, and block every other thread too.
#[derive(Clone)]
pub(crate) struct ControlStateWatch {
    states: watch::Receiver<Arc<ControlState>>,
    clock: Arc<ControlClock>,
}

impl ControlStateWatch {
    /// Returns the latest state.
    pub(crate) fn latest(&self) -> Arc<ControlState> {
        Arc::clone(&self.states.borrow())
    }

    /// Returns the latest state and marks it as seen, so that `changed` waits for a newer one.
    pub(crate) fn latest_and_mark_seen(&mut self) -> Arc<ControlState> {
        Arc::clone(&self.states.borrow_and_update())
    }

    /// Waits for a state that has not been seen yet. Fails once the replica has stopped.
    pub(crate) async fn changed(&mut self) -> Result<(), RecvError> {
        self.states.changed().await
    }

    /// Waits for a state that satisfies `wanted` and returns it. Fails once the replica has
    /// stopped.
    pub(crate) async fn wait_for(
        &mut self,
        mut wanted: impl FnMut(&ControlState) -> bool,
    ) -> Result<Arc<ControlState>, RecvError> {
        let found = self.states.wait_for(|parts| wanted(parts)).await?;
        Ok(Arc::clone(&found))
    }
}

/// Caches a value derived from the control state, so that it is computed once per state.
pub(crate) struct DerivedCache<T> {
    last: Option<(Arc<ControlState>, T)>,
}

impl<T> Default for DerivedCache<T> {
    fn default() -> Self {
        Self { last: None }
    }
}

impl<T: Clone> DerivedCache<T> {
    /// Returns `derive(state)`, reusing the cached value if the state is unchanged.
    pub(crate) fn get_or_compute(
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
#[cfg(test)]
impl From<watch::Receiver<Arc<ControlState>>> for ControlStateWatch {
    fn from(states: watch::Receiver<Arc<ControlState>>) -> Self {
        Self {
            states,
            clock: Arc::default(),
        }
    }
}

/// Watches the active routing configuration of the local control replica.
pub(crate) type RoutingConfigWatch = watch::Receiver<Option<VersionedRoutingConfig>>;

/// The Raft group ID of the control group.
pub(crate) const CONTROL_GROUP: u32 = 0;
/// The display name of the control group, as shown by `antiphon status`.
pub const CONTROL_NAME: &str = "control";

#[cfg(test)]
mod tests {
    use super::*;

    /// This test would deadlock if the reader held a lock guard.
    #[test]
    fn holding_a_state_does_not_block_publishing_a_newer_one() {
        let (newest, states) = watch::channel(Arc::<ControlState>::default());
        let states = ControlStateWatch::from(states);
        let before = states.latest();

        let after = ControlState {
            wall_ms: 1,
            ..Default::default()
        };
        newest.send_replace(Arc::new(after));

        assert_eq!(before.wall_ms, 0);
        assert_eq!(states.latest().wall_ms, 1);
    }

    #[test]
    fn derived_value_is_recomputed_only_when_the_state_changes() {
        let at = |wall_ms| {
            Arc::new(ControlState {
                wall_ms,
                ..Default::default()
            })
        };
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
