//! Skeleton.

use service_kit::{Registry, ServiceContext};

/// The service's public API.
#[allow(missing_docs, clippy::all, reason = "generated code")]
pub mod v1 {
    include!(concat!(env!("OUT_DIR"), "/antiphon.bots.v1.rs"));
}

/// Adds the service to a node.
pub fn register(_context: &ServiceContext, registry: &mut Registry) {
    registry.methods.add_schema(&v1::SCHEMA);
}
