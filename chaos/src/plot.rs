//! Renders the client's view of a run as an SVG chart.
//!
//! The chart shows successful and failed calls per 250 ms, their latency, and the times of the
//! faults. The summary numbers are computed by `metrics`.

use std::fmt::Write as _;

use sim::checker::history::{Call, Outcome};

use crate::metrics::{latency_ms, quantile};

/// Width and height of the chart. `MARGIN` is the border around it.
const SIZE: (f64, f64) = (1_200.0, 560.0);
const MARGIN: f64 = 60.0;
/// The time span of one bar.
const BUCKET_US: u64 = 250_000;
/// The lower bound of the latency axis.
const LATENCY_MIN_MS: f64 = 1.0;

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
    let mut buckets = buckets(calls, lasted_us);
    let most = buckets.iter().map(|it| it.succeeded.max(it.failed)).max();
    let most = most.unwrap_or(0).max(1) as f64;
    let slowest = buckets.iter().flat_map(|it| it.latencies_ms.iter()).copied();
    let slowest = slowest.fold(10.0, f64::max);
    let (width, height) = SIZE;
    let half = (height - 2.0 * MARGIN) / 2.0;
    let x = |us: u64| MARGIN + (width - 2.0 * MARGIN) * us as f64 / lasted_us.max(1) as f64;
    let mut chart = String::new();
    let mut draw = |line: String| chart.push_str(&(line + "\n"));
    draw(format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {width} {height}\" font-family=\"sans-serif\" font-size=\"12\">"
    ));
    draw("<rect width=\"100%\" height=\"100%\" fill=\"#fff\"/>".to_owned());
    draw(text(MARGIN, 20.0, title));
    draw(text(
        MARGIN,
        36.0,
        &format!(
            "top: calls per 250 ms, succeeded (green) and failed (red), max {most}; bottom: \
             latency in ms on a log scale, p50 (blue) and slowest (orange), max {slowest:.0}"
        ),
    ));
    bars(&buckets, most, half, x(BUCKET_US) - x(0)).into_iter().for_each(&mut draw);
    let level = |ms: f64| {
        let share =
            (ms.max(LATENCY_MIN_MS) / LATENCY_MIN_MS).ln() / (slowest / LATENCY_MIN_MS).ln();
        height - MARGIN - (half - 10.0) * share
    };
    for (share, color) in [(0.5, "#0969da"), (1.0, "#e16f24")] {
        draw(line(&mut buckets, share, color, |at, ms| (x(at), level(ms))));
    }
    for tick in [1.0, 10.0, 100.0, 1_000.0, 10_000.0] {
        if tick <= slowest {
            draw(text(10.0, level(tick), &format!("{tick} ms")));
        }
    }
    event_lines(events, x).into_iter().for_each(&mut draw);
    let seconds = lasted_us / 1_000_000;
    for second in (0..=seconds).step_by((seconds as usize / 12).max(1)) {
        draw(text(x(second * 1_000_000), height - MARGIN + 16.0, &format!("{second} s")));
    }
    draw("</svg>".to_owned());
    chart
}

/// Draws side-by-side bars of equal width for successful and failed calls.
fn bars(buckets: &[Bucket], most: f64, half: f64, step: f64) -> Vec<String> {
    let bar = |at: usize, (count, color, share): (usize, &str, f64)| {
        let high = (half - 10.0) * count as f64 / most;
        let left = MARGIN + step * (at as f64 + share);
        let (top, wide) = (MARGIN + half - high, (step * 0.5).max(0.5));
        format!(
            "<rect x=\"{left:.1}\" y=\"{top:.1}\" width=\"{wide:.1}\" height=\"{high:.1}\" fill=\"{color}\"/>"
        )
    };
    let both = |(at, bucket): (usize, &Bucket)| {
        [bar(at, (bucket.succeeded, "#2a9d4a", 0.0)), bar(at, (bucket.failed, "#d1242f", 0.5))]
    };
    buckets.iter().enumerate().flat_map(both).collect()
}

/// Draws a labeled vertical line for each event.
fn event_lines(events: &[TimelineEvent], x: impl Fn(u64) -> f64) -> Vec<String> {
    let bottom = SIZE.1 - MARGIN;
    let moment = |(number, mark): (usize, &TimelineEvent)| {
        let at = x(mark.at_us);
        // Stagger the labels so that those of nearby events do not overlap.
        let below = MARGIN + 12.0 + 13.0 * (number % 8) as f64;
        [
            format!(
                "<line x1=\"{at:.1}\" x2=\"{at:.1}\" y1=\"{MARGIN}\" y2=\"{bottom:.1}\" stroke=\"#6e7781\" stroke-dasharray=\"3,3\"/>"
            ),
            text(at + 3.0, below, &mark.label),
        ]
    };
    events.iter().enumerate().flat_map(moment).collect()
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

fn line(
    buckets: &mut [Bucket],
    share: f64,
    color: &str,
    to_point: impl Fn(u64, f64) -> (f64, f64),
) -> String {
    let mut points = String::new();
    for (at, bucket) in (0..).zip(buckets) {
        if !bucket.latencies_ms.is_empty() {
            let ms = quantile(&mut bucket.latencies_ms, share);
            let (x, y) = to_point(at * BUCKET_US + BUCKET_US / 2, ms);
            let _fits = write!(points, "{x:.1},{y:.1} ");
        }
    }
    format!("<polyline points=\"{points}\" fill=\"none\" stroke=\"{color}\" stroke-width=\"1.5\"/>")
}

fn text(x: f64, y: f64, what: &str) -> String {
    let what = what.replace('&', "&amp;").replace('<', "&lt;");
    format!("<text x=\"{x:.1}\" y=\"{y:.1}\" fill=\"#1f2328\">{what}</text>")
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
