//! Builds a node's components in dependency order and starts its background tasks.
//!
//! No request is served until the control group replica has loaded its state from disk. The `start`
//! module binds the ports and opens the data directory first.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use api::metrics::RpcMetrics;
use api::{Edge, EdgeParts, Health, RoutesError, Streams};
use domain::ids::{NodeId, SiteId};
use ports::Group;
use raft::{Directory, GroupHandle, GroupSpec, Host, Member, Profile};
use runtime::{Env, Listener, StopSource};
use store::{GroupId, Identity};
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::service::Routes;

use crate::admin::{self, Admin};
use crate::archive::NodeArchive;
use crate::calendar::Calendar;
use crate::cells::{Cells, CellsParts};
use crate::cluster::{ClusterView, NodeFloor};
use crate::config::{Config, Live};
use crate::control::owner::ControlOwner;
use crate::control::reconcile::{Before, Reconciler};
use crate::control::sites::Sites;
use crate::control::{
    CONTROL_GROUP, CONTROL_NAME, ControlMachine, PlanWatch, Proposer, StateWatch, control_machine,
};
use crate::doors::link::Speaker;
use crate::doors::presence::{Place, Presence};
use crate::doors::route::IsCurrent;
use crate::doors::serve::Forwards;
use crate::doors::{CELL_NEWS_WAIT, Doors, DoorsParts};
use crate::drain;
use crate::drill::Drills;
use crate::error::NodeError;
use crate::follow;
use crate::found::Founding;
use crate::hands::{Hands, HandsParts};
use crate::homes::{ControlHomes, Known};
use crate::intake_hook::CalledHook;
use crate::join::Advertised;
use crate::leads::Leads;
use crate::listener::{Bounds, Callers, Served, Server};
use crate::log::Logs;
use crate::marks::{self, Ground};
use crate::metrics::{Metrics, Placed};
use crate::outage::Outage;
use crate::ready::{Readiness, Said, Touch};
use crate::spool::{Spool, SpoolParts};
use crate::start::{Addresses, Bound, Kept, Running};
use crate::status::{Account, Gatherer, Notes};
use crate::telemetry::Telemetry;
use crate::verify::ask::OwnProofs;
use crate::verify::live::{Proofs, Sources};

/// The local control group replica, the Raft host that runs it, and watches on its state.
struct ControlParts {
    host: Host,
    directory: Directory,
    group: GroupHandle<ControlMachine>,
    state: StateWatch,
    plan: PlanWatch,
    founding: Option<Founding>,
    profile: Profile,
}

impl ControlParts {
    fn touch(&self, cells: &Cells) -> Touch {
        Touch::new(self.group.clone(), cells.clone(), self.profile)
    }
}

async fn start_control(
    env: &Env,
    kept: &Kept,
    addresses: &Addresses,
) -> Result<ControlParts, NodeError> {
    let identity = &kept.identity;
    let profile = Profile::from_name(&identity.profile).unwrap_or(Profile::Lan);
    let directory = Directory::new();
    for seed in kept
        .seeds
        .iter()
        .filter(|seed| seed.node_id != identity.node_id)
    {
        directory.set(seed.node_id, seed.peer_address.clone());
    }
    let raft_identity = raft::Identity {
        cluster_id: identity.cluster_id.clone(),
        node_id: identity.node_id,
        profile,
    };
    let host = Host::new(env.clone(), raft_identity, directory.clone());
    let founding = Founding::load(env, &kept.dir, identity.node_id).await?;
    let group = GroupId(CONTROL_GROUP);
    let ground = Ground {
        env,
        dir: &kept.dir,
        wal: &kept.wal,
        host: &host,
    };
    marks::begin(ground, group, ("the control group", false)).await?;
    let (machine, state, plan) = control_machine();
    let spec = GroupSpec {
        group,
        name: CONTROL_NAME.into(),
        wal: kept.wal.clone(),
        snapshots: kept.snapshots.clone(),
        options: kept.group_options.clone(),
    };
    let group = host.start_group(spec, machine).await?;
    if founding.is_some() && !group.is_initialized().await {
        let member = Member {
            name: identity.node_name.clone(),
            site: identity.site.clone(),
        };
        group
            .initialize(BTreeMap::from([(identity.node_id, member)]))
            .await?;
    }
    tracing::info!(
        at_node = identity.node_name,
        node_id = identity.node_id,
        cluster = identity.cluster_id,
        api = %addresses.api,
        peer = %addresses.peer,
        "started the {CONTROL_NAME} group replica"
    );
    Ok(ControlParts {
        host,
        directory,
        group,
        state,
        plan,
        founding,
        profile,
    })
}

fn proofs(env: &Env, kept: &Kept, stop: &StopSource) -> OwnProofs {
    let sources = Sources {
        env: env.clone(),
        wal: kept.wal.clone(),
        snapshots: kept.snapshots.clone(),
        stop: stop.token(),
    };
    Arc::new((Proofs::default(), sources))
}

/// The internal services that connect the Raft groups to the network listeners.
struct Inner {
    doors: Doors,
    presence: Presence,
    cells: Cells,
    proposer: Proposer,
    streams: Streams,
    account: Arc<Account>,
    hands: Hands,
    spool: Spool,
    known: Known,
}

/// Dependencies that the enclosing process supplies to a node.
pub(crate) struct Given {
    /// The active node configuration, which can be reloaded at runtime.
    pub(crate) live: Live,
    /// The handle to the process's logging, if this node is allowed to control it.
    pub(crate) logs: Option<Logs>,
    /// The time at which node startup began.
    pub(crate) started: Instant,
    /// The switch that cuts the node off from the network during a drill.
    pub(crate) outage: Outage,
    /// The external intake hook that routes new conversations, if one is configured.
    pub(crate) hook: Option<Arc<CalledHook>>,
}

fn is_current(control: GroupHandle<ControlMachine>) -> IsCurrent {
    Box::new(move || control.is_current(CELL_NEWS_WAIT))
}

fn inner(
    env: &Env,
    kept: &Kept,
    control: &ControlParts,
    stop: &StopSource,
    (given, addresses): (&Given, Addresses),
) -> Result<Inner, NodeError> {
    let identity = &kept.identity;
    let doors = Doors::new(DoorsParts {
        env: env.clone(),
        speaker: Speaker {
            cluster_id: identity.cluster_id.clone(),
            node_id: identity.node_id,
        },
        directory: control.directory.clone(),
        control: control.state.clone(),
        is_current: is_current(control.group.clone()),
        stop: stop.token(),
    });
    let presence = Presence::new(Place {
        node: NodeId(identity.node_id),
        site: SiteId::new(&identity.site).map_err(std::io::Error::other)?,
    });
    let calendar = Calendar::new(env.clock.clone());
    let outer = (stop, given, &calendar);
    let cells = cells_of(env, kept, control, (&doors, &presence), outer);
    let proposer = Proposer::new(
        Arc::new(control.group.clone()),
        control.state.clone(),
        env.clone(),
    );
    let owner = ControlOwner {
        proposer: proposer.clone(),
        cells: cells.clone(),
    };
    doors.serve(CONTROL_GROUP, Arc::new(owner), control.group.leadership());
    let streams = Streams::new(api::limits::STREAMS_MAX);
    let spool = spool(env, kept, control, (&doors, &cells, &calendar), stop);
    let drills = Drills::default();
    let whose = (given, identity, addresses);
    let hands = hands((env, stop), whose, (control, &doors, &drills), &spool);
    let account = Arc::new(Account {
        env: env.clone(),
        node: identity.node_id,
        started: given.started,
        control: control.state.clone(),
        group: control.group.clone(),
        doors: doors.clone(),
        cells: cells.clone(),
        streams: streams.clone(),
        wal: kept.wal.clone(),
        notes: Notes::default(),
        calendar,
        spool: spool.clone(),
        drills,
        proofs: proofs(env, kept, stop),
    });
    Ok(Inner {
        doors,
        presence,
        cells,
        proposer,
        streams,
        account,
        hands,
        spool,
        known: Known::follow(env, control.group.clone(), stop.token()),
    })
}

fn spool(
    env: &Env,
    kept: &Kept,
    control: &ControlParts,
    (doors, cells, calendar): (&Doors, &Cells, &Calendar),
    stop: &StopSource,
) -> Spool {
    let parts = SpoolParts {
        node: kept.identity.node_id,
        site: kept.identity.site.clone(),
        shelf: kept.shelf.clone(),
        doors: doors.clone(),
        cells: cells.clone(),
        control: control.state.clone(),
        touch: control.touch(cells),
        calendar: calendar.clone(),
        told: runtime::Seldom::default(),
    };
    Spool::start(parts, env, stop.token())
}

fn hands(
    (env, stop): (&Env, &StopSource),
    (given, identity, addresses): (&Given, &Identity, Addresses),
    (control, doors, drills): (&ControlParts, &Doors, &Drills),
    spool: &Spool,
) -> Hands {
    Hands::new(HandsParts {
        env: env.clone(),
        identity: identity.clone(),
        addresses,
        started: given.started,
        logs: given.logs.clone(),
        live: given.live.clone(),
        control: control.state.clone(),
        doors: doors.clone(),
        outage: given.outage.clone(),
        drills: drills.clone(),
        spool: spool.clone(),
        stop: stop.token(),
    })
}

fn cells_of(
    env: &Env,
    kept: &Kept,
    control: &ControlParts,
    (doors, presence): (&Doors, &Presence),
    (stop, given, calendar): (&StopSource, &Given, &Calendar),
) -> Cells {
    let identity = &kept.identity;
    Cells::new(CellsParts {
        env: env.clone(),
        node: identity.node_id,
        dir: kept.dir.clone(),
        host: control.host.clone(),
        wal: kept.wal.clone(),
        snapshots: kept.snapshots.clone(),
        doors: doors.clone(),
        presence: presence.clone(),
        control: control.state.clone(),
        plan: control.plan.clone(),
        interrupted_after_ms: crate::doors::millis(control.profile.election_max()),
        options: kept.group_options.clone(),
        hook: given.hook.clone(),
        calendar: calendar.clone(),
        archive: NodeArchive {
            env: env.clone(),
            node: identity.node_id,
            store: kept.archive.clone(),
            doors: doors.clone(),
            control: control.state.clone(),
            options: kept.archive_options,
            journal: kept.wal.journal().cloned(),
            looked: Arc::default(),
            stop: stop.token(),
        },
        stop: stop.token(),
    })
}

fn serve_peers(
    env: &Env,
    listener: Box<dyn Listener>,
    control: &ControlParts,
    inner: &Inner,
) -> Server {
    let forwards = Forwards {
        doors: inner.doors.clone(),
        presence: inner.presence.clone(),
        control: control.state.clone(),
        account: inner.account.clone(),
        hands: Arc::new(inner.hands.clone()),
    };
    let callers = Callers::Nodes {
        consensus: Served {
            calls: None,
            routes: Routes::new(control.host.service()).prepare(),
            lane: env.raft.clone(),
        },
        forwarding: Served {
            calls: None,
            routes: Routes::new(forwards.service()).prepare(),
            lane: env.edge.clone(),
        },
    };
    Server::start(listener, callers, Bounds::peers(), &env.random)
}

/// The client-facing API server and the components that it shares with the rest of the node.
struct Facing {
    cluster: Arc<ClusterView>,
    gatherer: Arc<Gatherer>,
    health: Health,
    api: Server,
    rpc: Arc<RpcMetrics>,
}

async fn serve_clients(
    (config, env): (&Config, &Env),
    listener: Box<dyn Listener>,
    (kept, control, inner): (&Kept, &ControlParts, &Inner),
) -> Result<Facing, NodeError> {
    let (cells, doors) = (inner.cells.clone(), inner.doors.clone());
    let known = (control.state.clone(), control.plan.clone());
    let touch = control.touch(&cells);
    let here = (kept.identity.site.clone(), touch, inner.known.clone());
    let floor = Arc::new(NodeFloor::new(cells, known, doors, here));
    let state = control.state.clone();
    let cluster = Arc::new(ClusterView::new(
        kept.identity.clone(),
        state,
        inner.doors.clone(),
    ));
    let gatherer = Arc::new(Gatherer {
        account: inner.account.clone(),
        floor: floor.clone(),
    });
    let rpc = Arc::new(RpcMetrics::new().map_err(RoutesError::from)?);
    let edge = Edge::new(EdgeParts {
        door: Arc::new(inner.spool.clone()),
        cluster: cluster.clone(),
        operator: gatherer.clone(),
        hands: Arc::new(inner.hands.clone()),
        floor,
        homes: Arc::new(ControlHomes::new(control.state.clone()).for_lists(inner.known.clone())),
        streams: inner.streams.clone(),
        rpc: rpc.clone(),
        tracer: env.tracer.clone(),
        clock: env.clock.clone(),
    });
    let health = Health::new().await;
    let connections = usize::try_from(config.limits.connections).unwrap_or(usize::MAX);
    let age = Duration::from_secs(config.limits.connection_age_s);
    let callers = Callers::Clients(Served {
        calls: Some(rpc.clone()),
        routes: api::routes(&edge, &health, &config.cors.allowed_origins)?,
        lane: env.edge.clone(),
    });
    let bounds = Bounds::api(connections, age);
    let api = Server::start(listener, callers, bounds, &env.random);
    Ok(Facing {
        cluster,
        gatherer,
        health,
        api,
        rpc,
    })
}

/// Starts the admin HTTP server (metrics and readiness), or returns `None` if no admin port is
/// configured.
fn serve_admin(
    (config, env): (&Config, &Env),
    listener: Option<Box<dyn Listener>>,
    (kept, account, touch): (&Kept, &Arc<Account>, Touch),
    (rpc, telemetry): (Arc<RpcMetrics>, Telemetry),
    state: admin::State,
) -> Option<Server> {
    let identity = &kept.identity;
    let metrics = Metrics {
        account: account.clone(),
        rpc,
        telemetry,
        touch,
        dir: kept.dir.clone(),
        place: Placed {
            cluster: config.cluster.name.clone(),
            site: identity.site.clone(),
            node: identity.node_name.clone(),
        },
    };
    let callers = Callers::Clients(Served {
        calls: None,
        routes: Admin::new(metrics, state).routes(),
        lane: env.edge.clone(),
    });
    listener.map(|listener| Server::start(listener, callers, Bounds::admin(), &env.random))
}

/// Starts all components of a node, given its bound listeners and opened storage.
pub(crate) async fn assemble(
    (config, env): (&Config, &Env),
    (bound, kept): (Bound, Kept),
    telemetry: Telemetry,
    given: Given,
    stop: StopSource,
) -> Result<Arc<Running>, NodeError> {
    let control = start_control(env, &kept, &bound.addresses).await?;
    let inner = inner(env, &kept, &control, &stop, (&given, bound.addresses))?;
    let peer = serve_peers(env, bound.peer, &control, &inner);
    let facing = serve_clients((config, env), bound.api, (&kept, &control, &inner)).await?;
    let said = Said::new();
    let admin = serve_admin(
        (config, env),
        bound.admin,
        (&kept, &inner.account, control.touch(&inner.cells)),
        (facing.rpc, telemetry.clone()),
        said.subscribe(),
    );
    let running = Arc::new(Running {
        addresses: bound.addresses,
        cluster: facing.cluster,
        said,
        failure: watch::Sender::new(None),
        health: facing.health,
        api: facing.api,
        peer,
        admin,
        streams: inner.streams,
        control: control.group.clone(),
        cells: inner.cells.clone(),
        host: control.host.clone(),
        wal: kept.wal.clone(),
        stop,
        doors: inner.doors.clone(),
        #[cfg(test)]
        telemetry: telemetry.clone(),
        data: parking_lot::Mutex::new(Some(kept.data)),
        identity: kept.identity,
        hands: inner.hands,
        spool: inner.spool,
        live: given.live,
    });
    let reconciler = Reconciler {
        env: env.clone(),
        group: control.group.clone(),
        proposer: inner.proposer,
        cells: inner.cells,
        identity: running.identity.clone(),
        advertised: bound.advertised.clone(),
        directory: control.directory.clone(),
        dir: kept.dir,
        founding: control.founding.clone(),
        before: Before::default(),
    };
    let token = running.stop.token();
    let notes = inner.account.notes.clone();
    let gatherer = facing.gatherer;
    let watching = gatherer.watch_peers(notes.clone(), control.profile, token.clone());
    env.edge.spawn("peer monitor", watching).detach();
    let settings = follow::settings(running.live.follow(), running.clone(), running.stop.token());
    env.edge.spawn("config watcher", settings).detach();
    watch_sites(env, &running, &reconciler.proposer, &inner.account);
    env.raft.spawn("reconcile", reconciler.run(token)).detach();
    let heard = (inner.doors, (inner.known, notes));
    follow_control(env, &running, control, bound.advertised, heard);
    Ok(running)
}

/// Spawns the site health monitor, which is active while this node leads the control group.
fn watch_sites(env: &Env, running: &Arc<Running>, proposer: &Proposer, account: &Account) {
    let sites = Sites {
        node: NodeId(running.identity.node_id),
        group: running.control.clone(),
        proposer: proposer.clone(),
        doors: account.doors.clone(),
        notes: account.notes.clone(),
    };
    let watching = sites.run(running.stop.token());
    env.raft.spawn("sites", watching).detach();
}

/// Spawns the background tasks that react to changes in the control state.
fn follow_control(
    env: &Env,
    running: &Arc<Running>,
    control: ControlParts,
    advertised: Advertised,
    (doors, (known, notes)): (Doors, (Known, Notes)),
) {
    let (us, stop) = (running.identity.node_id, &running.stop);
    let touch = control.touch(&running.cells);
    let addresses = follow::addresses(
        control.state.clone(),
        us,
        control.directory,
        doors.clone(),
        stop.token(),
    );
    env.edge.spawn("address watcher", addresses).detach();
    let announce = follow::announce(
        env.clone(),
        control.state.clone(),
        us,
        advertised,
        doors.clone(),
        stop.token(),
    );
    env.edge.spawn("announce", announce).detach();
    let (node, token) = (running.clone(), stop.token());
    env.raft
        .spawn("cell watcher", async move {
            let error = tokio::select! {
                biased;
                () = token.stopped() => return,
                error = node.cells.clone().follow() => error,
            };
            tracing::error!(at_node = node.identity.node_name, %error, "the node has failed: it cannot start one of its cell replicas");
            node.failure.send_replace(Some(Arc::new(error)));
        })
        .detach();
    let leads = Leads {
        node: NodeId(us),
        group: running.control.clone(),
        cells: running.cells.clone(),
        control: control.state.clone(),
        doors,
        cluster: running.cluster.clone(),
    };
    env.raft.spawn("leads", leads.run(stop.token())).detach();
    let empty = drain::keep_empty(running.clone(), control.state.clone(), stop.token());
    env.edge.spawn("drain watcher", empty).detach();
    let readiness = Readiness {
        node: running.clone(),
        touch,
        control: control.state,
        known,
        notes,
    };
    env.edge
        .spawn("readiness", readiness.run(stop.token()))
        .detach();
}
