//! Builds a node's components in dependency order and starts its background tasks.
//!
//! No request is served until the control group replica has loaded its state from disk. The `start`
//! module binds the ports and opens the data directory first.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use api::{AccessControl, Edge, EdgeDeps, StreamRegistry};
use cluster::archive::NodeArchive;
use cluster::cells::group_markers::{self, GroupStartContext};
use cluster::cells::intake_hook::IntakeHookClient;
use cluster::cells::leader_balancer::LeaderBalancer;
use cluster::cells::quorum_probe::QuorumProbe;
use cluster::cells::reads::ScopedClient;
use cluster::cells::record_store::{ClusterRecords, ControlReplica};
use cluster::cells::shard_map::{ControlShardMap, ControlSync};
use cluster::cells::{CellHost, CellHostDeps};
use cluster::control_state::{
    CONTROL_GROUP, CONTROL_NAME, ControlMachine, ControlStateWatch, RoutingConfigWatch,
    control_machine,
};
use cluster::forward::connected_edges::{ConnectedEdges, EdgeLocation};
use cluster::forward::discovery::Discovery;
use cluster::forward::link::LinkIdentity;
use cluster::forward::route::IsCurrent;
use cluster::forward::serve::ForwardHandler;
use cluster::forward::{CELL_PROPAGATION_WAIT, Forwarder, ForwarderDeps};
use cluster::node_admin::clock::ClusterClock;
use cluster::node_admin::drill::DrillRegistry;
use cluster::node_admin::isolation::NetworkIsolation;
use cluster::node_admin::{LocalNodeAdmin, NodeAdminDeps};
use cluster::spool::{Spool, SpoolDeps};
use cluster::verify::live::{LocalVerification, VerifyJobs, VerifySources};
use control_plane::handler::ControlHandler;
use control_plane::observations::PeerObservations;
use control_plane::reconcile::{Reconciler, ReconcilerState};
use control_plane::sites::SiteMonitor;
use control_plane::watcher::{self, AdvertisedAddresses};
use control_plane::{BootstrapSpec, Proposer};
use kit::{ServiceContext, Store, Vault};
use listener::{
    Health, ListenAddresses, ListenerLimits, ListenerRole, Port, RuntimeLimits, Server, ServiceSet,
};
use node::bootstrap::NodeError;
use node::status::cluster::{ClusterView, NodeRealtimeStats};
use node::status::metrics::{MetricsCollector, NodeLabels};
use node::status::probes::readiness::{ReadinessMonitor, ReadinessState};
use node::status::{NodeStatus, StatusAggregator};
use platform::config::{Config, LiveConfig};
use platform::telemetry::http_admin;
use platform::telemetry::log::LogHandles;
use platform::telemetry::traces::Telemetry;
use platform::{ConnPurpose, Env, Listener};
use ports::Group;
use ports::requests::limits::{client_connections, client_streams};
use ports::requests::methods::MethodTable;
use ports::requests::metrics::RpcMetrics;
use raft::{
    Directory, GroupHandle, GroupSpec, Host, Member, PeerDialer, Profile, RollbackGuard,
    SpliceHandler,
};
use storage::GroupId;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::service::Routes;
use types::ids::{NodeId, SiteId};

use crate::drain;
use crate::keys::ConnectedKeys;
use crate::local_cluster::LocalCluster;
use crate::services::{EngineViews, Services};
use crate::split::SplitMonitor;
use crate::start::{BoundListeners, NodeStorage, RunningNode};

/// The local control group replica, the Raft host that runs it, and watches on its state.
struct ControlPlane {
    host: Host,
    directory: Directory,
    group: GroupHandle<ControlMachine>,
    state: ControlStateWatch,
    routing_config: RoutingConfigWatch,
    bootstrap: Option<BootstrapSpec>,
}

impl ControlPlane {
    fn replicas(&self, cells: &CellHost) -> Arc<crate::backups::LocalReplicas> {
        Arc::new(crate::backups::LocalReplicas {
            control: self.group.clone(),
            state: self.state.clone(),
            cells: cells.clone(),
        })
    }

    fn local_storage(
        &self,
        env: &Env,
        storage: &NodeStorage,
        cells: &CellHost,
        spool: &Spool,
    ) -> Arc<crate::purge::LocalStorage> {
        Arc::new(crate::purge::LocalStorage {
            env: env.clone(),
            dir: storage.dir.clone(),
            node_name: storage.identity.node_name.clone(),
            wal: storage.wal.clone(),
            snapshots: storage.snapshots.clone(),
            control: self.group.clone(),
            state: self.state.clone(),
            cells: cells.clone(),
            spool: spool.clone(),
        })
    }

    fn quorum_probe(&self, cells: &CellHost) -> QuorumProbe {
        QuorumProbe::new(self.group.clone(), cells.clone())
    }
}

/// Returns a directory with the addresses that a node received when it joined.
fn seed_directory(storage: &NodeStorage) -> Directory {
    let directory = Directory::new();
    for seed in &storage.seeds {
        if seed.node_id != storage.identity.node_id {
            directory.set(seed.node_id, seed.peer_address.clone());
        }
    }
    directory
}

async fn start_control(
    env: &Env,
    storage: &NodeStorage,
    addresses: &ListenAddresses,
) -> Result<ControlPlane, NodeError> {
    let identity = &storage.identity;
    let profile = Profile::from_name(&identity.profile).unwrap_or(Profile::Lan);
    let directory = seed_directory(storage);
    let raft_identity = raft::Identity {
        cluster_id: identity.cluster_id.clone(),
        node_id: identity.node_id,
        profile,
    };
    let host = Host::new(env.clone(), raft_identity, directory.clone(), storage.guard.clone());
    let bootstrap = BootstrapSpec::load(env, &storage.dir, identity.node_id).await?;
    let group = GroupId(CONTROL_GROUP);
    let start_context =
        GroupStartContext { env, dir: &storage.dir, wal: &storage.wal, host: &host };
    group_markers::prepare_group(start_context, group, "the control group", false).await?;
    let (machine, state, routing_config) = control_machine(env.timer_clock.clone());
    let spec = GroupSpec {
        group,
        name: CONTROL_NAME.into(),
        wal: storage.wal.clone(),
        snapshots: storage.snapshots.clone(),
        options: storage.group_options.clone(),
    };
    let group = host.start_group(spec, machine).await?;
    if bootstrap.is_some() && !group.is_initialized().await {
        let member = Member { name: identity.node_name.clone(), site: identity.site.clone() };
        group.initialize(BTreeMap::from([(identity.node_id, member)])).await?;
    }
    tracing::info!(
        at_node = identity.node_name,
        node_id = identity.node_id,
        cluster = identity.cluster_id,
        api = %addresses.api,
        peer = %addresses.peer,
        "started the {CONTROL_NAME} group replica"
    );
    Ok(ControlPlane { host, directory, group, state, routing_config, bootstrap })
}

fn new_verifications(
    env: &Env,
    storage: &NodeStorage,
    stop: &CancellationToken,
) -> LocalVerification {
    let sources = VerifySources {
        env: env.clone(),
        wal: storage.wal.clone(),
        snapshots: storage.snapshots.clone(),
        stop: stop.clone(),
    };
    Arc::new((VerifyJobs::default(), sources))
}

/// The internal services that connect the Raft groups to the network listeners.
struct NodeServices {
    forwarder: Forwarder,
    connected_edges: ConnectedEdges,
    cells: CellHost,
    proposer: Proposer,
    streams: StreamRegistry,
    node_status: Arc<NodeStatus>,
    node_admin: LocalNodeAdmin,
    spool: Spool,
    /// Carries the calls of the edge and the services.
    scoped_client: Arc<ScopedClient>,
    control_sync: ControlSync,
    site_uses: kit::SiteUses,
    setting_uses: kit::SettingUses,
    queue_tickets: control_plane::QueueTicketsSlot,
}

/// Dependencies that the enclosing process supplies to a node.
pub(crate) struct NodeDeps {
    /// The active node configuration, which can be reloaded at runtime.
    pub(crate) live: LiveConfig,
    /// The handle to the process's logging, if this node is allowed to control it.
    pub(crate) logs: Option<LogHandles>,
    /// The clock behind `env.clock`.
    pub(crate) clock: Arc<ClusterClock>,
    /// The expiry of the API certificate.
    pub(crate) certificate: Arc<node::bootstrap::api_tls::CertificateExpiry>,
    /// The API port's certificates, if the node obtains them by ACME.
    pub(crate) acme_tls: Option<listener::ApiTls>,
    /// The time at which node startup began.
    pub(crate) started: Instant,
    /// The switch that cuts the node off from the network during a drill (a simulated site outage).
    pub(crate) isolation: NetworkIsolation,
    /// The external intake hook that routes new conversations, if one is configured.
    pub(crate) hook: Option<Arc<IntakeHookClient>>,
    /// How the node differs from a production node.
    pub(crate) mode: crate::start::RunMode,
}

/// What the components that start after the control group are built from.
#[derive(Clone, Copy)]
struct BuildContext<'a> {
    env: &'a Env,
    storage: &'a NodeStorage,
    control: &'a ControlPlane,
    deps: &'a NodeDeps,
    stop: &'a CancellationToken,
}

fn is_current(control: GroupHandle<ControlMachine>) -> IsCurrent {
    Box::new(move || control.is_up_to_date(CELL_PROPAGATION_WAIT))
}

fn forwarder(
    env: &Env,
    storage: &NodeStorage,
    control: &ControlPlane,
    stop: &CancellationToken,
) -> Forwarder {
    Forwarder::new(ForwarderDeps {
        env: env.clone(),
        identity: LinkIdentity {
            cluster_id: storage.identity.cluster_id.clone(),
            node_id: storage.identity.node_id,
            keyring: storage.keys.keyring().clone(),
        },
        directory: control.directory.clone(),
        control: control.state.clone(),
        is_current: is_current(control.group.clone()),
        stop: stop.clone(),
    })
}

fn services(
    build: BuildContext<'_>,
    addresses: ListenAddresses,
) -> Result<NodeServices, NodeError> {
    let BuildContext { env, storage, control, deps, stop } = build;
    let identity = &storage.identity;
    let forwarder = forwarder(env, storage, control, stop);
    let connected_edges = ConnectedEdges::new(EdgeLocation {
        node: NodeId(identity.node_id),
        site: SiteId::new(&identity.site).map_err(std::io::Error::other)?,
    });
    let control_sync = ControlSync::spawn(env, control.group.clone(), stop.clone());
    let cells = build_cells(build, &control_sync, &forwarder, &connected_edges);
    let proposer =
        Proposer::new(Arc::new(control.group.clone()), control.state.clone(), env.clone());
    let site_uses = kit::SiteUses::default();
    let setting_uses = kit::SettingUses::default();
    let queue_tickets = control_plane::QueueTicketsSlot::default();
    let handler = ControlHandler {
        proposer: proposer.clone(),
        cells: cells.clone(),
        forwarder: forwarder.clone(),
        site_uses: crate::leaving::site_uses(site_uses.clone()),
        removal_check: crate::leaving::removal_check(setting_uses.clone()),
        queue_tickets: queue_tickets.clone(),
    };
    forwarder.register_group(CONTROL_GROUP, Arc::new(handler), control.group.leadership());
    let connections = client_connections(0, env.usage.memory_max_bytes());
    let streams = StreamRegistry::new(client_streams(connections));
    let spool = spool(build, &forwarder, &cells);
    let scoped_client = ScopedClient::start(Arc::new(spool.clone()), &control.group, &cells);
    let drills = DrillRegistry::default();
    let node_admin = node_admin(build, addresses, &forwarder, &drills, &spool);
    let registry = streams.clone();
    let node_status = Arc::new(NodeStatus {
        env: env.clone(),
        node: identity.node_id,
        started: deps.started,
        control: control.state.clone(),
        group: control.group.clone(),
        forwarder: forwarder.clone(),
        connected_edges: connected_edges.clone(),
        cells: cells.clone(),
        open_streams: Box::new(move || registry.count()),
        wal: storage.wal.clone(),
        guard: storage.guard.clone(),
        observations: PeerObservations::default(),
        control_lag: node::status::ControlLag::default(),
        clock: deps.clock.clone(),
        stalls: node::status::Stalls::default(),
        problems: ports::Problems::default(),
        spool: spool.clone(),
        drills,
        verifications: new_verifications(env, storage, stop),
    });
    node_status.problems.add_source(&deps.certificate);
    node_status.problems.add_source(&node_status);
    Ok(NodeServices {
        forwarder,
        connected_edges,
        cells,
        proposer,
        streams,
        node_status,
        node_admin,
        spool,
        scoped_client,
        control_sync,
        site_uses,
        setting_uses,
        queue_tickets,
    })
}

fn spool(build: BuildContext<'_>, forwarder: &Forwarder, cells: &CellHost) -> Spool {
    let BuildContext { env, storage, control, stop, .. } = build;
    let deps = SpoolDeps {
        node: storage.identity.node_id,
        site: storage.identity.site.clone(),
        store: storage.spool_store.clone(),
        forwarder: forwarder.clone(),
        cells: cells.clone(),
        control: control.state.clone(),
        quorum_probe: control.quorum_probe(cells),
        clock: env.clock.clone(),
        warn_throttle: platform::Throttle::default(),
    };
    Spool::start(deps, env, stop.clone())
}

fn node_admin(
    build: BuildContext<'_>,
    addresses: ListenAddresses,
    forwarder: &Forwarder,
    drills: &DrillRegistry,
    spool: &Spool,
) -> LocalNodeAdmin {
    let BuildContext { env, storage, control, deps, stop } = build;
    LocalNodeAdmin::new(NodeAdminDeps {
        env: env.clone(),
        clock: deps.clock.clone(),
        identity: storage.identity.clone(),
        addresses,
        started: deps.started,
        logs: deps.logs.clone(),
        live: deps.live.clone(),
        control: control.state.clone(),
        forwarder: forwarder.clone(),
        isolation: deps.isolation.clone(),
        drills: drills.clone(),
        spool: spool.clone(),
        stop: stop.clone(),
    })
}

fn build_cells(
    build: BuildContext<'_>,
    control_sync: &ControlSync,
    forwarder: &Forwarder,
    connected_edges: &ConnectedEdges,
) -> CellHost {
    let BuildContext { env, storage, control, deps, stop } = build;
    let identity = &storage.identity;
    CellHost::new(CellHostDeps {
        env: env.clone(),
        node: identity.node_id,
        dir: storage.dir.clone(),
        host: control.host.clone(),
        wal: storage.wal.clone(),
        snapshots: storage.snapshots.clone(),
        forwarder: forwarder.clone(),
        connected_edges: connected_edges.clone(),
        control: control.state.clone(),
        control_sync: control_sync.clone(),
        routing_config: control.routing_config.clone(),
        options: storage.group_options.clone(),
        hook: deps.hook.clone(),
        audit: Arc::default(),
        privacy: Arc::default(),
        files: Arc::default(),
        services: Arc::default(),
        anonymous: deps.live.subscribe().borrow().anonymous.clone(),
        archive: NodeArchive {
            env: env.clone(),
            node: identity.node_id,
            store: storage.archive.clone(),
            forwarder: forwarder.clone(),
            control: control.state.clone(),
            options: storage.archive_options,
            journal: storage.wal.journal().cloned(),
            stats: Arc::default(),
            stop: stop.clone(),
        },
        stop: stop.clone(),
    })
}

/// Returns what this node advertises in place of the `configured` address, which may be a name that all
/// sites share.
fn own_address(
    context: &ServiceContext,
    configured: &str,
) -> cluster::forward::discovery::OwnAddress {
    let (context, configured) = (context.clone(), configured.to_owned());
    Arc::new(move || {
        let own = context.addresses().unshared(&context.site, &configured);
        own.unwrap_or_else(|| configured.clone())
    })
}

fn serve_peers(
    env: &Env,
    listener: Box<dyn Listener>,
    advertised: &AdvertisedAddresses,
    control: &ControlPlane,
    services: &NodeServices,
    keys: Arc<ConnectedKeys>,
    cluster: &LocalCluster,
) -> Server {
    let stop = keys.context.stop.clone();
    let splices = |purpose| {
        let dialer = PeerDialer { env: env.clone(), directory: control.directory.clone(), purpose };
        SpliceHandler { dialer, stop: stop.clone() }.service()
    };
    let forwards = ForwardHandler {
        peer_address: own_address(&keys.context, &advertised.peer),
        keys,
        forwarder: services.forwarder.clone(),
        connected_edges: services.connected_edges.clone(),
        control: control.state.clone(),
        introspection: services.node_status.clone(),
        admin: cluster.node_methods(Arc::new(services.node_admin.clone())),
    };
    let callers = ListenerRole::Nodes {
        consensus: ServiceSet {
            metrics: None,
            routes: Routes::new(control.host.service())
                .add_service(splices(ConnPurpose::Consensus))
                .prepare(),
            executor: env.raft.clone(),
        },
        forwarding: ServiceSet {
            metrics: None,
            routes: Routes::new(forwards.service())
                .add_service(splices(ConnPurpose::Forwarding))
                .prepare(),
            executor: env.edge.clone(),
        },
    };
    let limits = ListenerLimits::peers()
        .within_open_file_limit(Port::Peer, env.usage.clone())
        .with_peer_security(env.network.peer_security());
    Server::start(listener, callers, limits, &env.random)
}

/// Returns the facilities that the node provides to the service crates, and their view of the
/// cluster.
fn service_context(
    build: BuildContext<'_>,
    inner: &NodeServices,
) -> (ServiceContext, Arc<LocalCluster>) {
    let BuildContext { env, storage, control, deps, stop } = build;
    let (keyring, config) = (storage.keys.keyring().clone(), deps.live.subscribe());
    let records = ClusterRecords::new(
        inner.scoped_client.clone(),
        Arc::new(control.group.clone()),
        control.state.clone(),
        inner.cells.clone(),
    );
    let store = Store::new(Arc::new(records), keyring.clone(), config.clone(), env);
    let cluster = Arc::new(LocalCluster::new(
        types::ids::NodeId(storage.identity.node_id),
        control.state.clone(),
        Some(inner.forwarder.clone()),
        config.clone(),
    ));
    let context = ServiceContext {
        env: env.clone(),
        api: kit::ApiClient::default(),
        vault: Vault::new(env.clone(), store.clone(), keyring.clone()),
        store,
        keyring,
        privacy: kit::LateBound::default(),
        extensions: kit::Extensions {
            site_uses: inner.site_uses.clone(),
            setting_uses: inner.setting_uses.clone(),
            ..Default::default()
        },
        peers: cluster.clone(),
        problems: inner.node_status.problems.clone(),
        cluster: cluster.clone(),
        site: storage.identity.site.clone(),
        cluster_id: storage.identity.cluster_id.clone(),
        node_name: storage.identity.node_name.clone(),
        data_dir: storage.dir.clone(),
        config,
        sends: kit::SendsInFlight::default(),
        stop: stop.clone(),
    };
    (context, cluster)
}

/// Connects the node's keys to the cluster, and starts their background tasks.
fn connect_keys(
    storage: &NodeStorage,
    control: &ControlPlane,
    inner: &NodeServices,
    context: &ServiceContext,
) -> Arc<ConnectedKeys> {
    storage.keys.spawn_tasks(control.state.clone(), context.stop.clone());
    let split = Arc::new(SplitMonitor::new(context.clone()));
    let monitor = split.clone();
    let monitoring =
        context.stop.clone().run_until_cancelled_owned(async move { monitor.run().await });
    context.env.edge.spawn("split monitor", monitoring).detach();

    Arc::new(ConnectedKeys {
        split,
        keys: storage.keys.clone(),
        context: context.clone(),
        forwarder: inner.forwarder.clone(),
        control: control.state.clone(),
        node_id: storage.identity.node_id,
        audit: tokio::sync::SetOnce::new(),
    })
}

/// The client-facing API server and the components that it shares with the rest of the node.
struct ClientServices {
    cluster: Arc<ClusterView>,
    aggregator: Arc<StatusAggregator>,
    health: Health,
    api: Server,
    rpc: Arc<RpcMetrics>,
    dispatchers: [Arc<dyn kit::Dispatcher>; 2],
}

fn stats_source(
    storage: &NodeStorage,
    control: &ControlPlane,
    services: &NodeServices,
) -> Arc<NodeRealtimeStats> {
    Arc::new(NodeRealtimeStats::new(
        services.cells.clone(),
        control.state.clone(),
        control.routing_config.clone(),
        services.forwarder.clone(),
        storage.identity.site.clone(),
        control.quorum_probe(&services.cells),
        services.control_sync.clone(),
    ))
}

async fn serve_clients(
    config: &Config,
    env: &Env,
    listener: Box<dyn Listener>,
    storage: &NodeStorage,
    control: &ControlPlane,
    services: &NodeServices,
    features: &Services,
) -> ClientServices {
    services.scoped_client.register_metrics(&features.metrics);
    let stats_source = stats_source(storage, control, services);
    let state = control.state.clone();
    let cluster =
        Arc::new(ClusterView::new(storage.identity.clone(), state, services.forwarder.clone()));
    let aggregator = Arc::new(StatusAggregator {
        node_status: services.node_status.clone(),
        realtime_stats: stats_source.clone(),
    });
    let rpc = Arc::new(RpcMetrics::new(features.methods.schemas()));
    let keyring = storage.keys.keyring().clone();
    let shard_map = ControlShardMap::new(control.state.clone());
    let edge = Edge::new(EdgeDeps {
        page_tokens: api::PageTokens::new(features.methods.schemas(), keyring, env.random.clone()),
        request_types: api::RequestTypes::new(features.methods.schemas()),
        audit: api::CallAudit::new(features.audit.clone(), features.methods.schemas()),
        leader_client: services.scoped_client.clone(),
        control: ControlReplica::new(Arc::new(control.group.clone()), control.state.clone()),
        cluster: cluster.clone(),
        cluster_admin: aggregator.clone(),
        node_admin: Arc::new(services.node_admin.clone()),
        consents: features.consents.clone(),
        stats_source,
        locator: Arc::new(shard_map.with_control_sync(services.control_sync.clone())),
        address_forms: features.address_forms.clone(),
        streams: services.streams.clone(),
        rpc: rpc.clone(),
        tracer: env.tracer.clone(),
        clock: env.clock.clone(),
        compute: env.compute.clone(),
    });
    let methods = method_table(&edge, features);
    let health = Health::new().await;
    let connections = connection_limits(config, env.usage.memory_max_bytes()).connections;
    let age = Duration::from_secs(config.limits.connection_age_s);
    let access = access_control(config, env, services, features);
    let callers = ListenerRole::Clients(ServiceSet {
        metrics: Some(rpc.clone()),
        routes: client_routes(config, &edge, &methods, &health, features, access),
        executor: env.edge.clone(),
    });
    let bounds =
        ListenerLimits::api(connections, age).within_open_file_limit(Port::Api, env.usage.clone());
    let api = Server::start(listener, callers, bounds, &env.random);
    ClientServices {
        cluster,
        aggregator,
        health,
        api,
        rpc,
        dispatchers: crate::services::connect(features, &edge, &methods, &services.cells),
    }
}

/// Returns the routes of the API port: the RPCs, the web pages and the services' own routes.
fn client_routes(
    config: &Config,
    edge: &Edge,
    methods: &MethodTable,
    health: &Health,
    features: &Services,
    access: AccessControl,
) -> Routes {
    let console = features.console.clone();
    let origins: api::OriginPolicy =
        Arc::new(move |origin, host| console.check_origin(origin, host));
    let rpcs = api::routes(edge, methods, health, origins.clone(), access);
    let mut router = web_console::add_routes(rpcs.into_axum_router(), &features.console);
    for routes in &features.routes {
        let routes = api::with_client_network(routes.clone(), config.trusted_proxies());
        router = router.merge(api::with_cors(routes, origins.clone()));
    }
    Routes::from(router).prepare()
}

/// Returns what the web console needs to know about the node and the cluster.
fn console_node(build: BuildContext<'_>) -> web_console::LocalNode {
    let BuildContext { control, deps, .. } = build;
    let state = control.state.clone();
    web_console::LocalNode {
        dev_credentials: deps.mode.dev_credentials,
        control: Box::new(move || state.latest()),
    }
}

fn access_control(
    config: &Config,
    env: &Env,
    services: &NodeServices,
    features: &Services,
) -> AccessControl {
    AccessControl {
        authenticator: features.authenticator.clone(),
        control_barrier: services.scoped_client.clone(),
        is_control_behind: services.node_status.control_lag.subscribe(),
        rate_limits: config.rate_limit.clone(),
        anonymous: config.anonymous.clone(),
        trusted_proxies: config.trusted_proxies(),
        executor: env.edge.clone(),
        memory: env.memory,
    }
}

/// Starts the admin HTTP server (metrics and readiness), or returns `None` if no admin port is
/// configured.
fn serve_admin(
    build: BuildContext<'_>,
    listener: Option<Box<dyn Listener>>,
    inner: &NodeServices,
    rpc: Arc<RpcMetrics>,
    telemetry: Telemetry,
    features: &Services,
    state: http_admin::HealthState,
) -> Option<Server> {
    let BuildContext { env, storage, control, deps, .. } = build;
    let identity = &storage.identity;
    let node_status = &inner.node_status;
    let metrics = MetricsCollector {
        status: node_status.clone(),
        registry: node::status::metrics::registry(
            features.metrics.clone(),
            node_status,
            &rpc,
            &telemetry,
        ),
        quorum_probe: control.quorum_probe(&inner.cells),
        dir: storage.dir.clone(),
        log_output: deps.logs.as_ref().and_then(|logs| logs.output.clone()),
        labels: NodeLabels { site: identity.site.clone(), node: identity.node_name.clone() },
    };
    let metrics = Arc::new((metrics, features.runner.clone(), deps.certificate.clone()));
    let render = move |is_ready| {
        let metrics = metrics.clone();
        async move { crate::metrics::render(&metrics.0, &metrics.1, &metrics.2, is_ready).await }
    };
    let callers = ListenerRole::Clients(ServiceSet {
        metrics: None,
        routes: Routes::from(http_admin::router(state, render)).prepare(),
        executor: env.edge.clone(),
    });
    let limits = ListenerLimits::admin().within_open_file_limit(Port::Admin, env.usage.clone());
    listener.map(|listener| Server::start(listener, callers, limits, &env.random))
}

/// Starts all components of a node, given its bound listeners and opened storage.
pub(crate) async fn build_node(
    config: &Config,
    env: &Env,
    listeners: BoundListeners,
    storage: NodeStorage,
    telemetry: Telemetry,
    deps: NodeDeps,
    stop: DropGuard,
) -> Result<Arc<RunningNode>, NodeError> {
    let control = start_control(env, &storage, &listeners.addresses).await?;
    let build =
        BuildContext { env, storage: &storage, control: &control, deps: &deps, stop: stop.token() };
    let inner = services(build, listeners.addresses)?;
    let (context, cluster) = service_context(build, &inner);
    let keys = connect_keys(&storage, &control, &inner, &context);
    let advertised = listeners.advertised;
    let peer =
        serve_peers(env, listeners.peer, &advertised, &control, &inner, keys.clone(), &cluster);
    let engine = EngineViews {
        routing_config: control.routing_config.clone(),
        stats: stats_source(&storage, &control, &inner),
    };
    let features = crate::services::start(
        &context,
        keys.clone(),
        control.replicas(&inner.cells),
        control.local_storage(env, &storage, &inner.cells, &inner.spool),
        console_node(build),
        engine,
        &deps,
    )
    .await?;
    let queue_tickets: Arc<dyn ports::QueueTickets> = features.tickets.clone();
    inner.queue_tickets.set(Arc::downgrade(&queue_tickets)).ok();
    let clients =
        serve_clients(config, env, listeners.api, &storage, &control, &inner, &features).await;
    let readiness_state = ReadinessState::default();
    let health = readiness_state.subscribe();
    let rpc = clients.rpc;
    let admin =
        serve_admin(build, listeners.admin, &inner, rpc, telemetry.clone(), &features, health);
    let running = Arc::new(RunningNode {
        addresses: listeners.addresses,
        cluster: clients.cluster,
        _dispatchers: clients.dispatchers,
        readiness_state,
        failure: watch::Sender::new(None),
        health: clients.health,
        api: clients.api,
        peer,
        admin,
        streams: inner.streams,
        control: control.group.clone(),
        cells: inner.cells.clone(),
        host: control.host.clone(),
        wal: storage.wal.clone(),
        stop,
        forwarder: inner.forwarder.clone(),
        telemetry: telemetry.clone(),
        data: parking_lot::Mutex::new(Some(storage.data)),
        identity: storage.identity,
        node_admin: inner.node_admin,
        spool: inner.spool,
        keys,
        services: context,
        live: deps.live,
        address_service: features.addresses,
        files: features.files,
        channels: features.channels,
    });
    let NodeServices { proposer, control_sync, scoped_client, node_status, .. } = inner;
    spawn_readiness(&running, &node_status, control_sync, scoped_client);
    spawn_tasks(config, &running, control, clients.aggregator, proposer, &advertised);
    Ok(running)
}

/// Spawns the background tasks of a node whose components have all been built.
fn spawn_tasks(
    config: &Config,
    running: &Arc<RunningNode>,
    control: ControlPlane,
    aggregator: Arc<StatusAggregator>,
    proposer: Proposer,
    advertised: &AdvertisedAddresses,
) {
    let env = &running.services.env;
    let dir = running.services.data_dir.clone();
    let node_status = aggregator.node_status.clone();
    spawn_timekeeping(env, running, &node_status, dir.clone());
    let services = running.services.clone();
    let files = running.files.clone();
    let reconciler = Reconciler {
        handover: Box::new(move |name| {
            Box::pin(crate::leaving::handover(services.clone(), files.clone(), name))
        }),
        env: env.clone(),
        group: control.group.clone(),
        proposer,
        cells: running.cells.clone(),
        identity: running.identity.clone(),
        advertised: advertised.clone(),
        directory: control.directory.clone(),
        dir,
        bootstrap: control.bootstrap.clone(),
        memo: ReconcilerState::default(),
    };
    let token = running.stop.token().clone();
    let watching = aggregator.watch_peers(node_status.observations.clone(), token.clone());
    env.edge.spawn("peer monitor", watching).detach();
    spawn_conflict_watcher(config, env, running, node_status.guard.clone());
    crate::replica_repair::spawn(env, running);
    spawn_site_monitor(env, running, &reconciler.proposer, &node_status);
    env.raft.spawn("reconcile", reconciler.run(token)).detach();
    spawn_control_watchers(env, running, control, advertised);
}

/// Spawns the tasks that save the time, detect stalls, and apply the cluster's timing profile.
fn spawn_timekeeping(env: &Env, running: &RunningNode, node: &NodeStatus, dir: PathBuf) {
    let stop = || running.stop.token().clone();
    let clock = node.clock.clone();
    let saving = clock.report_and_save(env.clone(), dir, node.problems.clone());
    let saving = stop().run_until_cancelled_owned(saving);
    env.edge.spawn("clock", saving).detach();
    node.stalls.spawn_monitors(env, running.stop.token());
    let following = follow_profile(node.control.clone(), running.host.clone());
    let following = stop().run_until_cancelled_owned(following);
    env.edge.spawn("timing profile", following).detach();
}

async fn follow_profile(mut control: ControlStateWatch, host: Host) {
    loop {
        let state = control.latest_and_mark_seen();
        let name = state.cluster.as_ref().map(|cluster| cluster.profile.as_str());
        if let Some(profile) = name.and_then(Profile::from_name)
            && profile != host.profile()
        {
            host.set_profile(profile);
            tracing::info!(profile = profile.name(), "changed the timing profile");
        }
        if control.changed().await.is_err() {
            return;
        }
    }
}

/// Spawns the task that applies reloaded configuration to the running node.
pub(crate) fn spawn_config_watcher(env: &Env, node: &Arc<RunningNode>) {
    let stop = node.stop.token().clone();
    let watcher = apply_config_changes(node.live.subscribe(), node.clone(), env.clone(), stop);
    env.edge.spawn("config watcher", watcher).detach();
}

/// Spawns the task that fails the node if a peer reveals that its data was rolled back or has
/// diverged, or that it is a second process with its node ID.
fn spawn_conflict_watcher(
    config: &Config,
    env: &Env,
    running: &Arc<RunningNode>,
    guard: RollbackGuard,
) {
    let (running, dir) = (running.clone(), config.node.data_dir.clone());
    let watcher = async move {
        let stop = running.stop.token();
        let Some(conflict) = stop.run_until_cancelled(guard.own_conflict()).await else {
            return;
        };
        let error = NodeError::from_conflict(conflict, &running.identity.node_name, &dir);
        tracing::error!(at_node = running.identity.node_name, %error, "the node must stop");
        running.failure.send_replace(Some(Arc::new(error)));
    };
    env.raft.spawn("conflict watcher", watcher).detach();
}

/// Spawns the site health monitor, which is active while this node leads the control group.
fn spawn_site_monitor(
    env: &Env,
    running: &Arc<RunningNode>,
    proposer: &Proposer,
    node_status: &NodeStatus,
) {
    let sites = SiteMonitor {
        node: NodeId(running.identity.node_id),
        group: running.control.clone(),
        proposer: proposer.clone(),
        forwarder: node_status.forwarder.clone(),
        observations: node_status.observations.clone(),
    };
    let watching = sites.run(running.stop.token().clone());
    env.raft.spawn("sites", watching).detach();
}

/// Spawns the tasks that find moved peers and announce this node's own addresses.
fn spawn_discovery(env: &Env, running: &RunningNode, advertised: &AdvertisedAddresses) {
    let discovery = Discovery {
        forwarder: running.forwarder.clone(),
        control: running.cluster.watch_control(),
        seeds: running.live.subscribe().borrow().cluster.join.clone(),
        peer_address: own_address(&running.services, &advertised.peer),
    };
    env.edge.spawn("discovery", discovery.clone().run()).detach();
    let (local_id, stop) = (running.identity.node_id, running.stop.token().clone());
    let api_address = own_address(&running.services, &advertised.api);
    let announce = watcher::announce(env.clone(), local_id, api_address, discovery, stop);
    env.edge.spawn("announce", announce).detach();
}

/// Spawns the background tasks that react to changes in the control group's state.
fn spawn_control_watchers(
    env: &Env,
    running: &Arc<RunningNode>,
    control: ControlPlane,
    advertised: &AdvertisedAddresses,
) {
    let forwarder = running.forwarder.clone();
    let (local_id, stop) = (running.identity.node_id, running.stop.token());
    let addresses = watcher::sync_peer_addresses(
        control.state.clone(),
        local_id,
        control.directory,
        forwarder.clone(),
        stop.clone(),
    );
    env.edge.spawn("address watcher", addresses).detach();
    spawn_discovery(env, running, advertised);
    let (node, token) = (running.clone(), stop.clone());
    env.raft
        .spawn("cell watcher", async move {
            let error = tokio::select! {
                biased;
                () = token.cancelled() => return,
                error = node.cells.clone().watch_control_state() => error,
            };
            tracing::error!(at_node = node.identity.node_name, %error, "the node has failed: it cannot start one of its cell replicas");
            node.failure.send_replace(Some(Arc::new(error.into())));
        })
        .detach();
    let cluster = running.cluster.clone();
    let balancer = LeaderBalancer {
        node: NodeId(local_id),
        group: running.control.clone(),
        cells: running.cells.clone(),
        control: control.state.clone(),
        forwarder,
        is_moving_clients: Box::new(move || cluster.is_moving_clients()),
    };
    env.raft.spawn("leads", balancer.run(stop.clone())).detach();
    let drain_watcher =
        drain::watch_operator_drains(running.clone(), control.state.clone(), stop.clone());
    env.edge.spawn("drain watcher", drain_watcher).detach();
}

/// Spawns the task that publishes the node's readiness and liveness.
fn spawn_readiness(
    running: &RunningNode,
    node_status: &NodeStatus,
    control_sync: ControlSync,
    reads: Arc<ScopedClient>,
) {
    let env = &node_status.env;
    let readiness = ReadinessMonitor {
        timer_clock: env.timer_clock.clone(),
        identity: running.identity.clone(),
        readiness_state: running.readiness_state.clone(),
        health: running.health.clone(),
        cluster: running.cluster.clone(),
        group: running.control.clone(),
        cells: running.cells.clone(),
        wal: running.wal.clone(),
        quorum_probe: QuorumProbe::new(running.control.clone(), running.cells.clone()),
        control: node_status.control.clone(),
        control_sync,
        control_lag: node_status.control_lag.clone(),
        reads,
        disk: env.disk.clone(),
        problems: node_status.problems.clone(),
    };
    env.edge.spawn("readiness", readiness.run(running.stop.token().clone())).detach();
}

/// Logs the connection limits and applies reloaded ones to the API server until `stop` is canceled.
async fn apply_config_changes(
    mut config: watch::Receiver<Config>,
    node: Arc<RunningNode>,
    env: Env,
    stop: CancellationToken,
) {
    let memory_bytes = env.usage.memory_max_bytes();
    loop {
        let room = connection_limits(&config.borrow_and_update(), memory_bytes);
        let open_files_max = env.usage.open_files_max().unwrap_or(u64::MAX);
        let connections = room.connections.min(Port::Api.connections_max(open_files_max));
        tracing::info!(connections, "the effective client connection limit");
        node.api.set_limits(room);
        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            changed = config.changed() => if changed.is_err() { return },
        }
    }
}

/// Returns the client connection limits from the configuration and the process's memory limit.
fn connection_limits(config: &Config, memory_bytes: Option<u64>) -> RuntimeLimits {
    RuntimeLimits {
        connections: client_connections(config.limits.connections, memory_bytes),
        max_age: Some(Duration::from_secs(config.limits.connection_age_s)),
    }
}

/// Returns every unary RPC that clients can call.
fn method_table(edge: &Edge, features: &Services) -> MethodTable {
    let mut methods = edge.method_table();
    methods.extend(&features.methods);
    methods.add_routed(&control_plane::handler::HANDLERS);
    methods.add_routed(&cluster::node_admin::HANDLERS);
    methods
}
