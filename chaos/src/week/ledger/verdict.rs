//! Turns the ledger's findings into the scenario's report, and writes the evidence for them.

use std::collections::BTreeMap;
use std::fmt::{self, Display, Write as _};
use std::ops::Range;
use std::path::Path;

use serde::Serialize;

use super::checks::{Check, Finding, Findings};
use super::observed::Observed;
use super::record::{Channel, Event, Record};
use super::tamper::{self, Run};
use super::{Ledger, measures};
use crate::metrics::quantile;
use crate::report::ScenarioReport;

/// The findings of each kind that the report quotes. `findings.txt` has all.
const EXAMPLES_MAX: usize = 5;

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
    fn new(run: &Run, findings: &Findings) -> Self {
        let record = &run.record;
        let mut metrics = Self {
            requests_lost: findings.count(Check::RequestsLost),
            requests_unanswered: findings.count(Check::RequestsUnanswered),
            replies_lost: findings.count(Check::RepliesLost),
            misdelivered: findings.count(Check::Misdelivered),
            replies_repeated: findings.count(Check::Repeated),
            owners_changed: findings.count(Check::OwnersChanged),
            erased_found: findings.count(Check::ErasedFound),
            false_healthy: findings.count(Check::FalseHealthy),
            reports_differ: findings.count(Check::ReportsDiffer),
            jain: measures::jain(record),
            ..Self::default()
        };
        for (channel, mut times) in measures::reply_times(record) {
            metrics.wait_p99_ms.insert(channel, quantile(&mut times.waits_ms, 0.99));
            metrics.delivery_p99_ms.insert(channel, quantile(&mut times.deliveries_ms, 0.99));
        }
        metrics.reply_p99_ms = metrics.wait_p99_ms.get(&Channel::Chat).copied();
        for event in &record.events {
            let longest_ms = measures::served_again(record, &[period_us(event)]).max;
            let known_ms = metrics.stalled_max_ms.entry(event.name.clone()).or_default();
            *known_ms = known_ms.max(longest_ms);
        }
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

impl Ledger {
    /// Runs the checks, adds their results to the report, and writes the evidence to `dir`.
    pub(crate) fn judge(&self, dir: &Path, report: &mut ScenarioReport) -> anyhow::Result<()> {
        let record = self.record.lock().clone();
        let run = Run { record, observed: self.observed.lock().clone() };
        let record = &run.record;
        let mut findings = run.audit();
        // What was never read is not lost. Its metrics stay unmeasured, which misses their limits.
        let was_read = !run.observed.end.history.is_empty();
        let was_restored = !run.observed.restored.history.is_empty();
        findings.found.retain(|finding| match finding.check {
            Check::ErasedFound | Check::FalseHealthy => true,
            Check::NotRestored => was_restored,
            _ => was_read,
        });
        findings.found.sort_by_key(|finding| (finding.check, finding.at_us));

        let outages = Vec::from_iter(record.cluster_outages().map(|it| it.began_us..it.ended_us));
        report.served_again_ms = measures::served_again(record, &outages);
        report.conversations = record.customers.len();
        report.acknowledged = record.messages.iter().filter(|it| it.is_acknowledged()).count();
        report.lost = findings.count(Check::RequestsLost) + findings.count(Check::RepliesLost);
        report.files_lost = was_read.then(|| findings.count(Check::FilesLost));
        report.records_lost = was_read.then(|| findings.count(Check::RecordsLost));
        report.not_restored = was_restored.then(|| findings.count(Check::NotRestored));
        report.week = was_read.then(|| WeekMetrics::new(&run, &findings));
        report.checks_passed.push(format!("examined: {}", findings.examined.join(", ")));

        let violations = &mut report.violation_details;
        for kind in findings.found.chunk_by(|one, other| one.check == other.check) {
            let examples = kind.iter().filter(|it| it.check != Check::Repeated).take(EXAMPLES_MAX);
            violations.extend(examples.map(|finding| explain(record, finding)));
        }
        if was_read {
            let (noticed, missed) = tamper::try_all(&run, &findings);
            violations.extend(findings.vacuous.iter().cloned());
            violations.extend(missed.iter().map(|fault| format!("no check notices if {fault}")));
            report.checks_passed.push(format!("the checks notice if {}", noticed.join(", ")));
        } else {
            violations.push("the tickets were not read back".to_owned());
        }

        let all = findings.found.iter().map(|finding| explain(record, finding) + "\n");
        std::fs::write(dir.join("findings.txt"), String::from_iter(all))?;
        std::fs::write(dir.join("stalls.txt"), measures::describe_stalls(record))?;
        std::fs::write(dir.join("ledger.json"), serde_json::to_vec(record)?)?;
        std::fs::write(dir.join("observed.txt"), evidence(&run.observed)?)?;
        Ok(())
    }
}

fn period_us(event: &Event) -> Range<u64> {
    event.began_us..event.ended_us.unwrap_or(u64::MAX)
}

/// Describes a finding with its time, and the events that were under way.
fn explain(record: &Record, finding: &Finding) -> String {
    let events = record.events.iter().filter(|event| period_us(event).contains(&finding.at_us));
    let names = Vec::from_iter(events.map(|event| &event.name));
    let at_s = finding.at_us as f64 / 1e6;
    format!("{:?} at {at_s:.1} s, during {names:?}: {}", finding.check, finding.text)
}

/// Lists the reports, the probes, and the timeline of each ticket of the week.
fn evidence(observed: &Observed) -> Result<String, fmt::Error> {
    let mut text = String::new();
    for report in &observed.reports {
        writeln!(text, "{report:?}")?;
    }
    for probe in &observed.probes {
        writeln!(text, "{probe:?}")?;
    }
    for timeline in observed.tickets() {
        writeln!(text, "{:?} {:?}", timeline.ticket, timeline.errors)?;
        for entry in &timeline.entries {
            let changes = entry.changes.iter().map(|it| [&it.field, &it.from, &it.to]);
            writeln!(
                text,
                "  {} {} {:?} by {:?} {}: {:?} {:?}, {} files, {:?}",
                timeline.id(),
                entry.wall_ms,
                entry.kind(),
                entry.actor_kind(),
                entry.actor,
                entry.text,
                Vec::from_iter(changes),
                entry.attachments.len(),
                entry.delivery
            )?;
        }
    }
    Ok(text)
}
