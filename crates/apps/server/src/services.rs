//! Registers the service crates with a node.

use std::io;
use std::sync::Arc;

use cluster_keys::KeyHost;
use ports::{AuditLog, Authenticator};
use requests::methods::MethodTable;
use service_kit::{Registry, Runner, ServiceContext};

/// What the services provide to the rest of the node.
pub(crate) struct Services {
    /// The services' RPCs.
    pub(crate) methods: MethodTable,
    pub(crate) authenticator: Arc<dyn Authenticator>,
    pub(crate) audit: Arc<dyn AuditLog>,
    pub(crate) runner: Arc<Runner>,
    pub(crate) metrics: telemetry::metrics::Registry,
}

/// Starts every service, with its workers and timers.
pub(crate) async fn start(
    context: &ServiceContext,
    keys: Arc<dyn KeyHost>,
    dev_credentials: bool,
) -> io::Result<Services> {
    let mut registry = Registry::default();
    let audit = audit::register(context, &mut registry).await?;
    let deps = auth::AuthDeps {
        audit: audit.clone(),
        dev_credentials,
    };
    let authenticator = auth::register(context, &mut registry, deps).await?;
    cluster_keys::register(context, &mut registry, keys);
    webhooks::register(context, &mut registry).await?;
    Ok(Services {
        methods: registry.methods,
        authenticator,
        audit,
        runner: Runner::start(context, registry.workers, registry.timers),
        metrics: registry.metrics,
    })
}
