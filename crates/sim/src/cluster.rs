//! The simulated cluster: production nodes on simulated hosts, restarted as a process supervisor
//! would.
//!
//! A node's disk survives process restarts, and each running node reports its replica state to the
//! checker. Fault injection is in `faults` and invariant checking is in `checker`.

use std::collections::BTreeSet;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use domain::control::placement::{cells_of_node, control_voters};
use domain::ids::NodeId;
use node::config::Config;
use node::{InitOptions, Inside, NodeError, init};
use parking_lot::Mutex;
use runtime::Env;
use runtime::memory::{Faults, MemoryDisk, Unsynced};
use tokio::time::sleep;

use crate::invariants::gives_up;
use crate::judge::{Judge, Violation};
use crate::params::Params;
use crate::world::{End, HostId, World, address};
use crate::{again, late};

/// Port on which every node serves the client API.
const API_PORT: u16 = 7400;
const PEER_PORT: u16 = 7401;
/// Raft group ID of the control group.
const CONTROL: u32 = 0;
/// Raft group ID of the first cell.
const FIRST_CELL: u32 = 1;
/// Delay before retrying a node that failed to start.
const START_AGAIN: Duration = Duration::from_secs(1);

/// A node together with its simulated host and disk.
pub struct NodeHost {
    /// The simulated host that runs the node.
    pub host: HostId,
    /// Zero-based index of the node's site.
    pub site: usize,
    /// The node's current disk.
    pub disk: MemoryDisk,
    config: Config,
    founder: bool,
    /// True if the node left permanently and must not be restarted.
    gone: bool,
    /// True if the node lost its disk but kept its name, which the cluster still assigns to the old
    /// node.
    nameless: bool,
    /// Names that this host used before losing its disk. Those nodes never return.
    lost: Vec<String>,
    seen: Arc<Seen>,
}

/// State of a running node process, shared with the simulation driver.
#[derive(Default)]
struct Seen {
    inside: Mutex<Option<Inside>>,
    ready: Mutex<bool>,
    ended: Mutex<Option<Ended>>,
    /// True if the node hit a fatal error, or failed to start for a reason other than a failed
    /// join.
    gave_up: Mutex<bool>,
    stop: tokio::sync::Notify,
}

/// The reason why a node process exited without being killed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Ended {
    /// The process shut down gracefully on request.
    Asked,
    /// The process stopped with the given fatal error.
    GaveUp(String),
}

impl fmt::Display for Ended {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Asked => f.write_str("graceful shutdown"),
            Self::GaveUp(why) => f.write_str(why),
        }
    }
}

/// All nodes of a simulation run.
pub struct Cluster {
    nodes: Vec<NodeHost>,
    /// Index of the node that joins after bootstrap. Cleared once that node starts.
    late: Option<usize>,
    judge: Judge,
    sync: Duration,
}

impl Cluster {
    /// Creates the nodes described by `params`, each on its own host, without starting them.
    pub fn new(world: &mut World, params: &Params, judge: &Judge) -> Self {
        let mut nodes: Vec<NodeHost> = Vec::new();
        for (site, count) in params.sites.iter().enumerate() {
            for number in 1..=*count {
                let name = format!("s{}-n{number}", site + 1);
                let host = world.add_host(&name);
                let off_ms = params.clocks_ms.get(nodes.len()).copied();
                world.clock(host).set_offset_ms(off_ms.unwrap_or(0));
                let drift_ppm = params.drifts_ppm.get(nodes.len()).copied();
                world.set_drift_ppm(host, drift_ppm.unwrap_or(0));
                let founder = nodes.is_empty();
                let mut config = config(site, &name, host, nodes.first());
                config.raft.snapshot_threshold_mib = params.snapshot_log_mib;
                config.raft.trailing_entries = params.keep_entries;
                nodes.push(NodeHost {
                    host,
                    site,
                    disk: MemoryDisk::default(),
                    config,
                    founder,
                    gone: false,
                    nameless: false,
                    lost: Vec::new(),
                    seen: Arc::default(),
                });
            }
        }
        Self {
            late: params.joins_late.then(|| nodes.len() - 1),
            nodes,
            judge: judge.clone(),
            sync: Duration::from_millis(params.sync_ms),
        }
    }

    /// Returns all nodes, running or not.
    pub fn nodes(&self) -> &[NodeHost] {
        &self.nodes
    }

    /// Returns the API addresses of all nodes, with those of `site` first.
    pub fn api_addresses(&self, site: usize) -> Vec<String> {
        let mut nodes: Vec<&NodeHost> = self.nodes.iter().collect();
        nodes.sort_by_key(|node| (node.site != site, node.host));
        let addresses = nodes
            .iter()
            .map(|node| address(node.host, API_PORT).to_string());
        addresses.collect()
    }

    /// Returns the API address of the node on `host`.
    pub fn api_address(&self, host: HostId) -> String {
        address(host, API_PORT).to_string()
    }

    /// Returns the indexes of the nodes that bootstrap the cluster.
    pub fn first(&self) -> Vec<usize> {
        let all = 0..self.nodes.len();
        all.filter(|at| self.late != Some(*at)).collect()
    }

    /// Starts the late-joining node. Returns false if there is none or it has already started.
    pub fn join_late(&mut self, world: &mut World, params: &Params) -> bool {
        let late = self.late;
        if let Some(at) = late {
            self.start(world, at, params);
        }
        late.is_some()
    }

    /// Returns the node that claims to lead the first cell. If several do, returns the one with the
    /// highest term.
    pub fn leader(&self) -> Option<usize> {
        let term = |at: usize| {
            let leadership = self.inside(at)?.leadership(FIRST_CELL)?;
            leadership.is_self.then_some((leadership.term, at))
        };
        let leading = (0..self.nodes.len()).filter_map(term).max();
        leading.map(|(_, at)| at)
    }

    /// Returns the voter that normally campaigns first if `leader` fails in the first cell.
    ///
    /// This is a voter in the same site, or else the one with the next node ID. Returns `None` if
    /// `leader` does not lead the first cell.
    pub fn heir(&self, leader: usize) -> Option<usize> {
        let id = |at: usize| self.inside(at).map(|inside| inside.node_id());
        let leading = self
            .inside(leader)
            .filter(|_| self.leader() == Some(leader))?;
        let (us, voters) = (leading.node_id(), leading.status(FIRST_CELL)?.voters);
        let site = self.nodes[leader].site;
        let others = (0..self.nodes.len()).filter(|at| *at != leader);
        let voting = others.filter_map(|at| Some((at, id(at)?)));
        let voting = voting.filter(|(_, id)| voters.contains(id));
        let heir = voting.min_by_key(|(at, id)| (self.nodes[*at].site != site, *id < us, *id));
        heir.map(|(at, _)| at)
    }

    /// Returns true if `leader` leads the first cell and has committed an entry that `other` lacks.
    pub fn has_committed_beyond(&self, leader: usize, other: usize) -> bool {
        let status = |at: usize| self.inside(at)?.status(FIRST_CELL);
        let (Some(ours), Some(theirs)) = (status(leader), status(other)) else {
            return false;
        };
        self.leader() == Some(leader) && ours.committed > theirs.last_log
    }

    /// Shuts a node down gracefully and permanently.
    pub fn leave(&mut self, at: usize) {
        self.nodes[at].gone = true;
        self.stop(at);
    }

    /// Cuts a node's power and wipes its disk. When restarted, the node rejoins under its old name
    /// if `same_name` is set, or else under a new name.
    pub fn empty(&mut self, world: &mut World, at: usize, same_name: bool) {
        self.end(world, at, End::PowerCut, &Unsynced::Lost);
        self.judge.replicas(|replicas| replicas.lost_disk(at));
        let join = self.peers_of(at);
        let node = &mut self.nodes[at];
        node.disk = MemoryDisk::default();
        node.founder = false;
        node.config.cluster.join = join;
        node.nameless = same_name;
        if !same_name {
            node.lost.push(node.config.node.name.clone());
            let number = node.lost.len() + 1;
            node.config.node.name = format!("{}-{number}", node.lost[0]);
        }
    }

    /// Replaces every node that left permanently or that cannot rejoin under its old name.
    pub fn replace_lost(&mut self, world: &mut World, params: &Params) {
        for at in 0..self.nodes.len() {
            if self.nodes[at].gone || self.nodes[at].nameless {
                self.replace(world, at, params);
            }
        }
    }

    /// Restarts a node with an empty disk and a new name.
    pub fn replace(&mut self, world: &mut World, at: usize, params: &Params) {
        self.empty(world, at, false);
        self.nodes[at].gone = false;
        self.start(world, at, params);
    }

    /// Clears the record of fatal errors, because the faults that caused them may have ended.
    pub fn forgive(&self) {
        for node in &self.nodes {
            *node.seen.gave_up.lock() = false;
        }
    }

    /// Returns a node that has hit a fatal error since the record was last cleared.
    pub fn gave_up(&self) -> Option<usize> {
        let mut nodes = self.nodes.iter();
        nodes.position(|node| *node.seen.gave_up.lock())
    }

    /// Returns true if the node is running but its log has failed. Only an operator can recover
    /// from this.
    pub fn has_failed_log(&self, at: usize) -> bool {
        let inside = self.inside(at);
        inside.is_some_and(|inside| inside.log_failure().is_some())
    }

    /// Returns the name of each permanently lost node, paired with the name of its replacement.
    pub fn lost(&self) -> Vec<(String, String)> {
        let lost = self.nodes.iter().flat_map(|node| {
            let now = &node.config.node.name;
            node.lost.iter().map(|name| (name.clone(), now.clone()))
        });
        lost.collect()
    }

    /// Returns true if the node runs a voting replica for every cell that the control group assigns
    /// to it.
    pub fn holds_its_votes(&self, at: usize) -> bool {
        let Some(inside) = self.inside(at) else {
            return false;
        };
        let us = inside.node_id();
        let control = inside.control();
        let mut cells = cells_of_node(&control, NodeId(us));
        cells.all(|cell| {
            let status = inside.status(cell.0).unwrap_or_default();
            status.applied > 0 && status.voters.contains(&us)
        })
    }

    /// Returns true if, in this node's view, no removed node is still a member of the control
    /// group.
    pub fn has_forgotten_removed(&self, at: usize) -> bool {
        self.inside(at).is_some_and(|inside| {
            let control = inside.control();
            let is_living = |id: &u64| control.living_nodes().any(|(node, _)| node.0 == *id);
            let status = inside.status(CONTROL).unwrap_or_default();
            status.voters.iter().chain(&status.learners).all(is_living)
        })
    }

    /// Returns true if every group has its intended voters and each voter's log holds every applied
    /// entry. In that state, losing all disks of one site loses no data.
    pub fn is_whole(&self) -> bool {
        let all = (0..self.nodes.len()).filter_map(|at| self.inside(at));
        let all: Vec<Inside> = all.collect();
        let states = all.iter().map(Inside::control);
        let Some(control) = states.max_by_key(|state| state.applied) else {
            return false;
        };
        let cells = control.cells.iter();
        let cells = cells.map(|(id, cell)| (id.0, cell.voters().collect::<BTreeSet<NodeId>>()));
        let of_control: BTreeSet<NodeId> = control_voters(&control).into_values().collect();
        let mut groups = std::iter::once((CONTROL, of_control)).chain(cells);
        groups.all(|(group, members)| {
            let status = |inside: &Inside| inside.status(group);
            let applied = all.iter().filter_map(status).map(|status| status.applied);
            let applied = applied.max().unwrap_or(u64::MAX);
            let votes = |inside: &Inside, id: u64| {
                let status = inside.status(group).unwrap_or_default();
                let is_member = |voter: &u64| members.contains(&NodeId(*voter));
                inside.node_id() == id
                    && status.voters.len() == members.len()
                    && status.voters.iter().all(is_member)
                    && inside.last_log(group) >= applied
            };
            let mut ids = members.iter().map(|member| member.0);
            ids.all(|id| all.iter().any(|inside| votes(inside, id)))
        })
    }

    /// Returns the peer addresses of all other nodes.
    fn peers_of(&self, at: usize) -> Vec<String> {
        let others = self
            .nodes
            .iter()
            .enumerate()
            .filter(|(other, _)| *other != at);
        others
            .map(|(_, node)| address(node.host, PEER_PORT).to_string())
            .collect()
    }

    /// Starts a node's process, unless the node has left permanently.
    pub fn start(&mut self, world: &mut World, at: usize, params: &Params) {
        if self.nodes[at].gone {
            return;
        }
        if self.late == Some(at) {
            // The original seed node may have left by now, so try all peers.
            self.nodes[at].config.cluster.join = self.peers_of(at);
            self.late = None;
        }
        let node = &mut self.nodes[at];
        node.seen = Arc::default();
        let sync = self.sync;
        node.disk
            .faults(|faults: &mut Faults| faults.sync_delay = sync);
        let process = Process {
            at,
            config: node.config.clone(),
            founder: node.founder.then(|| InitOptions {
                profile: Some(params.profile),
                floor: Some(crate::load::floor(params)),
                one_cell: params.one_cell,
            }),
            seen: node.seen.clone(),
            judge: self.judge.clone(),
            disk: node.disk.clone(),
            look_every: Duration::from_millis(params.look_ms),
        };
        world.start(node.host, node.disk.clone(), |env| process.run(env));
    }

    /// Terminates a node's process. `unsynced` decides what happens to writes that were not yet
    /// synced.
    pub fn end(&mut self, world: &mut World, at: usize, end: End, unsynced: &Unsynced) {
        self.judge.replicas(|replicas| replicas.ends(at));
        let node = &mut self.nodes[at];
        world.end(node.host, end);
        node.disk = node.disk.crash(unsynced);
        if !matches!(unsynced, Unsynced::Kept) {
            self.judge.groups(|groups| groups.lost_power(at));
        }
        *node.seen.inside.lock() = None;
        *node.seen.ready.lock() = false;
    }

    /// Requests a graceful shutdown of a node's process.
    pub fn stop(&self, at: usize) {
        self.nodes[at].seen.stop.notify_one();
    }

    /// Returns the sync latency of a healthy disk.
    pub fn sync(&self) -> Duration {
        self.sync
    }

    /// Returns the introspection handle of a node, or `None` if it is not running.
    pub fn inside(&self, at: usize) -> Option<Inside> {
        self.nodes[at].seen.inside.lock().clone()
    }

    /// Returns true if the node is ready to serve clients.
    pub fn is_ready(&self, at: usize) -> bool {
        *self.nodes[at].seen.ready.lock()
    }

    /// Returns true if every log on the node is compacted to within its configured limits.
    pub fn logs_are_bounded(&self, at: usize) -> bool {
        let raft_config = &self.nodes[at].config.raft;
        let found = self
            .judge
            .replicas(|replicas| replicas.check_logs(at, raft_config));
        found.is_ok()
    }

    /// Returns the reason why the node's process exited, if it did so without being killed.
    pub fn ended(&self, at: usize) -> Option<Ended> {
        self.nodes[at].seen.ended.lock().clone()
    }
}

/// Checks that a node's fatal error is explained by a failure of its disk.
pub fn blames_disk(at: usize, disk: &MemoryDisk, why: impl fmt::Display) -> Result<(), Violation> {
    let found = gives_up::check(disk.has_failed(), why);
    found.map_err(|(rule, seen)| Violation::new(rule, format!("node {at}"), seen))
}

fn config(site: usize, name: &str, host: HostId, first: Option<&NodeHost>) -> Config {
    let mut config = Config::default();
    config.cluster.name = "sim".to_owned();
    config.site.name = crate::load::SITES[site].to_owned();
    config.site.region = "sim".to_owned();
    config.node.name = name.to_owned();
    config.node.data_dir = "/node".to_owned();
    // Use the smallest segment size so that a run exercises segment rollover, segment deletion and
    // recovery from several segments.
    config.limits.log_segment_mib = 0;
    config.listen.api = SocketAddr::from(([0, 0, 0, 0], API_PORT));
    config.listen.peer = SocketAddr::from(([0, 0, 0, 0], PEER_PORT));
    config.listen.admin = String::new();
    config.listen.allow_non_loopback = true;
    config.listen.advertise_api = address(host, API_PORT).to_string();
    config.listen.advertise_peer = address(host, PEER_PORT).to_string();
    config.cluster.join = first
        .map(|first| address(first.host, PEER_PORT).to_string())
        .into_iter()
        .collect();
    config
}

/// One node process, including the loop that retries a failed start.
struct Process {
    at: usize,
    config: Config,
    founder: Option<InitOptions>,
    seen: Arc<Seen>,
    judge: Judge,
    disk: MemoryDisk,
    look_every: Duration,
}

impl Process {
    async fn run(self, env: Env) {
        loop {
            match self.start(&env).await {
                Ok(node) => {
                    let mut ready = node.ready();
                    let inside = node.inside();
                    *self.seen.inside.lock() = Some(inside.clone());
                    self.begins(&inside);
                    let random = env.random.fork();
                    let hearing = again::say(&self.judge, &inside, &random);
                    let waking = late::propose(&self.judge, &inside);
                    let telling = self.tell(inside.clone(), &mut ready);
                    tokio::select! {
                        biased;
                        why = node.failure() => {
                            *self.seen.gave_up.lock() = true;
                            *self.seen.ended.lock() = Some(Ended::GaveUp(why.to_string()));
                        }
                        () = self.seen.stop.notified() => {
                            node.shutdown().await;
                            *self.seen.ended.lock() = Some(Ended::Asked);
                        }
                        () = telling => {}
                        () = hearing => {}
                        () = waking => {}
                    }
                    *self.seen.ready.lock() = false;
                    return;
                }
                Err(error) => {
                    tracing::info!(%error, "node failed to start");
                    self.refuses(&error);
                    sleep(START_AGAIN).await;
                }
            }
        }
    }

    async fn start(&self, env: &Env) -> Result<node::Node, NodeError> {
        if let Some(options) = self.founder.clone() {
            match init(&self.config, env, options).await {
                Ok(_) | Err(NodeError::AlreadyInitialised { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        node::run(self.config.clone(), env.clone()).await
    }

    /// Reports a startup failure to the checker. A refused or unanswered join request is expected
    /// and is ignored.
    fn refuses(&self, error: &NodeError) {
        use NodeError::{JoinRefused, JoinUnanswered};
        if matches!(error, JoinRefused { .. } | JoinUnanswered { .. }) {
            return;
        }
        *self.seen.gave_up.lock() = true;
        self.judge.check(blames_disk(self.at, &self.disk, error));
    }

    /// Registers the process with the checker. Must be called before any fault can terminate it.
    fn begins(&self, inside: &Inside) {
        let segment_bytes = self.config.limits.log_segment_bytes();
        let started = self
            .judge
            .replicas(|replicas| replicas.starts(self.at, inside, &self.disk, segment_bytes));
        let subject = || format!("node {}", self.at);
        self.judge
            .check(started.map_err(|(rule, seen)| Violation::new(rule, subject(), seen)));
    }

    /// Periodically reports the node's readiness and replica state. Never returns.
    async fn tell(&self, inside: Inside, ready: &mut tokio::sync::watch::Receiver<bool>) {
        let mut witness = self.judge.witness(self.at);
        loop {
            *self.seen.ready.lock() = *ready.borrow_and_update();
            witness.look(&inside).await;
            sleep(self.look_every).await;
        }
    }
}
