//! A messenger and a mailbox for `antiphon dev`, which need nothing installed.
//!
//! `provider` keeps the messages and outages in the control group, so that every node sees the same
//! provider. `adapter` connects the `channels` service to it, and `service` plays the customers.
//!
//! Invariant: outside a development cluster, the adapter does not exist and every RPC is refused.

mod adapter;
mod provider;
mod service;
#[cfg(test)]
mod service_test;

use std::sync::Arc;

use channel_adapter::AdapterFactory;
use requests::methods::Handlers;
use service_kit::{Registry, ServiceContext};

/// The service's public API.
#[allow(missing_docs, clippy::all, reason = "generated code")]
pub mod v1 {
    include!(concat!(env!("OUT_DIR"), "/antiphon.simulator.v1.rs"));
}

#[allow(clippy::all, reason = "generated code")]
mod stored {
    include!(concat!(env!("OUT_DIR"), "/antiphon.simulator.store.v1.rs"));
}

/// The adapter's name in a channel account's settings.
pub const ADAPTER: &str = "simulated";

/// Adds the service to a node. Returns the `simulated` adapter if `is_dev` is true.
pub fn register(
    context: &ServiceContext,
    registry: &mut Registry,
    is_dev: bool,
) -> Option<Arc<dyn AdapterFactory>> {
    let simulator = service::Simulator { context: context.clone(), is_dev };
    registry.methods.add_schema(&v1::SCHEMA);
    let handlers = Handlers::new(&[service::declare]);
    registry.methods.add_local(handlers, simulator);
    is_dev.then(|| Arc::new(adapter::Factory(context.store.clone())) as _)
}
