//! Drill reports, and a history for comparing a drill with the previous one.
//!
//! Each drill is stored as one JSON line in a local file. If the file cannot be read or written,
//! the drill still succeeds without the comparison. The measurements come from `probe`.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::path::PathBuf;

use client::Client;
use client::api::{self, ConversationState, DrillView, GetStatusResponse};
use serde::{Deserialize, Serialize};

use super::probe::Seen;
use crate::date;
use crate::failure::{self, Failure};
use crate::replay::figures::Spread;
use crate::table::{clock, columns, indented, or_dash};

/// The cells and agents that depend on a site.
#[derive(Debug, Default)]
pub struct Part {
    /// The site name.
    pub site: String,
    /// The numbers of the cells that the site's nodes lead.
    pub cells: BTreeSet<u32>,
    /// The names of the site's agents.
    pub agents: BTreeSet<String>,
}

impl Part {
    /// Returns true if losing the site affects the conversation: the site leads its cell, hosts its
    /// agent, or is where the customer connected.
    fn touches(&self, one: &api::ConversationSummary) -> bool {
        let begin = one.conversation_id.split_once('-').map(|(begin, _)| begin);
        let cell = begin.and_then(|begin| begin.strip_prefix('c')?.parse::<u32>().ok());
        one.site == self.site
            || self.agents.contains(&one.agent)
            || cell.is_some_and(|cell| self.cells.contains(&cell))
    }
}

/// A snapshot of the contact center's open conversations and queue counters.
pub struct Took {
    /// The IDs of the conversations that the site's outage affects.
    pub touched: Vec<String>,
    open: u64,
    waited_ms: Vec<u64>,
    /// The answer counts, or `None` if any cell did not respond.
    answered: Option<Answered>,
}

/// Cumulative counts over all queues of conversations answered, in total and within the service
/// level target.
#[derive(Debug, Clone, Copy)]
struct Answered {
    all: u64,
    in_time: u64,
}

impl Answered {
    fn of(listed: &api::ListQueuesResponse) -> Option<Self> {
        let queues = || listed.queues.iter();
        let is_whole = listed.missing_cells.is_empty();
        is_whole.then(|| Self {
            all: queues().map(|queue| queue.answered).sum(),
            in_time: queues().map(|queue| queue.answered_in).sum(),
        })
    }

    fn since(self, before: Self) -> Self {
        Self {
            all: self.all.saturating_sub(before.all),
            in_time: self.in_time.saturating_sub(before.in_time),
        }
    }

    /// Returns the service level in hundredths of a percent, or `None` if no conversation was
    /// answered.
    fn share(self) -> Option<u64> {
        (self.in_time * 10_000).checked_div(self.all)
    }
}

impl Took {
    /// Takes a snapshot through the supervisor API.
    pub async fn look(client: &Client, part: &Part) -> Result<Self, Failure> {
        let floor = client.supervisor();
        let listed = floor.conversations().await?;
        if let Some(silent) = failure::silent(&listed.missing_cells) {
            eprintln!("{silent}");
        }
        let open = listed.conversations;
        let queues = floor.list_queues(api::ListQueuesRequest {}).await?;
        let waiting = open
            .iter()
            .filter(|one| one.state() == ConversationState::Queued);
        let mut waited_ms: Vec<u64> = waiting.map(|one| one.waited_ms).collect();
        waited_ms.sort_unstable();
        let touched = open.iter().filter(|one| part.touches(one));
        Ok(Self {
            waited_ms,
            touched: touched.map(|one| one.conversation_id.clone()).collect(),
            open: open.len() as u64,
            answered: Answered::of(&queues),
        })
    }

    fn waits(&self) -> Waits {
        let at = |percent: usize| {
            let place = (self.waited_ms.len() * percent).div_ceil(100);
            let last = self.waited_ms.get(place.saturating_sub(1));
            last.copied().unwrap_or(0)
        };
        Waits {
            p50_ms: at(50),
            p90_ms: at(90),
            max_ms: at(100),
        }
    }
}

/// Percentiles of how long the queued conversations have waited.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Waits {
    p50_ms: u64,
    p90_ms: u64,
    max_ms: u64,
}

/// The result of one drill.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Record {
    /// The time of the drill, in Unix milliseconds.
    pub wall_ms: u64,
    /// The ID of the cluster.
    pub cluster: String,
    /// The name of the drilled site.
    pub site: String,
    /// How long the site was isolated, in seconds.
    pub seconds: u64,
    /// The reason why the drill ended early, or empty if it ran for its full duration.
    #[serde(default)]
    pub ended_early: String,
    /// The groups that failed over to other sites: `control` or cell names.
    pub moved: Vec<String>,
    /// Number of open conversations before the drill.
    pub conversations: u64,
    /// Number of open conversations that the site led, served or originated.
    pub touched: u64,
    /// Number of affected conversations that were probed throughout the drill.
    pub probed: u64,
    /// The longest downtime per probed conversation, for clients connected to other sites.
    pub elsewhere_ms: Spread,
    /// The longest downtime per probed conversation, for clients connected to the drilled site.
    pub through_ms: Spread,
    /// Number of messages and events compared before and after the drill.
    pub compared: u64,
    /// Number of compared items that were missing or changed.
    pub lost: u64,
    /// Queue wait times before the drill and at its end.
    pub waits: [Waits; 2],
    /// The service level before and during the drill, in hundredths of a percent. `None` if no
    /// conversation was answered or a cell did not respond.
    pub answered_in_time: [Option<u64>; 2],
}

impl Record {
    /// Builds a record from the probe results and the snapshots taken before and during the outage.
    pub fn new(
        (status, site, drill): (&GetStatusResponse, &str, DrillView),
        moved: Vec<String>,
        seen: Seen,
        (before, during): (&Took, &Took),
    ) -> Self {
        let answered = during.answered.zip(before.answered);
        let answered = answered.map(|(now, then)| now.since(then));
        Self {
            wall_ms: status.wall_ms,
            cluster: status.cluster_id.clone(),
            site: site.to_owned(),
            seconds: drill.lasted_ms / 1_000,
            ended_early: drill.ended_early,
            moved,
            conversations: before.open,
            touched: before.touched.len() as u64,
            probed: seen.elsewhere.count(),
            elsewhere_ms: seen.elsewhere.spread(),
            through_ms: seen.through.spread(),
            compared: seen.items,
            lost: seen.lost,
            waits: [before.waits(), during.waits()],
            answered_in_time: [
                before.answered.and_then(Answered::share),
                answered.and_then(Answered::share),
            ],
        }
    }

    /// Returns true if any of the site's cells failed over to another site.
    pub fn leaves_cells(&self) -> bool {
        self.moved.iter().any(|group| group != "control")
    }

    /// Formats the record as a table, with the previous drill in a second column.
    pub fn told(&self, last: Option<&Self>) -> String {
        let then = last.map_or_else(|| "LAST DRILL".to_owned(), |last| date::shown(last.wall_ms));
        let mut table = columns(&["", "NOW>", &format!("{then}>")]);
        let before = last.map(Self::rows).unwrap_or_default();
        for (at, (name, now)) in self.rows().into_iter().enumerate() {
            let then = before.get(at).map_or("-", |(_, then)| then);
            table.add_row([name.to_owned(), now, then.to_owned()]);
        }
        indented(&table)
    }

    fn rows(&self) -> Vec<(&'static str, String)> {
        let seconds = |ms: f64| format!("{:.1} s", ms / 1e3);
        let longest = |spread: &Spread| match self.probed {
            0 => "-".to_owned(),
            _ => format!("{} / {}", seconds(spread.p50), seconds(spread.max)),
        };
        let added = |now: u64, then: u64| match now.saturating_sub(then) {
            0 => "0:00".to_owned(),
            ms => clock(ms),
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
            (
                "groups failed over",
                or_dash(&self.moved.join(", ")),
            ),
            ("open conversations", self.conversations.to_string()),
            (
                "affected (led, served or started at the site)",
                self.touched.to_string(),
            ),
            (
                "downtime, clients of other sites (median / max)",
                longest(&self.elsewhere_ms),
            ),
            (
                "downtime, clients of this site (median / max)",
                longest(&self.through_ms),
            ),
            (
                "messages and events lost",
                format!("{} of {}", self.lost, self.compared),
            ),
            ("added queue wait (median / p90 / max)", added),
            ("service level drop (percentage points)", points),
        ]
    }
}

/// The file that stores the records of past drills.
pub struct Records(Option<PathBuf>);

impl Records {
    /// Uses `file`, or by default a file in the user's state directory.
    pub fn of(file: Option<PathBuf>) -> Self {
        Self(file.or_else(usual))
    }

    /// Returns the most recent drill of the same cluster and site.
    pub fn last(&self, now: &Record) -> Option<Record> {
        let text = std::fs::read_to_string(self.0.as_ref()?).ok()?;
        let records = text.lines().rev();
        let mut records = records.filter_map(|line| serde_json::from_str::<Record>(line).ok());
        records.find(|record| record.cluster == now.cluster && record.site == now.site)
    }

    /// Appends a record. Prints a warning if the file cannot be written.
    pub fn keep(&self, record: &Record) {
        let Some(file) = &self.0 else { return };
        let write = || -> std::io::Result<()> {
            if let Some(folder) = file.parent() {
                std::fs::create_dir_all(folder)?;
            }
            let mut file = std::fs::OpenOptions::new()
                .create(true)
                .append(true)
                .open(file)?;
            writeln!(file, "{}", serde_json::to_string(record)?)
        };
        if let Err(error) = write() {
            eprintln!("cannot save the drill record to {}: {error}", file.display());
        }
    }
}

/// Returns the default history path, following the XDG Base Directory Specification.
#[allow(
    clippy::disallowed_methods,
    reason = "the CLI may read environment variables"
)]
fn usual() -> Option<PathBuf> {
    let state = std::env::var_os("XDG_STATE_HOME").map(PathBuf::from);
    let home = || Some(PathBuf::from(std::env::var_os("HOME")?).join(".local/state"));
    Some(state.or_else(home)?.join("antiphon/drills.jsonl"))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn took(waited_ms: Vec<u64>, all: u64, in_time: u64) -> Took {
        Took {
            touched: vec!["c1-7".to_owned()],
            open: 3,
            waited_ms,
            answered: Some(Answered { all, in_time }),
        }
    }

    fn record() -> Record {
        let status = GetStatusResponse {
            cluster_id: "c".to_owned(),
            wall_ms: 1_766_200_000_000,
            ..GetStatusResponse::default()
        };
        let mut seen = Seen {
            items: 12,
            ..Seen::default()
        };
        seen.elsewhere.add(Duration::from_millis(900));
        seen.through.add(Duration::from_millis(4_100));
        let moved = vec!["fra-c1".to_owned()];
        let before = took(vec![1_000, 2_000, 9_000], 100, 90);
        let during = took(vec![11_000, 32_000], 110, 95);
        let drill = DrillView {
            lasted_ms: 41_300,
            ended_early: "mia ended it".to_owned(),
            ..DrillView::default()
        };
        Record::new((&status, "fra", drill), moved, seen, (&before, &during))
    }

    #[test]
    fn outage_affects_conversations_led_served_or_started_at_site() {
        let part = Part {
            site: "fra".to_owned(),
            cells: BTreeSet::from([1]),
            agents: BTreeSet::from(["mia".to_owned()]),
        };
        let touches = |id: &str, site: &str, agent: &str| {
            part.touches(&api::ConversationSummary {
                conversation_id: id.to_owned(),
                site: site.to_owned(),
                agent: agent.to_owned(),
                ..api::ConversationSummary::default()
            })
        };
        assert!(touches("c1-7", "sha", ""));
        assert!(touches("c2-7", "sha", "mia"));
        assert!(touches("c2-7", "fra", "tom"));
        assert!(!touches("c12-1", "sha", "tom"));
        assert!(!touches("c2-1", "sha", ""), "the conversation is queued at another site");
    }

    #[test]
    fn report_compares_with_previous_drill() {
        let text = record().told(Some(&record()));
        let line = |begin: &str| {
            let mut lines = text.lines().map(str::trim);
            let found = lines.find(|line| line.starts_with(begin));
            found
                .unwrap_or_else(|| panic!("{begin} in {text}"))
                .to_owned()
        };
        assert!(line("outage duration").contains("41 s"));
        assert!(line("reason for early end").contains("mia ended it"));
        assert!(line("open conversations").contains('3'));
        assert!(line("affected (led").contains('1'));
        assert!(line("downtime, clients of other").contains("0.9 s / 0.9 s"));
        assert!(line("downtime, clients of this").contains("4.1 s / 4.1 s"));
        assert!(line("messages and events lost").contains("0 of 12"));
        assert!(line("added queue wait").contains("0:09 / 0:23 / 0:23"));
        assert!(
            line("service level drop").ends_with("40.0"),
            "90 % before, 50 % during"
        );
    }

    #[test]
    fn report_shows_dash_for_missing_measurements() {
        let status = GetStatusResponse::default();
        let before = took(Vec::new(), 100, 90);
        let silent = api::ListQueuesResponse {
            missing_cells: vec!["fra-c1".to_owned()],
            ..api::ListQueuesResponse::default()
        };
        let during = Took {
            answered: Answered::of(&silent),
            ..took(Vec::new(), 0, 0)
        };
        let drill = DrillView::default();
        let looks = (&before, &during);
        let found = Record::new((&status, "fra", drill), Vec::new(), Seen::default(), looks);
        assert_eq!(found.answered_in_time, [Some(9_000), None]);
        let text = found.told(None);
        for row in ["downtime", "added queue wait", "service level drop"] {
            let mut lines = text.lines().map(str::trim);
            let line = lines.find(|line| line.starts_with(row)).expect("a row");
            let told: Vec<&str> = line.split_whitespace().rev().take(2).collect();
            assert_eq!(told, ["-", "-"], "current and previous values: {line}");
        }
    }

    #[test]
    fn finds_previous_drill_of_same_site() {
        let folder = tempfile::tempdir().unwrap();
        let records = Records::of(Some(folder.path().join("new/drills.jsonl")));
        let now = record();
        assert_eq!(records.last(&now), None);
        let other = Record {
            site: "sha".to_owned(),
            ..now.clone()
        };
        records.keep(&now);
        records.keep(&other);
        assert_eq!(records.last(&now), Some(now));
    }
}
