//! Decides from the answers to `OPTIONS` probes whether a PBX receives calls.

use std::net::SocketAddr;
use std::time::Duration;

/// How often a PBX is probed. A probe that is unanswered when the next is due has failed.
pub(crate) const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// The number of consecutive failed probes after which a PBX receives no calls.
const FAILURES_MAX: u32 = 3;
/// The number of consecutive successful probes after which it receives calls again.
const SUCCESSES_MIN: u32 = 2;

/// The state of one PBX.
pub(crate) struct Health {
    pub(crate) address: SocketAddr,
    pub(crate) is_responding: bool,
    /// The number of consecutive results that contradict `is_responding`.
    streak: u32,
    /// The `Call-ID` of the unanswered probe. It is random, so an answer is hard to forge.
    pending: Option<String>,
}

impl Health {
    /// A new PBX counts as responding until its first probe fails, so that a node refuses no calls
    /// just after it has started.
    pub(crate) fn new(address: SocketAddr) -> Self {
        Self { address, is_responding: true, streak: FAILURES_MAX - 1, pending: None }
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
        if is_success == self.is_responding {
            self.streak = 0;
            return;
        }
        self.streak += 1;
        let address = self.address;
        match is_success {
            true if self.streak >= SUCCESSES_MIN => {
                tracing::info!(%address, "a PBX answers again, and receives calls");
            }
            false if self.streak >= FAILURES_MAX => {
                tracing::warn!(%address, "a PBX fails its OPTIONS probes, and receives no calls");
            }
            _ => return,
        }
        (self.is_responding, self.streak) = (is_success, 0);
    }
}
