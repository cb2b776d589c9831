//! Callbacks and messages that customers leave instead of waiting.
//!
//! A callback is an ordinary conversation that stays in its queue without a connected customer, and
//! a record in the conversation's cell that says how to reach them. `settings` decides what an
//! account offers, `request` creates callbacks, `staff` reads them, and `lifecycle` follows their
//! conversations and deletes them.

mod lifecycle;
mod request;
#[cfg(test)]
mod service_test;
mod settings;
mod staff;

use std::sync::Arc;

use proto_api::v1::{ConversationState, ConversationSummary, GetConversationRequest, Refusal};
use requests::errors::internal;
use requests::methods::Handlers;
use service_kit::{PersonalData, Registry, ServiceContext};

/// The service's public API.
#[allow(missing_docs, clippy::all, reason = "generated code")]
pub mod v1 {
    include!(concat!(env!("OUT_DIR"), "/antiphon.callbacks.v1.rs"));
}

#[allow(clippy::all, reason = "generated code")]
mod stored {
    include!(concat!(env!("OUT_DIR"), "/antiphon.callbacks.store.v1.rs"));
}

/// Adds the service to a node.
pub fn register(context: &ServiceContext, registry: &mut Registry) {
    registry.methods.add_schema(&v1::SCHEMA);
    registry.methods.add_local(handlers(), context.clone());
    let lifecycle = Arc::new(lifecycle::Lifecycle(context.clone()));
    let personal_data: Arc<dyn PersonalData> = lifecycle.clone();
    (context.links.personal_data.lock()).push(Arc::downgrade(&personal_data));
    registry.workers.push(lifecycle.clone());
    registry.timers.push(lifecycle);
}

fn handlers() -> Handlers<ServiceContext> {
    Handlers::new(&[request::declare, settings::declare, staff::declare])
}

/// Reads a conversation with the system's rights.
async fn conversation(context: &ServiceContext, id: &str) -> Result<ConversationSummary, Refusal> {
    let request = GetConversationRequest { conversation_id: id.to_owned() };
    let found = context.api.call_as_system(&request).await?.conversation;
    found.ok_or_else(|| internal("the response has no conversation"))
}

/// Returns true if the conversation is over for its customer.
fn has_ended(conversation: &ConversationSummary) -> bool {
    use ConversationState::{Abandoned, Closed, WrapUp};
    matches!(conversation.state(), WrapUp | Closed | Abandoned)
}
