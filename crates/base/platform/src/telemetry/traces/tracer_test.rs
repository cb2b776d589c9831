//! Tests for sampling and span recording.

use super::*;
use crate::memory;
use crate::trace::{APPLY_SPAN_MAX_AGE_MS, SpanKind, TraceContext, TraceParent};

const INCOMING: TraceContext = TraceContext { id: 0xab, span: 7 };

fn new_tracer(env: &Env, millionths: u32) -> (Tracer, Receiver<SpanData>) {
    Telemetry::default().tracer(env, millionths)
}

#[tokio::test(start_paused = true)]
async fn span_continues_incoming_trace() {
    let (tracer, mut ended) = new_tracer(&memory::env(1), 0);
    let span = tracer.start_span(Some(TraceParent::Sampled(INCOMING)), "first", SpanKind::Server);
    let span = span.expect("the parent is sampled");
    let next = tracer.start_child_span(span.trace(), "second", SpanKind::Consumer);
    drop(next);
    tokio::time::advance(Duration::from_millis(3)).await;
    drop(span);
    let (second, first) = (ended.try_recv().unwrap(), ended.try_recv().unwrap());
    for span in [&first, &second] {
        assert_eq!(span.span_context.trace_id(), INCOMING.id.into());
    }
    assert_eq!(first.parent_span_id, INCOMING.span.into());
    assert_eq!(second.parent_span_id, first.span_context.span_id());
    assert_eq!(first.end_time, first.start_time + Duration::from_millis(3));
}

#[tokio::test]
async fn sample_ratio_applies_only_without_traceparent() {
    let share = |millionths: u32| {
        let (tracer, _ended) = new_tracer(&memory::env(2), millionths);
        let started =
            (0..10_000).filter(|_| tracer.start_span(None, "x", SpanKind::Server).is_some());
        started.count()
    };
    assert_eq!(share(0), 0);
    assert_eq!(share(1_000_000), 10_000);
    assert!((400..600).contains(&share(50_000)), "{}", share(50_000));
    let (tracer, _ended) = new_tracer(&memory::env(2), 1_000_000);
    let unsampled = Some(TraceParent::NotSampled);
    assert!(tracer.start_span(unsampled, "x", SpanKind::Server).is_none());
    assert!(Tracer::default().start_span(None, "x", SpanKind::Server).is_none());
}

#[tokio::test]
async fn spans_are_dropped_and_counted_when_queue_is_full() {
    let telemetry = Telemetry::default();
    let (tracer, ended) = telemetry.tracer(&memory::env(3), 1_000_000);
    for _ in 0..SPANS_MAX + 7 {
        drop(tracer.start_span(None, "x", SpanKind::Server));
    }
    assert_eq!(ended.len(), SPANS_MAX);
    assert_eq!(telemetry.counts(), (0, 7));
}

#[tokio::test]
async fn replayed_entry_is_not_traced_again() {
    let env = memory::env(4);
    let (tracer, mut ended) = new_tracer(&env, 0);
    let now_ms = env.clock.now_ms();
    drop(tracer.start_apply_span(INCOMING, Instant::now(), now_ms - APPLY_SPAN_MAX_AGE_MS - 1));
    assert!(ended.is_empty());
    drop(tracer.start_apply_span(INCOMING, Instant::now(), now_ms));
    let span = ended.try_recv().unwrap();
    let link = &span.links[0].span_context;
    assert_eq!(link.trace_id(), INCOMING.id.into());
    assert_eq!(link.span_id(), INCOMING.span.into());
    assert_ne!(span.span_context.trace_id(), link.trace_id(), "an apply span starts its own trace");
}
