//! Starts the real services that those of this crate depend on.

use std::sync::Arc;

use kit::testing::{FixedStaff, as_neighbor};
use kit::{Registry, Runner};
use service_testkit::TestNode;
use tickets::testing::Neighbors;

use crate::forecasting::{self, Forecaster};
use crate::schedules::{self, Workforce};
use crate::{Deps, coaching};

/// Starts the tickets, the regions, and the history, which records the cells' events from now on.
pub(crate) fn deps(node: &mut TestNode, staff: FixedStaff) -> Deps {
    let staff = Arc::new(staff);
    let lower = Neighbors::start(&node.context, &mut node.registry, &node.memory, staff.clone());

    let mut own = Registry::default();
    let reports =
        reports::testing::start(&node.context, &mut own, staff.clone(), lower.channels.clone());
    node.registry.methods.extend(&own.methods);
    Runner::start(&node.context, own.workers, Vec::new());

    Deps { staff, tickets: lower.tickets, reporting: reports.reporting, regions: reports.regions }
}

/// Registers the forecasts as a neighbor.
pub(crate) fn forecaster(node: &mut TestNode, deps: &Deps) -> Arc<Forecaster> {
    as_neighbor(&node.context, &mut node.registry, |context, registry| {
        forecasting::register(context, registry, deps)
    })
}

/// Registers the schedules, and the forecasts below them, as neighbors.
pub(crate) fn schedules(node: &mut TestNode, deps: &Deps) -> Arc<Workforce> {
    let forecaster = forecaster(node, deps);
    as_neighbor(&node.context, &mut node.registry, |context, registry| {
        schedules::register(context, registry, deps, forecaster)
    })
}

/// Registers coaching, and the services below it, as neighbors.
pub(crate) fn coaching(node: &mut TestNode, deps: &Deps) -> Arc<coaching::Service> {
    let schedules = schedules(node, deps);
    as_neighbor(&node.context, &mut node.registry, |context, registry| {
        coaching::register(context, registry, deps, schedules)
    })
}
