//! Logs the failures after which a service carries on.
//!
//! [`Store`](crate::Store), [`ApiClient`](crate::ApiClient) and the runner log theirs here, so a
//! failed commit or call is in the log whatever its caller does with the result.
//!
//! Invariants: each kind of failure is logged at most once a minute, so that an outage cannot flood
//! the log. A line has a refusal's reason and not its message, which can name a customer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use ports::Scope;
use ports::requests::errors::{is_transient, reason_text};
use proto_api::v1::{ErrorReason, Refusal};
use tokio::time::Instant;

use crate::ServiceContext;

const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// What has failed, in which RPC or job, and why. All three come from fixed sets.
type FailureKind = (&'static str, &'static str, ErrorReason);

/// When each kind of failure was last logged, and how often it has happened since. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct FailureLog(Arc<Mutex<BTreeMap<FailureKind, (Instant, u64)>>>);

impl FailureLog {
    /// Logs that `action`, such as "commit", has failed in the current RPC or job.
    pub(crate) fn note(&self, action: &'static str, refused: &Refusal) {
        let task = Scope::current().map_or("other", |scope| scope.cause());
        self.note_in(task, action, refused);
    }

    pub(crate) fn note_in(&self, task: &'static str, action: &'static str, refused: &Refusal) {
        let Some(count) = self.count_if_due((action, task, refused.reason())) else {
            return;
        };
        let reason = reason_text(refused.reason());
        // A leader change or a race causes these, and the status reports one that lasts.
        if is_transient(refused) || refused.reason() == ErrorReason::Conflict {
            tracing::info!(task, reason, count, "failed to {action}");
        } else {
            tracing::warn!(task, reason, count, "failed to {action}");
        }
    }

    /// Counts a failure. If a line is due, returns the number of failures since the last one.
    fn count_if_due(&self, kind: FailureKind) -> Option<u64> {
        let mut kinds = self.0.lock();
        if let Some((logged_at, unlogged)) = kinds.get_mut(&kind)
            && logged_at.elapsed() < LOG_INTERVAL
        {
            *unlogged += 1;
            return None;
        }
        let earlier = kinds.insert(kind, (Instant::now(), 0));
        Some(earlier.map_or(0, |(_, unlogged)| unlogged) + 1)
    }
}

impl ServiceContext {
    /// Logs a failure after which the caller carries on. `action` completes "failed to ...".
    pub fn log_failure(&self, action: &'static str, refused: &Refusal) {
        self.store.failures.note(action, refused);
    }

    /// Returns the value of a result, or else [logs its failure](Self::log_failure).
    pub fn tolerate<T>(&self, action: &'static str, result: Result<T, Refusal>) -> Option<T> {
        result.inspect_err(|refused| self.log_failure(action, refused)).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn repeated_failure_is_logged_once_a_minute_with_its_count() {
        let log = FailureLog::default();
        let kind = ("commit", "outbox", ErrorReason::QuorumLost);
        assert_eq!(log.count_if_due(kind), Some(1));
        assert_eq!(log.count_if_due(kind), None);
        assert_eq!(log.count_if_due(("commit", "outbox", ErrorReason::Internal)), Some(1));
        tokio::time::advance(LOG_INTERVAL).await;
        assert_eq!(log.count_if_due(kind), Some(2));
    }
}
