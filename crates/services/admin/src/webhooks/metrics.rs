//! The delivery metrics. Each node counts the work that it does as a leader.

use platform::telemetry::metrics::{
    CALL_BUCKETS, Histogram, IntCounter, MetricDesc, MetricKind, Registry, register,
};

const ATTEMPTS: MetricDesc = MetricDesc {
    name: "antiphon_webhook_attempts_total",
    kind: MetricKind::Counter,
    help: "Webhook requests by outcome: `delivered`, `retrying`, or `failed` after the last attempt.",
    labels: &["outcome"],
};
const ATTEMPT_SECONDS: MetricDesc = MetricDesc {
    name: "antiphon_webhook_attempt_duration_seconds",
    kind: MetricKind::Histogram,
    help: "The duration of webhook requests.",
    labels: &[],
};
const OVERFLOWS: MetricDesc = MetricDesc {
    name: "antiphon_webhook_overflows_total",
    kind: MetricKind::Counter,
    help: "Deliveries that did not fit in a webhook's backlog. `failed` ones can be replayed, and \
           `dropped` ones are lost because the record store lacked room.",
    labels: &["outcome"],
};
pub(crate) const FAILING: MetricDesc = MetricDesc {
    name: "antiphon_webhooks_failing",
    kind: MetricKind::Gauge,
    help: "Webhooks that have failed deliveries in the groups that this node leads.",
    labels: &[],
};

/// The metrics that the service adds to the node's registry.
pub const METRICS: &[MetricDesc] = &[ATTEMPTS, ATTEMPT_SECONDS, OVERFLOWS, FAILING];

/// The instruments. Clones share them.
#[derive(Clone)]
pub(crate) struct Metrics {
    pub(crate) delivered: IntCounter,
    pub(crate) retrying: IntCounter,
    pub(crate) failed: IntCounter,
    pub(crate) attempt_seconds: Histogram,
    pub(crate) overflowed: IntCounter,
    pub(crate) dropped: IntCounter,
}

impl Metrics {
    pub(crate) fn new(registry: &Registry) -> Self {
        let attempts = ATTEMPTS.counter_vec();
        let overflows = OVERFLOWS.counter_vec();
        let attempt_seconds = ATTEMPT_SECONDS.histogram(CALL_BUCKETS);
        register(registry, &attempts);
        register(registry, &overflows);
        register(registry, &attempt_seconds);
        Self {
            delivered: attempts.with_label_values(&["delivered"]),
            retrying: attempts.with_label_values(&["retrying"]),
            failed: attempts.with_label_values(&["failed"]),
            attempt_seconds,
            overflowed: overflows.with_label_values(&["failed"]),
            dropped: overflows.with_label_values(&["dropped"]),
        }
    }
}
