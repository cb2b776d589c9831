//! Renders the client's view of a run as an SVG chart.
//!
//! The chart shows successful and failed calls per 250 ms, their latency, and the times of the
//! faults. The summary numbers are computed by `metrics`.

use sim::checker::history::{Call, Outcome};
use testkit::chart::{self, Axis, Chart, Series, Style};
use workload::stats::quantile;

use crate::metrics::latency_ms;

/// The time span of one point.
const BUCKET_US: u64 = 250_000;

/// A labeled event on the timeline.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TimelineEvent {
    /// The time of the event in microseconds.
    pub at_us: u64,
    /// The label.
    pub label: String,
}

/// The calls that finished within one 250 ms interval.
#[derive(Debug, Clone, Default)]
struct Bucket {
    succeeded: usize,
    failed: usize,
    latencies_ms: Vec<f64>,
}

/// Renders the chart for a run that lasted `lasted_us` microseconds.
pub fn svg(title: &str, calls: &[Call], events: &[TimelineEvent], lasted_us: u64) -> String {
    let seconds = |us: u64| us as f64 / 1e6;
    let mut succeeded = Vec::new();
    let mut failed = Vec::new();
    let mut median = Vec::new();
    let mut slowest = Vec::new();
    for (index, mut bucket) in (0..).zip(buckets(calls, lasted_us)) {
        let at = seconds(index * BUCKET_US);
        succeeded.push((at, bucket.succeeded as f64));
        failed.push((at, bucket.failed as f64));
        if !bucket.latencies_ms.is_empty() {
            median.push((at, quantile(&mut bucket.latencies_ms, 0.5)));
            slowest.push((at, quantile(&mut bucket.latencies_ms, 1.0)));
        }
    }
    let during_load = events.iter().filter(|event| event.at_us <= lasted_us);
    let mut marks =
        Vec::from_iter(during_load.map(|event| (seconds(event.at_us), event.label.clone())));
    // A line at the end of the load gives both charts the same time axis.
    marks.push((seconds(lasted_us), String::new()));
    let counts = Chart {
        title: title.to_owned(),
        x: Axis::Linear("Seconds"),
        y: Axis::Linear("Calls in 250 ms"),
        series: vec![
            Series::new("Succeeded", Style::Line, succeeded),
            Series::new("Failed", Style::Line, failed),
        ],
        events: marks,
    };
    let latencies = Chart {
        title: "Latency of the successful calls".to_owned(),
        x: counts.x,
        y: Axis::Logarithmic("Milliseconds"),
        series: vec![
            Series::new("Median", Style::Line, median),
            Series::new("Slowest", Style::Line, slowest),
        ],
        events: counts.events.iter().map(|(at, _)| (*at, String::new())).collect(),
    };
    chart::svg(&[counts, latencies])
}

fn buckets(calls: &[Call], lasted_us: u64) -> Vec<Bucket> {
    let count = usize::try_from(lasted_us / BUCKET_US + 1).unwrap_or(0);
    let mut buckets = vec![Bucket::default(); count];
    // A `gone` call measures the abandon timeout, not a response time.
    for call in calls.iter().filter(|call| call.op != "gone") {
        // A call without a response has no end time, so it is drawn at its start time.
        let at_us = call.return_ns.unwrap_or(call.call_ns) / 1_000;
        let at = usize::try_from(at_us / BUCKET_US).unwrap_or(usize::MAX);
        let Some(bucket) = buckets.get_mut(at) else {
            continue;
        };
        match call.outcome {
            Outcome::Ok => {
                bucket.succeeded += 1;
                bucket.latencies_ms.extend(latency_ms(call));
            }
            // Stale-epoch calls are sent on purpose and are expected to be refused.
            Outcome::Refused if call.op == "late" => {}
            Outcome::Refused | Outcome::Unknown => bucket.failed += 1,
        }
    }
    buckets
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_are_bucketed_by_end_time_and_labels_are_escaped() {
        let call = |outcome, return_ns| Call {
            id: 0,
            client: "talk-fra-0".to_owned(),
            op: "send".into(),
            conversation: "c".to_owned(),
            args: serde_json::Value::Null,
            call_ns: 100_000_000,
            return_ns,
            outcome,
            value: serde_json::Value::Null,
        };
        let calls = [call(Outcome::Ok, Some(400_000_000)), call(Outcome::Unknown, None)];
        let counted = buckets(&calls, 1_000_000);
        let counts: Vec<_> = counted.iter().map(|it| (it.succeeded, it.failed)).collect();
        assert_eq!(counts, [(0, 1), (1, 0), (0, 0), (0, 0), (0, 0)]);
        let mark = TimelineEvent { at_us: 500_000, label: "a < b".to_owned() };
        let chart = svg("title", &calls, &[mark], 1_000_000);
        assert!(chart.contains("a &lt; b") && chart.ends_with("</svg>\n"), "{chart}");
    }
}
