//! Drill reports, and a history for comparing a drill with the previous one.
//!
//! Each drill is stored as one JSON line in a local file. If the file cannot be read or written,
//! the drill still succeeds without the comparison. The measurements come from `probe`.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::path::PathBuf;

use cli_services::support::date;
use cli_services::support::error::{self, CliError};
use cli_services::support::latency::Percentiles;
use cli_services::support::table::{format_clock, new_table, or_dash, render_table};
use client::Client;
use client::api::{self, ConversationState, DrillView, GetStatusResponse};
use serde::{Deserialize, Serialize};

use super::probe::ProbeResults;

/// The cells and agents that depend on a site.
#[derive(Debug, Default)]
pub struct SiteFootprint {
    /// The site name.
    pub site: String,
    /// The numbers of the cells that the site's nodes lead.
    pub cells: BTreeSet<u32>,
    /// The names of the site's agents.
    pub agents: BTreeSet<String>,
}

impl SiteFootprint {
    /// Returns true if losing the site affects the conversation: the site leads its cell, hosts its
    /// agent, or is where the customer connected.
    fn affects(&self, one: &api::ConversationSummary) -> bool {
        let begin = one.conversation_id.split_once('-').map(|(begin, _)| begin);
        let cell = begin.and_then(|begin| begin.strip_prefix('c')?.parse::<u32>().ok());
        one.site == self.site
            || self.agents.contains(&one.agent)
            || cell.is_some_and(|cell| self.cells.contains(&cell))
    }
}

/// A snapshot of the contact center's open conversations and queue counters.
pub struct DrillSnapshot {
    /// The IDs of the conversations that the site's outage affects.
    pub affected: Vec<String>,
    open: u64,
    waited_ms: Vec<u64>,
    /// How many conversations were answered, in total and within the service level target. `None`
    /// if any cell did not respond.
    answered: Option<AnswerCounts>,
}

/// Cumulative counts over all queues of conversations answered, in total and within the service
/// level target.
#[derive(Debug, Clone, Copy)]
struct AnswerCounts {
    total: u64,
    within_target: u64,
}

impl AnswerCounts {
    fn from_queues(listed: &api::ListQueuesResponse) -> Option<Self> {
        let queues = || listed.queues.iter();
        let is_complete = listed.missing_cells.is_empty();
        is_complete.then(|| Self {
            total: queues().map(|queue| queue.accepted).sum(),
            within_target: queues().map(|queue| queue.accepted_in_threshold).sum(),
        })
    }

    fn since(self, before: Self) -> Self {
        Self {
            total: self.total.saturating_sub(before.total),
            within_target: self.within_target.saturating_sub(before.within_target),
        }
    }

    /// Returns the service level in hundredths of a percent, or `None` if no conversation was
    /// answered.
    fn service_level(self) -> Option<u64> {
        (self.within_target * 10_000).checked_div(self.total)
    }
}

impl DrillSnapshot {
    /// Takes a snapshot through the supervisor API.
    pub async fn capture(client: &Client, footprint: &SiteFootprint) -> Result<Self, CliError> {
        let supervisor = client.supervisor();
        let listed = supervisor.conversations().await?;
        if let Some(silent) = error::missing_cells_warning(&listed.missing_cells) {
            eprintln!("{silent}");
        }
        let open = listed.conversations;
        let queues = supervisor.list_queues(api::ListQueuesRequest {}).await?;
        let waiting = open.iter().filter(|one| one.state() == ConversationState::Queued);
        let mut waited_ms: Vec<u64> = waiting.map(|one| one.waited_ms).collect();
        waited_ms.sort_unstable();
        let touched = open.iter().filter(|one| footprint.affects(one));
        Ok(Self {
            waited_ms,
            affected: touched.map(|one| one.conversation_id.clone()).collect(),
            open: open.len() as u64,
            answered: AnswerCounts::from_queues(&queues),
        })
    }

    fn waits(&self) -> WaitPercentiles {
        let at = |percent: usize| {
            let rank = (self.waited_ms.len() * percent).div_ceil(100);
            let last = self.waited_ms.get(rank.saturating_sub(1));
            last.copied().unwrap_or(0)
        };
        WaitPercentiles { p50_ms: at(50), p90_ms: at(90), max_ms: at(100) }
    }
}

/// Percentiles of how long the queued conversations have waited.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaitPercentiles {
    p50_ms: u64,
    p90_ms: u64,
    max_ms: u64,
}

/// The result of one drill.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct DrillRecord {
    /// The time of the drill, in Unix milliseconds.
    pub wall_ms: u64,
    /// The ID of the cluster.
    pub cluster: String,
    /// The name of the site whose outage was simulated.
    pub site: String,
    /// How long the site was isolated, in seconds.
    pub seconds: u64,
    /// The reason why the drill ended early, or empty if it ran for its full duration.
    #[serde(default)]
    pub ended_early: String,
    /// The Raft groups whose leadership moved to other sites: `control` or cell names.
    pub moved: Vec<String>,
    /// Number of open conversations before the drill.
    pub conversations: u64,
    /// Number of open conversations that depended on the isolated site, because it led their cell,
    /// hosted their agent or was where the customer connected.
    pub touched: u64,
    /// Number of affected conversations that were polled throughout the drill to measure downtime.
    pub probed: u64,
    /// Percentiles of each polled conversation's longest downtime, for clients connected to sites
    /// that were not isolated.
    pub elsewhere_ms: Percentiles,
    /// Percentiles of each polled conversation's longest downtime, for clients connected to the
    /// isolated site.
    pub through_ms: Percentiles,
    /// Number of messages and events compared before and after the drill.
    pub compared: u64,
    /// Number of transcript items from before the drill that were missing or changed afterward.
    pub lost: u64,
    /// Queue wait times before the drill and at its end.
    pub waits: [WaitPercentiles; 2],
    /// The service level before and during the drill, in hundredths of a percent. `None` if no
    /// conversation was answered or a cell did not respond.
    pub answered_in_time: [Option<u64>; 2],
}

impl DrillRecord {
    /// Builds a record from the probe results and the snapshots taken before and during the outage.
    pub fn new(
        status: &GetStatusResponse,
        site: &str,
        drill: DrillView,
        moved: Vec<String>,
        probe_results: ProbeResults,
        before: &DrillSnapshot,
        during: &DrillSnapshot,
    ) -> Self {
        let answered = during.answered.zip(before.answered);
        let answered = answered.map(|(now, then)| now.since(then));
        Self {
            wall_ms: status.wall_ms,
            cluster: status.cluster_id.clone(),
            site: site.to_owned(),
            seconds: drill.duration_ms / 1_000,
            ended_early: drill.early_end_reason,
            moved,
            conversations: before.open,
            touched: before.affected.len() as u64,
            probed: probe_results.via_others.count(),
            elsewhere_ms: probe_results.via_others.percentiles(),
            through_ms: probe_results.via_site.percentiles(),
            compared: probe_results.items,
            lost: probe_results.lost,
            waits: [before.waits(), during.waits()],
            answered_in_time: [
                before.answered.and_then(AnswerCounts::service_level),
                answered.and_then(AnswerCounts::service_level),
            ],
        }
    }

    /// Returns true if any of the site's cells failed over to another site.
    pub fn has_moved_cells(&self) -> bool {
        self.moved.iter().any(|group| group != "control")
    }

    /// Formats the record as a table, with the previous drill in a second column.
    pub fn render(&self, last: Option<&Self>) -> String {
        let then = last
            .map_or_else(|| "LAST DRILL".to_owned(), |last| date::format_timestamp(last.wall_ms));
        let mut table = new_table(&["", "NOW>", &format!("{then}>")]);
        let before = last.map(Self::rows).unwrap_or_default();
        for (at, (name, now)) in self.rows().into_iter().enumerate() {
            let then = before.get(at).map_or("-", |(_, then)| then);
            table.add_row([name.to_owned(), now, then.to_owned()]);
        }
        render_table(&table)
    }

    fn rows(&self) -> Vec<(&'static str, String)> {
        let seconds = |ms: f64| format!("{:.1} s", ms / 1e3);
        let longest = |spread: &Percentiles| match self.probed {
            0 => "-".to_owned(),
            _ => format!("{} / {}", seconds(spread.p50), seconds(spread.max)),
        };
        let added = |now: u64, then: u64| match now.saturating_sub(then) {
            0 => "0:00".to_owned(),
            ms => format_clock(ms),
        };
        let [before, after] = self.waits;
        let added = match before.max_ms.max(after.max_ms) {
            // No conversations were queued.
            0 => "-".to_owned(),
            _ => format!(
                "{} / {} / {}",
                added(after.p50_ms, before.p50_ms),
                added(after.p90_ms, before.p90_ms),
                added(after.max_ms, before.max_ms)
            ),
        };
        let points = match self.answered_in_time {
            [Some(before), Some(after)] => {
                let lost = before.saturating_sub(after);
                format!("{}.{}", lost / 100, lost % 100 / 10)
            }
            _ => "-".to_owned(),
        };
        vec![
            ("outage duration", format!("{} s", self.seconds)),
            ("reason for early end", or_dash(&self.ended_early)),
            ("groups failed over", or_dash(&self.moved.join(", "))),
            ("open conversations", self.conversations.to_string()),
            ("affected (led, served or started at the site)", self.touched.to_string()),
            ("downtime, clients of other sites (median / max)", longest(&self.elsewhere_ms)),
            ("downtime, clients of this site (median / max)", longest(&self.through_ms)),
            ("messages and events lost", format!("{} of {}", self.lost, self.compared)),
            ("added queue wait (median / p90 / max)", added),
            ("drop in chats accepted in time (points)", points),
        ]
    }
}

/// The file that stores the records of past drills.
pub struct DrillHistory(Option<PathBuf>);

impl DrillHistory {
    /// Uses `file`, or by default a file in the user's state directory.
    pub fn new(file: Option<PathBuf>) -> Self {
        Self(file.or_else(default_path))
    }

    /// Returns the most recent drill of the same cluster and site.
    pub fn last(&self, now: &DrillRecord) -> Option<DrillRecord> {
        let text = std::fs::read_to_string(self.0.as_ref()?).ok()?;
        let records = text.lines().rev();
        let mut records = records.filter_map(|line| serde_json::from_str::<DrillRecord>(line).ok());
        records.find(|record| record.cluster == now.cluster && record.site == now.site)
    }

    /// Appends a record. Prints a warning if the file cannot be written.
    pub fn append(&self, record: &DrillRecord) {
        let Some(file) = &self.0 else { return };
        let write = || -> std::io::Result<()> {
            if let Some(folder) = file.parent() {
                std::fs::create_dir_all(folder)?;
            }
            let mut file = std::fs::OpenOptions::new().create(true).append(true).open(file)?;
            writeln!(file, "{}", serde_json::to_string(record)?)
        };
        if let Err(error) = write() {
            eprintln!("cannot save the drill record to {}: {error}", file.display());
        }
    }
}

/// Returns the default history path, following the XDG Base Directory Specification.
#[allow(clippy::disallowed_methods, reason = "the CLI may read environment variables")]
fn default_path() -> Option<PathBuf> {
    let state = std::env::var_os("XDG_STATE_HOME").map(PathBuf::from);
    let home = || Some(PathBuf::from(std::env::var_os("HOME")?).join(".local/state"));
    Some(state.or_else(home)?.join("antiphon/drills.jsonl"))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn snapshot(waited_ms: Vec<u64>, total: u64, within_target: u64) -> DrillSnapshot {
        DrillSnapshot {
            affected: vec!["c1-7".to_owned()],
            open: 3,
            waited_ms,
            answered: Some(AnswerCounts { total, within_target }),
        }
    }

    fn record() -> DrillRecord {
        let status = GetStatusResponse {
            cluster_id: "c".to_owned(),
            wall_ms: 1_766_200_000_000,
            ..GetStatusResponse::default()
        };
        let mut probe_results = ProbeResults { items: 12, ..ProbeResults::default() };
        probe_results.via_others.record(Duration::from_millis(900));
        probe_results.via_site.record(Duration::from_millis(4_100));
        let moved = vec!["fra-c1".to_owned()];
        let before = snapshot(vec![1_000, 2_000, 9_000], 100, 90);
        let during = snapshot(vec![11_000, 32_000], 110, 95);
        let drill = DrillView {
            duration_ms: 41_300,
            early_end_reason: "mia ended it".to_owned(),
            ..DrillView::default()
        };
        DrillRecord::new(&status, "fra", drill, moved, probe_results, &before, &during)
    }

    #[test]
    fn outage_affects_conversations_led_served_or_started_at_site() {
        let footprint = SiteFootprint {
            site: "fra".to_owned(),
            cells: BTreeSet::from([1]),
            agents: BTreeSet::from(["mia".to_owned()]),
        };
        let affects = |id: &str, site: &str, agent: &str| {
            footprint.affects(&api::ConversationSummary {
                conversation_id: id.to_owned(),
                site: site.to_owned(),
                agent: agent.to_owned(),
                ..api::ConversationSummary::default()
            })
        };
        assert!(affects("c1-7", "sha", ""));
        assert!(affects("c2-7", "sha", "mia"));
        assert!(affects("c2-7", "fra", "tom"));
        assert!(!affects("c12-1", "sha", "tom"));
        assert!(!affects("c2-1", "sha", ""), "the conversation is queued at another site");
    }

    #[test]
    fn report_compares_with_previous_drill() {
        let text = record().render(Some(&record()));
        let line = |begin: &str| {
            let mut lines = text.lines().map(str::trim);
            let found = lines.find(|line| line.starts_with(begin));
            found.unwrap_or_else(|| panic!("{begin} in {text}")).to_owned()
        };
        assert!(line("outage duration").contains("41 s"));
        assert!(line("reason for early end").contains("mia ended it"));
        assert!(line("open conversations").contains('3'));
        assert!(line("affected (led").contains('1'));
        assert!(line("downtime, clients of other").contains("0.9 s / 0.9 s"));
        assert!(line("downtime, clients of this").contains("4.1 s / 4.1 s"));
        assert!(line("messages and events lost").contains("0 of 12"));
        assert!(line("added queue wait").contains("0:09 / 0:23 / 0:23"));
        assert!(line("drop in chats accepted").ends_with("40.0"), "90 % before, 50 % during");
    }

    #[test]
    fn report_shows_dash_for_missing_measurements() {
        let status = GetStatusResponse::default();
        let before = snapshot(Vec::new(), 100, 90);
        let silent = api::ListQueuesResponse {
            missing_cells: vec!["fra-c1".to_owned()],
            ..api::ListQueuesResponse::default()
        };
        let during = DrillSnapshot {
            answered: AnswerCounts::from_queues(&silent),
            ..snapshot(Vec::new(), 0, 0)
        };
        let drill = DrillView::default();
        let found = DrillRecord::new(
            &status,
            "fra",
            drill,
            Vec::new(),
            ProbeResults::default(),
            &before,
            &during,
        );
        assert_eq!(found.answered_in_time, [Some(9_000), None]);
        let text = found.render(None);
        for row in ["downtime", "added queue wait", "drop in chats accepted"] {
            let mut lines = text.lines().map(str::trim);
            let line = lines.find(|line| line.starts_with(row)).expect("a row");
            let last_words: Vec<&str> = line.split_whitespace().rev().take(2).collect();
            assert_eq!(last_words, ["-", "-"], "current and previous values: {line}");
        }
    }

    #[test]
    fn finds_previous_drill_of_same_site() {
        let folder = tempfile::tempdir().unwrap();
        let records = DrillHistory::new(Some(folder.path().join("new/drills.jsonl")));
        let now = record();
        assert_eq!(records.last(&now), None);
        let other = DrillRecord { site: "sha".to_owned(), ..now.clone() };
        records.append(&now);
        records.append(&other);
        assert_eq!(records.last(&now), Some(now));
    }
}
