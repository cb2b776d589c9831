//! The nodes of a run: production nodes on simulated hosts, started again by whoever looks after them.
//! Promise: a node keeps its disk through every end of its process; what its replicas have is told to the judge.
//! Not here: what is done to hosts (`faults`), judging (`judge`).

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

/// Ports of every node.
const API_PORT: u16 = 7400;
const PEER_PORT: u16 = 7401;
/// The control group.
const CONTROL: u32 = 0;
/// The group of the first cell.
const FIRST_CELL: u32 = 1;
/// Whoever looks after a node starts it again after this.
const START_AGAIN: Duration = Duration::from_secs(1);

/// One node.
pub struct NodeHost {
    /// Its place in the world.
    pub host: HostId,
    /// Its site, counted from 0.
    pub site: usize,
    /// Its disk in the present life.
    pub disk: MemoryDisk,
    config: Config,
    founder: bool,
    /// It left for good.
    gone: bool,
    /// Its disk is empty, and the node that it was still has its name.
    nameless: bool,
    /// What it was called before it lost its disk: nodes that never come back.
    lost: Vec<String>,
    seen: Arc<Seen>,
}

/// What is seen of a running process.
#[derive(Default)]
struct Seen {
    inside: Mutex<Option<Inside>>,
    ready: Mutex<bool>,
    ended: Mutex<Option<Ended>>,
    /// It has given up, or does not start, for another reason than that nobody lets it in.
    gave_up: Mutex<bool>,
    stop: tokio::sync::Notify,
}

/// Why a process has ended by itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Ended {
    /// It was asked to go away.
    Asked,
    /// It was of no more use, and said why.
    GaveUp(String),
}

impl fmt::Display for Ended {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Asked => f.write_str("it was asked to go away"),
            Self::GaveUp(why) => f.write_str(why),
        }
    }
}

/// The nodes.
pub struct Cluster {
    nodes: Vec<NodeHost>,
    /// The node that is not there from the beginning, until it joins.
    late: Option<usize>,
    judge: Judge,
    sync: Duration,
}

impl Cluster {
    /// Nodes on hosts of their own, none of them running.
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
                config.limits.snapshot_log_mib = params.snapshot_log_mib;
                config.limits.keep_entries = params.keep_entries;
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

    /// The nodes.
    pub fn nodes(&self) -> &[NodeHost] {
        &self.nodes
    }

    /// Where clients reach the nodes, those of `site` first.
    pub fn api_addresses(&self, site: usize) -> Vec<String> {
        let mut nodes: Vec<&NodeHost> = self.nodes.iter().collect();
        nodes.sort_by_key(|node| (node.site != site, node.host));
        let addresses = nodes
            .iter()
            .map(|node| address(node.host, API_PORT).to_string());
        addresses.collect()
    }

    /// Where clients reach the node of a host.
    pub fn api_address(&self, host: HostId) -> String {
        address(host, API_PORT).to_string()
    }

    /// The nodes that the cluster forms of.
    pub fn first(&self) -> Vec<usize> {
        let all = 0..self.nodes.len();
        all.filter(|at| self.late != Some(*at)).collect()
    }

    /// Starts the node that joins late; whether there was one.
    pub fn join_late(&mut self, world: &mut World, params: &Params) -> bool {
        let late = self.late;
        if let Some(at) = late {
            self.start(world, at, params);
        }
        late.is_some()
    }

    /// The node that leads the first cell by its own word, the one of the highest term.
    pub fn leader(&self) -> Option<usize> {
        let term = |at: usize| {
            let leadership = self.inside(at)?.leadership(FIRST_CELL)?;
            leadership.is_self.then_some((leadership.term, at))
        };
        let leading = (0..self.nodes.len()).filter_map(term).max();
        leading.map(|(_, at)| at)
    }

    /// Who stands for election first, as a rule, when the node that leads the first cell is lost: the voter beside it, else the
    /// one with the next id. `None` where another one leads.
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

    /// Whether the node that leads the first cell has committed something there that another one lacks.
    pub fn has_committed_beyond(&self, leader: usize, other: usize) -> bool {
        let status = |at: usize| self.inside(at)?.status(FIRST_CELL);
        let (Some(ours), Some(theirs)) = (status(leader), status(other)) else {
            return false;
        };
        self.leader() == Some(leader) && ours.committed > theirs.last_log
    }

    /// A node goes away in order, and nobody starts it again.
    pub fn leave(&mut self, at: usize) {
        self.nodes[at].gone = true;
        self.stop(at);
    }

    /// A node's machine loses its power and its disk. It has an empty one when it is started again, and joins under
    /// its name of before or another.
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

    /// Gives a new machine, under another name, to each node that has left for good or that nobody lets in under the
    /// name that it had.
    pub fn replace_lost(&mut self, world: &mut World, params: &Params) {
        for at in 0..self.nodes.len() {
            if self.nodes[at].gone || self.nodes[at].nameless {
                self.replace(world, at, params);
            }
        }
    }

    /// Gives a node a new machine, under another name.
    pub fn replace(&mut self, world: &mut World, at: usize, params: &Params) {
        self.empty(world, at, false);
        self.nodes[at].gone = false;
        self.start(world, at, params);
    }

    /// Forgets who has given up: what made them may be mended.
    pub fn forgive(&self) {
        for node in &self.nodes {
            *node.seen.gave_up.lock() = false;
        }
    }

    /// A node that has given up since.
    pub fn gave_up(&self) -> Option<usize> {
        let mut nodes = self.nodes.iter();
        nodes.position(|node| *node.seen.gave_up.lock())
    }

    /// Whether a node runs and its log takes nothing any more: nobody but an operator ends that.
    pub fn has_failed_log(&self, at: usize) -> bool {
        let inside = self.inside(at);
        inside.is_some_and(|inside| inside.log_failure().is_some())
    }

    /// The names of nodes that never come back, each with that of the one in its place.
    pub fn lost(&self) -> Vec<(String, String)> {
        let lost = self.nodes.iter().flat_map(|node| {
            let now = &node.config.node.name;
            node.lost.iter().map(|name| (name.clone(), now.clone()))
        });
        lost.collect()
    }

    /// Whether every vote that a node has in a cell, by the word of the control group, is with a replica that it runs.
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

    /// Whether no node that was taken out is a member of the control group any more, as far as this one knows.
    pub fn has_forgotten_removed(&self, at: usize) -> bool {
        self.inside(at).is_some_and(|inside| {
            let control = inside.control();
            let is_living = |id: &u64| control.living_nodes().any(|(node, _)| node.0 == *id);
            let status = inside.status(CONTROL).unwrap_or_default();
            status.voters.iter().chain(&status.learners).all(is_living)
        })
    }

    /// Whether each group has the voters that it is to have, and each of them all that any replica has applied: no group
    /// loses anything then with the disks of one site.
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

    /// Where a node reaches all others.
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

    /// Starts a node's process, unless it left for good.
    pub fn start(&mut self, world: &mut World, at: usize, params: &Params) {
        if self.nodes[at].gone {
            return;
        }
        if self.late == Some(at) {
            // The node that the others joined through may have left by now.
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

    /// Ends a node's process; its disk is then as `unsynced` says.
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

    /// Asks a node's process to go away in order.
    pub fn stop(&self, at: usize) {
        self.nodes[at].seen.stop.notify_one();
    }

    /// What a sync of a healthy disk takes.
    pub fn sync(&self) -> Duration {
        self.sync
    }

    /// The place of a node in its process of now, if it runs.
    pub fn inside(&self, at: usize) -> Option<Inside> {
        self.nodes[at].seen.inside.lock().clone()
    }

    /// Whether a node takes clients' calls.
    pub fn is_ready(&self, at: usize) -> bool {
        *self.nodes[at].seen.ready.lock()
    }

    /// Whether no log of a node holds more than it must.
    pub fn logs_are_bounded(&self, at: usize) -> bool {
        let limits = &self.nodes[at].config.limits;
        let found = self
            .judge
            .replicas(|replicas| replicas.check_logs(at, limits));
        found.is_ok()
    }

    /// Why the process of a node has ended by itself, if it has.
    pub fn ended(&self, at: usize) -> Option<Ended> {
        self.nodes[at].seen.ended.lock().clone()
    }
}

/// What a node says that gives up, held against its disk.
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
    // The smallest ones: a run fills some of them, so that the log rolls, lets segments go and begins with several.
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

/// One process of a node, and whoever starts it.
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
                    tracing::info!(%error, "the node did not start");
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

    /// Tells the judge why a node does not start. Whoever asks to join may be told no, or nothing.
    fn refuses(&self, error: &NodeError) {
        use NodeError::{JoinRefused, JoinUnanswered};
        if matches!(error, JoinRefused { .. } | JoinUnanswered { .. }) {
            return;
        }
        *self.seen.gave_up.lock() = true;
        self.judge.check(blames_disk(self.at, &self.disk, error));
    }

    /// Tells the judge that a process runs, before anything can end it.
    fn begins(&self, inside: &Inside) {
        let segment_bytes = self.config.limits.log_segment_bytes();
        let started = self
            .judge
            .replicas(|replicas| replicas.starts(self.at, inside, &self.disk, segment_bytes));
        let subject = || format!("node {}", self.at);
        self.judge
            .check(started.map_err(|(rule, seen)| Violation::new(rule, subject(), seen)));
    }

    /// Tells the judge what the node has, again and again.
    async fn tell(&self, inside: Inside, ready: &mut tokio::sync::watch::Receiver<bool>) {
        let mut witness = self.judge.witness(self.at);
        loop {
            *self.seen.ready.lock() = *ready.borrow_and_update();
            witness.look(&inside).await;
            sleep(self.look_every).await;
        }
    }
}
