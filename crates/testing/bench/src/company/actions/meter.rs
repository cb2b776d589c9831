//! Three nodes in this process, and the counts of what they do.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use acd::command::Command;
use anyhow::Context as _;
use platform::Env;
use ports::CONTROL_GROUP;
use server::Node;
use server::dev::{DevCluster, DevOptions, SITES, dev};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{sleep, timeout};
use types::ids::CellId;
use workload::env::dial_over;
use workload::office::Site;

/// The round-trip time between two sites, in which waits are counted.
pub const ROUND_TRIP: Duration = Duration::from_millis(ROUND_TRIP_MS);
pub const ROUND_TRIP_MS: u64 = 200;
/// How long the cells may take to start, and their leaders to move to their own sites.
const START_TIMEOUT: Duration = Duration::from_secs(300);
/// The timer that samples the wallboard every 15 seconds.
const SAMPLING: &str = "wallboard_sampling";
/// The causes of the reads that happen at a fixed rate.
const PERIODIC_READS: [&str; 3] = ["freshness", SAMPLING, "agent_presence"];

/// How often each thing has happened, by its cause.
pub type Tally = BTreeMap<String, u64>;

/// A cluster on a simulated network.
pub struct Meter {
    env: Env,
    dev: DevCluster,
}

/// The counters of the cluster at one time.
pub struct Reading {
    /// The end of each cell's log.
    logs: Vec<(CellId, u64)>,
    control_log: u64,
    quorum_reads: Tally,
}

/// Converts a wait to the nearest number of round trips.
pub fn round_trips(waited: Duration) -> u64 {
    waited.div_duration_f64(ROUND_TRIP).round() as u64
}

/// Returns the position of a site's node.
fn index_of(site: &str) -> anyhow::Result<usize> {
    SITES.iter().position(|(name, _)| *name == site).context("unknown site")
}

/// Names a log entry by its command, and by the kinds of the records that it writes.
fn describe(command: &Command) -> String {
    let Command::Txn(txn) = command else {
        return format!("{command:?}").chars().take_while(char::is_ascii_alphabetic).collect();
    };
    let keys = txn.puts.iter().map(|record| &record.key).chain(&txn.deletes);
    let mut kinds = Vec::from_iter(keys.map(records::Key::kind));
    kinds.sort_unstable();
    kinds.dedup();
    kinds.join(" + ")
}

impl Meter {
    /// Starts the nodes, and waits until each leads its own site's cell.
    pub async fn start(env: &Env, options: DevOptions) -> anyhow::Result<Self> {
        let options = DevOptions { port: 0, wan: true, one_cell: false, ..options };
        let dev = dev(env.clone(), options).await?;
        let settled = async {
            dev.all_cells_running().await;
            while !dev.nodes().iter().all(Node::leads_a_cell) {
                sleep(ROUND_TRIP).await;
            }
        };
        timeout(START_TIMEOUT, settled).await.context("the cluster did not start")?;
        Ok(Self { env: env.clone(), dev })
    }

    /// Returns the site with this name.
    pub fn site(&self, name: &str) -> anyhow::Result<Site> {
        let index = index_of(name)?;
        Ok(Site {
            name: name.to_owned(),
            executor: self.env.edge.clone(),
            dial: dial_over(self.env.network.clone()),
            addresses: vec![self.dev.api_addresses().swap_remove(index)],
            own_address: 0,
        })
    }

    /// Returns true if a site's node leads the control group and the default cell.
    pub fn leads_control_and_default_cell(&self, site: &str) -> anyhow::Result<bool> {
        let inspector = self.dev.nodes()[index_of(site)?].inspector();
        let default_cell = inspector.control().buckets.default_cell.context("no default cell")?;
        let leads =
            |group| inspector.leadership(group).is_some_and(|leadership| leadership.is_self);
        Ok(leads(CONTROL_GROUP) && leads(default_cell.0))
    }

    /// Reads the counters.
    pub async fn read(&self) -> anyhow::Result<Reading> {
        let inspector = self.dev.nodes()[0].inspector();
        let cells = inspector.control().cells.keys().copied().collect::<Vec<_>>();
        let logs = cells.into_iter().map(|cell| (cell, inspector.last_log(cell.0))).collect();
        let mut quorum_reads = Tally::new();
        for node in self.dev.nodes() {
            let page = self.metrics(node).await?;
            for (cause, count) in page.lines().filter_map(quorum_read_sample) {
                *quorum_reads.entry(cause.to_owned()).or_default() += count;
            }
        }
        Ok(Reading { logs, control_log: inspector.last_log(CONTROL_GROUP), quorum_reads })
    }

    async fn metrics(&self, node: &Node) -> anyhow::Result<String> {
        let address = node.addresses().admin.context("the node has no admin port")?;
        let mut connection = self.env.network.dial(&address.to_string()).await?;
        connection.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await?;
        let mut page = String::new();
        connection.read_to_string(&mut page).await?;
        Ok(page)
    }

    async fn commands_since(&self, before: &Reading) -> Vec<Command> {
        let inspector = self.dev.nodes()[0].inspector();
        let mut commands = Vec::new();
        for (cell, end) in &before.logs {
            commands.extend(inspector.commands(*cell, end + 1, usize::MAX).await);
        }
        commands
    }

    /// Returns the number of the control group's log entries since a reading.
    pub fn control_entries_since(&self, before: &Reading) -> u64 {
        self.dev.nodes()[0].inspector().last_log(CONTROL_GROUP).saturating_sub(before.control_log)
    }

    /// Returns the number of tickets that were written since a reading.
    pub async fn tickets_since(&self, before: &Reading) -> usize {
        let mut tickets = BTreeSet::new();
        for command in self.commands_since(before).await {
            if let Command::Txn(txn) = command {
                let keys = txn.puts.iter().map(|record| record.key.clone());
                tickets.extend(keys.filter(|key| key.kind() == "ticket"));
            }
        }
        tickets.len()
    }

    /// Returns the cells' log entries and the quorum reads since a reading. What a cluster does at
    /// a fixed rate is left out: it compares its replicas, keeps them fresh, samples the wallboard,
    /// reads who is at work, and trims its event feeds.
    pub async fn since(&self, before: &Reading) -> anyhow::Result<(Tally, Tally)> {
        let mut entries = Tally::new();
        for command in self.commands_since(before).await {
            if !matches!(command, Command::Checkpoint(_)) {
                *entries.entry(describe(&command)).or_default() += 1;
            }
        }
        entries.remove(SAMPLING);
        // An entry without records trims the event feed.
        entries.remove("");
        let mut quorum_reads = self.read().await?.quorum_reads;
        quorum_reads.retain(|cause, count| {
            *count -= before.quorum_reads.get(cause).copied().unwrap_or(0);
            *count > 0 && !PERIODIC_READS.contains(&cause.as_str())
        });
        Ok((entries, quorum_reads))
    }
}

/// Parses a line of the metrics page, if it counts the quorum reads of a cause.
fn quorum_read_sample(line: &str) -> Option<(&str, u64)> {
    let (labels, count) = line.strip_prefix("antiphon_reads_total{")?.split_once("} ")?;
    let (_, cause) = labels.split_once("cause=\"").filter(|_| labels.contains("\"quorum\""))?;
    Some((cause.split('"').next()?.rsplit('.').next()?, count.parse().ok()?))
}
