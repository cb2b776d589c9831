//! Exports a node's traces to an OpenTelemetry collector.
//!
//! Request handling never waits for the collector. Spans that it does not accept in time are
//! dropped and counted, and the cause is logged once per outage. Each node has its own
//! tracer provider, which exists only if a collector is configured.
//!
//! The SDK's batch processors are not used, because they block a thread at shutdown and do not
//! report how many spans they drop. The export task here runs on the node's executor and network,
//! and IDs come from the node's generator, so a traced node is as reproducible as an untraced one.

#[cfg(test)]
mod tls_test;
#[cfg(test)]
mod tracer_test;

use std::time::Duration;
use std::{fmt, io};

use opentelemetry::global::BoxedTracer;
use opentelemetry::trace::{SpanId, TraceId, TracerProvider as _};
use opentelemetry::{Context, InstrumentationScope, KeyValue};
use opentelemetry_otlp::{RetryPolicy, SpanExporter, WithTonicConfig as _};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{
    IdGenerator, Sampler, SdkTracerProvider, Span, SpanData, SpanExporter as _, SpanProcessor,
};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_util::sync::CancellationToken;

use crate::outbound::ExternalService;
use crate::tasks::mailbox::{self, Receiver, Sender};
use crate::telemetry::metrics::{IntCounter, MetricDesc, MetricKind, Registry, register};
use crate::{Env, Random, Tracer};

/// The release version, which identifies the service to the collector.
const VERSION: &str = env!("CARGO_PKG_VERSION");
/// Maximum number of spans queued for export. Additional spans are dropped. At 20,000 messages per
/// second and four spans each, this covers 0.1 s when all are traced, or 2 s at the default 5%
/// sample ratio.
const SPANS_MAX: usize = 8_192;
/// Maximum number of spans per export. At 300 bytes each, a batch is 150 KiB, far below the 4 MiB
/// receive limit of collectors.
const BATCH_MAX: usize = 512;
/// How long a batch waits for more spans before it is exported.
pub const BATCH_WAIT: Duration = Duration::from_secs(1);
/// Timeout for one export call.
pub const EXPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay after a failed export. New spans queue in the meantime, up to [`SPANS_MAX`].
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

/// A handle to a node's trace export counters. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Telemetry {
    sent: IntCounter,
    dropped: IntCounter,
}

impl Default for Telemetry {
    fn default() -> Self {
        Self { sent: SPANS_SENT.counter(), dropped: SPANS_DROPPED.counter() }
    }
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
    ) -> io::Result<(Self, Env)> {
        if options.collector.is_empty() {
            return Ok((Self::default(), env));
        }
        let collector = ExternalService {
            ca_file_key: "telemetry.otlp_ca_file",
            address: &options.collector,
            ca_file: &options.ca_file,
            connect_timeout: EXPORT_TIMEOUT,
        };
        let endpoint = collector.connector(&env).await?;
        let mut client = SpanExporter::builder()
            .with_tonic()
            .with_channel(endpoint.connection())
            .with_retry_policy(RetryPolicy::disabled())
            .build()
            .map_err(io::Error::other)?;
        let resource = Resource::builder_empty().with_attributes([
            KeyValue::new("service.name", "antiphon"),
            KeyValue::new("service.version", VERSION),
            KeyValue::new("service.instance.id", options.node.clone()),
            KeyValue::new("antiphon.site", options.site.clone()),
        ]);
        client.set_resource(&resource.build());
        let telemetry = Self::default();
        let (tracer, spans) = telemetry.tracer(&env, options.sample_millionths);
        let export = Exporter {
            client,
            spans,
            counters: telemetry.clone(),
            failure_hint: if collector.is_encrypted() { TLS_FAILURE_HINT } else { FAILURE_HINT },
            failure_logged: false,
        };
        env.edge.spawn("trace export", export.run(stop)).detach();
        env.tracer = tracer;
        Ok((telemetry, env))
    }

    /// Returns the number of spans that the collector accepted and the number that were dropped.
    pub fn counts(&self) -> (u64, u64) {
        (self.sent.get(), self.dropped.get())
    }

    /// Adds the export counters to a node's registry.
    pub fn register(&self, registry: &Registry) {
        register(registry, &self.sent);
        register(registry, &self.dropped);
    }

    /// Creates a tracer and the queue that receives its finished spans.
    fn tracer(&self, env: &Env, sample_millionths: u32) -> (Tracer, Receiver<SpanData>) {
        let (spans, finished) = mailbox::bounded("spans", SPANS_MAX);
        let counters = self.clone();
        let provider = SdkTracerProvider::builder()
            // `Tracer` samples first, so that an untraced request allocates nothing.
            .with_sampler(Sampler::AlwaysOn)
            .with_id_generator(SeededIds(env.random.fork()))
            .with_span_processor(ExportQueue { spans, counters })
            .build();
        let scope = InstrumentationScope::builder("antiphon").with_version(VERSION);
        let tracer = BoxedTracer::new(Box::new(provider.tracer_with_scope(scope.build())));
        (Tracer::new(env, tracer, sample_millionths), finished)
    }
}

/// Draws nonzero trace and span IDs from the node's generator.
struct SeededIds(Random);

impl fmt::Debug for SeededIds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SeededIds")
    }
}

impl IdGenerator for SeededIds {
    fn new_trace_id(&self) -> TraceId {
        (u128::from(self.0.next_u64().max(1)) << 64 | u128::from(self.0.next_u64())).into()
    }

    fn new_span_id(&self) -> SpanId {
        self.0.next_u64().max(1).into()
    }
}

/// Passes finished spans to the export task without blocking.
#[derive(Debug)]
struct ExportQueue {
    spans: Sender<SpanData>,
    counters: Telemetry,
}

impl SpanProcessor for ExportQueue {
    fn on_start(&self, _: &mut Span, _: &Context) {}

    fn on_end(&self, span: SpanData) {
        if self.spans.try_send(span).is_err() {
            self.counters.dropped.inc();
        }
    }

    fn force_flush(&self) -> OTelSdkResult {
        Ok(())
    }

    fn shutdown_with_timeout(&self, _: Duration) -> OTelSdkResult {
        Ok(())
    }
}

/// The advice that is logged when an export fails.
const FAILURE_HINT: &str = "check that a collector is listening at the address in telemetry.otlp";
/// The advice that is logged when an export over TLS fails, possibly because of the certificate.
const TLS_FAILURE_HINT: &str = "check that a collector is listening with TLS at the address in telemetry.otlp, and that its \
 certificate is valid for that host and signed by a CA in telemetry.otlp_ca_file";

/// The task that batches spans and sends them to the collector.
struct Exporter {
    client: SpanExporter,
    spans: Receiver<SpanData>,
    counters: Telemetry,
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
            let count = batch.len() as u64;
            if !self.export(batch, EXPORT_TIMEOUT).await {
                self.counters.dropped.inc_by(count);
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
    async fn collect_batch(&mut self, first: SpanData, stop: &CancellationToken) -> Vec<SpanData> {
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
    async fn export(&mut self, batch: Vec<SpanData>, within: Duration) -> bool {
        let count = batch.len() as u64;
        let reason = match timeout(within, self.client.export(batch)).await {
            Ok(Ok(())) => {
                self.counters.sent.inc_by(count);
                if std::mem::take(&mut self.failure_logged) {
                    tracing::info!("trace export has recovered");
                }
                return true;
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("no response within {within:?}"),
        };
        if !std::mem::replace(&mut self.failure_logged, true) {
            let next = self.failure_hint;
            tracing::warn!(reason, next, "trace export failed; dropping spans");
        }
        false
    }
}
