//! A test cluster of `antiphon serve` processes, each with its own data directory.
//!
//! By default, three nodes run on free loopback ports. Callers can supply any number of node
//! locations instead. Startup either yields a healthy cluster or fails with the nodes' logs. Every
//! child process is killed and reaped when the cluster is dropped.
//!
//! The end-to-end tests and the `chaos` crate also include this file. Load generation is in `load`.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use anyhow::{Context as _, bail};
use client::{Client, Options, Seams, api};
use tokio::process::{Child, Command};
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

/// Timeout for cluster startup. Three nodes bootstrap in a second or two, but a busy machine can
/// take ten times as long.
pub const START_PATIENCE: Duration = Duration::from_secs(30);
/// Timeout for removing a node, which hands over its voter roles one group at a time.
const REMOVE_PATIENCE: Duration = Duration::from_secs(60);
/// Interval between status polls.
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// Timeout for a status call. A node queries all its peers before it responds, and waits one second
/// for an unreachable peer.
const LOOK_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum bytes of each node's log to include in an error.
const SHOWN_BYTES: usize = 6_000;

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
    place: Place,
}

/// Describes where a node runs and how to launch it there.
#[derive(Clone, Default)]
pub struct Place {
    /// The site name.
    pub site: String,
    /// The site's region.
    pub region: String,
    /// The node name.
    pub node: String,
    /// The node's IP address. If `None`, the node uses free loopback ports.
    pub ip: Option<IpAddr>,
    /// Offset added to the default ports, for nodes that share an IP address.
    pub ports_above: u16,
    /// Command prefix that launches a process at this location. Empty to run the binary directly.
    pub command: Vec<String>,
    /// Additional environment variables for the process.
    pub env: Vec<(String, String)>,
    /// Client dependencies for connecting to this node, if the defaults cannot reach it.
    pub seams: Option<Seams>,
}

/// A cluster of server processes on this machine.
pub struct LocalCluster {
    binary: PathBuf,
    /// Overrides passed to every node with `--set`. They are not in the configuration files.
    set: Vec<String>,
    /// The nodes, in join order.
    pub nodes: Vec<LocalNode>,
}

/// Options for starting a `LocalCluster`.
#[derive(Clone, Default)]
pub struct Setup {
    /// The node locations. If empty, three sites run on loopback.
    pub places: Vec<Place>,
    /// The timing profile. Defaults to `lan`.
    pub profile: Option<String>,
    /// Whether all sites share one cell instead of having one each.
    pub one_cell: bool,
    /// The initial routing configuration file. Defaults to the sample configuration.
    pub floor: Option<PathBuf>,
    /// Configuration overrides for every node, as `section.key=value`.
    pub set: Vec<String>,
}

impl LocalCluster {
    /// Bootstraps a cluster of `binary` processes in `dir` and waits until it is healthy.
    pub async fn start(binary: &Path, dir: &Path, setup: &Setup) -> anyhow::Result<Self> {
        let mut cluster = Self {
            binary: binary.to_owned(),
            set: setup.set.clone(),
            nodes: Vec::new(),
        };
        let places = match setup.places.is_empty() {
            true => SITES.map(Place::local).to_vec(),
            false => setup.places.clone(),
        };
        for place in places {
            let node = LocalNode::prepare(dir, place)?;
            cluster.nodes.push(node);
        }
        cluster.init(setup).await?;
        cluster.serve(0)?;
        cluster.answers(0, START_PATIENCE).await?;
        for at in 1..cluster.nodes.len() {
            cluster.join((at, 0)).await?;
        }
        cluster.healthy(START_PATIENCE).await?;
        Ok(cluster)
    }

    async fn init(&self, setup: &Setup) -> anyhow::Result<()> {
        let profile = setup.profile.as_deref().unwrap_or("lan");
        let mut command = self.command(0, &["init", "--profile", profile]);
        if setup.one_cell {
            command.arg("--one-cell");
        }
        if let Some(floor) = &setup.floor {
            command.arg("--routing").arg(floor);
        }
        let status = command.status().await?;
        if !status.success() {
            bail!("`antiphon init` failed with {status}\n{}", self.logs());
        }
        Ok(())
    }

    /// Joins a node to the cluster through `seed` and waits until it responds. Starts `serve` if
    /// the `join` process exits successfully instead of continuing as the node.
    async fn join(&mut self, (at, seed): (usize, usize)) -> anyhow::Result<()> {
        let seed = self.nodes[seed].peer.clone();
        let mut command = self.command(at, &["join", &seed]);
        self.nodes[at].child = Some(command.spawn().context("cannot start the node")?);
        let deadline = Instant::now() + START_PATIENCE;
        let mut look = every();
        while Instant::now() < deadline {
            look.tick().await;
            let ended = self.nodes[at].child.as_mut().map(Child::try_wait);
            match ended.transpose()?.flatten() {
                Some(status) if status.success() => {
                    self.serve(at)?;
                    return self.answers(at, START_PATIENCE).await;
                }
                Some(status) => bail!("`antiphon join` failed with {status}\n{}", self.logs()),
                None if self.status(at).await.is_ok() => return Ok(()),
                None => {}
            }
        }
        bail!("`antiphon join` timed out\n{}", self.logs())
    }

    fn command(&self, at: usize, words: &[&str]) -> Command {
        let node = &self.nodes[at];
        let mut command = node.place.run(&self.binary);
        command.args(words).arg("--config").arg(&node.config);
        for line in &self.set {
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
    fn another(
        &self,
        at: usize,
        ports_above: u16,
        furnish: impl FnOnce(&Path) -> anyhow::Result<()>,
    ) -> anyhow::Result<LocalNode> {
        let one = &self.nodes[at];
        let dir = one
            .data
            .ancestors()
            .nth(2)
            .context("the node directory has no parent")?;
        let mut names = (1..=u32::MAX).map(|number| format!("{}-n{number}", one.place.site));
        let node = names.find(|name| !dir.join(name).exists());
        let node = node.context("no unused node name is left")?;
        furnish(&dir.join(&node))?;
        let place = Place {
            node,
            ports_above,
            ..one.place.clone()
        };
        LocalNode::prepare(dir, place)
    }

    /// Joins a new node at the same site as the node at index `sibling`, and appends it to `nodes`.
    pub async fn add(&mut self, beside: usize) -> anyhow::Result<()> {
        let ports_above = self.nodes[beside].place.ports_above + PORTS_OF_A_NODE;
        let added = self.another(beside, ports_above, |_| Ok(()))?;
        self.nodes.push(added);
        self.join((self.nodes.len() - 1, beside)).await
    }

    /// Permanently removes a running node through the operator API, then kills its process. The
    /// last entry of `nodes` takes over its index.
    pub async fn remove(&mut self, at: usize) -> anyhow::Result<()> {
        let name = self.nodes[at].name.clone();
        let others = (0..self.nodes.len()).filter(|other| *other != at);
        let others: Vec<usize> = others.collect();
        let operator = self.client(&others)?.operator();
        let request = api::RemoveNodeRequest {
            node: name.clone(),
            ..api::RemoveNodeRequest::default()
        };
        operator.remove_node(request).await?;
        let deadline = Instant::now() + REMOVE_PATIENCE;
        let mut look = every();
        loop {
            look.tick().await;
            let status = operator.get_status(api::GetStatusRequest {}).await;
            let is_out = |status: api::GetStatusResponse| {
                let mut nodes = status.nodes.iter();
                nodes.all(|node| node.node != name)
            };
            if status.is_ok_and(is_out) {
                break;
            }
            if Instant::now() >= deadline {
                bail!(
                    "{name} was not removed within {REMOVE_PATIENCE:?}\n{}",
                    self.logs()
                );
            }
        }
        self.kill(at).await?;
        self.nodes.swap_remove(at);
        Ok(())
    }

    /// Kills a node, abandons its data and joins a new node at the same index, under the next
    /// unused name. Calls `prepare_dir` with the new node's directory before anything is written to
    /// it.
    ///
    /// Returns the name of the old node, which is still a cluster member.
    pub async fn renew(
        &mut self,
        at: usize,
        furnish: impl FnOnce(&Path) -> anyhow::Result<()>,
    ) -> anyhow::Result<String> {
        self.kill(at).await?;
        let lost = self.nodes[at].name.clone();
        self.nodes[at] = self.another(at, self.nodes[at].place.ports_above, furnish)?;
        self.join((at, (at + 1) % self.nodes.len())).await?;
        Ok(lost)
    }

    /// Replaces a node as `recreate` does, then removes the old node with the new one as its
    /// successor, which takes over its voter roles.
    pub async fn replace(
        &mut self,
        at: usize,
        furnish: impl FnOnce(&Path) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let lost = self.renew(at, furnish).await?;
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
        let mut child = self.nodes[at]
            .child
            .take()
            .context("the node is not running")?;
        let pid = child
            .id()
            .context("the node has already exited")?
            .to_string();
        Command::new("kill").args(["-TERM", &pid]).status().await?;
        let waited = timeout(within, child.wait()).await;
        let ended =
            waited.with_context(|| format!("the node is still running after {within:?}\n{}", self.logs()));
        Ok(ended??)
    }

    /// Waits for a node's process to exit on its own and returns its exit status.
    pub async fn ends(&mut self, at: usize, within: Duration) -> anyhow::Result<ExitStatus> {
        let mut child = self.nodes[at]
            .child
            .take()
            .context("the node is not running")?;
        let waited = timeout(within, child.wait()).await;
        let ended =
            waited.with_context(|| format!("the node is still running after {within:?}\n{}", self.logs()));
        Ok(ended??)
    }

    /// Returns true if the node's process is running.
    pub fn runs(&mut self, at: usize) -> bool {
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

    /// Returns a client that connects only to `nodes`. Its timeout is short, which suits status
    /// polls but not real traffic.
    pub fn client(&self, nodes: &[usize]) -> anyhow::Result<Client> {
        let options = Options {
            call_budget: LOOK_TIMEOUT,
            learn_endpoints: false,
            ..Options::default()
        };
        let addresses = nodes.iter().map(|at| self.nodes[*at].api.clone());
        let mut seams = nodes.iter().map(|at| self.nodes[*at].place.seams.clone());
        let seams = seams.next().flatten().unwrap_or_default();
        Ok(Client::connect_with(addresses, options, seams)?)
    }

    /// Returns the API addresses of all nodes, in the order of `nodes`.
    pub fn addresses(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.api.clone()).collect()
    }

    /// Waits until a node responds to a status call.
    pub async fn answers(&self, at: usize, within: Duration) -> anyhow::Result<()> {
        let deadline = Instant::now() + within;
        let mut look = every();
        loop {
            look.tick().await;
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
    pub async fn healthy(&self, within: Duration) -> anyhow::Result<()> {
        let deadline = Instant::now() + within;
        let mut look = every();
        for at in 0..self.nodes.len() {
            loop {
                look.tick().await;
                let status = self.status(at).await;
                if status.as_ref().is_ok_and(|status| self.is_healthy(status)) {
                    break;
                }
                if Instant::now() >= deadline {
                    let said = status.map(|it| it.problems.join("; "));
                    let name = &self.nodes[at].name;
                    bail!("{name} is not healthy: {said:?}\n{}", self.logs());
                }
            }
        }
        Ok(())
    }

    /// Returns true if `status` reports a healthy cluster in which every node is reachable.
    pub fn is_healthy(&self, status: &api::GetStatusResponse) -> bool {
        let reachable = status.nodes.iter().filter(|node| node.reachable).count();
        status.health() == api::Health::Ok && reachable == self.nodes.len()
    }

    /// Returns the index of the node that leads the first cell, as reported by any running node.
    pub async fn leader(&self, within: Duration) -> anyhow::Result<usize> {
        self.leader_of(None, within).await
    }

    /// Returns the index of the node that leads `cell`, or the first cell if `cell` is `None`.
    pub async fn leader_of(&self, cell: Option<&str>, within: Duration) -> anyhow::Result<usize> {
        let deadline = Instant::now() + within;
        let mut look = every();
        while Instant::now() < deadline {
            look.tick().await;
            for at in 0..self.nodes.len() {
                let Ok(status) = self.status(at).await else {
                    continue;
                };
                let mut groups = status.groups.iter();
                let found = groups.find(|group| match cell {
                    Some(cell) => group.group == cell,
                    None => group.group != node::CONTROL_NAME,
                });
                let leader = found.map_or("", |group| &group.leader);
                let mut nodes = self.nodes.iter();
                if let Some(leads) = nodes.position(|node| node.is_called(leader)) {
                    return Ok(leads);
                }
            }
        }
        bail!("the cell has no leader after {within:?}\n{}", self.logs())
    }

    /// Returns everything that a node has written to stdout and stderr so far.
    pub fn said(&self, at: usize) -> String {
        let read = std::fs::read(&self.nodes[at].log).unwrap_or_default();
        String::from_utf8_lossy(&read).into_owned()
    }

    /// Returns the tail of every node's log, for use in error messages.
    pub fn logs(&self) -> String {
        let tail = |at: usize| {
            let said = self.said(at);
            let from = said.len().saturating_sub(SHOWN_BYTES);
            let from = (from..=said.len()).find(|at| said.is_char_boundary(*at));
            format!(
                "--- log of {}:\n{}\n",
                self.nodes[at].name,
                &said[from.unwrap_or(0)..]
            )
        };
        (0..self.nodes.len()).map(tail).collect()
    }
}

impl LocalNode {
    fn prepare(dir: &Path, place: Place) -> anyhow::Result<Self> {
        let name = place.node.clone();
        let dir = dir.join(&name);
        std::fs::create_dir_all(&dir)?;
        let node = Self {
            api: place.address(7400)?,
            peer: place.address(7401)?,
            admin: place.address(7402)?,
            config: dir.join("antiphon.toml"),
            data: dir.join("data"),
            log: dir.join("log"),
            child: None,
            name,
            place,
        };
        node.configure()?;
        Ok(node)
    }

    /// Returns true if `name` refers to this node. A node that rejoins after data corruption has
    /// its former ID appended to its name.
    fn is_called(&self, name: &str) -> bool {
        let rest = name.strip_prefix(&self.name);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with("-r"))
    }

    fn configure(&self) -> anyhow::Result<()> {
        let Self {
            name,
            api,
            peer,
            admin,
            ..
        } = self;
        let Place { site, region, .. } = &self.place;
        let wide = self.place.ip.is_some();
        let data = self.data.display();
        let text = format!(
            "[cluster]\nname = \"local\"\n\
             [site]\nname = \"{site}\"\nregion = \"{region}\"\n\
             [node]\nname = \"{name}\"\ndata_dir = \"{data}\"\n\
             [listen]\napi = \"{api}\"\npeer = \"{peer}\"\nadmin = \"{admin}\"\n\
             allow_non_loopback = {wide}\n\
             [log]\nlevel = \"warn\"\n"
        );
        std::fs::write(&self.config, text)?;
        Ok(())
    }

    fn log_file(&self) -> Stdio {
        let opened = std::fs::File::options()
            .create(true)
            .append(true)
            .open(&self.log);
        opened.map_or_else(|_| Stdio::null(), Stdio::from)
    }
}

impl Place {
    fn local((site, region): (&str, &str)) -> Self {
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
            Some(ip) => SocketAddr::new(ip, port + self.ports_above),
            None => free_port()?,
        };
        Ok(address.to_string())
    }

    /// Builds a command that runs `binary` at this location.
    pub fn run(&self, binary: &Path) -> Command {
        let mut command = match self.command.split_first() {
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

fn every() -> tokio::time::Interval {
    let mut look = interval(LOOK_EVERY);
    look.set_missed_tick_behavior(MissedTickBehavior::Delay);
    look
}

/// Port offset between two nodes that share an IP address.
const PORTS_OF_A_NODE: u16 = 10;

/// Returns a loopback address whose port is currently unused.
#[allow(
    clippy::disallowed_types,
    reason = "the socket only checks that the port is free and never accepts connections"
)]
pub fn free_port() -> anyhow::Result<SocketAddr> {
    // Each process starts at a different offset. If two processes collide, the bind fails and the
    // search continues.
    let begin = u16::try_from(std::process::id() % u32::from(PORTS)).unwrap_or(0);
    for _ in 0..PORTS {
        let next = NEXT_PORT.fetch_add(1, Ordering::Relaxed);
        let port = FIRST_PORT + (begin.wrapping_add(next)) % PORTS;
        if let Ok(listener) = std::net::TcpListener::bind(("127.0.0.1", port)) {
            return Ok(listener.local_addr()?);
        }
    }
    anyhow::bail!(
        "no port between {FIRST_PORT} and {} is free",
        FIRST_PORT + PORTS
    )
}

/// The lowest port to try. The range is below Linux's ephemeral ports (32768 and up), so an
/// outgoing connection cannot take a port before its node listens on it.
const FIRST_PORT: u16 = 12_000;
/// Number of ports to try.
const PORTS: u16 = 20_000;
/// Offset of the next port to try in this process.
static NEXT_PORT: AtomicU16 = AtomicU16::new(0);
