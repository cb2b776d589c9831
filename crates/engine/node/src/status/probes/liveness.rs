//! Liveness: whether the node has failed in a way that only a restart can repair.
//!
//! A lost quorum, a full disk and a halted replica do not count. A restart would not repair them,
//! and it would take a voter away from the groups that still work.

use std::time::Duration;

use cluster::control_state::CONTROL_NAME;
use storage::WalHealth;

use crate::status::probes::readiness::ReadinessMonitor;

/// Interval between liveness checks.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

impl ReadinessMonitor {
    /// Waits until the node has failed permanently, and then fails its liveness checks.
    pub(crate) async fn monitor_liveness(&self) {
        let reason = loop {
            match self.permanent_failure() {
                Some(reason) => break reason,
                None => self.timer_clock.wait_for_poll(POLL_INTERVAL).await,
            }
        };
        let at_node = &self.identity.node_name;
        tracing::error!(at_node, reason, "the node has failed and must be restarted");
        self.health.set_failed().await;
        self.readiness_state.failure.send_replace(Some(reason));
    }

    fn permanent_failure(&self) -> Option<String> {
        if let WalHealth::Failed { reason } = &*self.wal.health().borrow() {
            return Some(format!("the write-ahead log has failed: {reason}"));
        }
        let stopped = |name: &str, error: Option<String>| {
            error.map(|error| format!("the local replica of {name} has stopped: {error}"))
        };
        stopped(CONTROL_NAME, self.group.fatal_error()).or_else(|| {
            let cells = self.cells.all();
            let mut cells = cells.iter();
            cells.find_map(|cell| stopped(&cell.name, cell.group.fatal_error()))
        })
    }
}
