//! Chat between staff: direct messages, one room for each team, and the room `all`.
//!
//! All records are in the lowest-numbered cell. `rooms` decides who is in a room, `model` numbers
//! messages and counts the unread ones, and `handlers` implements `TeamChatService`.
//!
//! Invariant: a message and its room's head change in one transaction, so a room's numbers never
//! repeat. They have gaps only after a restore.

mod handlers;
mod model;
mod rooms;
#[cfg(test)]
mod service_test;

use std::sync::Arc;

use kit::{Registry, ServiceContext, StaffDirectory};

pub use handlers::TEXT_BYTES_MAX;

kit::include_messages!("antiphon.teamchat", stored);

/// The service's state on one node.
struct TeamChat {
    context: ServiceContext,
    staff: Arc<dyn StaffDirectory>,
}

/// Adds the service to a node.
pub(crate) fn register(
    context: &ServiceContext,
    registry: &mut Registry,
    staff: Arc<dyn StaffDirectory>,
) {
    let chat = TeamChat { context: context.clone(), staff };
    registry.jobs.push(Arc::new(model::PreviewEraser));
    registry.serve(&v1::SCHEMA, &[handlers::declare], chat);
}
