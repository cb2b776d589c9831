//! RPC metrics and tracing for the API listener: call counts, status codes and latency.
//!
//! Each call is counted once, when its status is sent or its client disconnects. It is counted
//! under the code that the client received, even if the listener ended the call. Unknown paths
//! share one label, so clients cannot create new time series. A traced call has a span, and so does
//! a call that fails because of a server error.
//!
//! Individual stream messages are not counted. `node::status` exports the metrics.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};

use futures::TryFutureExt;
use futures::future::MapOk;
use platform::Tracer;
use platform::telemetry::metrics::{
    CALL_BUCKETS, Histogram, HistogramVec, IntCounter, IntCounterVec, MetricDesc, MetricKind,
    Registry, register,
};
use platform::trace::{ActiveSpan, SpanKind, TRACEPARENT, TraceParent};
use proto_api::rpc::{Audit, RpcInfo, Schema};
use proto_api::v1::AuditMode;
use tokio::time::Instant;
use tonic::codegen::http::{HeaderMap, HeaderValue, Request, Response};
use tonic::{Code, Status};
use tower::{Layer, Service};

use crate::requests::call_log::CallRecord;

/// Counter of completed calls, by status code.
pub const REQUESTS: MetricDesc = MetricDesc {
    name: "antiphon_rpc_requests_total",
    kind: MetricKind::Counter,
    help: "Completed public API calls, by gRPC status code. A stream counts as one call.",
    labels: &["service", "method", "code"],
};
/// Histogram of unary call latency.
pub const DURATION: MetricDesc = MetricDesc {
    name: "antiphon_rpc_duration_seconds",
    kind: MetricKind::Histogram,
    help: "Latency of unary public API calls, from the request headers to the final status. Excludes streams.",
    labels: &["service", "method"],
};
/// Counter of requests that exceeded a rate limit.
pub const RATE_LIMITED: MetricDesc = MetricDesc {
    name: "antiphon_rpc_rate_limited_total",
    kind: MetricKind::Counter,
    help: "Calls refused and stream messages delayed by a rate limit: address, visitor, user, api_key or text.",
    labels: &["limit"],
};
/// Gauge of open client streams.
pub const OPEN_STREAMS: MetricDesc = MetricDesc {
    name: "antiphon_rpc_open_streams",
    kind: MetricKind::Gauge,
    help: "Open customer, agent and real-time statistics streams.",
    labels: &[],
};

/// The names of the gRPC status codes, indexed by their numeric value.
const CODES: [&str; 17] = [
    "OK",
    "CANCELLED",
    "UNKNOWN",
    "INVALID_ARGUMENT",
    "DEADLINE_EXCEEDED",
    "NOT_FOUND",
    "ALREADY_EXISTS",
    "PERMISSION_DENIED",
    "RESOURCE_EXHAUSTED",
    "FAILED_PRECONDITION",
    "ABORTED",
    "OUT_OF_RANGE",
    "UNIMPLEMENTED",
    "INTERNAL",
    "UNAVAILABLE",
    "DATA_LOSS",
    "UNAUTHENTICATED",
];
/// The service and method label for unknown paths.
pub const OTHER: &str = "other";

pub(crate) fn code_name(code: Code) -> &'static str {
    CODES[code as usize]
}

/// Returns true if a call has failed through no fault of its client.
pub(crate) fn is_server_error(code: Code) -> bool {
    matches!(
        code,
        Code::Unknown
            | Code::DeadlineExceeded
            | Code::Internal
            | Code::Unavailable
            | Code::DataLoss
    )
}

/// The metrics of one RPC method.
#[derive(Debug)]
pub struct MethodMetrics {
    /// The full service name, such as `antiphon.api.v1.ConversationService`.
    pub service: String,
    /// The method name, such as `Send`.
    pub method: String,
    path: String,
    is_unary: bool,
    is_audited: bool,
    /// The series are created on first use, so that the page has no lines for unused methods.
    completed: [OnceLock<IntCounter>; CODES.len()],
    /// The latency histogram. Empty until a unary call completes.
    pub latency: OnceLock<Histogram>,
}

impl MethodMetrics {
    fn new(service: &str, method: &str, is_unary: bool) -> Self {
        Self {
            service: service.to_owned(),
            method: method.to_owned(),
            path: format!("/{service}/{method}"),
            completed: Default::default(),
            is_unary,
            is_audited: false,
            latency: OnceLock::new(),
        }
    }

    /// Returns the number of completed calls per status code name, omitting codes with a count of
    /// zero.
    pub fn completed(&self) -> impl Iterator<Item = (&'static str, u64)> + '_ {
        let counts = self.completed.iter().map(|count| count.get().map_or(0, IntCounter::get));
        CODES.into_iter().zip(counts).filter(|(_, count)| *count > 0)
    }
}

/// The metrics of all methods on an API listener.
#[derive(Debug)]
pub struct RpcMetrics {
    /// Sorted by request path.
    methods: Vec<MethodMetrics>,
    other: MethodMetrics,
    requests: IntCounterVec,
    durations: HistogramVec,
    rate_limited: IntCounterVec,
}

impl RpcMetrics {
    /// Creates zeroed metrics for every RPC in `schemas`.
    pub fn new(schemas: impl IntoIterator<Item = &'static Schema>) -> Self {
        let rpcs = schemas.into_iter().flat_map(|schema| schema.rpcs);
        let of_rpc = |rpc: &RpcInfo| {
            let (service, method) = rpc.path.trim_start_matches('/').split_once('/')?;
            let records_each_call =
                matches!(rpc.audit, Audit::Recorded(AuditMode::Unspecified | AuditMode::Atomic));
            let is_audited = records_each_call && !rpc.read_only && !rpc.streaming;
            Some(MethodMetrics {
                is_audited,
                ..MethodMetrics::new(service, method, !rpc.streaming)
            })
        };
        let mut methods: Vec<_> = rpcs.filter_map(of_rpc).collect();
        methods.sort_by(|a, b| a.path.cmp(&b.path));
        Self {
            methods,
            other: MethodMetrics::new(OTHER, OTHER, false),
            requests: REQUESTS.counter_vec(),
            durations: DURATION.histogram_vec(CALL_BUCKETS),
            rate_limited: RATE_LIMITED.counter_vec(),
        }
    }

    /// Adds the call counts and latencies to a node's registry.
    pub fn register(&self, registry: &Registry) {
        register(registry, &self.requests);
        register(registry, &self.durations);
        register(registry, &self.rate_limited);
    }

    /// Counts a call or a stream message that exceeded the rate limit named `limit`.
    pub fn count_rate_limited(&self, limit: &str) {
        self.rate_limited.with_label_values(&[limit]).inc();
    }

    /// Returns the metrics of every method, followed by the entry for unknown paths.
    pub fn methods(&self) -> impl Iterator<Item = &MethodMetrics> {
        self.methods.iter().chain([&self.other])
    }

    /// Counts a call that was refused before it reached a service.
    pub fn count_refused(&self, path: &str, code: Code) {
        self.count(self.at(self.find(path)), code);
    }

    fn count(&self, method: &MethodMetrics, code: Code) {
        let labels = [&*method.service, &method.method, CODES[code as usize]];
        let series = || self.requests.with_label_values(&labels);
        method.completed[code as usize].get_or_init(series).inc();
    }

    /// Returns the index in `methods` for a request path.
    pub(crate) fn find(&self, path: &str) -> Option<usize> {
        self.methods.binary_search_by(|method| method.path.as_str().cmp(path)).ok()
    }

    /// Returns the request path for an index from [`Self::find`].
    pub(crate) fn path_of(&self, method: usize) -> &str {
        &self.methods[method].path
    }

    /// Returns true if an index from [`Self::find`] is that of a change that the audit log records.
    pub(crate) fn is_audited(&self, method: usize) -> bool {
        self.methods[method].is_audited
    }

    fn at(&self, found: Option<usize>) -> &MethodMetrics {
        found.map_or(&self.other, |at| &self.methods[at])
    }
}

/// A layer that records metrics for every call, and spans for traced calls.
#[derive(Debug, Clone)]
pub struct MetricsLayer {
    /// Where calls are counted and timed.
    pub metrics: Arc<RpcMetrics>,
    /// Creates spans for traced calls.
    pub tracer: Tracer,
}

impl<S> Layer<S> for MetricsLayer {
    type Service = MetricsService<S>;

    fn layer(&self, inner: S) -> MetricsService<S> {
        MetricsService { inner, layer: self.clone() }
    }
}

/// Wraps a service so that its calls are counted but not traced.
pub fn counted<S>(metrics: Arc<RpcMetrics>, service: S) -> MetricsService<S> {
    let tracer = Tracer::default();
    MetricsLayer { metrics, tracer }.layer(service)
}

/// A service that records metrics for its calls.
#[derive(Debug, Clone)]
pub struct MetricsService<S> {
    inner: S,
    layer: MetricsLayer,
}

type ResponseHook<B> = Box<dyn FnOnce(Response<B>) -> Response<MetricsBody<B>> + Send>;

impl<S, A, B> Service<Request<A>> for MetricsService<S>
where
    S: Service<Request<A>, Response = Response<B>>,
{
    type Response = Response<MetricsBody<B>>;
    type Error = S::Error;
    type Future = MapOk<S::Future, ResponseHook<B>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<A>) -> Self::Future {
        // If the call is dropped before it has a status, it is counted as canceled.
        let mut call = CallTracker::begin(&self.layer, request.uri().path(), request.headers());
        call.record = request.extensions().get().cloned();
        // Make this span the parent of all downstream spans.
        if let Some(span) = &call.span
            && let Ok(ours) = HeaderValue::try_from(span.trace().to_string())
        {
            request.headers_mut().insert(TRACEPARENT, ours);
        }
        self.inner.call(request).map_ok(Box::new(move |response| {
            call.observe_headers(response.headers());
            response.map(|body| MetricsBody { body, call })
        }))
    }
}

/// Parses the `traceparent` header. Returns `None` if it is missing or invalid.
pub fn trace_parent(headers: &HeaderMap) -> Option<TraceParent> {
    headers.get(TRACEPARENT)?.to_str().ok()?.parse().ok()
}

/// Tracks one call and counts it exactly once.
#[derive(Debug)]
struct CallTracker {
    layer: MetricsLayer,
    method: Option<usize>,
    started_at: Instant,
    counted: bool,
    /// True if the client sent a valid `traceparent` header.
    has_trace_parent: bool,
    /// The listener's record of the call, which has the status code if the listener has ended it.
    record: Option<CallRecord>,
    /// The span of a traced unary call. Streams have one span per message instead.
    span: Option<ActiveSpan>,
}

impl CallTracker {
    fn begin(layer: &MetricsLayer, path: &str, headers: &HeaderMap) -> Self {
        let method = layer.metrics.find(path);
        let mut call = Self {
            layer: layer.clone(),
            method,
            started_at: Instant::now(),
            counted: false,
            has_trace_parent: false,
            record: None,
            span: None,
        };
        if layer.tracer.is_enabled() && layer.metrics.at(method).is_unary {
            let asked = trace_parent(headers);
            call.has_trace_parent = asked.is_some();
            call.span = layer.tracer.start_span(asked, path, SpanKind::Server);
        }
        call
    }

    /// Counts the call if these headers or trailers contain its status.
    fn observe_headers(&mut self, headers: &HeaderMap) {
        if let Some(status) = Status::from_header_map(headers) {
            if let Some(record) = &self.record {
                record.note_reason(headers);
            }
            self.end(status.code());
        }
    }

    fn end(&mut self, code: Code) {
        if std::mem::replace(&mut self.counted, true) {
            return;
        }
        let code = self.record.as_ref().map_or(code, |record| record.set_code(code));
        let metrics = self.layer.metrics.clone();
        let method = metrics.at(self.method);
        metrics.count(method, code);
        let duration = self.started_at.elapsed();
        if method.is_unary {
            let labels = [&method.service, &method.method];
            let series = || metrics.durations.with_label_values(&labels);
            let latency = method.latency.get_or_init(series);
            latency.observe(duration.as_secs_f64());
            self.end_span(code, method);
        }
    }

    /// Ends the call's span. A call that failed because of a server error gets a span even if it
    /// was not sampled.
    fn end_span(&mut self, code: Code, method: &MethodMetrics) {
        let is_server_error = is_server_error(code);
        let tracer = &self.layer.tracer;
        let mut span = self.span.take();
        if span.is_none() && is_server_error && !self.has_trace_parent {
            span = tracer.start_backdated_span(self.started_at, &method.path, SpanKind::Server);
        }
        if let Some(span) = &mut span {
            if let Some(record) = &self.record {
                record.set_trace(span.trace());
                span.set_text("antiphon.call_id", record.id());
            }
            let name = code_name(code);
            span.set_text("rpc.response.status_code", name);
            if is_server_error {
                span.set_error(name);
            }
        }
    }
}

impl Drop for CallTracker {
    fn drop(&mut self) {
        self.end(Code::Cancelled);
    }
}

/// A response body that records the status code from its trailers.
#[derive(Debug)]
pub struct MetricsBody<B> {
    body: B,
    call: CallTracker,
}

impl<B: http_body::Body + Unpin> http_body::Body for MetricsBody<B> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<http_body::Frame<B::Data>, B::Error>>> {
        let frame = std::task::ready!(Pin::new(&mut self.body).poll_frame(context));
        if let Some(trailers) = frame.as_ref().and_then(|frame| frame.as_ref().ok()?.trailers_ref())
        {
            self.call.observe_headers(trailers);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> http_body::SizeHint {
        self.body.size_hint()
    }
}
