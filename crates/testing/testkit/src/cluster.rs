//! A test cluster of `antiphon serve` processes, each with its own data directory.
//!
//! By default, three nodes run on free loopback ports. Callers can supply any number of node
//! locations instead. Startup either yields a healthy cluster or fails with the nodes' logs. Every
//! child process is killed and reaped when the cluster is dropped.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use anyhow::{Context as _, bail};
use client::{Client, ClientDeps, Options, api};
use tokio::process::{Child, Command};
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

/// Timeout for cluster startup. Three nodes bootstrap in a second or two, but a busy machine can
/// take ten times as long.
pub const START_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for removing a node, which hands over its voter roles one Raft group at a time. Its
/// successor must first copy the data.
const REMOVE_TIMEOUT: Duration = Duration::from_secs(300);
/// Interval between status polls.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Timeout for a status call. A node queries all its peers before it responds, and waits one second
/// for an unreachable peer.
const STATUS_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum bytes of each node's log to include in an error.
const LOG_TAIL_BYTES: usize = 6_000;

/// The name under which the status API reports the control group.
const CONTROL_GROUP: &str = "control";

/// The nodes' sites and regions, as named in the sample routing configuration.
pub const SITES: [(&str, &str); 3] = [("fra", "eu"), ("sha", "cn"), ("iad", "us")];

/// One node of a `LocalCluster`.
pub struct LocalNode {
    /// The node name, such as `fra-n1`.
    pub name: String,
    /// The client API address, as `host:port`.
    pub api: String,
    /// The address for peer traffic, as `host:port`.
    pub peer: String,
    /// The admin address, which serves metrics, as `host:port`.
    pub admin: String,
    /// The path of the configuration file.
    pub config: PathBuf,
    /// The path of the data directory.
    pub data: PathBuf,
    log: PathBuf,
    child: Option<Child>,
    location: NodeLocation,
}

/// Describes where a node runs and how to launch it there.
#[derive(Clone, Default)]
pub struct NodeLocation {
    /// The site name.
    pub site: String,
    /// The site's region.
    pub region: String,
    /// The node name.
    pub node: String,
    /// The node's IP address. If `None`, the node uses free loopback ports.
    pub ip: Option<IpAddr>,
    /// Offset added to the default ports, for nodes that share an IP address.
    pub port_offset: u16,
    /// The address at which the other nodes reach this one. Empty for its own peer address.
    pub advertise_peer: String,
    /// Command prefix that launches a process at this location. Empty to run the binary directly.
    pub command_prefix: Vec<String>,
    /// Additional environment variables for the process.
    pub env: Vec<(String, String)>,
    /// Client dependencies for connecting to this node, if the defaults cannot reach it.
    pub client_deps: Option<ClientDeps>,
}

/// A cluster of server processes on this machine.
pub struct LocalCluster {
    binary: PathBuf,
    /// Overrides passed to every node with `--set`. They are not in the configuration files.
    overrides: Vec<String>,
    /// What `antiphon init` has printed, which includes the recovery key. It outlives the first node.
    init_output: String,
    /// An admin token that every node accepts for 24 hours.
    pub token: String,
    /// The nodes, in join order.
    pub nodes: Vec<LocalNode>,
}

/// Options for starting a `LocalCluster`.
#[derive(Clone, Default)]
pub struct ClusterSetup {
    /// The node locations. If empty, three sites run on loopback.
    pub locations: Vec<NodeLocation>,
    /// The name of the cluster's set of Raft timeouts: `lan` (the default), `regional` or `global`.
    pub profile: Option<String>,
    /// Whether all sites share one cell instead of having one each.
    pub one_cell: bool,
    /// Whether the first node serves alone until the caller joins the others.
    pub starts_alone: bool,
    /// The initial routing configuration file. Defaults to the sample configuration.
    pub routing_config: Option<PathBuf>,
    /// Configuration overrides for every node, as `section.key=value`.
    pub overrides: Vec<String>,
}

impl LocalCluster {
    /// Bootstraps a cluster of `binary` processes in `dir` and waits until it is healthy.
    pub async fn start(binary: &Path, dir: &Path, setup: &ClusterSetup) -> anyhow::Result<Self> {
        let mut cluster = Self {
            binary: binary.to_owned(),
            overrides: setup.overrides.clone(),
            init_output: String::new(),
            token: String::new(),
            nodes: Vec::new(),
        };
        let locations = if setup.locations.is_empty() {
            SITES.map(|(site, region)| NodeLocation::local(site, region)).to_vec()
        } else {
            setup.locations.clone()
        };
        for location in locations {
            let node = LocalNode::prepare(dir, location)?;
            cluster.nodes.push(node);
        }
        cluster.init(setup).await?;
        cluster.init_output = cluster.log_output(0);
        cluster.serve_first().await?;
        if !setup.starts_alone {
            cluster.join_others().await?;
        }
        Ok(cluster)
    }

    /// Prepares a cluster of one node in `dir`, but does not start it. If `dir` has the node's data
    /// from an earlier call, the node keeps it and gets new ports.
    pub async fn single_node(
        binary: &Path,
        dir: &Path,
        routing_config: &Path,
    ) -> anyhow::Result<Self> {
        let mut cluster = Self {
            binary: binary.to_owned(),
            overrides: Vec::new(),
            init_output: String::new(),
            token: String::new(),
            nodes: vec![LocalNode::prepare(dir, NodeLocation::local(SITES[0].0, SITES[0].1))?],
        };
        if !cluster.nodes[0].data.exists() {
            let mut command = cluster.command(0, &["init", "--single-node"]);
            let status = command.arg("--routing").arg(routing_config).status().await?;
            if !status.success() {
                bail!("`antiphon init` failed with {status}\n{}", cluster.logs());
            }
        }
        cluster.token = admin_token(binary, &cluster.nodes[0].data).await?;
        Ok(cluster)
    }

    /// Starts the first node of a new cluster and waits until it responds.
    async fn serve_first(&mut self) -> anyhow::Result<()> {
        self.token = admin_token(&self.binary, &self.nodes[0].data).await?;
        self.serve(0)?;
        self.wait_until_responding(0, START_TIMEOUT).await
    }

    /// Joins every other node to the first one, and waits until the cluster is healthy.
    pub async fn join_others(&mut self) -> anyhow::Result<()> {
        self.start_others().await?;
        self.wait_until_healthy(START_TIMEOUT).await
    }

    /// Joins every other node to the first one, without waiting for them to copy its data.
    pub async fn start_others(&mut self) -> anyhow::Result<()> {
        for at in 1..self.nodes.len() {
            self.join(at, 0).await?;
        }
        Ok(())
    }

    /// Sets the binary for the processes that are started from now on.
    pub fn use_binary(&mut self, binary: &Path) {
        binary.clone_into(&mut self.binary);
    }

    /// Kills every node and deletes its data directory. Each node gets new ports, and keeps its
    /// name and its log.
    pub async fn destroy(&mut self) -> anyhow::Result<()> {
        for at in 0..self.nodes.len() {
            self.kill(at).await?;
        }
        for node in &mut self.nodes {
            std::fs::remove_dir_all(&node.data)?;
            let mut location = node.location.clone();
            location.port_offset += NODE_PORT_STRIDE;
            *node = LocalNode::prepare(node.cluster_dir()?, location)?;
        }
        Ok(())
    }

    /// Restores the first node of a destroyed cluster from the newest backup in the directory
    /// `from`, and waits until it responds. `join_others` completes the cluster.
    pub async fn restore(&mut self, from: &Path) -> anyhow::Result<()> {
        let key = self.init_output.lines().find_map(|it| it.strip_prefix("recovery key: "));
        let key = key.context("`antiphon init` printed no recovery key")?;
        let mut command = self.command(0, &["backup", "restore"]);
        command.arg("--from").arg(from);
        let status = command.env("ANTIPHON_RECOVERY_KEY", key).status().await?;
        if !status.success() {
            bail!("the restore failed with {status}\n{}", self.logs());
        }
        self.serve_first().await
    }

    async fn init(&self, setup: &ClusterSetup) -> anyhow::Result<()> {
        let profile = setup.profile.as_deref().unwrap_or("lan");
        let mut command = self.command(0, &["init", "--profile", profile]);
        if setup.one_cell {
            command.arg("--one-cell");
        }
        if setup.starts_alone {
            command.arg("--single-node");
        }
        let sample = self.nodes[0].config.with_file_name("sample-routing.toml");
        if setup.routing_config.is_none() {
            std::fs::write(&sample, codec::routing_toml::SAMPLE)?;
        }
        let routing_config = setup.routing_config.as_ref().unwrap_or(&sample);
        command.arg("--routing").arg(routing_config);
        let status = command.status().await?;
        if !status.success() {
            bail!("`antiphon init` failed with {status}\n{}", self.logs());
        }
        Ok(())
    }

    /// Creates a token for joining at `site`, from the data directory of the node at index `member`.
    pub async fn join_token(&self, member: usize, site: &str) -> anyhow::Result<String> {
        let node = &self.nodes[member];
        let mut command = node.location.run(&self.binary);
        command.args(["token", "join", "--site", site, "--data"]).arg(&node.data);
        let output = command.output().await?;
        if !output.status.success() {
            bail!("`antiphon token join` failed: {}", String::from_utf8_lossy(&output.stderr));
        }
        Ok(String::from_utf8(output.stdout)?.trim().to_owned())
    }

    /// Joins a node to the cluster through `seed` and waits until it responds. Starts `serve` if
    /// the `join` process exits successfully instead of continuing as the node.
    async fn join(&mut self, at: usize, seed: usize) -> anyhow::Result<()> {
        let token = self.join_token(seed, &self.nodes[at].location.site).await?;
        let seed = self.nodes[seed].peer.clone();
        let mut command = self.command(at, &["join", &seed, "--token", &token]);
        self.nodes[at].child = Some(command.spawn().context("cannot start the node")?);
        let deadline = Instant::now() + START_TIMEOUT;
        let mut poll = poll_interval();
        while Instant::now() < deadline {
            poll.tick().await;
            let ended = self.nodes[at].child.as_mut().map(Child::try_wait);
            match ended.transpose()?.flatten() {
                Some(status) if status.success() => {
                    self.serve(at)?;
                    return self.wait_until_responding(at, START_TIMEOUT).await;
                }
                Some(status) => bail!("`antiphon join` failed with {status}\n{}", self.logs()),
                None if self.status(at).await.is_ok() => return Ok(()),
                None => {}
            }
        }
        bail!("`antiphon join` timed out\n{}", self.logs())
    }

    fn command(&self, at: usize, args: &[&str]) -> Command {
        let node = &self.nodes[at];
        let mut command = node.location.run(&self.binary);
        command.args(args).arg("--config").arg(&node.config);
        for line in &self.overrides {
            command.arg("--set").arg(line);
        }
        command.stdin(Stdio::null()).kill_on_drop(true);
        for stream in [Command::stdout, Command::stderr] {
            stream(&mut command, node.log_file());
        }
        command
    }

    /// Starts the process of a node that is already a cluster member.
    pub fn serve(&mut self, at: usize) -> anyhow::Result<()> {
        let mut command = self.command(at, &["serve"]);
        self.nodes[at].child = Some(command.spawn().context("cannot start the node")?);
        Ok(())
    }

    /// Kills a node's process with SIGKILL, to simulate a crash, and reaps it.
    pub async fn kill(&mut self, at: usize) -> anyhow::Result<()> {
        if let Some(mut child) = self.nodes[at].child.take()
            && child.try_wait()?.is_none()
        {
            child.kill().await?;
        }
        Ok(())
    }

    /// Prepares, but does not start, a new node at the same site as an existing one, under the next
    /// unused name. Calls `prepare_dir` with the node's directory before anything is written to it.
    fn prepare_sibling(
        &self,
        at: usize,
        port_offset: u16,
        prepare_dir: impl FnOnce(&Path) -> anyhow::Result<()>,
    ) -> anyhow::Result<LocalNode> {
        let existing = &self.nodes[at];
        let dir = existing.cluster_dir()?;
        let mut names =
            (1..=u32::MAX).map(|number| format!("{}-n{number}", existing.location.site));
        let node = names.find(|name| !dir.join(name).exists());
        let node = node.context("no unused node name is left")?;
        prepare_dir(&dir.join(&node))?;
        let location = NodeLocation { node, port_offset, ..existing.location.clone() };
        LocalNode::prepare(dir, location)
    }

    /// Joins a new node at the same site as the node at index `sibling`, and appends it to `nodes`.
    pub async fn add(&mut self, sibling: usize) -> anyhow::Result<()> {
        let port_offset = self.nodes[sibling].location.port_offset + NODE_PORT_STRIDE;
        let added = self.prepare_sibling(sibling, port_offset, |_| Ok(()))?;
        self.nodes.push(added);
        self.join(self.nodes.len() - 1, sibling).await
    }

    /// Permanently removes a running node through the operator API, then kills its process. The
    /// last entry of `nodes` takes over its index.
    pub async fn remove(&mut self, at: usize) -> anyhow::Result<()> {
        let name = self.nodes[at].name.clone();
        let others = (0..self.nodes.len()).filter(|other| *other != at);
        let others: Vec<usize> = others.collect();
        let operator = self.client(&others)?.operator();
        let request =
            api::RemoveNodeRequest { node: name.clone(), ..api::RemoveNodeRequest::default() };
        operator.remove_node(request).await?;
        let deadline = Instant::now() + REMOVE_TIMEOUT;
        let mut poll = poll_interval();
        loop {
            poll.tick().await;
            let status = operator.get_status(api::GetStatusRequest {}).await;
            let is_removed = |status: api::GetStatusResponse| {
                let mut nodes = status.nodes.iter();
                nodes.all(|node| node.node != name)
            };
            if status.is_ok_and(is_removed) {
                break;
            }
            if Instant::now() >= deadline {
                bail!("{name} was not removed within {REMOVE_TIMEOUT:?}\n{}", self.logs());
            }
        }
        self.kill(at).await?;
        self.nodes.swap_remove(at);
        Ok(())
    }

    /// Sets the IP address of the node that `recreate` or `replace` starts at this index.
    pub fn set_replacement_ip(&mut self, at: usize, ip: IpAddr) {
        self.nodes[at].location.ip = Some(ip);
    }

    /// Kills a node, abandons its data and joins a new node at the same index, under the next
    /// unused name. Calls `prepare_dir` with the new node's directory before anything is written to
    /// it.
    ///
    /// Returns the name of the old node, which is still a cluster member.
    pub async fn recreate(
        &mut self,
        at: usize,
        prepare_dir: impl FnOnce(&Path) -> anyhow::Result<()>,
    ) -> anyhow::Result<String> {
        self.kill(at).await?;
        let lost = self.nodes[at].name.clone();
        self.nodes[at] =
            self.prepare_sibling(at, self.nodes[at].location.port_offset, prepare_dir)?;
        self.join(at, (at + 1) % self.nodes.len()).await?;
        Ok(lost)
    }

    /// Replaces a node as `recreate` does, then removes the old node with the new one as its
    /// successor, which takes over its voter roles.
    pub async fn replace(
        &mut self,
        at: usize,
        prepare_dir: impl FnOnce(&Path) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let lost = self.recreate(at, prepare_dir).await?;
        let request = api::RemoveNodeRequest {
            node: lost,
            successor: self.nodes[at].name.clone(),
            ..api::RemoveNodeRequest::default()
        };
        let other = (at + 1) % self.nodes.len();
        let operator = self.client(&[other])?.operator();
        operator.remove_node(request).await?;
        Ok(())
    }

    /// Sends SIGTERM to a node's process, as an init system would, and returns its exit status.
    pub async fn terminate(&mut self, at: usize, within: Duration) -> anyhow::Result<ExitStatus> {
        let mut child = self.nodes[at].child.take().context("the node is not running")?;
        let pid = child.id().context("the node has already exited")?.to_string();
        Command::new("kill").args(["-TERM", &pid]).status().await?;
        let waited = timeout(within, child.wait()).await;
        let ended = waited.with_context(|| {
            format!("the node is still running after {within:?}\n{}", self.logs())
        });
        Ok(ended??)
    }

    /// Waits for a node's process to exit on its own and returns its exit status.
    pub async fn wait_for_exit(
        &mut self,
        at: usize,
        within: Duration,
    ) -> anyhow::Result<ExitStatus> {
        let mut child = self.nodes[at].child.take().context("the node is not running")?;
        let waited = timeout(within, child.wait()).await;
        let ended = waited.with_context(|| {
            format!("the node is still running after {within:?}\n{}", self.logs())
        });
        Ok(ended??)
    }

    /// Returns true if the node's process is running.
    pub fn is_running(&mut self, at: usize) -> bool {
        let child = self.nodes[at].child.as_mut();
        child.is_some_and(|child| matches!(child.try_wait(), Ok(None)))
    }

    /// Returns the node's process ID, or `None` if it is not running.
    pub fn pid(&self, at: usize) -> Option<u32> {
        self.nodes[at].child.as_ref().and_then(Child::id)
    }

    /// Fetches the cluster status from one node.
    pub async fn status(&self, at: usize) -> anyhow::Result<api::GetStatusResponse> {
        let operator = self.client(&[at])?.operator();
        Ok(operator.get_status(api::GetStatusRequest {}).await?)
    }

    /// Returns an admin client that connects only to `nodes`. Its timeout is short, which suits
    /// status polls but not real traffic.
    pub fn client(&self, nodes: &[usize]) -> anyhow::Result<Client> {
        let options =
            Options { call_budget: STATUS_TIMEOUT, learn_endpoints: false, ..Options::default() };
        let addresses = nodes.iter().map(|at| self.nodes[*at].api.clone());
        let mut client_deps = nodes.iter().map(|at| self.nodes[*at].location.client_deps.clone());
        let client_deps = client_deps.next().flatten().unwrap_or_default();
        Ok(Client::connect_with(addresses, options, client_deps)?.with_token(&self.token)?)
    }

    /// Returns the API addresses of all nodes, in the order of `nodes`.
    pub fn addresses(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.api.clone()).collect()
    }

    /// Returns a value for `--addr` that reaches all nodes in plain text, even beyond loopback.
    pub fn urls(&self) -> String {
        let urls = self.nodes.iter().map(|node| format!("http://{}", node.api));
        urls.collect::<Vec<_>>().join(",")
    }

    /// Waits until a node responds to a status call.
    pub async fn wait_until_responding(&self, at: usize, within: Duration) -> anyhow::Result<()> {
        let deadline = Instant::now() + within;
        let mut poll = poll_interval();
        loop {
            poll.tick().await;
            match self.status(at).await {
                Ok(_) => return Ok(()),
                Err(error) if Instant::now() >= deadline => {
                    let name = &self.nodes[at].name;
                    bail!("{name} is not responding: {error:#}\n{}", self.logs());
                }
                Err(_) => {}
            }
        }
    }

    /// Waits until every node reports that the cluster is healthy.
    pub async fn wait_until_healthy(&self, within: Duration) -> anyhow::Result<()> {
        let deadline = Instant::now() + within;
        let mut poll = poll_interval();
        for at in 0..self.nodes.len() {
            loop {
                poll.tick().await;
                let status = self.status(at).await;
                if status.as_ref().is_ok_and(|status| self.is_healthy(status)) {
                    break;
                }
                if Instant::now() >= deadline {
                    let problems = status.map(|it| it.problems.join("; "));
                    let name = &self.nodes[at].name;
                    bail!("{name} is not healthy: {problems:?}\n{}", self.logs());
                }
            }
        }
        Ok(())
    }

    /// Returns true if `status` reports a healthy cluster in which every node is reachable.
    pub fn is_healthy(&self, status: &api::GetStatusResponse) -> bool {
        let reachable = status.nodes.iter().filter(|node| node.reachable).count();
        status.is_sound() && reachable == self.nodes.len()
    }

    /// Returns the index of the node that leads the first cell, as reported by any running node.
    pub async fn leader(&self, within: Duration) -> anyhow::Result<usize> {
        self.leader_of(None, within).await
    }

    /// Returns the index of the node that leads `cell`, or the first cell if `cell` is `None`.
    pub async fn leader_of(&self, cell: Option<&str>, within: Duration) -> anyhow::Result<usize> {
        let deadline = Instant::now() + within;
        let mut poll = poll_interval();
        while Instant::now() < deadline {
            poll.tick().await;
            for at in 0..self.nodes.len() {
                let Ok(status) = self.status(at).await else {
                    continue;
                };
                let mut groups = status.groups.iter();
                let found = groups.find(|group| match cell {
                    Some(cell) => group.group == cell,
                    None => group.group != CONTROL_GROUP,
                });
                let leader = found.map_or("", |group| &group.leader);
                let mut nodes = self.nodes.iter();
                if let Some(leader_index) = nodes.position(|node| node.has_name(leader)) {
                    return Ok(leader_index);
                }
            }
        }
        bail!("the cell has no leader after {within:?}\n{}", self.logs())
    }

    /// Returns everything that a node has written to stdout and stderr so far.
    pub fn log_output(&self, at: usize) -> String {
        let read = std::fs::read(&self.nodes[at].log).unwrap_or_default();
        String::from_utf8_lossy(&read).into_owned()
    }

    /// Returns the tail of every node's log, for use in error messages.
    pub fn logs(&self) -> String {
        let tail = |at: usize| {
            let log_output = self.log_output(at);
            let from = log_output.len().saturating_sub(LOG_TAIL_BYTES);
            let from = (from..=log_output.len()).find(|at| log_output.is_char_boundary(*at));
            format!("--- log of {}:\n{}\n", self.nodes[at].name, &log_output[from.unwrap_or(0)..])
        };
        (0..self.nodes.len()).map(tail).collect()
    }
}

impl LocalNode {
    fn prepare(dir: &Path, location: NodeLocation) -> anyhow::Result<Self> {
        let name = location.node.clone();
        let dir = dir.join(&name);
        std::fs::create_dir_all(&dir)?;
        let node = Self {
            api: location.address(7400)?,
            peer: location.address(7401)?,
            admin: location.address(7402)?,
            config: dir.join("antiphon.toml"),
            data: dir.join("data"),
            log: dir.join("log"),
            child: None,
            name,
            location,
        };
        node.configure()?;
        Ok(node)
    }

    /// Returns the directory that contains the directories of all nodes.
    fn cluster_dir(&self) -> anyhow::Result<&Path> {
        let dir = self.data.ancestors().nth(2);
        dir.context("the node directory has no parent")
    }

    /// Returns true if `name` refers to this node. A node that rejoins after data corruption has
    /// its former ID appended to its name.
    fn has_name(&self, name: &str) -> bool {
        let rest = name.strip_prefix(&self.name);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with("-r"))
    }

    fn configure(&self) -> anyhow::Result<()> {
        let Self { name, api, peer, admin, .. } = self;
        let NodeLocation { site, region, advertise_peer, .. } = &self.location;
        let data = self.data.display();
        let text = format!(
            "[cluster]\nname = \"local\"\n\
             [site]\nname = \"{site}\"\nregion = \"{region}\"\n\
             [node]\nname = \"{name}\"\ndata_dir = \"{data}\"\n\
             [listen]\napi = \"{api}\"\npeer = \"{peer}\"\nadmin = \"{admin}\"\n\
             advertise_peer = \"{advertise_peer}\"\n\
             [tls]\napi = \"proxy\"\n\
             [proxy]\ntrusted = [\"127.0.0.1\"]\n\
             [log]\nlevel = \"warn\"\n"
        );
        std::fs::write(&self.config, text)?;
        Ok(())
    }

    fn log_file(&self) -> Stdio {
        let opened = std::fs::File::options().create(true).append(true).open(&self.log);
        opened.map_or_else(|_| Stdio::null(), Stdio::from)
    }
}

impl NodeLocation {
    fn local(site: &str, region: &str) -> Self {
        Self {
            site: site.to_owned(),
            region: region.to_owned(),
            node: format!("{site}-n1"),
            ..Self::default()
        }
    }

    /// Returns the node's IP address with the default `port` plus its offset, or a free loopback
    /// port if the node has no IP address.
    fn address(&self, port: u16) -> anyhow::Result<String> {
        let address = match self.ip {
            Some(ip) => SocketAddr::new(ip, port + self.port_offset),
            None => free_port()?,
        };
        Ok(address.to_string())
    }

    /// Builds a command that runs `binary` at this location.
    pub fn run(&self, binary: &Path) -> Command {
        let mut command = match self.command_prefix.split_first() {
            None => Command::new(binary),
            Some((first, rest)) => {
                let mut command = Command::new(first);
                command.args(rest).arg(binary);
                command
            }
        };
        command.envs(self.env.iter().map(|(key, value)| (key, value)));
        command
    }
}

/// Creates an admin token from the cluster key in the data directory `data`.
pub async fn admin_token(binary: &Path, data: &Path) -> anyhow::Result<String> {
    let mut command = Command::new(binary);
    command.args(["token", "admin", "--ttl", "24h", "--data"]);
    let output = command.arg(data).stdin(Stdio::null()).output().await?;
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr);
        bail!("`antiphon token admin` failed with {}: {stderr}", output.status);
    }
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

fn poll_interval() -> tokio::time::Interval {
    let mut poll = interval(POLL_INTERVAL);
    poll.set_missed_tick_behavior(MissedTickBehavior::Delay);
    poll
}

/// Port offset between two nodes that share an IP address.
const NODE_PORT_STRIDE: u16 = 10;

/// Returns a loopback address whose port is currently unused.
#[allow(
    clippy::disallowed_types,
    reason = "the socket only checks that the port is free and never accepts connections"
)]
pub fn free_port() -> anyhow::Result<SocketAddr> {
    // Each process starts at a different offset. If two processes collide, the bind fails and the
    // search continues.
    let begin = u16::try_from(std::process::id() % u32::from(PORT_COUNT)).unwrap_or(0);
    for _ in 0..PORT_COUNT {
        let next = NEXT_PORT.fetch_add(1, Ordering::Relaxed);
        let port = FIRST_PORT + (begin.wrapping_add(next)) % PORT_COUNT;
        if let Ok(listener) = std::net::TcpListener::bind(("127.0.0.1", port)) {
            return Ok(listener.local_addr()?);
        }
    }
    anyhow::bail!("no port between {FIRST_PORT} and {} is free", FIRST_PORT + PORT_COUNT)
}

/// The lowest port to try. The range is below Linux's ephemeral ports (32768 and up), so an
/// outgoing connection cannot take a port before its node listens on it.
const FIRST_PORT: u16 = 12_000;
/// Number of ports to try.
const PORT_COUNT: u16 = 20_000;
/// Offset of the next port to try in this process.
static NEXT_PORT: AtomicU16 = AtomicU16::new(0);
