//! Keeps a customer's new messages behind their spooled ones.
//!
//! No message that passes through this node overtakes a spooled message from the same customer.
//! There are two exceptions: a message with a non-retryable refusal, which may never be delivered,
//! and a message refused by a full queue, which the customer needs to find out about.
//!
//! See `deliver` for background delivery and the parent module for spooling.

use std::time::Duration;

use ports::requests::access::customer_access::CustomerAccess;
use proto_api::v1::{OpenRequest, SendRequest, stream_conversation_request};
use proto_internal::raft::v1::{ForwardCall, ForwardStreamRequest, forward_stream_request};
use tokio::time::timeout;
use types::ids::CellId;

use super::{LEADER_ATTEMPT_TIMEOUT, Spool};
use crate::forward::call_timeout;

/// Maximum time that a new customer stream waits for spooled messages to be delivered. Clients
/// allow four seconds for a stream to start.
const STREAM_FLUSH_TIMEOUT: Duration = Duration::from_millis(1_500);

/// Identifies a customer: the channel account (the widget, mailbox or number that they contact) and
/// their key within it.
type CustomerRef = (String, String);

impl Spool {
    /// Delivers the spooled messages of the customer making this call, and returns true if the call
    /// can proceed. Uses at most half of the call's timeout.
    pub(super) async fn flush_before_call(&self, call: &ForwardCall) -> bool {
        if self.pending_count() == 0 {
            return true;
        }
        let sender = match call.request::<OpenRequest>() {
            Some(opening) => Some((opening.account, opening.customer)),
            None => call
                .request::<SendRequest>()
                .and_then(|message| self.conversation_customer(&message.conversation_id)),
        };
        // A stranger must neither wait for another customer's messages nor learn that they exist.
        let access = CustomerAccess::of(call.principal.as_deref()).ok();
        let sender = sender.filter(|(account, customer)| {
            access.is_some_and(|access| access.allows(account, customer))
        });
        let Some((account, customer)) = sender else {
            return true;
        };
        let within = if self.0.quorum_probe.reaches_cell_quorum(CellId(call.group)) {
            call_timeout(call) / 2
        } else {
            LEADER_ATTEMPT_TIMEOUT.min(call_timeout(call) / 2)
        };
        self.flush_customer(&account, &customer, within).await
    }

    /// Delivers the spooled messages of a conversation's customer before their newly opened stream
    /// carries any traffic.
    pub(super) async fn flush_before_stream(&self, conversation: &str) {
        if self.pending_count() == 0 {
            return;
        }
        if let Some((account, customer)) = self.conversation_customer(conversation)
            && !self.flush_customer(&account, &customer, STREAM_FLUSH_TIMEOUT).await
        {
            tracing::debug!(
                conversation,
                "stream started before all spooled messages were delivered"
            );
        }
    }

    /// Delivers a customer's spooled messages, with `within` as the timeout. Returns true if none
    /// remain, or if the rest are blocked by a refusal and will not be delivered soon.
    async fn flush_customer(&self, account: &str, customer: &str, within: Duration) -> bool {
        let earlier = self.0.store.customer_messages(account, customer);
        if earlier.is_empty() {
            return true;
        }
        let refused = timeout(within, self.deliver_in_order(earlier)).await;
        matches!(refused, Ok(Some(_))) || !self.0.store.has_customer(account, customer)
    }

    /// Returns the customer of a conversation, from the local replica or from a spooled message.
    fn conversation_customer(&self, conversation: &str) -> Option<CustomerRef> {
        let id = ports::requests::validate::conversation(conversation).ok()?;
        let known = self.0.cells.serving_replica(id.cell).and_then(|cell| {
            cell.view.with(|cell, _| {
                let found = cell.state().conversation(id)?;
                Some((found.account.to_string(), found.customer.to_string()))
            })
        });
        known.or_else(|| self.0.store.conversation_customer(conversation))
    }
}

/// Returns the ID of the conversation that a stream attaches to, unless the stream only observes
/// it.
pub(super) fn attached_conversation(first: &ForwardStreamRequest) -> Option<String> {
    let Some(forward_stream_request::Request::Conversation(attach)) = &first.request else {
        return None;
    };
    match &attach.request {
        Some(stream_conversation_request::Request::Start(begin)) if !begin.observe => {
            Some(begin.conversation_id.clone())
        }
        _ => None,
    }
}
