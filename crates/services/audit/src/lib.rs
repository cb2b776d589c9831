//! The audit service.

use std::io;
use std::sync::Arc;

use service_kit::{Registry, ServiceContext};

/// The service's public API.
#[allow(missing_docs, clippy::all, reason = "generated code")]
pub mod v1 {
    include!(concat!(env!("OUT_DIR"), "/antiphon.audit.v1.rs"));
}

/// Adds the service to a node, and returns the log for other components to write to.
pub async fn register(
    _context: &ServiceContext,
    _registry: &mut Registry,
) -> io::Result<Arc<dyn ports::AuditLog>> {
    todo!()
}
