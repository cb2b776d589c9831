//! The counters and latency histograms of a replay, and its summary report.
//!
//! The JSON keys are stable. `player` takes the measurements, and `verify` finds the mismatches.

use std::time::Duration;

use cli_services::support::latency::{LatencyHistogram, Percentiles};
use serde::Serialize;
use serde_json::{Value, json};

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
    /// because the agent receives it only on accepting the offer, so its delay counts toward
    /// `wait`.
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
        let spread = |name: &str, percentiles: &Percentiles| {
            format!(
                "{name:<14} p50 {:>9.2} ms   p99 {:>9.2} ms   max {:>9.2} ms",
                percentiles.p50, percentiles.p99, percentiles.max
            )
        };
        let verdict = match self.mismatches {
            0 => "all transcripts match the messages sent".to_owned(),
            1 => "1 mismatch".to_owned(),
            many => format!("{many} mismatches"),
        };
        vec![
            format!("conversations  {}", self.conversations),
            format!("messages       {} ({}/s)", self.messages, self.messages_per_s),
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
        let mut stats = ReplayStats { messages: 30, ..Default::default() };
        stats.ack.record(Duration::from_micros(1_500));
        let summary = ReplaySummary::new(3, &stats, Duration::from_secs(2), 0).json();
        let mut found: Vec<&String> = summary.as_object().unwrap().keys().collect();
        found.sort_unstable();
        let expected =
            "ack_ms conversations delivery_ms messages messages_per_s mismatches wait_ms";
        assert_eq!(found, expected.split(' ').collect::<Vec<_>>());
        assert_eq!(summary["messages_per_s"], json!(15.0));
        assert_eq!(summary["wait_ms"], json!({"p50": 0.0, "p99": 0.0, "max": 0.0}));
        let p50 = summary["ack_ms"]["p50"].as_f64().unwrap();
        assert!((p50 - 1.5).abs() < 0.01, "{p50}");
    }
}
