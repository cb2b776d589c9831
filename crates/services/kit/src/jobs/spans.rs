//! The spans around a service's work. Commits, workers and timers get theirs without its help.
//!
//! A trace that reaches a commit continues in the timers that the commit sets and in the workers that
//! handle its events. See [`ports::Causes`].

use platform::trace::{self, ActiveSpan, SpanKind};
use ports::Effect;
use ports::requests::errors::reason_text;
use proto_api::v1::Refusal;
use records::Key;

use crate::{Entity, ServiceContext};

/// A part of a trace, which ends when it is dropped. It does nothing in work that is not traced.
pub struct Span(Option<ActiveSpan>);

impl Span {
    /// Starts the span of a call to a provider, within the current trace.
    pub fn provider_call(name: &str) -> Self {
        Self(trace::start_child(name, SpanKind::Client))
    }

    /// Starts the span of a step of the current trace.
    pub(crate) fn step(name: &str) -> Self {
        Self(trace::start_child(name, SpanKind::Internal))
    }

    /// Starts the span of a worker or a timer, if a trace has caused its work.
    pub(crate) fn job(
        tracer: &trace::Tracer,
        cause: Option<trace::TraceContext>,
        role: &str,
        name: &str,
    ) -> Self {
        Self(cause.and_then(|cause| {
            tracer.start_child_span(cause, &format!("{role} {name}"), SpanKind::Consumer)
        }))
    }

    pub(crate) fn trace(&self) -> Option<trace::TraceContext> {
        self.0.as_ref().map(ActiveSpan::trace)
    }

    /// Runs `work` as a part of this span.
    pub fn run<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        trace::in_span(self.0.as_ref(), work)
    }

    /// Adds an attribute. It must be a name or an ID, and nothing about a customer.
    pub fn set(&mut self, key: &'static str, value: impl std::fmt::Display) {
        if let Some(span) = &mut self.0 {
            span.set_text(key, value.to_string());
        }
    }

    /// Marks the span as failed.
    pub fn fail(&mut self, reason: &'static str) {
        if let Some(span) = &mut self.0 {
            span.set_error(reason);
        }
    }

    /// Ends the span, as failed if `result` is a refusal.
    pub fn end<T>(mut self, result: &Result<T, Refusal>) {
        if let Err(refused) = result {
            self.fail(reason_text(refused.reason()));
        }
    }
}

impl ServiceContext {
    /// Starts a span in the trace that has written an entity, if there is one. This is for a timer
    /// that handles several entities, each of which can have another cause.
    pub fn continue_trace_of<E: Entity>(&self, cell: u32, entity: &E) -> Span {
        let tracer = &self.env.tracer;
        let replica = tracer.is_enabled().then(|| self.store.replica(cell)).flatten();
        let cause = replica.and_then(|replica| {
            replica.causes().get(&Effect::Record(Key::new(E::KIND, &entity.id())))
        });
        Span::job(tracer, cause, "process", E::KIND)
    }

    /// Starts a trace for something that enters the cluster without an RPC, if it is sampled.
    pub fn start_trace(&self, name: &str) -> Span {
        Span(self.env.tracer.start_span(None, name, SpanKind::Consumer))
    }
}
