//! A three-site cluster in one process, for demos, development and tests.
//!
//! The nodes are the same as in production and start through the same code path. All listeners bind
//! to loopback, because the nodes accept the well-known credential `dev`.
//! Console output and sample dialogues are in `cli`.

mod wan;

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use channel_adapter::AdapterFactory;
use cluster::node_admin::ProcessHandles;
use futures::future::{join_all, select_all, try_join_all};
use node::bootstrap::{InitOptions, NodeError, init};
use platform::Env;
use platform::config::{
    API_PORT, AttachmentsConfig, Config, IntakeConfig, LayeredConfig, OidcConfig, TelemetryConfig,
    WebhooksConfig,
};
use platform::memory::MemoryIndexes;
use platform::telemetry::log::LogContext;
use storage::archive::ArchiveOptions;
use topology::ControlState;
use tracing::Instrument;

use crate::TimingProfile;
use crate::start::{Node, RunMode, archive_options, run_with_archive_options};

pub use codec::routing_toml::SAMPLE as SAMPLE_ROUTING_CONFIG;
pub use platform::memory::MEMORY_ROOT;
pub use wan::{RoundTrips, WanLinks, delayed};

/// The name and region of each site, in the order of node IDs and ports.
pub const SITES: [(&str, &str); 3] =
    [("sha", "cn-east"), ("fra", "eu-central"), ("iad", "us-east")];
/// Difference between the ports of consecutive nodes.
const PORT_STEP: u16 = 10;
/// The highest value of `DevOptions::port` that leaves room for the ports of all three nodes.
pub const PORT_MAX: u16 = u16::MAX - 2 * PORT_STEP - 2;
/// Log segment size in MiB when state is kept in memory.
const MEMORY_SEGMENT_MIB: u32 = 1;
/// Log segment size in MiB on disk. It is small because three nodes share the disk.
const DISK_SEGMENT_MIB: u32 = 16;
/// The graceful shutdown deadline, in milliseconds. It is short because clients have no other node
/// to move to when the whole cluster stops.
const DRAIN_MS: u64 = 2_000;

/// Options for the in-process cluster.
#[derive(Debug, Clone)]
pub struct DevOptions {
    /// The API port of the first node. Each further node adds 10, and a node's peer and metrics
    /// ports are its API port plus 1 and 2. With 0, the operating system chooses all ports. At
    /// most [`PORT_MAX`].
    pub port: u16,
    /// The data directory, or `None` to keep all state in memory.
    pub data: Option<PathBuf>,
    /// Whether to simulate realistic round-trip times between the sites.
    pub wan: bool,
    /// The round-trip times that `wan` simulates.
    pub round_trips: RoundTrips,
    /// The timing profile (set of Raft timeouts) of all Raft groups, or `None` to choose one based
    /// on `wan`.
    pub profile: Option<TimingProfile>,
    /// The routing configuration as TOML, or `None` for the sample configuration.
    pub routing_config: Option<String>,
    /// The site that creates the cluster, and so starts with the control group's leader and the
    /// default cell.
    pub founding_site: &'static str,
    /// Whether all sites share one cell. Otherwise, each site has its own.
    pub one_cell: bool,
    /// Whether a drill closes the site's client connections. Otherwise, they fall silent, as they do
    /// in production, and clients fail over only after a timeout.
    pub drills_reset_clients: bool,
    /// The browser origins that CORS allows.
    pub origins: Vec<String>,
    /// Tracing settings for all nodes.
    pub telemetry: TelemetryConfig,
    /// Settings for the external hook that routes new conversations.
    pub intake: IntakeConfig,
    /// The `listen.sip` address of the first node. If empty, no node receives SIP.
    pub sip: String,
    /// Single sign-on settings for all nodes.
    pub oidc: OidcConfig,
    /// Webhook settings for all nodes.
    pub webhooks: WebhooksConfig,
    /// The storage of attachments for all nodes.
    pub attachments: AttachmentsConfig,
    /// Process-level facilities for operators, such as the log, which all nodes share.
    pub process: ProcessHandles,
}

impl Default for DevOptions {
    fn default() -> Self {
        Self {
            port: API_PORT,
            data: None,
            wan: false,
            round_trips: wan::ROUND_TRIPS_MS,
            profile: None,
            routing_config: None,
            founding_site: SITES[0].0,
            one_cell: true,
            drills_reset_clients: false,
            origins: Vec::new(),
            telemetry: TelemetryConfig::default(),
            intake: IntakeConfig::default(),
            sip: String::new(),
            oidc: OidcConfig::default(),
            webhooks: WebhooksConfig::default(),
            attachments: AttachmentsConfig::default(),
            process: ProcessHandles::default(),
        }
    }
}

impl DevOptions {
    /// Returns the configured timing profile (set of Raft timeouts). The default is `global` with
    /// simulated WAN latency and `lan` without.
    #[must_use]
    pub fn profile(&self) -> TimingProfile {
        self.profile.unwrap_or(if self.wan { TimingProfile::Global } else { TimingProfile::Lan })
    }
}

/// A running three-node in-process cluster.
#[derive(Clone)]
pub struct DevCluster {
    nodes: Vec<Node>,
}

impl DevCluster {
    /// Returns the nodes, in the order of [`SITES`].
    #[must_use]
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// Returns the API addresses, in the order of [`SITES`].
    #[must_use]
    pub fn api_addresses(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.addresses().api.to_string()).collect()
    }

    /// Waits until every node is ready to serve clients.
    pub async fn ready(&self) {
        let wait = |node: &Node| {
            let mut ready = node.ready();
            // A failed node never becomes ready. That is reported by `failure`.
            async move { drop(ready.wait_for(|ready| *ready).await) }
        };
        join_all(self.nodes.iter().map(wait)).await;
    }

    /// Waits until every node is ready and knows that all cells are running.
    ///
    /// A node is ready as soon as the first cell runs, but it cannot list the agents of the other
    /// cells until they run too.
    pub async fn all_cells_running(&self) {
        self.ready().await;
        for node in &self.nodes {
            let all_run = |state: &ControlState| state.cells.values().all(|cell| cell.running);
            // A node failure is reported by `failure`.
            drop(node.control().wait_for(all_run).await);
        }
    }

    /// Waits until any node fails permanently and returns its error. A node that an operator has
    /// removed is only shut down.
    pub async fn failure(&self) -> Arc<NodeError> {
        let failures = self.nodes.iter().map(|node| {
            Box::pin(async move {
                let failure = node.failure().await;
                if matches!(*failure, NodeError::Removed { .. }) {
                    node.shutdown().await;
                    std::future::pending::<()>().await;
                }
                failure
            })
        });
        select_all(failures).await.0
    }

    /// Shuts down all nodes concurrently.
    pub async fn shutdown(&self) {
        join_all(self.nodes.iter().map(Node::shutdown)).await;
    }
}

/// Starts three sites that form one cluster.
///
/// `env` provides the executors, clock, network and disk. Each node gets its own random number
/// generator and, unless `options.data` is set, its own in-memory disk.
///
/// # Errors
/// See [`NodeError`].
pub async fn dev(env: Env, options: DevOptions) -> Result<DevCluster, NodeError> {
    dev_with(env, options, archive_options, None).await
}

/// Like `dev`, but derives each node's archive limits from its configuration with `archive`, and
/// can add a channel adapter.
pub async fn dev_with(
    env: Env,
    options: DevOptions,
    archive: fn(&Config) -> ArchiveOptions,
    adapter: Option<Arc<dyn AdapterFactory>>,
) -> Result<DevCluster, NodeError> {
    let links = WanLinks::with_round_trips(options.wan.then_some(options.round_trips));
    let mut configs: Vec<Config> = (0..SITES.len()).map(|at| config(&options, at)).collect();
    let founder = SITES.iter().position(|(site, _)| *site == options.founding_site).unwrap_or(0);
    configs.rotate_left(founder);
    let envs: Vec<Env> =
        configs.iter().map(|config| node_env(&env, &options, &links, config)).collect();
    let sample = || SAMPLE_ROUTING_CONFIG.to_owned();
    let init_options = InitOptions {
        profile: Some(options.profile()),
        routing_config: Some(options.routing_config.clone().unwrap_or_else(sample)),
        one_cell: options.one_cell,
        single_node: false,
    };
    match init(&configs[0], &envs[0], init_options).instrument(envs[0].edge.span().clone()).await {
        // Reuse the data directory from an earlier run.
        Ok(_) | Err(NodeError::AlreadyInitialized { .. }) => {}
        Err(error) => return Err(error),
    }
    let start = |config: Config, env| {
        let archive = archive(&config);
        start(config, env, &options, archive, adapter.clone())
    };
    let first = start(configs[0].clone(), envs[0].clone()).await?;
    let seed = first.addresses().peer.to_string();
    let mut joining = Vec::new();
    for (config, env) in configs.drain(..).zip(envs).skip(1) {
        let mut config = config;
        config.cluster.join = vec![seed.clone()];
        config.cluster.join_token = first.join_token(&config.site.name);
        joining.push(start(config, env));
    }
    match try_join_all(joining).await {
        Ok(others) => {
            let mut nodes = Vec::from_iter(std::iter::once(first).chain(others));
            nodes.rotate_right(founder);
            Ok(DevCluster { nodes })
        }
        Err(error) => {
            first.shutdown().await;
            Err(error)
        }
    }
}

/// Starts a node within a tracing span that identifies it in the log.
async fn start(
    config: Config,
    env: Env,
    options: &DevOptions,
    archive: ArchiveOptions,
    adapter: Option<Arc<dyn AdapterFactory>>,
) -> Result<Node, NodeError> {
    let span = env.edge.span().clone();
    let layered = LayeredConfig::from_program(config);
    let mode = RunMode {
        dev_credentials: true,
        drills_reset_clients: options.drills_reset_clients,
        adapter,
    };
    let running = run_with_archive_options(layered, env, options.process.clone(), archive, mode);
    running.instrument(span).await
}

fn node_env(env: &Env, options: &DevOptions, links: &WanLinks, config: &Config) -> Env {
    let context = LogContext { site: config.site.name.clone(), node: config.node_name() };
    let mut node = env.clone().with_span(&context.span());
    node.random = env.random.fork();
    if options.data.is_none() {
        node.disk = Arc::new(platform::memory::OverlayDisk::new(env.disk.clone()));
        node.indexes = Arc::new(MemoryIndexes);
    }
    node.network = links.wrap(env, &context.site);
    node
}

/// Returns the configuration of the node at index `at` in [`SITES`].
pub fn config(options: &DevOptions, at: usize) -> Config {
    let (site, region) = SITES[at];
    let mut config = Config::default();
    config.cluster.name = "dev".to_owned();
    config.site.name = site.to_owned();
    config.site.region = region.to_owned();
    let memory = Path::new(MEMORY_ROOT);
    config.node.data_dir =
        options.data.as_deref().unwrap_or(memory).join(site).display().to_string();
    config.limits.log_segment_mib =
        if options.data.is_some() { DISK_SEGMENT_MIB } else { MEMORY_SEGMENT_MIB };
    if options.data.is_none() {
        // Disable the journal, because in-memory data is lost when the process exits and would
        // never be read.
        config.storage.journal_retention_days = 0;
    }
    config.drain.deadline_ms = DRAIN_MS;
    let port = |above: u16| match options.port {
        0 => 0,
        base => base + PORT_STEP * u16::try_from(at).unwrap_or(0) + above,
    };
    config.listen.api.set_port(port(0));
    config.listen.peer.set_port(port(1));
    let admin = SocketAddr::from((Ipv4Addr::LOCALHOST, port(2)));
    config.listen.admin = admin.to_string();
    if at == 0 {
        config.listen.sip.clone_from(&options.sip);
    }
    config.cors.allowed_origins = options.origins.clone();
    config.normalize_origins();
    config.telemetry = options.telemetry.clone();
    config.intake = options.intake.clone();
    config.attachments = options.attachments.clone();
    config.oidc = options.oidc.clone();
    config.webhooks = options.webhooks.clone();
    config
}
