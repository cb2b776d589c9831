//! The metrics of the requests that this node makes to model endpoints.

use platform::telemetry::metrics::{
    HistogramVec, IntCounterVec, MetricDesc, MetricKind, Registry, register,
};

const REQUESTS: MetricDesc = MetricDesc {
    name: "antiphon_model_requests_total",
    kind: MetricKind::Counter,
    help: "Requests to model endpoints by outcome: `ok`, `failed`, `timeout`, `rejected` by the \
           endpoint, or not sent because of `circuit_open` or `busy`.",
    labels: &["endpoint", "operation", "outcome"],
};
const REQUEST_SECONDS: MetricDesc = MetricDesc {
    name: "antiphon_model_request_duration_seconds",
    kind: MetricKind::Histogram,
    help: "The duration of requests to model endpoints.",
    labels: &["endpoint", "operation"],
};
const TOKENS: MetricDesc = MetricDesc {
    name: "antiphon_model_tokens_total",
    kind: MetricKind::Counter,
    help: "The tokens that model endpoints reported for prompts and replies.",
    labels: &["endpoint", "operation"],
};
const BUCKETS: &[f64] = &[0.05, 0.1, 0.25, 0.5, 1.0, 2.0, 4.0, 8.0, 16.0];

/// The metrics that the service adds to the node's registry.
pub const METRICS: &[MetricDesc] = &[REQUESTS, REQUEST_SECONDS, TOKENS];

pub(crate) struct Metrics {
    pub(crate) requests: IntCounterVec,
    pub(crate) request_seconds: HistogramVec,
    pub(crate) tokens: IntCounterVec,
}

impl Metrics {
    pub(crate) fn new(registry: &Registry) -> Self {
        let metrics = Self {
            requests: REQUESTS.counter_vec(),
            request_seconds: REQUEST_SECONDS.histogram_vec(BUCKETS),
            tokens: TOKENS.counter_vec(),
        };
        register(registry, &metrics.requests);
        register(registry, &metrics.request_seconds);
        register(registry, &metrics.tokens);
        metrics
    }
}
