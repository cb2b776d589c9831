//! Distributed tracing: records the path of a request through the cluster as spans.
//!
//! An untraced request costs one header lookup, plus one random number where a trace could start.
//! Recording never blocks on the exporter: spans that do not fit in its queue are dropped and
//! counted. Callers choose the span names, and the node's `telemetry` module exports the spans.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use tokio::time::Instant;

use crate::mailbox::{self, Receiver, Sender};
use crate::metrics::Counter;
use crate::{Env, Random};

/// The W3C Trace Context header name, also used for the message field that carries a trace.
pub const TRACEPARENT: &str = "traceparent";
/// The `tracing` target for spans that add context (site, node, trace ID) to log lines. It is
/// enabled at every log level.
pub const LOG_CONTEXT_TARGET: &str = "log_context";
/// Maximum number of spans queued for export. Additional spans are dropped. At 20,000 messages per
/// second and four spans each, this covers 0.1 s when all are traced, or 2 s at the default 5%
/// sample ratio.
const SPANS_MAX: usize = 8_192;
/// Maximum age of a log entry that gets an `apply` span. Older entries are being replayed and were
/// already traced when first applied.
const APPLY_SPAN_MAX_AGE_MS: u64 = 60_000;

/// The trace ID and span ID that are propagated with a request. Only sampled requests have one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TraceContext {
    /// The trace ID. Never 0.
    pub id: u128,
    /// The span ID. Never 0.
    pub span: u64,
}

impl fmt::Display for TraceContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "00-{:032x}-{:016x}-01", self.id, self.span)
    }
}

/// A parsed `traceparent` header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TraceParent {
    /// The caller sampled the request, so this trace continues.
    Sampled(TraceContext),
    /// The caller decided not to sample the request.
    NotSampled,
}

/// The error returned for a malformed `traceparent` header.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("expected the format 00-<32 hex digits>-<16 hex digits>-<2 hex digits>")]
pub struct InvalidTraceParent;

impl FromStr for TraceParent {
    type Err = InvalidTraceParent;

    /// Parses the W3C format. For an unknown version, parses the known fields and ignores the rest.
    fn from_str(text: &str) -> Result<Self, InvalidTraceParent> {
        let mut parts = text.split('-');
        let mut next = |digits: usize| {
            let part = parts.next().filter(|part| part.len() == digits);
            let part = part.filter(|part| part.bytes().all(is_lower_hex));
            part.ok_or(InvalidTraceParent)
        };
        let version = next(2)?;
        let (id, span, flags) = (next(32)?, next(16)?, next(2)?);
        let known = version == "00";
        if version == "ff" || known && parts.next().is_some() {
            return Err(InvalidTraceParent);
        }
        let id = u128::from_str_radix(id, 16).map_err(|_| InvalidTraceParent)?;
        let span = u64::from_str_radix(span, 16).map_err(|_| InvalidTraceParent)?;
        let flags = u8::from_str_radix(flags, 16).map_err(|_| InvalidTraceParent)?;
        match (id, span) {
            (0, _) | (_, 0) => Err(InvalidTraceParent),
            _ if flags & 1 == 0 => Ok(Self::NotSampled),
            _ => Ok(Self::Sampled(TraceContext { id, span })),
        }
    }
}

fn is_lower_hex(byte: u8) -> bool {
    matches!(byte, b'0'..=b'9' | b'a'..=b'f')
}

impl TraceContext {
    /// Parses a `traceparent` header. Returns `None` if it is malformed or not sampled.
    pub fn parse_sampled(text: &str) -> Option<Self> {
        match text.parse() {
            Ok(TraceParent::Sampled(trace)) => Some(trace),
            Ok(TraceParent::NotSampled) | Err(InvalidTraceParent) => None,
        }
    }

    /// Returns a `tracing` span that adds the trace ID to every line logged inside it.
    pub fn log_span(&self) -> tracing::Span {
        let trace_id = format!("{:032x}", self.id);
        tracing::error_span!(target: LOG_CONTEXT_TARGET, "traced", trace_id)
    }
}

/// The OpenTelemetry span kind, which describes how a span relates to its parent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SpanKind {
    /// Handles an incoming call.
    Server,
    /// Sends a message without waiting for it to be processed.
    Producer,
    /// Processes a message from a producer.
    Consumer,
}

/// A finished span, ready for export.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Span {
    /// The trace ID and this span's ID.
    pub trace: TraceContext,
    /// The ID of the parent span, or 0 for a root span.
    pub parent: u64,
    /// A link to the span in another trace that caused this one.
    pub link: Option<TraceContext>,
    /// A low-cardinality name, such as an API method or a processing stage.
    pub name: String,
    /// How the span relates to its parent.
    pub kind: SpanKind,
    /// The start time in nanoseconds since the Unix epoch, by this node's clock.
    pub start_ns: u64,
    /// The end time in nanoseconds since the Unix epoch, by this node's clock.
    pub end_ns: u64,
    /// The span attributes. They never contain text written by customers or agents.
    pub attributes: Vec<(&'static str, AttributeValue)>,
    /// A fixed string that identifies the error, if the operation failed.
    pub error: Option<&'static str>,
}

/// The value of a span attribute.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AttributeValue {
    /// A string, such as a name or an ID.
    Text(String),
    /// An integer.
    Number(i64),
}

/// Creates spans for one node. Cheap to clone. The default tracer is disabled and does nothing.
#[derive(Clone, Default)]
pub struct Tracer(Option<Arc<TracerInner>>);

struct TracerInner {
    random: Random,
    /// A new trace starts when a random `u64` is below this threshold.
    sample_threshold: u64,
    spans: Sender<Span>,
    dropped: Counter,
    created_at: Instant,
    created_ns: u64,
}

impl fmt::Debug for Tracer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() {
            "Tracer"
        } else {
            "Tracer(off)"
        })
    }
}

impl Tracer {
    /// Creates a tracer and the receiver from which the exporter reads finished spans. Of the
    /// requests that have no `traceparent`, the tracer samples `millionths` per million.
    pub fn new(env: &Env, millionths: u32) -> (Self, Receiver<Span>) {
        let (spans, finished) = mailbox::bounded("spans", SPANS_MAX);
        let share = u128::from(millionths.min(1_000_000)) << 64;
        let shared = TracerInner {
            random: env.random.fork(),
            sample_threshold: u64::try_from(share / 1_000_000).unwrap_or(u64::MAX),
            spans,
            dropped: Counter::default(),
            created_at: Instant::now(),
            created_ns: env.clock.now_ms().saturating_mul(1_000_000),
        };
        (Self(Some(Arc::new(shared))), finished)
    }

    /// Returns true if tracing is enabled.
    pub fn is_enabled(&self) -> bool {
        self.0.is_some()
    }

    /// Returns the number of spans dropped because the export queue was full.
    pub fn dropped(&self) -> u64 {
        self.0.as_ref().map_or(0, |shared| shared.dropped.get())
    }

    /// Starts a span for an incoming request. Follows the sampling decision in its `traceparent`,
    /// or applies the sample ratio if there is none. Returns `None` if the request is not traced.
    pub fn start_span(
        &self,
        parent: Option<TraceParent>,
        name: &str,
        kind: SpanKind,
    ) -> Option<ActiveSpan> {
        let shared = self.0.as_ref()?;
        match parent {
            Some(TraceParent::NotSampled) => None,
            Some(TraceParent::Sampled(trace)) => Some(shared.child(trace, name, kind)),
            None if shared.random.next_u64() < shared.sample_threshold => {
                Some(shared.root(Instant::now(), name, kind))
            }
            None => None,
        }
    }

    /// Starts a child span of `trace`. Returns `None` if tracing is disabled.
    pub fn start_child_span(
        &self,
        trace: TraceContext,
        name: &str,
        kind: SpanKind,
    ) -> Option<ActiveSpan> {
        let shared = self.0.as_ref()?;
        Some(shared.child(trace, name, kind))
    }

    /// Starts a backdated root span regardless of sampling. Used to record a request that failed
    /// but was not sampled.
    pub fn start_backdated_span(
        &self,
        started_at: Instant,
        name: &str,
        kind: SpanKind,
    ) -> Option<ActiveSpan> {
        let shared = self.0.as_ref()?;
        Some(shared.root(started_at, name, kind))
    }

    /// Starts the span for applying a log entry, as a new trace that links to `cause`.
    ///
    /// `wall_ms` is the proposer's wall clock time. Returns `None` for old entries, so replaying
    /// the log does not trace them again.
    pub fn start_apply_span(
        &self,
        cause: TraceContext,
        started_at: Instant,
        wall_ms: u64,
    ) -> Option<ActiveSpan> {
        let shared = self.0.as_ref()?;
        let now_ms = shared.unix_ns_at(started_at) / 1_000_000;
        if wall_ms.saturating_add(APPLY_SPAN_MAX_AGE_MS) < now_ms {
            return None;
        }
        let mut span = shared.root(started_at, "apply", SpanKind::Consumer);
        span.0.link = Some(cause);
        Some(span)
    }
}

impl TracerInner {
    fn root(self: &Arc<Self>, started_at: Instant, name: &str, kind: SpanKind) -> ActiveSpan {
        let high = u128::from(self.random_id());
        let trace = TraceContext {
            id: high << 64 | u128::from(self.random.next_u64()),
            span: 0,
        };
        self.open(trace, started_at, (name, kind))
    }

    fn child(self: &Arc<Self>, after: TraceContext, name: &str, kind: SpanKind) -> ActiveSpan {
        self.open(after, Instant::now(), (name, kind))
    }

    fn open(
        self: &Arc<Self>,
        after: TraceContext,
        started_at: Instant,
        (name, kind): (&str, SpanKind),
    ) -> ActiveSpan {
        ActiveSpan(Box::new(ActiveSpanInner {
            shared: self.clone(),
            trace: TraceContext {
                id: after.id,
                span: self.random_id(),
            },
            parent: after.span,
            link: None,
            name: name.to_owned(),
            kind,
            started_at,
            attributes: Vec::new(),
            error: None,
        }))
    }

    /// Returns a random nonzero ID.
    fn random_id(&self) -> u64 {
        self.random.next_u64().max(1)
    }

    fn unix_ns_at(&self, at: Instant) -> u64 {
        let since = at.saturating_duration_since(self.created_at);
        let since = u64::try_from(since.as_nanos()).unwrap_or(u64::MAX);
        self.created_ns.saturating_add(since)
    }
}

/// A span in progress, which ends when dropped. It is boxed because most calls and actions hold an
/// `Option` of it that is `None`.
#[must_use = "a span ends when it is dropped"]
pub struct ActiveSpan(Box<ActiveSpanInner>);

struct ActiveSpanInner {
    shared: Arc<TracerInner>,
    trace: TraceContext,
    parent: u64,
    link: Option<TraceContext>,
    name: String,
    kind: SpanKind,
    started_at: Instant,
    attributes: Vec<(&'static str, AttributeValue)>,
    error: Option<&'static str>,
}

impl fmt::Debug for ActiveSpan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} in trace {}", self.0.name, self.0.trace)
    }
}

impl ActiveSpan {
    /// Returns the context to propagate to child spans.
    pub fn trace(&self) -> TraceContext {
        self.0.trace
    }

    /// Adds a string attribute. Use it for names and IDs, never for text written by customers or
    /// agents.
    pub fn set_text(&mut self, key: &'static str, text: impl Into<String>) {
        self.0
            .attributes
            .push((key, AttributeValue::Text(text.into())));
    }

    /// Adds an integer attribute.
    pub fn set_number(&mut self, key: &'static str, number: u64) {
        let number = i64::try_from(number).unwrap_or(i64::MAX);
        self.0
            .attributes
            .push((key, AttributeValue::Number(number)));
    }

    /// Marks the span as failed.
    pub fn set_error(&mut self, error: &'static str) {
        self.0.error = Some(error);
    }
}

impl Drop for ActiveSpanInner {
    fn drop(&mut self) {
        let shared = &self.shared;
        let span = Span {
            trace: self.trace,
            parent: self.parent,
            link: self.link,
            name: std::mem::take(&mut self.name),
            kind: self.kind,
            start_ns: shared.unix_ns_at(self.started_at),
            end_ns: shared.unix_ns_at(Instant::now()),
            attributes: std::mem::take(&mut self.attributes),
            error: self.error,
        };
        if shared.spans.try_send(span).is_err() {
            shared.dropped.increment();
        }
    }
}

#[cfg(test)]
mod trace_test;
