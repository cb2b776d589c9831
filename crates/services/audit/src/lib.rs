//! The audit log: who did what, to which object, and with what outcome.
//!
//! Entries are records in the control group or in the cell of the conversation that they concern.
//! They get there in one of two ways, both offered by [`ports::AuditLog`]:
//!
//! - An action that writes to a Raft log carries its entry in the same log entry.
//! - Any other action is appended to a file on the node (`buffer`), which `log` flushes once the
//!   group has a quorum. `admission` keeps floods out of the file.
//!
//! `list` serves `AuditService`. The edge decides which calls are recorded, and with which details.

mod admission;
mod buffer;
mod entry;
mod list;
mod log;
#[cfg(test)]
mod log_test;

use std::io;
use std::sync::Arc;

use requests::methods::Handlers;
use service_kit::{Registry, ServiceContext};

pub use log::METRICS;

/// The service's public API.
#[allow(missing_docs, clippy::all, reason = "generated code")]
pub mod v1 {
    include!(concat!(env!("OUT_DIR"), "/antiphon.audit.v1.rs"));
}

/// The stored messages.
#[allow(missing_docs, unreachable_pub, clippy::all, reason = "generated code")]
mod store {
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/antiphon.audit.store.v1.rs"));
    }
}

/// Adds the service to a node, and returns the log for other components to write to.
///
/// # Errors
/// Fails if the buffer file exists and cannot be read.
pub async fn register(
    context: &ServiceContext,
    registry: &mut Registry,
) -> io::Result<Arc<dyn ports::AuditLog>> {
    let handlers = Handlers::new(&[list::declare]);
    registry.methods.add_local(handlers, context.store.clone());
    registry.methods.add_schema(&v1::SCHEMA);
    Ok(log::Log::start(context, &registry.metrics).await?)
}
