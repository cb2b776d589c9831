//! The real services of this crate in memory, for the tests of those that depend on them.

use std::sync::Arc;

use kit::testing::as_neighbor;
use kit::{Registry, ServiceContext, StaffDirectory};
use tickets::testing::Neighbors;
use tokio::sync::watch;
use types::ids::RoutingConfigVersion;
use types::routing_config::VersionedRoutingConfig;

use crate::{Contact, Deps, incidents};

/// Registers the services [as neighbors](as_neighbor). An incident shows a moment after its RPC, and
/// the widgets keep the present routing configuration.
pub fn start(
    context: &ServiceContext,
    registry: &mut Registry,
    lower: &Neighbors,
    staff: Arc<dyn StaffDirectory>,
) -> Contact {
    let deps = deps(context, registry, lower, staff);
    let contact = as_neighbor(context, registry, |context, registry| {
        crate::register(context, registry, deps)
    });
    incidents::keep_board_current(context, contact.incidents.clone());
    contact
}

/// Returns the lower services, with reports that record nothing.
pub(crate) fn deps(
    context: &ServiceContext,
    registry: &mut Registry,
    lower: &Neighbors,
    staff: Arc<dyn StaffDirectory>,
) -> Deps {
    let mut own = Registry::default();
    let reports = reports::testing::start(context, &mut own, staff.clone(), lower.channels.clone());
    registry.methods.extend(&own.methods);

    let versioned = |config| VersionedRoutingConfig { version: RoutingConfigVersion(1), config };
    let (_, routing_config) = watch::channel(context.cluster.routing_config().map(versioned));
    Deps {
        staff,
        routing_config,
        customers: lower.customers.clone(),
        channels: lower.channels.clone(),
        tickets: lower.tickets.clone(),
        reporting: reports.reporting,
        regions: reports.regions,
    }
}
