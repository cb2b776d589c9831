//! Decides from the answers to `OPTIONS` probes whether a PBX receives calls.

use std::net::SocketAddr;
use std::time::Duration;

use kit::CircuitBreaker;

/// How often a PBX is probed. A probe that is unanswered when the next is due has failed.
pub(crate) const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// The number of consecutive failed probes after which a PBX receives no calls.
const FAILURES_MAX: u32 = 3;

/// The state of one PBX.
pub(crate) struct Health {
    pub(crate) address: SocketAddr,
    /// Open while the PBX receives no calls.
    pub(crate) breaker: CircuitBreaker,
    /// The `Call-ID` of the unanswered probe. It is random, so an answer is hard to forge.
    pending: Option<String>,
}

impl Health {
    /// A new PBX counts as responding until its first probe fails, so that a node refuses no calls
    /// just after it has started.
    pub(crate) fn new(address: SocketAddr) -> Self {
        let mut breaker = CircuitBreaker::for_probes(FAILURES_MAX);
        for _ in 1..FAILURES_MAX {
            breaker.record_failure();
        }
        Self { address, breaker, pending: None }
    }

    /// Records that a probe was sent.
    pub(crate) fn probed(&mut self, call_id: String) {
        if self.pending.replace(call_id).is_some() {
            self.record(false);
        }
    }

    /// Records a response. Many PBXs answer `OPTIONS` with 404 or 405, which still shows that they
    /// are running, so only timeouts and server failures count against them.
    pub(crate) fn answered(&mut self, call_id: &str, status: u16) {
        if status >= 200 && self.pending.take_if(|sent| sent == call_id).is_some() {
            self.record(!matches!(status, 408 | 500 | 502..));
        }
    }

    fn record(&mut self, is_success: bool) {
        let address = self.address;
        let was_open = self.breaker.is_open();
        if is_success {
            if self.breaker.record_success() && was_open {
                tracing::info!(%address, "a PBX answers again, and receives calls");
            }
        } else if self.breaker.record_failure() {
            tracing::warn!(%address, "a PBX fails its OPTIONS probes, and receives no calls");
        }
    }
}
