//! Customer regions: their time zones, holidays, forms of address and patience.
//!
//! A customer region is the site of a conversation's channel account.
//!
//! | Module | Contents |
//! | --- | --- |
//! | `model` | Validation, the patience estimate, and the times that follow from it. |
//! | `profiles` | The RPCs for profiles and cards, and what other services ask. |
//! | `patience` | Refreshes the estimates, on request and every hour. |
//! | `holding` | Posts the holding message to customers who wait. |
//!
//! Invariant: an estimate alone changes nothing for customers. The region's profile must turn on the
//! holding message or the callback suggestion.

mod holding;
mod model;
#[cfg(test)]
mod model_test;
mod patience;
pub(crate) mod profiles;
#[cfg(test)]
mod service_test;

use std::sync::Arc;

use kit::{Registry, ServiceContext};

use crate::Reporting;

kit::include_messages!("antiphon.regions", stored);

/// The service's state on one node. It describes the customer regions from the local replica.
pub struct Regions {
    context: ServiceContext,
    reporting: Arc<Reporting>,
}

/// Adds the service to a node.
pub(crate) fn register(
    context: &ServiceContext,
    registry: &mut Registry,
    reporting: Arc<Reporting>,
) -> Arc<Regions> {
    context.names_sites::<stored::Profile>(
        |profile, rename| rename.apply([&mut profile.region]),
        |_, site| Some(format!("the customer region {site} has a profile: delete it")),
    );
    context.names_sites::<stored::Estimates>(
        |estimates, rename| {
            rename.apply(estimates.regions.iter_mut().map(|estimate| &mut estimate.region));
        },
        // They are history, and are shown only for a site or a profile that exists.
        |_, _| None,
    );
    let service = Arc::new(Regions { context: context.clone(), reporting });
    let holding = Arc::new(holding::Holding(service.clone()));
    registry.workers.push(holding.clone());
    registry.jobs.push(holding);
    let refresh = Arc::new(patience::Refresh(service.clone()));
    registry.jobs.push(refresh);
    registry.serve(&v1::SCHEMA, &[profiles::declare, patience::declare], service.clone());
    service
}
