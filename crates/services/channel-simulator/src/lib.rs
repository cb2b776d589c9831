//! A messenger and a mailbox for `antiphon dev`, which need nothing installed.
//!
//! `provider` keeps the messages and outages in the control group, so that every node sees the same
//! provider. `adapter` connects the `channels` service to it, and `service` plays the customers.
//! `mail` puts the mailbox's messages through the parser and the composer of real mail.
//!
//! Invariant: outside a development cluster, the adapter does not exist and every RPC is refused.

mod adapter;
mod mail;
mod provider;
mod service;
#[cfg(test)]
mod service_test;

use std::sync::Arc;

use channel_adapter::AdapterFactory;
use kit::{PersonalData, Registry, ServiceContext};

kit::include_messages!("antiphon.simulator", stored);

/// The adapter's name in a channel account's settings.
pub const ADAPTER: &str = "simulated";

/// Adds the service to a node. Returns the `simulated` adapter if `is_dev` is true.
pub fn register(
    context: &ServiceContext,
    registry: &mut Registry,
    is_dev: bool,
) -> Option<Arc<dyn AdapterFactory>> {
    let simulator = service::Simulator { context: context.clone(), is_dev };
    registry.serve(&v1::SCHEMA, &[service::declare], simulator);
    if !is_dev {
        return None;
    }
    let factory = Arc::new(adapter::Factory(context.store.clone()));
    let personal_data: Arc<dyn PersonalData> = factory.clone();
    context.extensions.personal_data.lock().push(Arc::downgrade(&personal_data));
    Some(factory)
}
