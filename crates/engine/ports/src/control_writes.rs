//! Keeps a caller who has lost their access from changing the control group through a stale node.
//!
//! The gate authenticates against the local replica, which may lack a removal. It therefore runs each
//! write of a staff user or an API key within a [`Reauthorization`]. Before such a call sends anything
//! to the control group's log, `reads.rs` in `cells` applies a barrier and has the caller checked
//! again. No RPC needs to declare this, and a call that writes only to cells needs no control quorum.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use proto_api::v1::Refusal;

tokio::task_local! {
    static CURRENT: Arc<Reauthorization>;
}

/// Brings this node's replica of the control group up to date.
#[dyn_async::dyn_async]
pub trait ControlBarrier: Send + Sync + 'static {
    /// Waits until the replica has every record write that was acknowledged before the barrier of
    /// the current [`crate::Scope`]. Returns false if it lags too much.
    ///
    /// # Errors
    /// Fails if no leader confirms its term within `leader_wait`.
    async fn apply_control_barrier(&self, leader_wait: Duration) -> Result<bool, Refusal>;
}

/// The check of a caller that precedes their call's first write to the control group. Like a
/// [`crate::Scope`], it belongs to a future, and does not extend to spawned tasks.
pub struct Reauthorization {
    check: Box<dyn Fn() -> Result<(), Refusal> + Send + Sync>,
    is_settled: AtomicBool,
}

impl Reauthorization {
    /// Runs `call`. `check` says whether the local replica still admits its caller.
    pub fn run<F: Future>(
        check: Box<dyn Fn() -> Result<(), Refusal> + Send + Sync>,
        call: F,
    ) -> impl Future<Output = F::Output> {
        CURRENT.scope(Arc::new(Self { check, is_settled: AtomicBool::new(false) }), call)
    }

    /// Returns the check that the current call has yet to settle.
    pub fn pending() -> Option<Arc<Self>> {
        let current = CURRENT.try_with(Arc::clone).ok();
        current.filter(|current| !current.is_settled.load(Ordering::Relaxed))
    }

    /// Checks the caller against the local replica.
    ///
    /// # Errors
    /// Returns why the caller is no longer admitted.
    pub fn check(&self) -> Result<(), Refusal> {
        (self.check)()
    }

    /// Lets the rest of the call proceed unchecked, once one of its writes may have been applied. An
    /// admin who disables their own account must still be able to remove their agent.
    pub fn settle(&self) {
        self.is_settled.store(true, Ordering::Relaxed);
    }
}
