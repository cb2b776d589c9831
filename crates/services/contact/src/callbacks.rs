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

use kit::{PersonalData, Registry, ServiceContext};

kit::include_messages!("antiphon.callbacks", stored);

/// Adds the service to a node.
pub fn register(context: &ServiceContext, registry: &mut Registry) {
    kit::use_links!(registry, context.links, [incidents, regions]);
    registry.serve(&v1::SCHEMA, HANDLERS, context.clone());
    let lifecycle = Arc::new(lifecycle::Lifecycle(context.clone()));
    let personal_data: Arc<dyn PersonalData> = lifecycle.clone();
    (context.links.personal_data.lock()).push(Arc::downgrade(&personal_data));
    context.index_addresses::<stored::Callback>();
    registry.workers.push(lifecycle.clone());
    registry.jobs.push(lifecycle);
}

const HANDLERS: &[kit::Declare<ServiceContext>] =
    &[request::declare, settings::declare, staff::declare];
