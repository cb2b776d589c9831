//! Distributed tracing: records the path of a request through the cluster as spans.
//!
//! An untraced request costs one header lookup, plus one random number where a trace could start.
//! Spans are OpenTelemetry spans, created through the node's [`Tracer`] and timed by the node's
//! clock. `crate::telemetry` supplies the SDK that records and exports them.
//!
//! They are not `tracing` spans, which cannot be backdated and would share one exporter among all
//! the nodes of a process. Log events are therefore never attached to a span.
//!
//! A future can have a [`current`] trace, so that the code that it calls needs no argument for it.
//! It does not extend to spawned tasks.
//!
//! Invariant: a trace is sampled once, where a request or a message enters the cluster. Everything
//! else only continues a trace, so sampling never leaves a fragment.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use opentelemetry::global::{BoxedSpan, BoxedTracer};
use opentelemetry::trace::{
    Link, Span as _, SpanBuilder, SpanContext, Status, TraceContextExt as _, TraceFlags,
    TraceState, Tracer as _,
};
use opentelemetry::{Context, KeyValue};
use tokio::time::Instant;
use tracing::Instrument as _;

use crate::{Env, Random};

pub use opentelemetry::trace::SpanKind;

/// The W3C Trace Context header name, also used for the message field that carries a trace.
pub const TRACEPARENT: &str = "traceparent";
/// The `tracing` target for spans that add context (site, node, trace ID) to log lines. It is
/// enabled at every log level.
pub const LOG_CONTEXT_TARGET: &str = "log_context";
/// Maximum age of a Raft log entry whose application is traced with an `apply` span. Older entries
/// are being replayed and were already traced when first applied.
pub const APPLY_SPAN_MAX_AGE_MS: u64 = 60_000;

tokio::task_local! {
    static CURRENT: Option<(Tracer, TraceContext)>;
}

/// Returns the trace of the running future, with its innermost span.
pub fn current() -> Option<TraceContext> {
    CURRENT.try_with(|current| Some(current.as_ref()?.1)).ok()?
}

/// Starts a span within the [`current`] trace, if there is one.
pub fn start_child(name: &str, kind: SpanKind) -> Option<ActiveSpan> {
    let (tracer, parent) = CURRENT.try_with(Clone::clone).ok()??;
    tracer.start_child_span(parent, name, kind)
}

/// Runs `work` with `span` as its [`current`] span. Without a span, it keeps the caller's.
pub fn in_span<F: Future>(
    span: Option<&ActiveSpan>,
    work: F,
) -> impl Future<Output = F::Output> + use<F> {
    let inner = match span {
        Some(span) => Some((Tracer(Some(span.shared.clone())), span.trace())),
        None => CURRENT.try_with(Clone::clone).ok().flatten(),
    };
    with_current(inner, work)
}

/// This is no `async fn`, which would keep a second copy of `work`.
fn with_current<F: Future>(
    inner: Option<(Tracer, TraceContext)>,
    work: F,
) -> impl Future<Output = F::Output> + use<F> {
    let log_span = match &inner {
        Some((_, trace)) if current().is_none_or(|outer| outer.id != trace.id) => trace.log_span(),
        // The caller's span has the ID already, but `work` may move to a task of its own.
        Some(_) => tracing::Span::current(),
        None => tracing::Span::none(),
    };
    CURRENT.scope(inner, work).instrument(log_span)
}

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

    fn span_context(self) -> SpanContext {
        let (flags, state) = (TraceFlags::SAMPLED, TraceState::NONE);
        SpanContext::new(self.id.into(), self.span.into(), flags, true, state)
    }
}

/// Creates spans for one node. Cheap to clone. The default tracer is disabled and does nothing.
#[derive(Clone, Default)]
pub struct Tracer(Option<Arc<TracerInner>>);

struct TracerInner {
    random: Random,
    /// A new trace starts when a random `u64` is below this threshold.
    sample_threshold: u64,
    tracer: BoxedTracer,
    created_at: Instant,
    created_ms: u64,
}

impl fmt::Debug for Tracer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() { "Tracer" } else { "Tracer(off)" })
    }
}

impl Tracer {
    /// Wraps an OpenTelemetry tracer, which must record every span that it is asked to start. Of the
    /// requests that have no `traceparent`, `millionths` per million are sampled.
    pub fn new(env: &Env, tracer: BoxedTracer, millionths: u32) -> Self {
        let share = u128::from(millionths.min(1_000_000)) << 64;
        let shared = TracerInner {
            random: env.random.fork(),
            sample_threshold: u64::try_from(share / 1_000_000).unwrap_or(u64::MAX),
            tracer,
            created_at: Instant::now(),
            created_ms: env.clock.now_ms(),
        };
        Self(Some(Arc::new(shared)))
    }

    /// Returns true if tracing is enabled.
    pub fn is_enabled(&self) -> bool {
        self.0.is_some()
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

    /// Runs `work` with `trace` as its [`current`] trace, even if this node records no spans.
    pub fn in_trace<F: Future>(
        &self,
        trace: Option<TraceContext>,
        work: F,
    ) -> impl Future<Output = F::Output> + use<F> {
        with_current(trace.map(|trace| (self.clone(), trace)), work)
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

    /// Returns true if this node traces a log entry that was proposed at `wall_ms`. It skips old
    /// entries, so that replaying the log does not trace them again.
    pub fn traces_entry(&self, wall_ms: u64) -> bool {
        self.0.as_ref().is_some_and(|shared| {
            let now_ms = shared.unix_time_at(Instant::now()).as_millis();
            now_ms <= u128::from(wall_ms.saturating_add(APPLY_SPAN_MAX_AGE_MS))
        })
    }

    /// Starts the span for applying a log entry, as a new trace that links to `cause`. Returns `None`
    /// unless this node [traces the entry](Self::traces_entry).
    pub fn start_apply_span(
        &self,
        cause: TraceContext,
        started_at: Instant,
        wall_ms: u64,
    ) -> Option<ActiveSpan> {
        let shared = self.0.as_ref().filter(|_| self.traces_entry(wall_ms))?;
        let span = SpanBuilder::from_name("apply")
            .with_kind(SpanKind::Consumer)
            .with_links(vec![Link::with_context(cause.span_context())]);
        Some(shared.start(span, started_at, &Context::new()))
    }
}

impl TracerInner {
    fn root(self: &Arc<Self>, started_at: Instant, name: &str, kind: SpanKind) -> ActiveSpan {
        let span = SpanBuilder::from_name(name.to_owned()).with_kind(kind);
        self.start(span, started_at, &Context::new())
    }

    fn child(self: &Arc<Self>, parent: TraceContext, name: &str, kind: SpanKind) -> ActiveSpan {
        let span = SpanBuilder::from_name(name.to_owned()).with_kind(kind);
        let parent = Context::new().with_remote_span_context(parent.span_context());
        self.start(span, Instant::now(), &parent)
    }

    fn start(self: &Arc<Self>, span: SpanBuilder, at: Instant, parent: &Context) -> ActiveSpan {
        let span = span.with_start_time(UNIX_EPOCH + self.unix_time_at(at));
        ActiveSpan { span: self.tracer.build_with_context(span, parent), shared: self.clone() }
    }

    fn unix_time_at(&self, at: Instant) -> Duration {
        Duration::from_millis(self.created_ms) + at.saturating_duration_since(self.created_at)
    }
}

/// A span in progress, which ends when dropped.
#[must_use = "a span ends when it is dropped"]
pub struct ActiveSpan {
    span: BoxedSpan,
    shared: Arc<TracerInner>,
}

impl fmt::Debug for ActiveSpan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "span {}", self.trace())
    }
}

impl ActiveSpan {
    /// Returns the context to propagate to child spans.
    pub fn trace(&self) -> TraceContext {
        let context = self.span.span_context();
        TraceContext {
            id: u128::from_be_bytes(context.trace_id().to_bytes()),
            span: u64::from_be_bytes(context.span_id().to_bytes()),
        }
    }

    /// Adds a string attribute. Use it for names and IDs, never for text written by customers or
    /// agents.
    pub fn set_text(&mut self, key: &'static str, text: impl Into<String>) {
        self.span.set_attribute(KeyValue::new(key, text.into()));
    }

    /// Adds an integer attribute.
    pub fn set_number(&mut self, key: &'static str, number: u64) {
        let number = i64::try_from(number).unwrap_or(i64::MAX);
        self.span.set_attribute(KeyValue::new(key, number));
    }

    /// Marks the span as failed.
    pub fn set_error(&mut self, error: &'static str) {
        self.span.set_status(Status::error(error));
    }
}

impl Drop for ActiveSpan {
    fn drop(&mut self) {
        let now = self.shared.unix_time_at(Instant::now());
        self.span.end_with_timestamp(UNIX_EPOCH + now);
    }
}

#[cfg(test)]
mod trace_test;
