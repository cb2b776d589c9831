//! The webhooks service.

use std::io;

use service_kit::{Registry, ServiceContext};

/// The service's public API.
#[allow(missing_docs, clippy::all, reason = "generated code")]
pub mod v1 {
    include!(concat!(env!("OUT_DIR"), "/antiphon.webhooks.v1.rs"));
}

/// Adds the service to a node.
pub async fn register(_context: &ServiceContext, _registry: &mut Registry) -> io::Result<()> {
    todo!()
}
