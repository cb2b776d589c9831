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
use crate::measure::Counter;
use crate::{Env, Random};

/// The W3C Trace Context header name, also used for the message field that carries a trace.
pub const TRACEPARENT: &str = "traceparent";
/// The `tracing` target for spans that add context (site, node, trace ID) to log lines. It is
/// enabled at every log level.
pub const LOG_PLACE: &str = "log_context";
/// Maximum number of spans queued for export. Additional spans are dropped. At 20,000 messages per
/// second and four spans each, this covers 0.1 s when all are traced, or 2 s at the default 5%
/// sample ratio.
const SPANS_MAX: usize = 8_192;
/// Maximum age of a log entry that gets an `apply` span. Older entries are being replayed and were
/// already traced when first applied.
const APPLIED_MS_MAX: u64 = 60_000;

/// The trace ID and span ID that are propagated with a request. Only sampled requests have one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Trace {
    /// The trace ID. Never 0.
    pub id: u128,
    /// The span ID. Never 0.
    pub span: u64,
}

impl fmt::Display for Trace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "00-{:032x}-{:016x}-01", self.id, self.span)
    }
}

/// A parsed `traceparent` header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TraceParent {
    /// The caller sampled the request, so this trace continues.
    Sampled(Trace),
    /// The caller decided not to sample the request.
    NotSampled,
}

/// The error returned for a malformed `traceparent` header.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("expected the format 00-<32 hex digits>-<16 hex digits>-<2 hex digits>")]
pub struct BadTraceParent;

impl FromStr for TraceParent {
    type Err = BadTraceParent;

    /// Parses the W3C format. For an unknown version, parses the known fields and ignores the rest.
    fn from_str(text: &str) -> Result<Self, BadTraceParent> {
        let mut parts = text.split('-');
        let mut next = |digits: usize| {
            let part = parts.next().filter(|part| part.len() == digits);
            let part = part.filter(|part| part.bytes().all(is_lower_hex));
            part.ok_or(BadTraceParent)
        };
        let version = next(2)?;
        let (id, span, flags) = (next(32)?, next(16)?, next(2)?);
        let known = version == "00";
        if version == "ff" || known && parts.next().is_some() {
            return Err(BadTraceParent);
        }
        let id = u128::from_str_radix(id, 16).map_err(|_| BadTraceParent)?;
        let span = u64::from_str_radix(span, 16).map_err(|_| BadTraceParent)?;
        let flags = u8::from_str_radix(flags, 16).map_err(|_| BadTraceParent)?;
        match (id, span) {
            (0, _) | (_, 0) => Err(BadTraceParent),
            _ if flags & 1 == 0 => Ok(Self::NotSampled),
            _ => Ok(Self::Sampled(Trace { id, span })),
        }
    }
}

fn is_lower_hex(byte: u8) -> bool {
    matches!(byte, b'0'..=b'9' | b'a'..=b'f')
}

impl Trace {
    /// Parses a `traceparent` header. Returns `None` if it is malformed or not sampled.
    pub fn read(text: &str) -> Option<Self> {
        match text.parse() {
            Ok(TraceParent::Sampled(trace)) => Some(trace),
            Ok(TraceParent::NotSampled) | Err(BadTraceParent) => None,
        }
    }

    /// Returns a `tracing` span that adds the trace ID to every line logged inside it.
    pub fn log_span(&self) -> tracing::Span {
        let trace_id = format!("{:032x}", self.id);
        tracing::error_span!(target: LOG_PLACE, "traced", trace_id)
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
    pub trace: Trace,
    /// The ID of the parent span, or 0 for a root span.
    pub parent: u64,
    /// A link to the span in another trace that caused this one.
    pub link: Option<Trace>,
    /// A low-cardinality name, such as an API method or a processing stage.
    pub name: String,
    /// How the span relates to its parent.
    pub kind: SpanKind,
    /// The start time in nanoseconds since the Unix epoch, by this node's clock.
    pub begun_ns: u64,
    /// The end time in nanoseconds since the Unix epoch, by this node's clock.
    pub ended_ns: u64,
    /// The span attributes. They never contain text written by customers or agents.
    pub facts: Vec<(&'static str, Fact)>,
    /// A fixed string that identifies the error, if the operation failed.
    pub failed: Option<&'static str>,
}

/// The value of a span attribute.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fact {
    /// A string, such as a name or an ID.
    Text(String),
    /// An integer.
    Number(i64),
}

/// Creates spans for one node. Cheap to clone. The default tracer is disabled and does nothing.
#[derive(Clone, Default)]
pub struct Tracer(Option<Arc<Shared>>);

struct Shared {
    random: Random,
    /// A new trace starts when a random `u64` is below this threshold.
    begin_below: u64,
    spans: Sender<Span>,
    dropped: Counter,
    began: Instant,
    began_ns: u64,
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
        let (spans, ended) = mailbox::bounded("spans", SPANS_MAX);
        let share = u128::from(millionths.min(1_000_000)) << 64;
        let shared = Shared {
            random: env.random.fork(),
            begin_below: u64::try_from(share / 1_000_000).unwrap_or(u64::MAX),
            spans,
            dropped: Counter::default(),
            began: Instant::now(),
            began_ns: env.clock.now_ms().saturating_mul(1_000_000),
        };
        (Self(Some(Arc::new(shared))), ended)
    }

    /// Returns true if tracing is enabled.
    pub fn is_on(&self) -> bool {
        self.0.is_some()
    }

    /// Returns the number of spans dropped because the export queue was full.
    pub fn dropped(&self) -> u64 {
        self.0.as_ref().map_or(0, |shared| shared.dropped.get())
    }

    /// Starts a span for an incoming request. Follows the sampling decision in its `traceparent`,
    /// or applies the sample ratio if there is none. Returns `None` if the request is not traced.
    pub fn begin(
        &self,
        asked: Option<TraceParent>,
        name: &str,
        kind: SpanKind,
    ) -> Option<OpenSpan> {
        let shared = self.0.as_ref()?;
        match asked {
            Some(TraceParent::NotSampled) => None,
            Some(TraceParent::Sampled(trace)) => Some(shared.child(trace, name, kind)),
            None if shared.random.next_u64() < shared.begin_below => {
                Some(shared.first(Instant::now(), name, kind))
            }
            None => None,
        }
    }

    /// Starts a child span of `trace`. Returns `None` if tracing is disabled.
    pub fn after(&self, trace: Trace, name: &str, kind: SpanKind) -> Option<OpenSpan> {
        let shared = self.0.as_ref()?;
        Some(shared.child(trace, name, kind))
    }

    /// Starts a backdated root span regardless of sampling. Used to record a request that failed
    /// but was not sampled.
    pub fn late(&self, begun: Instant, name: &str, kind: SpanKind) -> Option<OpenSpan> {
        let shared = self.0.as_ref()?;
        Some(shared.first(begun, name, kind))
    }

    /// Starts the span for applying a log entry, as a new trace that links to `cause`.
    ///
    /// `wall_ms` is the proposer's wall clock time. Returns `None` for old entries, so replaying
    /// the log does not trace them again.
    pub fn applied(&self, cause: Trace, begun: Instant, wall_ms: u64) -> Option<OpenSpan> {
        let shared = self.0.as_ref()?;
        let now_ms = shared.at_ns(begun) / 1_000_000;
        if wall_ms.saturating_add(APPLIED_MS_MAX) < now_ms {
            return None;
        }
        let mut span = shared.first(begun, "apply", SpanKind::Consumer);
        span.0.link = Some(cause);
        Some(span)
    }
}

impl Shared {
    fn first(self: &Arc<Self>, begun: Instant, name: &str, kind: SpanKind) -> OpenSpan {
        let high = u128::from(self.number());
        let trace = Trace {
            id: high << 64 | u128::from(self.random.next_u64()),
            span: 0,
        };
        self.open(trace, begun, (name, kind))
    }

    fn child(self: &Arc<Self>, after: Trace, name: &str, kind: SpanKind) -> OpenSpan {
        self.open(after, Instant::now(), (name, kind))
    }

    fn open(
        self: &Arc<Self>,
        after: Trace,
        begun: Instant,
        (name, kind): (&str, SpanKind),
    ) -> OpenSpan {
        OpenSpan(Box::new(Open {
            shared: self.clone(),
            trace: Trace {
                id: after.id,
                span: self.number(),
            },
            parent: after.span,
            link: None,
            name: name.to_owned(),
            kind,
            begun,
            facts: Vec::new(),
            failed: None,
        }))
    }

    /// Returns a random nonzero ID.
    fn number(&self) -> u64 {
        self.random.next_u64().max(1)
    }

    fn at_ns(&self, at: Instant) -> u64 {
        let since = at.saturating_duration_since(self.began);
        let since = u64::try_from(since.as_nanos()).unwrap_or(u64::MAX);
        self.began_ns.saturating_add(since)
    }
}

/// A span in progress, which ends when dropped. It is boxed because most calls and actions hold an
/// `Option` of it that is `None`.
#[must_use = "a span ends when it is dropped"]
pub struct OpenSpan(Box<Open>);

struct Open {
    shared: Arc<Shared>,
    trace: Trace,
    parent: u64,
    link: Option<Trace>,
    name: String,
    kind: SpanKind,
    begun: Instant,
    facts: Vec<(&'static str, Fact)>,
    failed: Option<&'static str>,
}

impl fmt::Debug for OpenSpan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} in trace {}", self.0.name, self.0.trace)
    }
}

impl OpenSpan {
    /// Returns the context to propagate to child spans.
    pub fn trace(&self) -> Trace {
        self.0.trace
    }

    /// Adds a string attribute. Use it for names and IDs, never for text written by customers or
    /// agents.
    pub fn text(&mut self, key: &'static str, text: impl Into<String>) {
        self.0.facts.push((key, Fact::Text(text.into())));
    }

    /// Adds an integer attribute.
    pub fn number(&mut self, key: &'static str, number: u64) {
        let number = i64::try_from(number).unwrap_or(i64::MAX);
        self.0.facts.push((key, Fact::Number(number)));
    }

    /// Marks the span as failed.
    pub fn fail(&mut self, why: &'static str) {
        self.0.failed = Some(why);
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        let shared = &self.shared;
        let span = Span {
            trace: self.trace,
            parent: self.parent,
            link: self.link,
            name: std::mem::take(&mut self.name),
            kind: self.kind,
            begun_ns: shared.at_ns(self.begun),
            ended_ns: shared.at_ns(Instant::now()),
            facts: std::mem::take(&mut self.facts),
            failed: self.failed,
        };
        if shared.spans.try_send(span).is_err() {
            shared.dropped.count();
        }
    }
}

#[cfg(test)]
#[path = "trace_test.rs"]
mod trace_test;
