//! Customer regions: their time zones, holidays, forms of address and patience.
//!
//! A customer region is the site of a conversation's channel account.
//!
//! | Module | Contents |
//! | --- | --- |
//! | `model` | Validation, the patience estimate, and the times that follow from it. |
//! | `profiles` | The RPCs for profiles and cards, and the link for other services. |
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
mod profiles;
#[cfg(test)]
mod service_test;

use std::sync::Arc;

use kit::{Regions, Registry, ServiceContext};

kit::include_messages!("antiphon.regions", stored);

/// The service's state on one node.
struct Service {
    context: ServiceContext,
}

/// Adds the service to a node.
pub fn register(context: &ServiceContext, registry: &mut Registry) {
    kit::use_links!(registry, context.links, [history]);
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
    let service = Arc::new(Service { context: context.clone() });
    let link: Arc<dyn Regions> = service.clone();
    context.links.regions.set(&link);
    let holding = Arc::new(holding::Holding(service.clone()));
    registry.workers.push(holding.clone());
    registry.jobs.push(holding);
    let refresh = Arc::new(patience::Refresh(service.clone()));
    registry.jobs.push(refresh);
    registry.serve(&v1::SCHEMA, &[profiles::declare, patience::declare], service);
}
