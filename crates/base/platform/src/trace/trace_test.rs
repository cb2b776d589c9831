//! Tests for `traceparent` parsing, sampling and span recording.

use std::time::Duration;

use super::*;
use crate::memory;

const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

fn parent() -> TraceParent {
    PARENT.parse().expect("the header is well formed")
}

#[test]
fn traceparent_round_trips() {
    let TraceParent::Sampled(trace) = parent() else {
        panic!("the sampled flag is set")
    };
    assert_eq!(trace.id, 0x0af7_6519_16cd_43dd_8448_eb21_1c80_319c);
    assert_eq!(trace.span, 0xb7ad_6b71_6920_3331);
    assert_eq!(trace.to_string(), PARENT);
    let unsampled = PARENT.replace("-01", "-00");
    assert_eq!(unsampled.parse(), Ok(TraceParent::NotSampled));
    // A future version may append fields.
    let later = format!("01{}-more", &PARENT[2..]);
    assert_eq!(later.parse(), Ok(parent()));
}

#[test]
fn malformed_traceparent_is_rejected() {
    let zeros = |len: usize| "0".repeat(len);
    for text in [
        String::new(),
        PARENT.to_uppercase(),
        format!("{PARENT}-more"),
        format!("ff{}", &PARENT[2..]),
        PARENT.replace("0af7651916cd43dd8448eb211c80319c", &zeros(32)),
        PARENT.replace("b7ad6b7169203331", &zeros(16)),
        PARENT[..PARENT.len() - 1].to_owned(),
        PARENT.replace('b', "+"),
    ] {
        assert_eq!(
            text.parse::<TraceParent>(),
            Err(InvalidTraceParent),
            "{text}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn span_continues_incoming_trace() {
    let (tracer, mut ended) = Tracer::new(&memory::env(1), 0);
    let span = tracer.start_span(Some(parent()), "first", SpanKind::Server);
    let span = span.expect("the parent is sampled");
    let next = tracer.start_child_span(span.trace(), "second", SpanKind::Consumer);
    drop(next);
    tokio::time::advance(Duration::from_millis(3)).await;
    drop(span);
    let (second, first) = (ended.try_recv().unwrap(), ended.try_recv().unwrap());
    let TraceParent::Sampled(incoming) = parent() else {
        panic!("sampled")
    };
    assert_eq!(
        (first.trace.id, second.trace.id),
        (incoming.id, incoming.id)
    );
    assert_eq!(
        (first.parent, second.parent),
        (incoming.span, first.trace.span)
    );
    assert_eq!(first.end_ns - first.start_ns, 3_000_000);
}

#[tokio::test]
async fn sample_ratio_applies_only_without_traceparent() {
    let share = |millionths: u32| {
        let (tracer, _ended) = Tracer::new(&memory::env(2), millionths);
        let started =
            (0..10_000).filter(|_| tracer.start_span(None, "x", SpanKind::Server).is_some());
        started.count()
    };
    assert_eq!(share(0), 0);
    assert_eq!(share(1_000_000), 10_000);
    assert!((400..600).contains(&share(50_000)), "{}", share(50_000));
    let (tracer, _ended) = Tracer::new(&memory::env(2), 1_000_000);
    let unsampled = Some(TraceParent::NotSampled);
    assert!(
        tracer
            .start_span(unsampled, "x", SpanKind::Server)
            .is_none()
    );
    assert!(
        Tracer::default()
            .start_span(None, "x", SpanKind::Server)
            .is_none()
    );
}

#[tokio::test]
async fn spans_are_dropped_and_counted_when_queue_is_full() {
    let (tracer, ended) = Tracer::new(&memory::env(3), 1_000_000);
    for _ in 0..SPANS_MAX + 7 {
        drop(tracer.start_span(None, "x", SpanKind::Server));
    }
    assert_eq!(ended.len(), SPANS_MAX);
    assert_eq!(tracer.dropped(), 7);
}

#[tokio::test]
async fn replayed_entry_is_not_traced_again() {
    let env = memory::env(4);
    let (tracer, mut ended) = Tracer::new(&env, 0);
    let TraceParent::Sampled(cause) = parent() else {
        panic!("sampled")
    };
    let now_ms = env.clock.now_ms();
    drop(tracer.start_apply_span(cause, Instant::now(), now_ms - APPLY_SPAN_MAX_AGE_MS - 1));
    assert!(ended.is_empty());
    drop(tracer.start_apply_span(cause, Instant::now(), now_ms));
    let span = ended.try_recv().unwrap();
    assert_eq!(span.link, Some(cause));
    assert_ne!(
        span.trace.id, cause.id,
        "an apply span starts its own trace"
    );
}
