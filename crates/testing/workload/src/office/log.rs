//! What has happened to the people's calls.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::stats::{CallStats, quantile};

/// The calls and failures since the log was started.
#[derive(Default)]
pub struct Log {
    /// What must not happen to a person, whatever the fault.
    pub violations: Vec<String>,
    /// By method. They include retries and failed calls.
    pub latencies: BTreeMap<String, Vec<Duration>>,
    /// The size of the responses to the console's scripted requests.
    pub bytes: usize,
    /// The final failures of each method, by reason.
    failures: BTreeMap<String, BTreeMap<String, usize>>,
    /// Those, and the failures that were repeated, as `ACTION: REASON`.
    errors: BTreeMap<String, u64>,
}

impl Log {
    pub(super) fn add_call(&mut self, method: &str, latency: Duration, bytes: usize) {
        self.bytes += bytes;
        self.latencies.entry(method.to_owned()).or_default().push(latency);
    }

    pub(super) fn add_failure(&mut self, method: &str, reason: &str) {
        let reasons = self.failures.entry(method.to_owned()).or_default();
        *reasons.entry(reason.to_owned()).or_default() += 1;
    }

    /// Returns true for the first error of its kind.
    pub(super) fn add_error(&mut self, action: &str, reason: &str) -> bool {
        let count = self.errors.entry(format!("{action}: {reason}")).or_default();
        *count += 1;
        *count == 1
    }

    /// Adds the errors and the violations of a later log, without its calls.
    pub fn add_errors_of(&mut self, later: Self) {
        self.violations.extend(later.violations);
        for (kind, count) in later.errors {
            *self.errors.entry(kind).or_default() += count;
        }
    }

    /// Returns the number of failures by action and reason, and that of the violations.
    pub fn errors(&self) -> BTreeMap<String, u64> {
        let mut errors = self.errors.clone();
        if !self.violations.is_empty() {
            errors.insert("violations".to_owned(), self.violations.len() as u64);
        }
        errors
    }

    /// Returns the statistics of each method.
    pub fn calls(&self) -> BTreeMap<String, CallStats> {
        let mut calls = BTreeMap::<String, CallStats>::new();
        for (method, latencies) in &self.latencies {
            let mut latencies_ms =
                Vec::from_iter(latencies.iter().map(|it| it.as_secs_f64() * 1e3));
            let stats = calls.entry(method.clone()).or_default();
            stats.ok = latencies_ms.len();
            stats.p50_ms = quantile(&mut latencies_ms, 0.5);
            stats.p99_ms = quantile(&mut latencies_ms, 0.99);
            stats.max_ms = quantile(&mut latencies_ms, 1.0);
        }
        for (method, reasons) in &self.failures {
            let stats = calls.entry(method.clone()).or_default();
            let failed: usize = reasons.values().sum();
            stats.ok = stats.ok.saturating_sub(failed);
            stats.unknown = reasons.get("NETWORK").copied().unwrap_or(0);
            stats.refused = failed - stats.unknown;
            stats.reasons.clone_from(reasons);
        }
        calls
    }
}
