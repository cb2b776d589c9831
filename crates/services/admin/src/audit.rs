//! The audit log: who did what, to which object, and with what outcome.
//!
//! Entries are records in the cell that they concern, or else in any cell. They get there in one of
//! two ways, both offered by [`ports::AuditLog`]:
//!
//! - An action that writes to a Raft log carries its entry in the same log entry. If that log is the
//!   control group's, `placement` later moves the entry to a cell.
//! - Any other action is appended to a file on the node (`buffer`), which `log` flushes once a cell
//!   accepts it. `admission` keeps floods out of the file.
//!
//! `list` serves `AuditService`. The edge decides which calls are recorded, and with which details.

mod admission;
mod buffer;
mod entry;
mod list;
mod log;
#[cfg(test)]
mod log_test;
mod placement;

use std::io;
use std::sync::Arc;

use customers::Customers;
use kit::{Registry, ServiceContext};

pub use log::METRICS;

kit::include_messages!("antiphon.audit", stored);

/// Adds the service to a node, and returns the log for other components to write to.
///
/// # Errors
/// Fails if the buffer file exists and cannot be read.
pub async fn register(
    context: &ServiceContext,
    registry: &mut Registry,
    customers: Arc<Customers>,
) -> io::Result<Arc<dyn ports::AuditLog>> {
    registry.serve(&v1::SCHEMA, &[list::declare], context.store.clone());
    Ok(log::Log::start(context, customers, &registry.metrics).await?)
}
