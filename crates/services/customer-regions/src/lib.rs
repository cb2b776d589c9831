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

use requests::methods::Handlers;
use service_kit::{Regions, Registry, ServiceContext};

/// The service's public API.
#[allow(missing_docs, clippy::all, reason = "generated code")]
pub mod v1 {
    include!(concat!(env!("OUT_DIR"), "/antiphon.regions.v1.rs"));
}

/// The stored messages, nested as their package is, because they refer to those of the API.
#[allow(clippy::all, reason = "generated code")]
mod store {
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/antiphon.regions.store.v1.rs"));
    }
}

use store::v1 as stored;

/// The service's state on one node.
struct Service {
    context: ServiceContext,
}

/// Adds the service to a node.
pub fn register(context: &ServiceContext, registry: &mut Registry) {
    let service = Arc::new(Service { context: context.clone() });
    let link: Arc<dyn Regions> = service.clone();
    context.links.regions.set(&link);
    let holding = Arc::new(holding::Holding(service.clone()));
    registry.workers.push(holding.clone());
    registry.timers.push(holding);
    let refresh = Arc::new(patience::Refresh(service.clone()));
    registry.timers.push(refresh);
    let handlers = Handlers::new(&[profiles::declare, patience::declare]);
    registry.methods.add_schema(&v1::SCHEMA);
    registry.methods.add_local(handlers, service);
}

impl Service {
    fn now_ms(&self) -> u64 {
        self.context.env.clock.now_ms()
    }
}
