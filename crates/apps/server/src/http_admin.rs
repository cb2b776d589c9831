//! The admin HTTP endpoints: `/metrics`, `/healthz` and `/readyz`.
//!
//! The metrics page is rendered for one request at a time. Other requests wait, bounded by the
//! listener's connection limit. Responses never contain client-supplied content. The `metrics`
//! module builds the page, and `listener` accepts and drains connections.

use std::convert::Infallible;
use std::sync::Arc;

use http::header::{ALLOW, CONTENT_TYPE};
use http::{HeaderValue, Method, Response, StatusCode};
use tokio::sync::{Semaphore, watch};
use tonic::body::Body;
use tonic::service::Routes;

use crate::metrics::MetricsCollector;

/// The content type of the Prometheus text format.
const METRICS_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";
/// The content type of all other responses.
const TEXT_TYPE: &str = "text/plain; charset=utf-8";

/// The node's current health.
pub(crate) struct HealthState {
    /// Whether the node is ready to serve clients.
    pub(crate) ready: watch::Receiver<bool>,
    /// One sentence for each current problem on the node.
    pub(crate) problems: watch::Receiver<Vec<String>>,
}

impl HealthState {
    /// Builds the `/readyz` response. The first line is `ready` or `not ready`, and each further
    /// line describes a problem.
    fn readyz_response(&self) -> (StatusCode, String) {
        let (status, answer) = match *self.ready.borrow() {
            true => (StatusCode::OK, "ready"),
            false => (StatusCode::SERVICE_UNAVAILABLE, "not ready"),
        };
        let problems = self.problems.borrow();
        let lines = std::iter::once(answer).chain(problems.iter().map(String::as_str));
        (status, lines.flat_map(|line| [line, "\n"]).collect())
    }
}

/// The handler for the admin HTTP endpoints.
pub(crate) struct HttpAdmin {
    metrics: MetricsCollector,
    state: HealthState,
    /// Allows one metrics scrape at a time, because a scrape reads the state of every cell.
    scrape_permit: Semaphore,
}

impl HttpAdmin {
    pub(crate) fn new(metrics: MetricsCollector, state: HealthState) -> Self {
        Self {
            metrics,
            state,
            scrape_permit: Semaphore::new(1),
        }
    }

    /// Returns the routes for the admin listener.
    pub(crate) fn routes(self) -> Routes {
        let admin = Arc::new(self);
        let service = tower::service_fn(move |request: http::Request<_>| {
            let admin = admin.clone();
            let (head, _) = request.into_parts();
            async move { Ok::<_, Infallible>(admin.handle(&head.method, head.uri.path()).await) }
        });
        let router = Routes::default().into_axum_router();
        Routes::from(router.fallback_service(service)).prepare()
    }

    async fn handle(&self, method: &Method, path: &str) -> Response<Body> {
        if !matches!(*method, Method::GET | Method::HEAD) {
            let mut refused = text(
                StatusCode::METHOD_NOT_ALLOWED,
                TEXT_TYPE,
                "method not allowed: use GET or HEAD\n",
            );
            let allowed = HeaderValue::from_static("GET, HEAD");
            refused.headers_mut().insert(ALLOW, allowed);
            return refused;
        }
        match path {
            "/metrics" => {
                // The semaphore is never closed.
                let _permit = self.scrape_permit.acquire().await;
                let is_ready = *self.state.ready.borrow();
                text(
                    StatusCode::OK,
                    METRICS_TYPE,
                    self.metrics.render(is_ready).await,
                )
            }
            "/healthz" => text(StatusCode::OK, TEXT_TYPE, "ok\n"),
            "/readyz" => {
                let (status, page) = self.state.readyz_response();
                text(status, TEXT_TYPE, page)
            }
            _ => text(
                StatusCode::NOT_FOUND,
                TEXT_TYPE,
                "not found: try /metrics, /healthz or /readyz\n",
            ),
        }
    }
}

fn text(status: StatusCode, kind: &'static str, text: impl Into<String>) -> Response<Body> {
    let mut response = Response::new(Body::new(text.into()));
    *response.status_mut() = status;
    let kind = HeaderValue::from_static(kind);
    response.headers_mut().insert(CONTENT_TYPE, kind);
    response
}
