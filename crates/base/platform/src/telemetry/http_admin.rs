//! The admin HTTP endpoints: `/metrics`, `/healthz` and `/readyz`.
//!
//! The metrics page is rendered for one request at a time. Other requests wait, bounded by the
//! listener's connection limit. Responses never contain client-supplied content. The caller
//! renders the metrics page and serves the router on its own listener.

use std::sync::Arc;

use axum::Router;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::routing::get;
use tokio::sync::{Mutex, watch};

/// The content type of the Prometheus text format.
const METRICS_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The node's current health.
#[derive(Clone)]
pub struct HealthState {
    /// Why the node cannot work again until it is restarted, or `None` if it is live.
    pub failure: watch::Receiver<Option<String>>,
    /// Whether the node is ready to serve clients.
    pub ready: watch::Receiver<bool>,
    /// One sentence for each current problem on the node.
    pub problems: watch::Receiver<Vec<String>>,
}

impl HealthState {
    /// Builds the `/healthz` response: `ok`, or `failed` and a line with the reason.
    fn healthz_response(&self) -> (StatusCode, String) {
        match &*self.failure.borrow() {
            None => (StatusCode::OK, "ok\n".to_owned()),
            Some(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("failed\n{reason}\n")),
        }
    }

    /// Builds the `/readyz` response. The first line is `ready` or `not ready`, and each further
    /// line describes a problem.
    fn readyz_response(&self) -> (StatusCode, String) {
        let (status, answer) = if *self.ready.borrow() {
            (StatusCode::OK, "ready")
        } else {
            (StatusCode::SERVICE_UNAVAILABLE, "not ready")
        };
        let problems = self.problems.borrow();
        let lines = std::iter::once(answer).chain(problems.iter().map(String::as_str));
        (status, lines.flat_map(|line| [line, "\n"]).collect())
    }
}

/// Returns the routes of the admin port. `render` receives the node's readiness and returns the
/// metrics page.
pub fn router<F>(health: HealthState, render: impl Fn(bool) -> F + Send + 'static) -> Router
where
    F: Future<Output = String> + Send,
{
    // The lock allows one scrape at a time, because a scrape reads the state of every cell.
    let render = Arc::new(Mutex::new(render));
    let ready = health.ready.clone();
    let metrics = move || async move {
        let render = render.lock().await;
        let page = render(*ready.borrow());
        ([(CONTENT_TYPE, METRICS_TYPE)], page.await)
    };
    let liveness = health.clone();
    let not_found = "not found: try /metrics, /healthz or /readyz\n";
    Router::new()
        .route("/metrics", get(metrics))
        .route("/healthz", get(move || async move { liveness.healthz_response() }))
        .route("/readyz", get(move || async move { health.readyz_response() }))
        .fallback((StatusCode::NOT_FOUND, not_found))
}
