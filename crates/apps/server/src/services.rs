//! Registers the service crates with a node.

use std::io;
use std::sync::Arc;

use admin::cluster_keys::KeyHost as _;
use api::Edge;
use cluster::bootstrap::NodeError;
use cluster::cells::CellHost;
use cluster::control_state::RoutingConfigWatch;
use kit::{ApiClient, CellDispatcher, Dispatcher, Registry, Runner, ServiceContext, Store};
use ports::requests::methods::MethodTable;
use ports::{AuditLog, Authenticator};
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
    pub(crate) tickets: tickets::Ports,
    pub(crate) consents: Arc<dyn ports::Consents>,
    pub(crate) address_forms: Arc<dyn api::AddressForms>,
    files: Arc<dyn ports::FileDescriptions>,
    pub(crate) addresses: admin::addresses::AddressService,
    /// The web pages, and the browser origins that may call the API.
    pub(crate) console: Arc<Console>,
    /// The services' plain HTTP routes.
    pub(crate) routes: Vec<axum::Router>,
    pub(crate) runner: Arc<Runner>,
    pub(crate) metrics: platform::telemetry::metrics::Registry,
}

/// Gives the edge the forms that the services have for addresses.
struct AccountForms(ServiceContext);

#[async_trait::async_trait]
impl api::AddressForms for AccountForms {
    async fn spellings(&self, account: &str, given: &str) -> Vec<String> {
        let spellings = self.0.spellings_of(account, given).await;
        spellings.into_iter().map(|spelling| spelling.customer).collect()
    }
}

fn auth_deps(
    context: &ServiceContext,
    node: &LocalNode,
    audit: Arc<dyn AuditLog>,
    keys: Arc<ConnectedKeys>,
) -> auth::AuthDeps {
    let name = context.node_name.clone();
    let control = keys.control.clone();
    let has_format_11 = move || control.latest().cluster_version >= types::version::VERSION_11;
    let is_staying =
        move || keys.members().into_iter().any(|member| member.name == name && !member.is_leaving);
    auth::AuthDeps {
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

/// Starts every service, with its workers and timers.
pub(crate) async fn start(
    context: &ServiceContext,
    keys: Arc<ConnectedKeys>,
    replicas: Arc<LocalReplicas>,
    storage: Arc<LocalStorage>,
    node: LocalNode,
    routing_config: RoutingConfigWatch,
    node_deps: &NodeDeps,
) -> Result<Services, NodeError> {
    let mut registry = Registry::default();
    let audit = admin::audit::register(context, &mut registry).await?;
    assert!(keys.audit.set(audit.clone()).is_ok(), "a node starts its services once");
    let deps = auth_deps(context, &node, audit.clone(), keys.clone());
    let authenticator = auth::register(context, &mut registry, deps).await?;
    let staff = auth::staff_directory(context);
    admin::cluster_keys::register(context, &mut registry, keys, staff.clone());
    let addresses =
        admin::addresses::register(context, &mut registry, acme_port(node_deps)).await?;
    admin::backup::register(context, &mut registry, replicas.clone());
    admin::webhooks::register(context, &mut registry).await?;
    let is_dev = node.dev_credentials;
    let widgets = contact::widget::register(context, &mut registry, routing_config);
    let console = web_console::register(context, &mut registry, node, widgets.clone());
    tickets::desk::register(context, &mut registry, staff.clone());
    workforce::team_chat::register(context, &mut registry, staff.clone());
    reports::wallboard::register(context, &mut registry);
    let files = files::register(context, &mut registry);
    customers::register(context, &mut registry);
    let mut adapters = channel_mail::factories();
    adapters.extend(channel_messengers::factories());
    adapters.extend(channel_simulator::register(context, &mut registry, is_dev));
    adapters.extend(node_deps.mode.adapter.clone());
    channels::register(context, &mut registry, adapters);
    contact::callbacks::register(context, &mut registry);
    let sip = context.config.borrow().listen.sip();
    voice::hotline::register(context, &mut registry, sip.map_err(io::Error::other)?)?;
    voice::register(context, &mut registry);
    let tickets = tickets::register(context, &mut registry, staff.clone());
    self_service::knowledge::register(context, &mut registry, staff.clone());
    self_service::bots::register(context, &mut registry, audit.clone());
    self_service::assist::register(context, &mut registry);
    contact::surveys::register(context, &mut registry, staff.clone());
    reports::reporting::register(context, &mut registry, staff.clone(), replicas.clone());
    workforce::forecasting::register(context, &mut registry);
    reports::regions::register(context, &mut registry);
    workforce::schedules::register(context, &mut registry, staff.clone());
    workforce::quality::register(context, &mut registry, staff.clone());
    workforce::coaching::register(context, &mut registry);
    migration::register(context, &mut registry);
    tickets::search::register(context, replicas);
    contact::incidents::register(context, &mut registry, staff);
    // Last, because a purge must find the local copies of every other service.
    admin::retention::register(context, &mut registry, storage);
    registry.check_links().map_err(NodeError::MissingLink)?;
    kit::report_disk_room(context);
    let unusable_proxy = platform::outbound::proxy::addresses(&context.env.proxy).err();
    context.problems.set("proxy", unusable_proxy.map(|error| error.to_string()));
    Ok(Services {
        methods: registry.methods,
        api: context.api.clone(),
        store: context.store.clone(),
        authenticator,
        audit,
        tickets,
        consents: widgets,
        address_forms: Arc::new(AccountForms(context.clone())),
        files,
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
    cells.set_privacy(&services.tickets.privacy);
    cells.set_files(&services.files);
    [for_services, for_cells]
}
