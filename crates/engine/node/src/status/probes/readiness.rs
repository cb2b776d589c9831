//! Readiness: whether the node should receive client traffic, and if not, why.
//!
//! Ready means that work succeeds: a barrier of some cell has passed within 30 s. Heartbeats never
//! make a node ready. A ready node thus stays ready through an election, through the failure of one
//! cell while others work, and through the loss of the control group while cells work.
//!
//! A starting node also waits until its replicas have caught up, because a rolling restart stops the
//! next node as soon as this one is ready. The admin HTTP port and `Health` expose the result, and
//! the `server` crate handles shutdown.

use std::sync::Arc;
use std::time::Duration;

use cluster::cells::CellHost;
use cluster::cells::quorum_probe::QuorumProbe;
use cluster::cells::reads::ScopedClient;
use cluster::cells::shard_map::ControlSync;
use cluster::control_state::{CONTROL_NAME, ControlMachine, ControlStateWatch};
use listener::Health;
use platform::Disk;
use platform::telemetry::http_admin;
use ports::{Group, Problems, StateMachine};
use raft::GroupHandle;
use storage::{NodeIdentity, Wal};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use topology::ControlState;
use topology::placement::VOTING_SITES_MIN;
use types::ids::NodeId;

use crate::status::ControlLag;
use crate::status::cluster::ClusterView;

/// Polling interval while waiting for the first barrier.
const STARTUP_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Polling interval after the first barrier has passed.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Delay before a starting node logs what it is waiting for. Sites that start together have found
/// each other by then.
const FORMING_WARNING_DELAY: Duration = Duration::from_secs(5);
/// The problem reported while the node is starting.
const STARTING: &str = "the node is starting: waiting for leader elections and log catch-up";
/// The problem reported while the node is shutting down.
const SHUTTING_DOWN: &str = "the node is shutting down";

/// The problem reported by a node that started while the control group had no quorum.
const CONTROL_NOT_SYNCED: &str = "no contact with a control group quorum since startup, so this node cannot tell whether a cell was abandoned";
/// The problem reported by a node that lacks changes which its peers have applied.
const CONTROL_BEHIND: &str = "the local replica of the control group is behind other nodes, so this node \
 refuses staff and API keys";
/// The problem reported by a node through which no work succeeds.
const NO_WORKING_CELL: &str = "no cell has confirmed a read through this node in the last 30 s";

/// The node's published readiness and problems.
#[derive(Clone)]
pub struct ReadinessState {
    /// Why the node needs a restart, or `None` if it is live.
    pub failure: watch::Sender<Option<String>>,
    /// True if the node accepts client requests.
    pub is_ready: watch::Sender<bool>,
    /// One message per current problem. A ready node can also have problems.
    pub problems: watch::Sender<Vec<String>>,
}

impl Default for ReadinessState {
    /// Creates the state of a starting node, which is not ready.
    fn default() -> Self {
        Self {
            failure: watch::Sender::new(None),
            is_ready: watch::Sender::new(false),
            problems: watch::Sender::new(vec![STARTING.to_owned()]),
        }
    }
}

impl ReadinessState {
    /// Returns receivers for the admin HTTP server.
    pub fn subscribe(&self) -> http_admin::HealthState {
        http_admin::HealthState {
            failure: self.failure.subscribe(),
            ready: self.is_ready.subscribe(),
            problems: self.problems.subscribe(),
        }
    }
}

/// Computes the node's readiness from its replicas and the control state.
pub struct ReadinessMonitor {
    /// This node's cluster, ID, name and site.
    pub identity: NodeIdentity,
    /// Where the result is published.
    pub readiness_state: ReadinessState,
    /// The gRPC health service, which also reports the result.
    pub health: Health,
    /// Reports whether the node is shutting down.
    pub cluster: Arc<ClusterView>,
    /// The local replica of the control group.
    pub group: GroupHandle<ControlMachine>,
    /// The cell replicas on this node.
    pub cells: CellHost,
    /// The write-ahead log that all local replicas share.
    pub wal: Wal,
    /// The control state of the local replica.
    pub control: ControlStateWatch,
    /// Detects that the node is isolated.
    pub quorum_probe: QuorumProbe,
    /// Reports whether the control replica has caught up since startup.
    pub control_sync: ControlSync,
    /// Reports whether the control replica is behind those of the peers.
    pub control_lag: ControlLag,
    /// Takes the barriers that show that work succeeds.
    pub reads: Arc<ScopedClient>,
    /// The disk of the data directory.
    pub disk: Arc<dyn Disk>,
    /// The node's problems in the status, the log and the metrics.
    pub problems: Problems,
    /// Schedules the checks.
    pub timer_clock: platform::TimerClock,
}

impl ReadinessMonitor {
    /// Keeps the node's readiness and liveness up to date until `stop` is canceled.
    pub async fn run(self, stop: CancellationToken) {
        let monitors =
            futures::future::join3(self.report_faults(), self.monitor(), self.monitor_liveness());
        stop.run_until_cancelled(monitors).await;
    }

    /// Reports a hung disk and a control replica that is behind, also while the node is starting.
    async fn report_faults(&self) {
        loop {
            let stall = self.disk.stall();
            let advice = "check the disk and the kernel's log";
            self.problems.set("hung disk", stall.map(|stall| format!("{stall}; {advice}")));

            let is_following = self.control_sync.pending_group().is_none()
                && self.group.halted().borrow().is_none();
            let applied = self.group.status().applied;
            self.control_lag.compare(applied, is_following);
            // Every node is behind for a moment after it starts, which needs no attention.
            let lag = self.control_lag.is_overdue(applied).then(|| CONTROL_BEHIND.to_owned());
            self.problems.set("control behind", lag);

            self.timer_clock.wait_for_poll(POLL_INTERVAL).await;
        }
    }

    async fn monitor(&self) {
        let mut report_at = Instant::now() + FORMING_WARNING_DELAY;
        let mut was_missing_sites = false;
        while !self.reads.has_working_cell() {
            let missing = too_few_sites(&self.control.latest());
            // Once the last site has joined, the elections get their usual time.
            if std::mem::replace(&mut was_missing_sites, missing.is_some()) && missing.is_none() {
                report_at = Instant::now() + FORMING_WARNING_DELAY;
            }
            if Instant::now() >= report_at {
                self.report_startup_blocker(missing);
            }
            sleep(STARTUP_POLL_INTERVAL).await;
        }
        wait_until_caught_up(&self.control_sync, &self.cells).await;
        let mut published: Option<ReadinessCheck> = None;
        let mut warn_at = None;
        let mut has_been_ready = false;
        while !self.cluster.is_shutting_down() {
            let mut check = self.check();
            if check.is_ready
                && !has_been_ready
                && let Some(cell) = self.cell_catching_up()
            {
                check = ReadinessCheck { is_ready: false, problems: vec![behind(&cell.name)] };
            }
            has_been_ready |= check.is_ready;
            if published.as_ref() != Some(&check) {
                self.publish(&check).await;
                // Problems are normal for a moment while the node starts or a cell is created.
                let has_failed = !check.is_ready && published.is_some_and(|last| last.is_ready);
                let delay = if has_failed { Duration::ZERO } else { FORMING_WARNING_DELAY };
                warn_at = (!check.problems.is_empty()).then(|| Instant::now() + delay);
                published = Some(check.clone());
            }
            if warn_at.take_if(|at| *at <= Instant::now()).is_some() {
                self.warn(&check);
            }
            self.timer_clock.wait_for_poll(POLL_INTERVAL).await;
        }
        self.readiness_state.problems.send_replace(vec![SHUTTING_DOWN.to_owned()]);
    }

    /// Reports what a starting node is waiting for, such as more sites. Logs each distinct reason
    /// once.
    fn report_startup_blocker(&self, missing: Option<String>) {
        let is_missing_sites = missing.is_some();
        let reason = missing.unwrap_or_else(|| {
            let causes = self.disk.stall().map(|stall| stall.to_string()).into_iter();
            let causes = causes.chain(self.group_problems());
            causes.fold(STARTING.to_owned(), |reason, cause| format!("{reason}; {cause}"))
        });
        let changed = self.readiness_state.problems.send_if_modified(|published| {
            let changed = *published != [reason.as_str()];
            if changed {
                *published = vec![reason.clone()];
            }
            changed
        });
        if changed {
            let at_node = &self.identity.node_name;
            if is_missing_sites {
                tracing::info!(at_node, reason, "the node is waiting for more sites");
            } else {
                tracing::warn!(at_node, reason, "the node is not ready yet");
            }
        }
    }

    /// Publishes the result of a readiness check to the admin and gRPC health endpoints, unless the
    /// node is shutting down.
    async fn publish(&self, check: &ReadinessCheck) {
        let is_ready = check.is_ready;
        self.readiness_state.problems.send_replace(check.problems.clone());
        // Shutdown sets its flag before it clears readiness, so checking the flag under this lock
        // cannot undo that.
        let mut shutting_down = false;
        let has_changed = self.readiness_state.is_ready.send_if_modified(|published| {
            shutting_down = self.cluster.is_shutting_down();
            !shutting_down && std::mem::replace(published, is_ready) != is_ready
        });
        if shutting_down {
            return;
        }
        self.health.set_ready(is_ready).await;
        if self.cluster.is_shutting_down() {
            self.health.set_ready(false).await;
            return;
        }
        let at_node = &self.identity.node_name;
        if is_ready && (has_changed || check.problems.is_empty()) {
            tracing::info!(at_node, "the node is ready");
        }
    }

    fn warn(&self, check: &ReadinessCheck) {
        let at_node = &self.identity.node_name;
        let reason = check.problems.join("; ");
        if check.is_ready {
            tracing::warn!(
                at_node,
                reason,
                "the node is ready, but some Raft groups are unavailable"
            );
        } else {
            tracing::warn!(at_node, reason, "the node is not ready");
        }
    }

    /// Returns a local replica that has yet to apply the log of a cell that works without it. A halted
    /// one is left out, because waiting may not help it.
    fn cell_catching_up(&self) -> Option<Arc<cluster::cells::LocalCell>> {
        let quorum_timeout = self.quorum_probe.quorum_timeout();
        self.cells.serving_replicas().into_iter().find(|cell| {
            let status = cell.group.status();
            let is_caught_up = match status.committed_earlier {
                // The replica has only just heard from its leader.
                0 => cell.group.is_up_to_date(quorum_timeout),
                index => status.applied >= index,
            };
            let is_halted = cell.group.halted().borrow().is_some();
            !is_caught_up && !is_halted && cell.group.has_quorum_contact(quorum_timeout)
        })
    }

    /// Determines whether the node can serve clients, and lists its problems.
    fn check(&self) -> ReadinessCheck {
        if let Some(node_problem) = self.node_problem() {
            return ReadinessCheck { is_ready: false, problems: vec![node_problem] };
        }

        let mut problems = self.group_problems();
        let has_working_cell = self.reads.has_working_cell();
        if !has_working_cell {
            problems.insert(0, NO_WORKING_CELL.to_owned());
        }

        // An isolated node need not wait for its last barrier to age. Its clients move at once.
        let is_ready = has_working_cell && self.quorum_probe.reaches_any_quorum();
        ReadinessCheck { is_ready, problems }
    }

    /// Describes what is wrong with the local replicas. This explains readiness and does not decide
    /// it, because a group without a quorum is just as unavailable through any other node.
    fn group_problems(&self) -> Vec<String> {
        let quorum_timeout = self.quorum_probe.quorum_timeout();
        let control = group_problem(&self.group, CONTROL_NAME, quorum_timeout);
        let cells = self.cells.serving_replicas().into_iter();
        let cells = cells.filter_map(|cell| group_problem(&cell.group, &cell.name, quorum_timeout));
        control.into_iter().chain(cells).collect()
    }

    /// Returns a problem that makes the node unready regardless of the state of its cells.
    fn node_problem(&self) -> Option<String> {
        if let storage::WalHealth::Failed { reason } = &*self.wal.health().borrow() {
            return Some(format!("the write-ahead log has failed: {reason}"));
        }
        if let Some(stall) = self.disk.stall() {
            return Some(stall.to_string());
        }
        if self.control_lag.is_behind() {
            return Some(CONTROL_BEHIND.to_owned());
        }
        if self.control_sync.pending_group().is_some() {
            return Some(CONTROL_NOT_SYNCED.to_owned());
        }
        let local_id = NodeId(self.identity.node_id);
        if self.control.latest().drained(local_id).is_some() {
            // Omit the operator and the reason, because this port is unauthenticated.
            return Some(
                "an operator drained this node; run `antiphon status` for details".to_owned(),
            );
        }
        None
    }
}

/// The result of one readiness check.
#[derive(Debug, Clone, PartialEq, Eq)]
struct ReadinessCheck {
    is_ready: bool,
    /// One message per current problem.
    problems: Vec<String>,
}

/// Returns an explanation if the cluster has never served clients and has too few sites to start.
fn too_few_sites(state: &ControlState) -> Option<String> {
    let sites: Vec<&str> = state.member_sites().map(|(id, _)| id.as_str()).collect();
    let missing = VOTING_SITES_MIN.checked_sub(sites.len())?;
    let has_served = state.cells.values().any(|cell| cell.running);
    (missing > 0 && !sites.is_empty() && !has_served).then(|| {
        let names = sites.join(", ");
        format!(
            "the cluster has nodes only at {names} and needs {VOTING_SITES_MIN} sites before it \
             can serve clients, because two sites cannot tell a site failure from a network \
             partition. Run `antiphon join` at another site; the third site can be a witness \
             without agents"
        )
    })
}

fn group_problem<M: StateMachine>(
    group: &GroupHandle<M>,
    name: &str,
    quorum_timeout: Duration,
) -> Option<String> {
    if group.halted().borrow().is_some() {
        return Some(format!("the local replica of {name} is halted"));
    }
    if !group.has_quorum_contact(quorum_timeout) {
        return Some(format!("this node cannot reach a quorum of {name}"));
    }
    group.is_behind().then(|| behind(name))
}

fn behind(name: &str) -> String {
    format!("the local replica of {name} has not caught up")
}

/// How long a restarted node waits for log replay before it checks its readiness. Applies once to
/// the control replica and once to the cells. Replaying 256 MiB of log on top of a snapshot takes a
/// few seconds.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);

/// Waits until the local replicas have applied everything that was committed when they started, so
/// that a restarted node does not serve older state than before.
///
/// Without a quorum this cannot be confirmed, so the function logs a warning after a timeout and
/// returns. The control group and the cells have separate timeouts.
async fn wait_until_caught_up(control: &ControlSync, cells: &CellHost) {
    let mut late = Vec::new();
    if !control.wait(CATCH_UP_TIMEOUT).await {
        late.push(CONTROL_NAME.to_owned());
    }
    let until = Instant::now() + CATCH_UP_TIMEOUT;
    let remaining = || until.saturating_duration_since(Instant::now());
    for cell in cells.all() {
        if cell.group.wait_for_recovery(remaining()).await.is_err() {
            late.push(format!("cell {}", cell.name));
        }
    }
    if !late.is_empty() {
        let groups = late.join(", ");
        tracing::warn!(groups, "timed out waiting for replicas to catch up with their logs");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use control_plane::testing::TestCluster;

    #[test]
    fn too_few_sites_is_reported_until_a_third_site_joins() {
        let two = TestCluster::bootstrapped_at("sha").joined("fra", "fra-n1");
        let published = too_few_sites(two.control.state()).expect("a third site is missing");
        assert!(published.starts_with("the cluster has nodes only at fra, sha and"), "{published}");
        let three = two.joined("iad", "iad-n1");
        assert_eq!(too_few_sites(three.control.state()), None);
        let unheard = ControlState::default();
        assert_eq!(too_few_sites(&unheard), None, "a joining node does not know any sites yet");
    }
}
