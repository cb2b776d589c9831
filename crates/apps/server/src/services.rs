//! Registers the service crates with a node.

use std::io;
use std::sync::Arc;

use admin::cluster_keys::KeyHost as _;
use api::Edge;
use auth::Auth;
use cell::handlers::StatsSource;
use channels::Channels;
use cluster::cells::CellHost;
use cluster::control_state::RoutingConfigWatch;
use contact::Widgets;
use customers::Customers;
use files::Files;
use kit::{
    ApiClient, CellDispatcher, Dispatcher, Registry, Runner, ServiceContext, StaffDirectory,
    StaffUser, Store,
};
use node::bootstrap::NodeError;
use platform::outbound::proxy;
use ports::requests::StatsDetail;
use ports::requests::methods::MethodTable;
use ports::{AuditLog, Authenticator};
use proto_api::v1::{RealtimeStats, Refusal};
use self_service::Knowledge;
use tickets::Tickets;
use web_console::{Console, LocalNode};

use crate::backups::LocalReplicas;
use crate::builder::NodeDeps;
use crate::keys::ConnectedKeys;
use crate::purge::LocalStorage;

/// What the services provide to the rest of the node.
pub(crate) struct Services {
    /// The services' RPCs.
    pub(crate) methods: MethodTable,
    /// The client through which the services call the node's API.
    pub(crate) api: ApiClient,
    pub(crate) store: Store,
    pub(crate) authenticator: Arc<dyn Authenticator>,
    pub(crate) audit: Arc<dyn AuditLog>,
    pub(crate) tickets: Arc<Tickets>,
    pub(crate) channels: Arc<Channels>,
    pub(crate) consents: Arc<dyn ports::Consents>,
    pub(crate) address_forms: Arc<dyn api::AddressForms>,
    pub(crate) files: Arc<Files>,
    pub(crate) addresses: admin::addresses::AddressService,
    /// The web pages, and the browser origins that may call the API.
    pub(crate) console: Arc<Console>,
    /// The services' plain HTTP routes.
    pub(crate) routes: Vec<axum::Router>,
    pub(crate) runner: Arc<Runner>,
    pub(crate) metrics: platform::telemetry::metrics::Registry,
}

/// Gives the edge the forms that the services have for addresses.
struct AccountForms(Arc<Customers>);

#[dyn_async::dyn_async]
impl api::AddressForms for AccountForms {
    async fn spellings(&self, account: &str, given: &str) -> Vec<String> {
        let spellings = self.0.spellings_of(account, given).await;
        spellings.into_iter().map(|spelling| spelling.customer).collect()
    }
}

/// Gives the wallboard the engine's statistics.
struct EngineStats(Arc<dyn StatsSource>);

#[dyn_async::dyn_async]
impl reports::wallboard::LiveStats for EngineStats {
    async fn totals(&self) -> Option<RealtimeStats> {
        self.0.realtime_stats(StatsDetail::Totals).await
    }
}

/// What the services can read of the engine without a call.
pub(crate) struct EngineViews {
    pub(crate) routing_config: RoutingConfigWatch,
    pub(crate) stats: Arc<dyn StatsSource>,
}

fn auth_deps(
    context: &ServiceContext,
    node: &LocalNode,
    audit: Arc<dyn AuditLog>,
    keys: Arc<ConnectedKeys>,
    desk: &HelpDesk,
) -> auth::AuthDeps {
    let name = context.node_name.clone();
    let control = keys.control.clone();
    let has_format_11 = move || control.latest().cluster_version >= types::version::VERSION_11;
    let is_staying =
        move || keys.members().into_iter().any(|member| member.name == name && !member.is_leaving);
    auth::AuthDeps {
        customers: desk.customers.clone(),
        channels: desk.channels.clone(),
        audit,
        dev_credentials: node.dev_credentials,
        is_staying: Arc::new(is_staying),
        has_format_11: Arc::new(has_format_11),
    }
}

fn acme_port(deps: &NodeDeps) -> Option<admin::addresses::ApiPort> {
    let expiry = deps.certificate.clone();
    let report_life = Box::new(move |life| expiry.serve_renewed(life));
    Some(admin::addresses::ApiPort { tls: deps.acme_tls.clone()?, report_life })
}

/// Lets imports add staff. `migration` cannot depend on `auth`, which needs the engine's `codec`.
struct People(Arc<Auth>);

#[dyn_async::dyn_async]
impl migration::People for People {
    async fn import(&self, email: &str, display_name: &str) -> Result<String, Refusal> {
        self.0.import_person(email, display_name).await
    }

    fn everyone(&self) -> Result<Vec<StaffUser>, Refusal> {
        self.0.everyone()
    }
}

/// The services that serve customers, as far as the rest of the node needs them.
pub(crate) struct HelpDesk {
    pub(crate) files: Arc<Files>,
    customers: Arc<Customers>,
    channels: Arc<Channels>,
    pub(crate) tickets: Arc<Tickets>,
    widgets: Arc<Widgets>,
    knowledge: Arc<Knowledge>,
    reporting: Arc<reports::Reporting>,
}

/// What the node gives to the services of [`HelpDesk`].
pub(crate) struct HelpDeskDeps {
    pub(crate) staff: Arc<dyn StaffDirectory>,
    pub(crate) audit: Arc<dyn AuditLog>,
    pub(crate) customers: Arc<Customers>,
    pub(crate) adapters: Vec<Arc<dyn channel_adapter::AdapterFactory>>,
    pub(crate) cells: Arc<dyn tickets::search::Cells>,
    pub(crate) placement: Arc<dyn reports::reporting::Placement>,
    pub(crate) routing_config: RoutingConfigWatch,
}

/// Registers the services that serve customers and manage agents. Each one receives only earlier ones.
pub(crate) fn register_help_desk(
    context: &ServiceContext,
    registry: &mut Registry,
    deps: HelpDeskDeps,
) -> io::Result<HelpDesk> {
    let HelpDeskDeps { staff, audit, customers, adapters, cells, placement, routing_config } = deps;

    let files = files::register(context, registry);
    let channels =
        channels::register(context, registry, files.clone(), customers.clone(), adapters);

    let deps = tickets::Deps {
        staff: staff.clone(),
        cells,
        files: files.clone(),
        customers: customers.clone(),
        channels: channels.clone(),
    };
    let tickets = tickets::register(context, registry, deps);

    let deps = reports::Deps { staff: staff.clone(), placement, channels: channels.clone() };
    let reports::Reports { reporting, regions } = reports::register(context, registry, deps);

    let deps = contact::Deps {
        staff: staff.clone(),
        routing_config,
        customers: customers.clone(),
        channels: channels.clone(),
        tickets: tickets.clone(),
        reporting: reporting.clone(),
        regions: regions.clone(),
    };
    let contact::Contact { widgets, incidents } = contact::register(context, registry, deps);

    let deps = self_service::Deps {
        staff: staff.clone(),
        audit,
        files: files.clone(),
        customers: customers.clone(),
        channels: channels.clone(),
        tickets: tickets.clone(),
        widgets: widgets.clone(),
    };
    let self_service::SelfService { models, knowledge } =
        self_service::register(context, registry, deps);

    let sip = context.config.borrow().listen.sip();
    let deps = voice::Deps {
        sip: sip.map_err(io::Error::other)?,
        files: files.clone(),
        customers: customers.clone(),
        tickets: tickets.clone(),
        incidents,
        models,
    };
    voice::register(context, registry, deps)?;

    let deps =
        workforce::Deps { staff, tickets: tickets.clone(), reporting: reporting.clone(), regions };
    workforce::register(context, registry, deps);

    Ok(HelpDesk { files, customers, channels, tickets, widgets, knowledge, reporting })
}

pub(crate) fn migration_deps(
    desk: &HelpDesk,
    people: Arc<dyn migration::People>,
) -> migration::Deps {
    migration::Deps {
        customers: desk.customers.clone(),
        channels: desk.channels.clone(),
        people,
        owners: migration::Owners {
            articles: desk.knowledge.clone(),
            blocks: tickets::portable_blocks(&desk.tickets),
            customers: desk.customers.clone(),
            erasures: customers::portable_erasures(&desk.customers),
            opt_outs: desk.channels.clone(),
            replies: tickets::portable_replies(&desk.tickets),
            threads: desk.tickets.clone(),
        },
    }
}

/// Starts every service, with its workers and timers.
pub(crate) async fn start(
    context: &ServiceContext,
    keys: Arc<ConnectedKeys>,
    replicas: Arc<LocalReplicas>,
    storage: Arc<LocalStorage>,
    node: LocalNode,
    engine: EngineViews,
    node_deps: &NodeDeps,
) -> Result<Services, NodeError> {
    let mut registry = Registry::default();
    let customers = customers::register(context, &mut registry);
    let audit = admin::audit::register(context, &mut registry, customers.clone()).await?;
    assert!(keys.audit.set(audit.clone()).is_ok(), "a node starts its services once");
    let staff = auth::staff_directory(context);

    let mut adapters = channel_mail::factories();
    adapters.extend(channel_messengers::factories());
    adapters.extend(channel_simulator::register(context, &mut registry, node.dev_credentials));
    adapters.extend(node_deps.mode.adapter.clone());
    let deps = HelpDeskDeps {
        staff: staff.clone(),
        audit: audit.clone(),
        customers,
        adapters,
        cells: replicas.clone(),
        placement: replicas.clone(),
        routing_config: engine.routing_config,
    };
    let desk = register_help_desk(context, &mut registry, deps)?;
    let live = Arc::new(EngineStats(engine.stats));
    reports::wallboard::register(context, &mut registry, desk.reporting.clone(), live);

    let deps = auth_deps(context, &node, audit.clone(), keys.clone(), &desk);
    let auth = auth::register(context, &mut registry, deps).await?;
    migration::register(
        context,
        &mut registry,
        migration_deps(&desk, Arc::new(People(auth.clone()))),
    );
    let console = web_console::register(
        context,
        &mut registry,
        node,
        desk.widgets.clone(),
        desk.channels.clone(),
        auth.clone(),
    );

    admin::cluster_keys::register(context, &mut registry, keys, staff);
    let addresses =
        admin::addresses::register(context, &mut registry, acme_port(node_deps)).await?;
    admin::backup::register(context, &mut registry, replicas, desk.files.clone());
    admin::webhooks::register(context, &mut registry).await?;
    // Last, because a purge must find the local copies of every other service.
    admin::retention::register(context, &mut registry, storage);

    kit::report_disk_room(context);
    let unusable_proxy = proxy::addresses(&context.env.proxy).err();
    context.problems.set("proxy", unusable_proxy.map(|error| error.to_string()));
    Ok(Services {
        methods: registry.methods,
        api: context.api.clone(),
        store: context.store.clone(),
        authenticator: auth,
        audit,
        tickets: desk.tickets,
        channels: desk.channels,
        consents: desk.widgets,
        address_forms: Arc::new(AccountForms(desk.customers)),
        files: desk.files,
        addresses,
        console,
        routes: registry.routes,
        runner: Runner::start(context, registry.workers, registry.jobs),
        metrics: registry.metrics,
    })
}

/// Lets the services call every method in `methods`, and the cells call the services, for as long as
/// the result is kept.
pub(crate) fn connect(
    services: &Services,
    edge: &Edge,
    methods: &MethodTable,
    cells: &CellHost,
) -> [Arc<dyn Dispatcher>; 2] {
    let for_services: Arc<dyn Dispatcher> = edge.dispatcher(methods.clone());
    services.api.connect(&for_services);
    let for_cells: Arc<dyn Dispatcher> =
        Arc::new(CellDispatcher { store: services.store.clone(), methods: methods.clone() });
    cells.set_services(&for_cells);
    cells.set_audit_log(&services.audit);
    cells.set_privacy(&(services.tickets.clone() as _));
    cells.set_files(&(services.files.clone() as _));
    [for_services, for_cells]
}
