//! The liveness and readiness that a node reports to gRPC health checks.

use tonic_health::ServingStatus;
use tonic_health::pb::health_server::Health as _;
use tonic_health::pb::{HealthCheckRequest, health_check_response};
use tonic_health::server::{HealthReporter, HealthService};

/// The health check name that reports whether the process is responsive and does not need a restart.
const LIVENESS: &str = "liveness";

/// The health check name that reports whether the node accepts client calls.
const READINESS: &str = "readiness";

/// The health check names that follow readiness. The empty name stands for the whole server.
const READY_NAMES: [&str; 6] = [
    "",
    READINESS,
    "antiphon.api.v1.ConversationService",
    "antiphon.api.v1.AgentService",
    "antiphon.api.v1.SupervisorService",
    "antiphon.api.v1.ClusterService",
];

/// The status that a node reports to gRPC health checks. Cheap to clone.
#[derive(Clone)]
pub struct Health {
    reporter: HealthReporter,
}

impl Health {
    /// Creates a health status that is live but not ready.
    pub async fn new() -> Self {
        let health = Self { reporter: HealthReporter::new() };
        health.reporter.set_service_status(LIVENESS, ServingStatus::Serving).await;
        health.set_ready(false).await;
        health
    }

    /// Returns the gRPC health service that reports this status.
    pub fn service(&self) -> HealthService {
        HealthService::from_health_reporter(self.reporter.clone())
    }

    /// Returns true while the node accepts client calls.
    pub async fn is_ready(&self) -> bool {
        let request = tonic::Request::new(HealthCheckRequest { service: READINESS.to_owned() });
        let serving = health_check_response::ServingStatus::Serving;
        self.service().check(request).await.is_ok_and(|answer| answer.get_ref().status() == serving)
    }

    /// Fails the liveness check from now on, because only a restart can help the node.
    pub async fn set_failed(&self) {
        let status = ServingStatus::NotServing;
        self.reporter.set_service_status(LIVENESS, status).await;
    }

    /// Sets whether the node accepts calls. Set it to true when the node starts serving and to
    /// false when it drains.
    pub async fn set_ready(&self, ready: bool) {
        let status = if ready { ServingStatus::Serving } else { ServingStatus::NotServing };
        for name in READY_NAMES {
            self.reporter.set_service_status(name, status).await;
        }
    }

    /// Ends every `Watch` call after its last status, so that none keeps its connection open during
    /// shutdown. Later checks fail with `NOT_FOUND`.
    pub async fn close(&self) {
        let mut reporter = self.reporter.clone();
        for name in READY_NAMES.into_iter().chain([LIVENESS]) {
            reporter.clear_service_status(name).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt as _, StreamExt as _};

    use super::*;

    #[tokio::test]
    async fn closing_ends_a_watch() {
        let health = Health::new().await;
        let request = tonic::Request::new(HealthCheckRequest::default());
        let statuses = health.service().watch(request).await.unwrap().into_inner();
        health.close().await;
        assert_eq!(statuses.count().now_or_never(), Some(1));
    }
}
