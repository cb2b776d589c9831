//! The counters and latency histograms of a replay, and its summary report.
//!
//! Latencies are recorded with three significant digits, from 1 microsecond to 10 minutes. The JSON
//! keys are stable. `player` takes the measurements, and `verify` finds the mismatches.

use std::time::Duration;

use hdrhistogram::Histogram;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// The histogram's upper bound. Every call times out sooner.
const MAX_LATENCY_US: u64 = 600_000_000;

/// A histogram of latencies.
#[derive(Clone, Debug)]
pub struct LatencyHistogram(Histogram<u64>);

impl Default for LatencyHistogram {
    fn default() -> Self {
        let histogram = Histogram::new_with_bounds(1, MAX_LATENCY_US, 3);
        Self(histogram.expect("the constant histogram bounds are valid"))
    }
}

/// Latency percentiles, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Percentiles {
    /// The median.
    pub p50: f64,
    /// The 99th percentile.
    pub p99: f64,
    /// The maximum.
    pub max: f64,
}

impl LatencyHistogram {
    /// Records one latency.
    pub fn record(&mut self, time: Duration) {
        let us = u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        self.0.saturating_record(us.max(1));
    }

    /// Returns the number of recorded latencies.
    pub fn count(&self) -> u64 {
        self.0.len()
    }

    /// Returns the percentiles, which are all zero if the histogram is empty.
    pub fn percentiles(&self) -> Percentiles {
        let ms = |us: u64| (us as f64) / 1_000.0;
        Percentiles {
            p50: ms(self.0.value_at_quantile(0.50)),
            p99: ms(self.0.value_at_quantile(0.99)),
            max: ms(self.0.max()),
        }
    }
}

/// The measurements collected while a replay runs.
#[derive(Debug, Default)]
pub struct ReplayStats {
    /// Number of acknowledged messages.
    pub messages: u64,
    /// Time from opening a conversation until an agent accepts it.
    pub wait: LatencyHistogram,
    /// Latency from send to acknowledgment, for every message.
    pub ack: LatencyHistogram,
    /// Latency from send to delivery at the other party's client. The opening message is excluded,
    /// because it arrives with the accept and counts toward `wait`.
    pub delivery: LatencyHistogram,
}

/// The final report of a replay.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ReplaySummary {
    /// Number of dialogues played.
    pub conversations: u64,
    /// Number of acknowledged messages.
    pub messages: u64,
    /// Number of differences between the messages sent and the transcripts read back.
    pub mismatches: u64,
    /// Time from opening a conversation until an agent accepts it.
    pub wait_ms: Percentiles,
    /// Latency from send to acknowledgment.
    pub ack_ms: Percentiles,
    /// Latency from send to delivery at the other party's client.
    pub delivery_ms: Percentiles,
    /// Acknowledged messages per second.
    pub messages_per_s: f64,
}

impl ReplaySummary {
    /// Summarizes a replay that played `conversations` dialogues in the time `took`.
    pub fn new(conversations: u64, stats: &ReplayStats, took: Duration, mismatches: u64) -> Self {
        let seconds = took.as_secs_f64().max(1e-6);
        Self {
            conversations,
            messages: stats.messages,
            mismatches,
            wait_ms: stats.wait.percentiles(),
            ack_ms: stats.ack.percentiles(),
            delivery_ms: stats.delivery.percentiles(),
            messages_per_s: ((stats.messages as f64) / seconds * 10.0).round() / 10.0,
        }
    }

    /// Returns the summary as JSON.
    pub fn json(&self) -> Value {
        json!(self)
    }

    /// Formats the summary as lines of text.
    pub fn lines(&self) -> Vec<String> {
        let spread = |name: &str, it: &Percentiles| {
            format!(
                "{name:<14} p50 {:>9.2} ms   p99 {:>9.2} ms   max {:>9.2} ms",
                it.p50, it.p99, it.max
            )
        };
        let verdict = match self.mismatches {
            0 => "all transcripts match the messages sent".to_owned(),
            1 => "1 mismatch".to_owned(),
            many => format!("{many} mismatches"),
        };
        vec![
            format!("conversations  {}", self.conversations),
            format!(
                "messages       {} ({}/s)",
                self.messages, self.messages_per_s
            ),
            spread("wait", &self.wait_ms),
            spread("acknowledged", &self.ack_ms),
            spread("delivered", &self.delivery_ms),
            format!("result         {verdict}"),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summary_json_keys_are_stable() {
        let mut stats = ReplayStats {
            messages: 30,
            ..Default::default()
        };
        stats.ack.record(Duration::from_micros(1_500));
        let summary = ReplaySummary::new(3, &stats, Duration::from_secs(2), 0).json();
        let mut found: Vec<&String> = summary.as_object().unwrap().keys().collect();
        found.sort_unstable();
        let expected =
            "ack_ms conversations delivery_ms messages messages_per_s mismatches wait_ms";
        assert_eq!(found, expected.split(' ').collect::<Vec<_>>());
        assert_eq!(summary["messages_per_s"], json!(15.0));
        assert_eq!(
            summary["wait_ms"],
            json!({"p50": 0.0, "p99": 0.0, "max": 0.0})
        );
        let p50 = summary["ack_ms"]["p50"].as_f64().unwrap();
        assert!((p50 - 1.5).abs() < 0.01, "{p50}");
    }
}
