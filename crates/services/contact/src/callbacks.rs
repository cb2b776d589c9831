//! Phone calls that customers ask for instead of waiting.
//!
//! A callback is an ordinary conversation that stays in its queue without a connected customer, and
//! a record in the conversation's cell that has their number. `settings` decides what an
//! account offers, `request` creates callbacks, `staff` reads them, and `lifecycle` follows their
//! conversations and deletes them.

mod lifecycle;
mod request;
#[cfg(test)]
mod service_test;
mod settings;
mod staff;

use std::sync::Arc;

use customers::Customers;
use kit::{PersonalData, Registry, ServiceContext};
use reports::Regions;

use crate::{Deps, Incidents};

kit::include_messages!("antiphon.callbacks", stored);

/// The service's state on one node.
struct Callbacks {
    context: ServiceContext,
    customers: Arc<Customers>,
    regions: Arc<Regions>,
    incidents: Arc<Incidents>,
}

/// Adds the service to a node.
pub(crate) fn register(
    context: &ServiceContext,
    registry: &mut Registry,
    deps: &Deps,
    incidents: Arc<Incidents>,
) {
    let service = Callbacks {
        context: context.clone(),
        customers: deps.customers.clone(),
        regions: deps.regions.clone(),
        incidents,
    };
    registry.serve(&v1::SCHEMA, HANDLERS, service);

    let lifecycle = Arc::new(lifecycle::Lifecycle(context.clone()));
    let personal_data: Arc<dyn PersonalData> = lifecycle.clone();
    (context.extensions.personal_data.lock()).push(Arc::downgrade(&personal_data));
    customers::index_addresses::<stored::Callback>(context);
    registry.workers.push(lifecycle.clone());
    registry.jobs.push(lifecycle);
}

const HANDLERS: &[kit::Declare<Callbacks>] = &[request::declare, settings::declare, staff::declare];
