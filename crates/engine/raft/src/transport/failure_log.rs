//! Decides which failures to connect to a peer are worth a warning.

use std::time::Duration;

use tokio::time::Instant;

/// How long the first connection to a peer may fail without a warning. The peer may still be
/// starting, or may not have heard of this node yet.
const FIRST_CONNECTION_GRACE: Duration = Duration::from_secs(10);

/// The connection failures of one link.
#[derive(Debug, Default)]
pub struct FailureLog {
    has_connected: bool,
    first_failure: Option<Instant>,
    last_reported: Option<String>,
}

impl FailureLog {
    /// Records that the link has connected.
    pub fn connected(&mut self) {
        self.has_connected = true;
        self.last_reported = None;
    }

    /// Records a failure. Returns true unless it has just been reported, or the peer may be starting.
    pub fn should_report(&mut self, reason: &str) -> bool {
        let first_failure = *self.first_failure.get_or_insert_with(Instant::now);
        let is_expected = !self.has_connected && first_failure.elapsed() < FIRST_CONNECTION_GRACE;
        if is_expected || self.last_reported.as_deref() == Some(reason) {
            return false;
        }
        self.last_reported = Some(reason.to_owned());
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn first_connection_is_reported_only_if_it_keeps_failing() {
        let mut log = FailureLog::default();
        assert!(!log.should_report("refused"));
        tokio::time::advance(FIRST_CONNECTION_GRACE).await;
        assert!(log.should_report("refused"));
        assert!(!log.should_report("refused"));
    }

    #[tokio::test(start_paused = true)]
    async fn lost_connection_is_reported_at_once() {
        let mut log = FailureLog::default();
        log.connected();
        assert!(log.should_report("refused"));
    }
}
