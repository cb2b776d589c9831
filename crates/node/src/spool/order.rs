//! Keeps a customer's new messages behind their spooled ones.
//!
//! No message that passes through this node overtakes a spooled message from the same customer.
//! There are two exceptions: a message with a non-retryable refusal, which may never be delivered,
//! and a message refused by a full queue, which the customer needs to find out about.
//!
//! See `deliver` for background delivery and the parent module for spooling.

use std::time::Duration;

use domain::ids::CellId;
use pb::api::v1::attach_request;
use pb::raft::v1::{ForwardCall, ForwardUp, forward_call, forward_up};
use tokio::time::timeout;

use super::{ASK_WAIT, Spool};
use crate::doors::patience;

/// Maximum time that a new customer stream waits for spooled messages to be delivered. Clients
/// allow four seconds for a stream to start.
const STREAM_WAIT: Duration = Duration::from_millis(1_500);

/// A customer's channel account and customer key.
type Customer = (String, String);

impl Spool {
    /// Delivers the spooled messages of the customer making this call, and returns true if the call
    /// can proceed. Uses at most half of the call's timeout.
    pub(super) async fn may_follow(&self, call: &ForwardCall) -> bool {
        if self.waiting() == 0 {
            return true;
        }
        let writer = match &call.request {
            Some(forward_call::Request::Open(opening)) => {
                Some((opening.account.clone(), opening.customer.clone()))
            }
            Some(forward_call::Request::Send(message)) => self.writer_in(&message.conversation_id),
            _ => None,
        };
        let Some(writer) = writer else {
            return true;
        };
        let within = match self.has_way(CellId(call.group)) {
            true => patience(call) / 2,
            false => ASK_WAIT.min(patience(call) / 2),
        };
        self.sends_before(&writer, within).await
    }

    /// Delivers the spooled messages of a conversation's customer before their newly opened stream
    /// carries any traffic.
    pub(super) async fn catch_up(&self, conversation: &str) {
        if self.waiting() == 0 {
            return;
        }
        if let Some(writer) = self.writer_in(conversation)
            && !self.sends_before(&writer, STREAM_WAIT).await
        {
            tracing::debug!(
                conversation,
                "stream started before all spooled messages were delivered"
            );
        }
    }

    /// Delivers a customer's spooled messages, with `within` as the timeout. Returns true if none
    /// remain, or if the rest are blocked by a refusal and will not be delivered soon.
    async fn sends_before(&self, (account, customer): &Customer, within: Duration) -> bool {
        let earlier = self.0.shelf.of((account, customer));
        if earlier.is_empty() {
            return true;
        }
        let refused = timeout(within, self.send_all(earlier)).await;
        matches!(refused, Ok(Some(_))) || !self.0.shelf.has_of(account, customer)
    }

    /// Returns the customer of a conversation, from the local replica or from a spooled message.
    fn writer_in(&self, conversation: &str) -> Option<Customer> {
        let id = api::check::conversation(conversation).ok()?;
        let known = self.0.cells.seat(id.cell).and_then(|cell| {
            cell.view.with(|cell, _| {
                let found = cell.state().conversation(id)?;
                Some((found.account.to_string(), found.customer.to_string()))
            })
        });
        known.or_else(|| self.0.shelf.writer_in(conversation))
    }
}

/// Returns the ID of the conversation that a stream attaches to, unless the stream only observes
/// it.
pub(super) fn written_in(first: &ForwardUp) -> Option<String> {
    let Some(forward_up::Request::Attach(attach)) = &first.request else {
        return None;
    };
    match &attach.request {
        Some(attach_request::Request::Begin(begin)) if !begin.observe => {
            Some(begin.conversation_id.clone())
        }
        _ => None,
    }
}
