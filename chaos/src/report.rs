//! The result of one scenario, as text and as JSON.
//!
//! A limit on a metric that was not measured counts as missed. A skipped scenario states the
//! reason. Results are produced by `run` and computed by `metrics`.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use serde::Serialize;
use sim::checker::history::{Call, Outcome};
use workload::stats::{CallStats, RecoveryTimes, quantile};

use crate::backlog::InboxMetrics;
use crate::channels::ChannelMetrics;
use crate::half_broken::HalfBrokenMetrics;
use crate::metrics::{self, FloodMetrics, latency_ms};
use crate::scenario::Scenario;
use crate::surge::SurgeMetrics;
use crate::voice::VoiceMetrics;
use crate::week::WeekMetrics;

/// How many times the leader process must be suspended, with no stale write accepted afterward,
/// before the fencing result is considered reliable.
const FREEZES_REQUIRED: usize = 200;

/// The result of one scenario.
#[derive(Debug, Clone, Default, Serialize)]
pub struct ScenarioReport {
    /// The scenario's row in the scorecard, the table of failure tests in `chaos/README.md`.
    pub row: u32,
    /// The name of the scenario.
    pub name: String,
    /// The scenario's one-line description.
    pub description: String,
    /// The cluster's set of Raft timeouts: `lan`, `regional` or `global`.
    pub profile: String,
    /// Why the scenario was skipped. Empty if it ran.
    pub skipped: String,
    /// Ways in which this run differs from the test as defined in the scorecard (the table
    /// in `chaos/README.md`).
    pub deviations: Vec<String>,
    /// Number of fault rounds.
    pub rounds: usize,
    /// Number of conversations.
    pub conversations: usize,
    /// Number of acknowledged messages.
    pub acknowledged: usize,
    /// Number of acknowledged messages that were missing on some node when the transcripts were
    /// read back at the end of the run.
    pub lost: usize,
    /// Number of duplicate messages in the transcripts read back at the end of the run.
    pub duplicates: usize,
    /// Number of times that two agents owned a conversation under the same owner epoch (its fencing
    /// token).
    pub double_owners: usize,
    /// Number of waiting conversations whose relative queue position changed.
    pub order_changed: usize,
    /// Time from a fault until each conversation was served again.
    pub served_again_ms: RecoveryTimes,
    /// Time from the restoration of the links until each conversation at an isolated site was
    /// served again.
    pub isolated_served_again_ms: RecoveryTimes,
    /// Time from the last action that undid a fault until each conversation was served again.
    pub recovered_ms: RecoveryTimes,
    /// The highest number of leader changes in any one Raft group, including re-elections of the
    /// same node.
    pub leader_changes: usize,
    /// The number of elections in all Raft groups together.
    pub elections: usize,
    /// Number of leader changes by Raft group.
    pub leaders_changed: BTreeMap<String, usize>,
    /// Time from the end of the faults until every replica had applied all committed entries.
    pub converged_ms: Option<f64>,
    /// Time from the end of the faults until every node reported that it was healthy.
    pub healthy_ms: Option<f64>,
    /// Number of writes that were acknowledged to clients of a site while it was partitioned from
    /// all other sites.
    pub minority_accepted: usize,
    /// Number of reads that failed while a fault was active.
    pub reads_failed: usize,
    /// Number of agent actions that succeeded despite an outdated owner epoch (the conversation's
    /// fencing token).
    pub stale_epoch_accepted: usize,
    /// Number of times that the process of the cell's leader was suspended with `SIGSTOP`.
    pub leaders_frozen: usize,
    /// Number of customer messages with an unknown outcome. Each customer's first one in a round of
    /// faults is excluded, because it may have been in flight at the fault.
    pub sends_in_doubt: usize,
    /// Number of calls to open a conversation that had an unknown outcome, counted like
    /// `sends_in_doubt`.
    pub opens_in_doubt: Option<usize>,
    /// Number of node drains that failed or timed out.
    pub drains_failed: Option<usize>,
    /// Number of failed drains that had no definite result.
    pub drains_in_doubt: Option<usize>,
    /// Number of nodes that kept committing entries in the cell after a failed sync.
    pub ignored_sync_failures: Option<usize>,
    /// Number of corrupted files that their node did not report.
    pub undetected: usize,
    /// The name and last log lines of each node that exited unexpectedly.
    pub crashed: Vec<String>,
    /// Number of unexpected exits of nodes that had no disk failure or corrupted file.
    pub crashed_without_disk_fault: usize,
    /// Percentage of customer and agent calls that failed, excluding calls from isolated sites.
    pub calls_failed_percent: Option<f64>,
    /// Ratio of p99 send latency during the faults to p99 before them, at unaffected sites.
    pub unaffected_p99_ratio: Option<f64>,
    /// The worst deviation, in percent, from the configured time after which a disconnected
    /// customer's conversation is abandoned.
    pub abandon_timeout_error_percent: Option<f64>,
    /// Number of transcript items, customer records and attachments that were acknowledged before a
    /// backup began, and are missing or different after its restore.
    pub not_restored: Option<usize>,
    /// Number of records that were stored before the faults, and are missing or different afterward.
    pub records_lost: Option<usize>,
    /// Number of files of the initial data that are missing or different after the faults.
    pub files_lost: Option<usize>,
    /// The bytes of snapshots and records that were sent to new nodes, divided by those they needed.
    pub transfer_ratio: Option<f64>,
    /// The metrics of a channel scenario. In JSON, they are keys of the report itself.
    #[serde(flatten)]
    pub channels: Option<ChannelMetrics>,
    /// The metrics of an inbox scenario, which are keys of the report too.
    #[serde(flatten)]
    pub inbox: Option<InboxMetrics>,
    /// The metrics of an anonymous flood, which are keys of the report too.
    #[serde(flatten)]
    pub flood: Option<FloodMetrics>,
    /// The metrics of a voice scenario, which are keys of the report too.
    #[serde(flatten)]
    pub voice: Option<VoiceMetrics>,
    /// The metrics of a company's week, which are keys of the report too.
    #[serde(flatten)]
    pub week: Option<WeekMetrics>,
    /// The metrics of a surge, which are keys of the report too.
    #[serde(flatten)]
    pub surge: Option<SurgeMetrics>,
    /// The metrics of `half-broken`, which are keys of the report too.
    #[serde(flatten)]
    pub half_broken: Option<HalfBrokenMetrics>,
    /// Number of invariant violations.
    pub violations: usize,
    /// A description of each violation.
    pub violation_details: Vec<String>,
    /// The checks that passed.
    pub checks_passed: Vec<String>,
    /// Outcomes and latencies of client calls, by operation.
    pub clients: BTreeMap<String, CallStats>,
    /// The metric limits in the scenario's `[required]` table that were exceeded. Any of them fails
    /// the run.
    pub required_missed: Vec<String>,
    /// Whether the scenario has goal limits: targets that are reported but do not fail the run. A
    /// scenario without any is never reported as meeting its goal.
    pub has_goal: bool,
    /// The metric limits in the scenario's `[goal]` table that were exceeded. They are reported but
    /// do not fail the run.
    pub goal_missed: Vec<String>,
}

impl ScenarioReport {
    /// Creates the report of a skipped scenario.
    pub fn skipped(scenario: &Scenario, why: String) -> Self {
        Self { skipped: why, ..Self::new(scenario) }
    }

    /// Creates a report without any measurements.
    pub fn new(scenario: &Scenario) -> Self {
        let deviations = Some(scenario.deviations.clone()).filter(|it| !it.is_empty());
        Self {
            row: scenario.row,
            name: scenario.name.clone(),
            description: scenario.description.clone(),
            profile: scenario.profile.clone(),
            deviations: deviations.into_iter().collect(),
            has_goal: !scenario.goal.is_empty(),
            ..Self::default()
        }
    }

    /// Returns the value of the named metric, or `None` if it was not measured.
    fn metric(&self, name: &str) -> Option<f64> {
        let of_week = self.week.as_ref().and_then(|week| week.get(name));
        let of_half_broken = self.half_broken.as_ref().and_then(|metrics| metrics.get(name));
        let of_surge = self.surge.as_ref().and_then(|surge| surge.get(name));
        of_week.or(of_half_broken).or(of_surge).or_else(|| self.common_metric(name))
    }

    fn common_metric(&self, name: &str) -> Option<f64> {
        let count = |count: usize| Some(count as f64);
        let known = |served: &RecoveryTimes, ms: f64| (served.conversations > 0).then_some(ms);
        let (served, back) = (&self.served_again_ms, &self.isolated_served_again_ms);
        let channels = self.channels.as_ref();
        let inbox = self.inbox.as_ref();
        let flood = self.flood.as_ref();
        match name {
            "lost" => count(self.lost),
            "duplicates" => count(self.duplicates),
            "double_owners" => count(self.double_owners),
            "order_changed" => count(self.order_changed),
            "violations" => count(self.violations),
            "not_served_again" => count(served.never + back.never + self.recovered_ms.never),
            "served_again_p50_ms" => known(served, served.p50),
            "served_again_p99_ms" => known(served, served.p99),
            "served_again_max_ms" => known(served, served.max),
            "isolated_served_again_max_ms" => known(back, back.max),
            "recovered_max_ms" => known(&self.recovered_ms, self.recovered_ms.max),
            "leader_changes" => count(self.leader_changes),
            "elections" => count(self.elections),
            "converged_ms" => self.converged_ms,
            "healthy_ms" => self.healthy_ms,
            "minority_accepted" => count(self.minority_accepted),
            "reads_failed" => count(self.reads_failed),
            "stale_epoch_accepted" => count(self.stale_epoch_accepted),
            "freezes_missing" => count(FREEZES_REQUIRED.saturating_sub(self.leaders_frozen)),
            "sends_in_doubt" => count(self.sends_in_doubt),
            "opens_in_doubt" => self.opens_in_doubt.and_then(count),
            "drains_failed" => self.drains_failed.and_then(count),
            "drains_in_doubt" => self.drains_in_doubt.and_then(count),
            "ignored_sync_failures" => self.ignored_sync_failures.and_then(count),
            "undetected" => count(self.undetected),
            "crashed" => count(self.crashed.len()),
            "crashed_without_disk_fault" => count(self.crashed_without_disk_fault),
            "calls_failed_percent" => self.calls_failed_percent,
            "unaffected_p99_ratio" => self.unaffected_p99_ratio,
            "abandon_timeout_error_percent" => self.abandon_timeout_error_percent,
            "not_restored" => self.not_restored.and_then(count),
            "records_lost" => self.records_lost.and_then(count),
            "files_lost" => self.files_lost.and_then(count),
            "transfer_ratio" => self.transfer_ratio,
            "detected_ms" => channels?.detected_ms,
            "moved" => count(channels?.moved),
            "misrouted" => count(channels?.misrouted),
            "agents_changed" => count(channels?.agents_changed),
            "replies_reordered" => count(channels?.replies_reordered),
            "repeated_max" => count(channels?.repeated_max),
            "requests_lost" => count(inbox?.requests_lost),
            "replies_lost" => count(inbox?.replies_lost),
            "misfiled" => count(inbox?.misfiled),
            "view_p95_ms" => Some(inbox?.view_p95_ms),
            "ingest_s" => Some(inbox?.ingest_s),
            "ingest_chat_p99_ms" => Some(inbox?.ingest_chat_p99_ms),
            "identified_failed" => count(flood?.identified_failed),
            "p99_ratio" => flood?.p99_ratio,
            "stored_mib" => Some(flood?.stored_mib),
            "stored_text_mib" => Some(flood?.stored_text_mib),
            _ => self.voice.as_ref()?.get(name),
        }
    }

    /// Compares the metrics with the scenario's limits and records those that were missed.
    pub fn check_limits(&mut self, scenario: &Scenario) {
        self.required_missed = self.missed(&scenario.required);
        self.goal_missed = self.missed(&scenario.goal);
    }

    fn missed(&self, limits: &BTreeMap<String, f64>) -> Vec<String> {
        let miss = |(name, most): (&String, &f64)| match self.metric(name) {
            None => Some(format!("{name} was not measured")),
            Some(is) if is > *most => {
                // Ratios and indexes have limits such as 0.05.
                let decimals = if is < 10.0 { 3 } else { 1 };
                Some(format!("{name} is {is:.decimals$}, limit {most}"))
            }
            Some(_) => None,
        };
        limits.iter().filter_map(miss).collect()
    }

    /// Returns true if all required limits were met.
    pub fn is_met(&self) -> bool {
        self.required_missed.is_empty()
    }

    /// Formats the counts of failures that the cluster mishandled: messages with an unknown
    /// outcome, ignored sync failures and undetected file corruptions.
    fn unreported_failures_text(&self) -> String {
        format!(
            "  later messages with unknown outcome {}, nodes that continued after a failed sync \
             {}, undetected corruptions {}",
            self.sends_in_doubt,
            self.ignored_sync_failures.unwrap_or(0),
            self.undetected
        )
    }

    /// Formats the metrics that only some scenarios measure.
    fn optional_metrics_text(&self) -> Vec<String> {
        let failed = self.calls_failed_percent.map(|percent| {
            format!("  failed customer and agent calls outside isolated sites: {percent:.3} %")
        });
        let abandon_timeout = self.abandon_timeout_error_percent.map(|percent| {
            format!("  worst deviation from the configured abandon timeout: {percent:.2} %")
        });
        let frozen =
            (self.leaders_frozen > 0).then(|| format!("  leader freezes: {}", self.leaders_frozen));
        let drains = self.drains_failed.map(|failed| {
            let unclear = self.drains_in_doubt.unwrap_or(0);
            format!("  failed drains: {failed}, {unclear} of them without a definite result")
        });
        let channels = self.channels.as_ref().map(format_channel_metrics);
        let inbox = self.inbox.as_ref().map(format_inbox_metrics);
        let voice = self.voice.as_ref().map(format_voice_metrics);
        let week = self.week.as_ref().map(WeekMetrics::to_string);
        let surge = self.surge.as_ref().map(SurgeMetrics::to_string);
        let lines = [failed, abandon_timeout, frozen, drains, channels, inbox, voice, week, surge];
        let half_broken = self.half_broken.as_ref().map(HalfBrokenMetrics::to_string);
        lines.into_iter().flatten().chain(half_broken).collect()
    }

    /// Formats the report as human-readable text.
    pub fn text(&self) -> String {
        let mut text = String::new();
        let mut push_line = |line: String| {
            let _fits = writeln!(text, "{line}");
        };
        push_line(format!(
            "row {} {} (profile {}): {}",
            self.row, self.name, self.profile, self.description
        ));
        if !self.skipped.is_empty() {
            push_line(format!("  skipped: {}", self.skipped));
            return text;
        }
        for deviation in &self.deviations {
            push_line(format!("  deviation from the scorecard: {deviation}"));
        }
        push_line("  client calls:".to_owned());
        for (op, calls) in &self.clients {
            push_line(format_call_stats(op, calls));
        }
        push_line(format!(
            "  {} conversations, {} messages acknowledged: {} lost, {} duplicates, {} double \
             owners, {} reordered in queue",
            self.conversations,
            self.acknowledged,
            self.lost,
            self.duplicates,
            self.double_owners,
            self.order_changed
        ));
        for (what, served) in [
            ("served again after the fault", &self.served_again_ms),
            (
                "isolated clients served again after links were restored",
                &self.isolated_served_again_ms,
            ),
            ("served again after the last recovery action", &self.recovered_ms),
        ] {
            if served.conversations > 0 {
                push_line(format!("  {what}: {}", format_recovery_times(served)));
            }
        }
        // A week measures none of these.
        if self.week.is_none() {
            push_line(self.cluster_text());
            push_line(self.unreported_failures_text());
        }
        self.optional_metrics_text().into_iter().for_each(&mut push_line);
        self.flood.iter().map(format_flood_metrics).for_each(&mut push_line);
        for check in &self.checks_passed {
            push_line(format!("  {check}"));
        }
        for violation in &self.violation_details {
            push_line(format!("  VIOLATION {violation}"));
        }
        push_line(format!("  requirements: {}", verdict(&self.required_missed)));
        push_line(if self.has_goal {
            format!("  goal: {}", verdict(&self.goal_missed))
        } else {
            "  goal: none".to_owned()
        });
        text
    }

    /// Summarizes leader changes, fencing and cluster health in one line.
    fn cluster_text(&self) -> String {
        format!(
            "  leader changes {} {:?}, stale-epoch actions accepted {}, minority writes accepted \
             {}, reads failed {}, crashed {:?}, converged {}, all healthy {}, p99 at unaffected \
             sites {}",
            self.leader_changes,
            self.leaders_changed,
            self.stale_epoch_accepted,
            self.minority_accepted,
            self.reads_failed,
            self.crashed,
            after(self.converged_ms),
            after(self.healthy_ms),
            self.unaffected_p99_ratio
                .map_or("not measured".to_owned(), |ratio| format!("{ratio:.2} x")),
        )
    }
}

fn format_call_stats(op: &str, calls: &CallStats) -> String {
    format!(
        "    {op:<9} ok {:<6} refused {:<5} unknown {:<5} p50 {:.1} ms, p99 {:.1} ms, max {:.1} ms {}",
        calls.ok,
        calls.refused,
        calls.unknown,
        calls.p50_ms,
        calls.p99_ms,
        calls.max_ms,
        reasons(&calls.reasons)
    )
}

fn format_flood_metrics(metrics: &FloodMetrics) -> String {
    format!(
        "  failed calls of identified customers {}, their p99 {}, stored by the flood {:.1} MiB",
        metrics.identified_failed,
        metrics.p99_ratio.map_or("not measured".to_owned(), |ratio| format!("{ratio:.2} x")),
        metrics.stored_mib
    )
}

fn format_channel_metrics(metrics: &ChannelMetrics) -> String {
    format!(
        "  channel declared down {}, conversations moved {}, failed back {}, misrouted {}, agents \
         changed {}, replies held {}, reordered {}, repeated {} (at most {} per conversation)",
        after(metrics.detected_ms),
        metrics.moved,
        metrics.failed_back,
        metrics.misrouted,
        metrics.agents_changed,
        metrics.replies_held,
        metrics.replies_reordered,
        metrics.repeated,
        metrics.repeated_max
    )
}

fn format_inbox_metrics(metrics: &InboxMetrics) -> String {
    format!(
        "  backlog ingested in {:.0} s ({:.0} mails per second, chat p99 {:.0} ms), slowest view \
         p95 {:.0} ms, requests lost {}, replies lost {}, misfiled {}",
        metrics.ingest_s,
        metrics.ingest_mails_per_s,
        metrics.ingest_chat_p99_ms,
        metrics.view_p95_ms,
        metrics.requests_lost,
        metrics.replies_lost,
        metrics.misfiled
    )
}

fn format_voice_metrics(metrics: &VoiceMetrics) -> String {
    format!(
        "  calls dropped {}, changed {}, callers lost {}, longest audio gap {:.0} ms, controls back \
         {}, left behind {}",
        metrics.calls_dropped,
        metrics.calls_changed,
        metrics.callers_lost,
        metrics.audio_gap_ms,
        metrics.controls_back_ms.map_or("not measured".to_owned(), |ms| after(Some(ms))),
        metrics.left_behind
    )
}

fn format_recovery_times(served: &RecoveryTimes) -> String {
    format!(
        "p50 {:.0} ms, p99 {:.0} ms, max {:.0} ms over {} conversations, {} never served",
        served.p50, served.p99, served.max, served.conversations, served.never
    )
}

/// Formats the time until an event, which may not have happened.
fn after(ms: Option<f64>) -> String {
    ms.map_or("never".to_owned(), |ms| format!("after {ms:.0} ms"))
}

fn verdict(missed: &[String]) -> String {
    if missed.is_empty() { "met".to_owned() } else { format!("NOT MET: {}", missed.join("; ")) }
}

fn reasons(reasons: &BTreeMap<String, usize>) -> String {
    let each = reasons.iter().map(|(reason, count)| format!("{reason} {count}"));
    each.collect::<Vec<_>>().join(", ")
}

/// Summarizes client calls by operation, excluding the reads that verify the transcripts at the end
/// of the run.
pub fn clients(calls: &[Call]) -> BTreeMap<String, CallStats> {
    let mut by_op = BTreeMap::<String, (CallStats, Vec<f64>)>::new();
    for call in calls.iter().filter(|call| call.client != metrics::READER) {
        let (seen, took) = by_op.entry(call.op.to_string()).or_default();
        match call.outcome {
            Outcome::Ok => seen.ok += 1,
            Outcome::Refused => seen.refused += 1,
            Outcome::Unknown => seen.unknown += 1,
        }
        took.extend(latency_ms(call));
        if let Some(reason) = call.value["reason"].as_str() {
            *seen.reasons.entry(reason.to_owned()).or_default() += 1;
        }
    }
    let measured = |(op, (mut seen, mut took)): (String, (CallStats, Vec<f64>))| {
        seen.p50_ms = quantile(&mut took, 0.5);
        seen.p99_ms = quantile(&mut took, 0.99);
        seen.max_ms = quantile(&mut took, 1.0);
        (op, seen)
    };
    by_op.into_iter().map(measured).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario;

    #[test]
    fn goal_is_met_only_if_defined_and_measured() {
        let mut scenario = scenario::find("clock-jumps").unwrap();
        let mut row = ScenarioReport::new(&scenario);
        let mut goal = |scenario: &scenario::Scenario, off| {
            row.has_goal = !scenario.goal.is_empty();
            row.abandon_timeout_error_percent = off;
            row.check_limits(scenario);
            let text = row.text();
            text.lines().next_back().unwrap_or_default().trim().to_owned()
        };
        let lacks = "goal: NOT MET: abandon_timeout_error_percent was not measured";
        assert_eq!(goal(&scenario, None), lacks);
        assert_eq!(goal(&scenario, Some(0.4)), "goal: met");
        scenario.goal.clear();
        assert_eq!(goal(&scenario, Some(0.4)), "goal: none");
    }
}
