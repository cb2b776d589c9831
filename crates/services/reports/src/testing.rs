//! The real history in memory, for the tests of the services that depend on it.

use std::sync::Arc;

use channels::Channels;
use kit::testing::as_neighbor;
use kit::{Extensions, Registry, ServiceContext, StaffDirectory};

use crate::{Deps, Placement, Reporting, Reports};

/// Cell 1 is at home in `fra`, and cell 2 in `sha`. No other node has them.
pub(crate) struct TwoSites;

impl Placement for TwoSites {
    fn hosts(&self, _: u32) -> Vec<String> {
        Vec::new()
    }

    fn home_site(&self, cell: u32) -> Option<String> {
        Some(if cell == 1 { "fra" } else { "sha" }.to_owned())
    }
}

/// Registers the history and the regions [as neighbors](as_neighbor), but with the worker that records
/// the cells' events.
pub fn start(
    context: &ServiceContext,
    registry: &mut Registry,
    staff: Arc<dyn StaffDirectory>,
    channels: Arc<Channels>,
) -> Reports {
    let reporting = start_reporting(context, registry, staff, channels);
    let regions = as_neighbor(context, registry, |context, registry| {
        crate::regions::register(context, registry, reporting.clone())
    });
    Reports { reporting, regions }
}

/// Like [`start`], without the regions.
pub(crate) fn start_reporting(
    context: &ServiceContext,
    registry: &mut Registry,
    staff: Arc<dyn StaffDirectory>,
    channels: Arc<Channels>,
) -> Arc<Reporting> {
    // A neighbor's context is stopped, and would run no scan.
    let context = ServiceContext { extensions: Extensions::default(), ..context.clone() };
    let mut own = Registry::default();
    let deps = Deps { staff, placement: Arc::new(TwoSites), channels };
    let reporting = crate::reporting::register(&context, &mut own, deps);

    registry.methods.extend(&own.methods);
    registry.workers.append(&mut own.workers);
    reporting
}
