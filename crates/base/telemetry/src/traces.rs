//! Exports a node's traces to an OpenTelemetry collector.
//!
//! Request handling never waits for the collector. Spans that it does not accept in time are
//! dropped and counted, and the cause is logged once per outage. Spans are created by
//! `platform::trace` and encoded by `otlp`. The `outbound` module opens the connection.

mod otlp;

#[cfg(test)]
mod tls_test;

use std::sync::Arc;
use std::time::Duration;

use opentelemetry_proto::tonic::collector::trace::v1::trace_service_client::TraceServiceClient;
use opentelemetry_proto::tonic::resource::v1::Resource;
use platform::Env;
use platform::mailbox::Receiver;
use platform::metrics::{Counter, MetricDesc, MetricKind};
use platform::trace::{Span, Tracer};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;

use platform::outbound::{ExternalService, root_cause_of};

/// Maximum number of spans per export. At 300 bytes each, a batch is 150 KiB, far below the 4 MiB
/// receive limit of collectors.
const BATCH_MAX: usize = 512;
/// How long a batch waits for more spans before it is exported.
pub const BATCH_WAIT: Duration = Duration::from_secs(1);
/// Timeout for one export call.
pub const EXPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay after a failed export. New spans queue in the meantime, up to the tracer's limit.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Timeout for the final export at shutdown.
const FINAL_EXPORT_TIMEOUT: Duration = Duration::from_millis(500);

/// The metric for spans that the collector accepted.
pub const SPANS_SENT: MetricDesc = MetricDesc {
    name: "antiphon_trace_spans_sent_total",
    kind: MetricKind::Counter,
    help: "Spans accepted by the collector (`telemetry.otlp`).",
    labels: &[],
};
/// The metric for spans that were dropped.
pub const SPANS_DROPPED: MetricDesc = MetricDesc {
    name: "antiphon_trace_spans_dropped_total",
    kind: MetricKind::Counter,
    help: "Spans dropped because the collector did not accept them in time.",
    labels: &[],
};

/// Where a node exports its traces, and how they identify the node.
#[derive(Debug, Clone)]
pub struct TraceOptions {
    /// The collector's URL. Empty disables tracing.
    pub collector: String,
    /// The PEM file with the CAs to trust. Empty selects the system bundle.
    pub ca_file: String,
    /// How many of a million requests without a trace context start a trace.
    pub sample_millionths: u32,
    /// The site name.
    pub site: String,
    /// The node name.
    pub node: String,
}

/// A handle to a node's tracer and export counters. Cheap to clone.
#[derive(Clone, Default)]
pub struct Telemetry {
    tracer: Tracer,
    counters: Arc<ExportCounters>,
}

#[derive(Default)]
struct ExportCounters {
    sent: Counter,
    dropped: Counter,
}

impl Telemetry {
    /// Starts the exporter if a collector is configured. It runs until `stop` is canceled. The
    /// returned `Env` contains the node's tracer.
    ///
    /// # Errors
    /// Fails if the collector's address is invalid or the CA certificates cannot be read. This
    /// function does not connect to the collector.
    pub async fn start(
        options: &TraceOptions,
        mut env: Env,
        stop: CancellationToken,
    ) -> Result<(Self, Env), std::io::Error> {
        if options.collector.is_empty() {
            return Ok((Self::default(), env));
        }
        let collector = ExternalService {
            key: "telemetry.otlp",
            address: &options.collector,
            ca_file: &options.ca_file,
            connect_timeout: EXPORT_TIMEOUT,
        };
        let endpoint = collector.connector(&env).await?;
        let (tracer, spans) = Tracer::new(&env, options.sample_millionths);
        let telemetry = Self {
            tracer: tracer.clone(),
            counters: Arc::default(),
        };
        let export = Exporter {
            client: TraceServiceClient::new(endpoint.connection()),
            resource: otlp::resource(options),
            spans,
            counters: telemetry.counters.clone(),
            failure_hint: match collector.is_encrypted() {
                true => TLS_FAILURE_HINT,
                false => FAILURE_HINT,
            },
            failure_logged: false,
        };
        env.edge.spawn("trace export", export.run(stop)).detach();
        env.tracer = tracer;
        Ok((telemetry, env))
    }

    /// Returns the number of spans that the collector accepted and the number that were dropped.
    pub fn counts(&self) -> (u64, u64) {
        let dropped = self.counters.dropped.get() + self.tracer.dropped();
        (self.counters.sent.get(), dropped)
    }
}

/// The advice that is logged when an export fails.
const FAILURE_HINT: &str = "check that a collector is listening at the address in telemetry.otlp";
/// The advice that is logged when an export over TLS fails, possibly because of the certificate.
const TLS_FAILURE_HINT: &str = "check that a collector is listening with TLS at the address in telemetry.otlp, and that its \
 certificate is valid for that host and signed by a CA in telemetry.otlp_ca_file";

/// The task that batches spans and sends them to the collector.
struct Exporter {
    client: TraceServiceClient<Channel>,
    resource: Resource,
    spans: Receiver<Span>,
    counters: Arc<ExportCounters>,
    /// The advice to log when an export fails.
    failure_hint: &'static str,
    /// True if a failure was logged and no export has succeeded since.
    failure_logged: bool,
}

impl Exporter {
    async fn run(mut self, stop: CancellationToken) {
        loop {
            let first = tokio::select! {
                biased;
                () = stop.cancelled() => break,
                first = self.spans.recv() => first,
            };
            let Some(first) = first else { return };
            let batch = self.collect_batch(first, &stop).await;
            let count = batch.len();
            if !self.export(batch, EXPORT_TIMEOUT).await {
                (0..count).for_each(|_| self.counters.dropped.increment());
                tokio::select! {
                    biased;
                    () = stop.cancelled() => break,
                    () = sleep(RETRY_DELAY) => {}
                }
            }
        }
        let mut last = Vec::new();
        while last.len() < BATCH_MAX
            && let Some(span) = self.spans.try_recv()
        {
            last.push(span);
        }
        if !last.is_empty() {
            self.export(last, FINAL_EXPORT_TIMEOUT).await;
        }
    }

    /// Collects a batch that starts with `first`, until it is full, its deadline passes or the node
    /// stops.
    async fn collect_batch(&mut self, first: Span, stop: &CancellationToken) -> Vec<Span> {
        let deadline = Instant::now() + BATCH_WAIT;
        let mut batch = vec![first];
        while batch.len() < BATCH_MAX {
            let next = tokio::select! {
                biased;
                () = stop.cancelled() => return batch,
                next = timeout_at(deadline, self.spans.recv()) => next,
            };
            match next {
                Ok(Some(span)) => batch.push(span),
                Ok(None) | Err(_) => break,
            }
        }
        batch
    }

    /// Sends a batch. Returns true if the collector accepted it.
    async fn export(&mut self, batch: Vec<Span>, within: Duration) -> bool {
        let count = batch.len();
        let request = otlp::request(&self.resource, batch);
        let reason = match timeout(within, self.client.export(request)).await {
            Ok(Ok(_)) => {
                (0..count).for_each(|_| self.counters.sent.increment());
                if std::mem::take(&mut self.failure_logged) {
                    tracing::info!("trace export has recovered");
                }
                return true;
            }
            Ok(Err(status)) => root_cause_of(&status),
            Err(_) => format!("no response within {within:?}"),
        };
        if !std::mem::replace(&mut self.failure_logged, true) {
            let next = self.failure_hint;
            tracing::warn!(reason, next, "trace export failed; dropping spans");
        }
        false
    }
}
