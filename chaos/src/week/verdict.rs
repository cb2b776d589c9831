//! Turns the ledger's audit into the week's report, and writes the evidence for it.

use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::path::Path;

use serde::Serialize;
use workload::ledger::{Audit, Channel, Check};
use workload::stats::quantile;

use super::parties::BROWSER_AGENT;
use crate::report::ScenarioReport;

/// The metrics that only a company's week measures. `chaos/README.md` defines them.
#[derive(Debug, Clone, Default, Serialize)]
pub struct WeekMetrics {
    requests_lost: usize,
    requests_unanswered: usize,
    replies_lost: usize,
    misdelivered: usize,
    replies_repeated: usize,
    owners_changed: usize,
    erased_found: usize,
    false_healthy: usize,
    reports_differ: usize,
    reply_p99_ms: Option<f64>,
    jain: Option<f64>,
    /// The 99th percentile of the time from a request until the customer had a reply.
    wait_p99_ms: BTreeMap<Channel, f64>,
    /// The part of that time that follows the agent's sending.
    delivery_p99_ms: BTreeMap<Channel, f64>,
    /// The longest time for which any person could not go on, by event.
    stalled_max_ms: BTreeMap<String, f64>,
}

impl WeekMetrics {
    fn new(audit: &Audit) -> Self {
        let misdeliveries = [Check::Misdelivered, Check::StoredTwice, Check::ArrivedTwice];
        let mut metrics = Self {
            requests_lost: audit.count(Check::RequestsLost),
            requests_unanswered: audit.count(Check::RequestsUnanswered),
            replies_lost: audit.count(Check::RepliesLost),
            misdelivered: misdeliveries.into_iter().map(|check| audit.count(check)).sum(),
            replies_repeated: audit.count(Check::Repeated),
            owners_changed: audit.count(Check::OwnersChanged),
            erased_found: audit.count(Check::ErasedFound),
            false_healthy: audit.count(Check::FalseHealthy),
            reports_differ: audit.count(Check::ReportsDiffer),
            jain: audit.jain(BROWSER_AGENT),
            stalled_max_ms: audit.stalled_max_ms(),
            ..Self::default()
        };
        for (channel, mut times) in audit.reply_times() {
            metrics.wait_p99_ms.insert(channel, quantile(&mut times.waits_ms, 0.99));
            metrics.delivery_p99_ms.insert(channel, quantile(&mut times.deliveries_ms, 0.99));
        }
        metrics.reply_p99_ms = metrics.wait_p99_ms.get(&Channel::Chat).copied();
        metrics
    }

    /// Returns the value of a metric, or `None` if it was not measured here.
    pub(crate) fn get(&self, name: &str) -> Option<f64> {
        let count = match name {
            "requests_lost" => self.requests_lost,
            "requests_unanswered" => self.requests_unanswered,
            "replies_lost" => self.replies_lost,
            "misdelivered" => self.misdelivered,
            "owners_changed" => self.owners_changed,
            "erased_found" => self.erased_found,
            "false_healthy" => self.false_healthy,
            "reports_differ" => self.reports_differ,
            "reply_p99_ms" => return self.reply_p99_ms,
            "jain_shortfall" => return self.jain.map(|jain| 1.0 - jain),
            _ => return None,
        };
        Some(count as f64)
    }
}

impl Display for WeekMetrics {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            formatter,
            "  requests lost {} and unanswered {}, replies lost {} and repeated {}, misdelivered {}, \
             owners changed {}, erased found {}, false healthy {}, reports differ {}, jain {:.3}",
            self.requests_lost,
            self.requests_unanswered,
            self.replies_lost,
            self.replies_repeated,
            self.misdelivered,
            self.owners_changed,
            self.erased_found,
            self.false_healthy,
            self.reports_differ,
            self.jain.unwrap_or(f64::NAN)
        )?;
        writeln!(formatter, "  p99 in ms from a request to its reply: {:.0?}", self.wait_p99_ms)?;
        writeln!(formatter, "  p99 in ms of a reply's delivery: {:.0?}", self.delivery_p99_ms)?;
        write!(formatter, "  longest stall of any person in ms: {:.0?}", self.stalled_max_ms)
    }
}

/// Adds the results of the checks to the report, and writes their evidence to `dir`.
pub(super) fn judge(audit: &Audit, dir: &Path, report: &mut ScenarioReport) -> anyhow::Result<()> {
    report.served_again_ms = audit.served_again();
    report.conversations = audit.customers();
    report.acknowledged = audit.acknowledged();
    report.lost = audit.count(Check::RequestsLost) + audit.count(Check::RepliesLost);
    report.files_lost = audit.was_read().then(|| audit.count(Check::FilesLost));
    report.records_lost = audit.was_read().then(|| audit.count(Check::RecordsLost));
    report.not_restored = audit.was_restored().then(|| audit.count(Check::NotRestored));
    report.week = audit.was_read().then(|| WeekMetrics::new(audit));

    let verdict = audit.verdict();
    report.violation_details.extend(verdict.violations);
    report.checks_passed.extend(verdict.checks_passed);
    for (name, content) in audit.evidence()? {
        std::fs::write(dir.join(name), content)?;
    }
    Ok(())
}
