//! The cluster monitor: polls each node's metrics page several times per second to track leaders
//! and commit indexes.
//!
//! A node serves its metrics page without contacting other nodes, so it stays readable while they
//! are down. The samples are evaluated by `metrics`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use platform::{AbortOnDrop, Env};
use sim::checker::Checker;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{MissedTickBehavior, interval, timeout};
use workload::admin::PATIENCE;
use workload::print_event;

/// The default interval between polls of each node.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Timeout for fetching a metrics page.
const POLL_TIMEOUT: Duration = Duration::from_millis(1_000);
/// Maximum number of bytes read from a metrics page.
const PAGE_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// An observation that a node leads a Raft group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaderObservation {
    /// When the leadership was first observed, in microseconds.
    pub at_us: u64,
    /// The name of the Raft group: `control` or a cell name.
    pub group: String,
    /// The Raft term.
    pub term: u64,
    /// The name of the leader.
    pub node: String,
}

/// A sample of a node's commit index for the monitored cell.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommitSample {
    /// When the sample was taken, in microseconds.
    pub at_us: u64,
    /// The name of the node.
    pub node: String,
    /// The node's commit index, or `None` if it reports no metrics for the cell.
    pub committed: Option<u64>,
}

/// The log progress of a node's replica of the cell.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicaProgress {
    /// The commit index.
    pub committed: u64,
    /// The index of the last applied entry.
    pub applied: u64,
}

/// Polls the nodes of a cluster until it is dropped.
pub struct ClusterMonitor {
    env: Env,
    checker: Checker,
    /// The cell whose commit index is sampled.
    cell: String,
    poll_interval: Duration,
    observations: Observations,
    /// The name and polling task of each monitored node, by admin address.
    nodes: BTreeMap<String, (String, AbortOnDrop<()>)>,
}

/// The observations collected so far.
#[derive(Clone, Default)]
struct Observations {
    leaders: Arc<Mutex<Vec<LeaderObservation>>>,
    samples: Arc<Mutex<Vec<CommitSample>>>,
}

impl ClusterMonitor {
    /// Creates a monitor without any nodes.
    pub fn new(env: &Env, checker: &Checker, cell: &str) -> Self {
        Self {
            env: env.clone(),
            checker: checker.clone(),
            cell: cell.to_owned(),
            poll_interval: POLL_INTERVAL,
            observations: Observations::default(),
            nodes: BTreeMap::new(),
        }
    }

    /// Sets the interval between polls, for the nodes that are added from now on.
    pub fn set_poll_interval(&mut self, poll_interval: Duration) {
        self.poll_interval = poll_interval;
    }

    /// Starts polling the node at the given admin address. This replaces any node that previously
    /// had that address.
    pub fn add_node(&mut self, name: &str, admin: &str) {
        if self.nodes.get(admin).is_some_and(|(known, _)| known == name) {
            return;
        }
        let (env, checker, known) =
            (self.env.clone(), self.checker.clone(), self.observations.clone());
        let node = (name.to_owned(), admin.to_owned());
        let cell = self.cell.clone();
        let poll_interval = self.poll_interval;
        let task = async move {
            let (name, admin) = node;
            let mut ticker = interval(poll_interval);
            ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
            loop {
                ticker.tick().await;
                let read = timeout(POLL_TIMEOUT, page(&env, &admin)).await;
                let Ok(Ok(page)) = read else { continue };
                known.record_page(checker.now_us(), &name, &page, &cell);
            }
        };
        let poller = self.env.edge.spawn("watch", task).abort_on_drop();
        let node = (name.to_owned(), poller);
        self.nodes.insert(admin.to_owned(), node);
    }

    /// Fetches the current progress of a node's replica. Returns `None` if the metrics page is
    /// unavailable or has no metrics for the cell.
    pub async fn replica(&self, admin: &str) -> Option<ReplicaProgress> {
        let (env, admin, cell) = (self.env.clone(), admin.to_owned(), self.cell.clone());
        let fetch = async move {
            let read = timeout(POLL_TIMEOUT, page(&env, &admin)).await;
            ReplicaProgress::parse(&read.ok()?.ok()?, &cell)
        };
        // Spawn on the observer's executor, so that the connection originates in its network
        // namespace.
        let fetch_task = self.env.edge.spawn("look", fetch);
        fetch_task.await.ok()?
    }

    /// Fetches the sum of a node's metric over all of its labels.
    ///
    /// # Errors
    /// Fails if the metrics page is unavailable.
    pub async fn total(&self, admin: &str, name: &str) -> anyhow::Result<u64> {
        let page = self.fetch(admin).await?;
        let counts = page.lines().filter_map(|line| {
            let sample = line.strip_prefix(name)?.strip_prefix(['{', ' '])?;
            sample.rsplit(' ').next()?.parse::<u64>().ok()
        });
        Ok(counts.sum())
    }

    /// Fetches the applied index of a node's replica, which is 0 if it has none.
    pub(crate) async fn applied(&self, admin: &str) -> anyhow::Result<u64> {
        let replica = ReplicaProgress::parse(&self.fetch(admin).await?, &self.cell);
        Ok(replica.map_or(0, |replica| replica.applied))
    }

    async fn fetch(&self, admin: &str) -> anyhow::Result<String> {
        let env = self.env.clone();
        let admin = admin.to_owned();
        let fetch = async move { timeout(PATIENCE, page(&env, &admin)).await };
        Ok(self.env.edge.spawn("look", fetch).await???)
    }

    /// Returns all commit index samples.
    pub fn samples(&self) -> Vec<CommitSample> {
        self.observations.samples.lock().clone()
    }

    /// Returns the observed leader of `group` with the highest term.
    pub fn leader(&self, group: &str) -> Option<String> {
        let leads = self.observations.leaders.lock();
        let of_group = leads.iter().filter(|leads| leads.group == group);
        let last = of_group.max_by_key(|leads| leads.term);
        last.map(|leads| leads.node.clone())
    }

    /// Returns all observed leaders, sorted by group and term.
    pub fn leader_history(&self) -> Vec<LeaderObservation> {
        let mut seen = self.observations.leaders.lock().clone();
        seen.sort_by(|one, other| (&one.group, one.term).cmp(&(&other.group, other.term)));
        seen
    }
}

impl ReplicaProgress {
    fn parse(page: &str, cell: &str) -> Option<Self> {
        Some(Self {
            committed: metric_value(page, "antiphon_raft_commit_index", cell)?,
            applied: metric_value(page, "antiphon_raft_applied_index", cell)?,
        })
    }
}

impl Observations {
    /// Records the observations from one metrics page.
    fn record_page(&self, at_us: u64, node: &str, page: &str, cell: &str) {
        self.samples.lock().push(CommitSample {
            at_us,
            node: node.to_owned(),
            committed: metric_value(page, "antiphon_raft_commit_index", cell),
        });
        for (group, term) in led_groups(page) {
            if self.record_leader(at_us, node, group, term) {
                print_event(at_us, &format!("{node} leads {group} in term {term}"));
            }
        }
    }

    /// Records the leader of a group for a term. Returns true if that term was not yet recorded.
    fn record_leader(&self, at_us: u64, node: &str, group: &str, term: u64) -> bool {
        let mut leads = self.leaders.lock();
        let mut known = leads.iter();
        let is_new = !known.any(|leads| leads.group == group && leads.term == term);
        if is_new {
            leads.push(LeaderObservation {
                at_us,
                group: group.to_owned(),
                term,
                node: node.to_owned(),
            });
        }
        is_new
    }
}

async fn page(env: &Env, admin: &str) -> std::io::Result<String> {
    let mut conn = env.network.dial(admin).await?;
    let request = format!("GET /metrics HTTP/1.1\r\nhost: {admin}\r\nconnection: close\r\n\r\n");
    conn.write_all(request.as_bytes()).await?;
    conn.flush().await?;
    let mut page = Vec::new();
    conn.take(PAGE_BYTES_MAX).read_to_end(&mut page).await?;
    Ok(String::from_utf8_lossy(&page).into_owned())
}

/// Returns the Raft groups that a node leads, with their terms, according to its metrics page.
fn led_groups(page: &str) -> impl Iterator<Item = (&str, u64)> {
    page.lines().filter_map(move |line| {
        let rest = line.strip_prefix("antiphon_raft_is_leader{group=\"")?;
        let (group, is_leader) = rest.split_once("\"} ")?;
        let term = metric_value(page, "antiphon_raft_term", group)?;
        (is_leader.trim() == "1").then_some((group, term))
    })
}

fn metric_value(page: &str, series: &str, cell: &str) -> Option<u64> {
    let begin = format!("{series}{{group=\"{cell}\"}} ");
    let line = page.lines().find_map(|line| line.strip_prefix(&begin))?;
    line.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_led_groups_and_terms_from_metrics() {
        let page = "antiphon_raft_is_leader{group=\"control\"} 0\n\
             antiphon_raft_is_leader{group=\"fra-c1\"} 1\n\
             antiphon_raft_is_leader{group=\"sha-c1\"} 1\n\
             antiphon_raft_term{group=\"control\"} 4\n\
             antiphon_raft_term{group=\"fra-c1\"} 7\n\
             antiphon_raft_term{group=\"sha-c1\"} 2\n";
        let found: Vec<_> = led_groups(page).collect();
        assert_eq!(found, [("fra-c1", 7), ("sha-c1", 2)]);
        assert_eq!(led_groups("").count(), 0);
    }

    #[test]
    fn parses_replica_progress_from_metrics() {
        let page = "antiphon_raft_commit_index{group=\"fra-c1\"} 12\n\
             antiphon_raft_applied_index{group=\"fra-c1\"} 9\n\
             antiphon_raft_commit_index{group=\"sha-c1\"} 4\n";
        let replica = ReplicaProgress { committed: 12, applied: 9 };
        assert_eq!(ReplicaProgress::parse(page, "fra-c1"), Some(replica));
        assert_eq!(ReplicaProgress::parse(page, "sha-c1"), None);
        assert_eq!(ReplicaProgress::parse(page, "iad-c1"), None);
    }

    #[test]
    fn records_only_first_observation_of_each_term() {
        let known = Observations::default();
        assert!(known.record_leader(10, "a", "fra-c1", 1));
        assert!(!known.record_leader(20, "a", "fra-c1", 1));
        assert!(known.record_leader(30, "b", "fra-c1", 2));
        assert!(known.record_leader(40, "b", "sha-c1", 1), "another group");
        let leads = known.leaders.lock();
        let recorded: Vec<_> = leads.iter().map(|it| (it.at_us, it.term)).collect();
        assert_eq!(recorded, [(10, 1), (30, 2), (40, 1)]);
    }
}
