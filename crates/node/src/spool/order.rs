//! What a customer says next while something is kept of them here.
//! Promise: nothing that comes through this node overtakes what it keeps of the same customer. Only what was refused with a
//! plain no, which may never get through, or for a full queue, of which customers are to read, holds up nobody who writes.
//! Not here: sending on by itself (`deliver`), keeping (`spool`).

use std::time::Duration;

use domain::ids::CellId;
use pb::api::v1::attach_request;
use pb::raft::v1::{ForwardCall, ForwardUp, forward_call, forward_up};
use tokio::time::timeout;

use super::{ASK_WAIT, Spool};
use crate::doors::patience;

/// A customer's stream waits no longer for what is kept of them: clients give it four seconds to begin.
const STREAM_WAIT: Duration = Duration::from_millis(1_500);

/// The account and the key of a customer.
type Customer = (String, String);

impl Spool {
    /// Sends on what is kept of the customer who says something by this call; whether the call may follow. Half of its time is
    /// left for that.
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

    /// Sends on what is kept of the customer whose stream was opened and carries nothing yet.
    pub(super) async fn catch_up(&self, conversation: &str) {
        if self.waiting() == 0 {
            return;
        }
        if let Some(writer) = self.writer_in(conversation)
            && !self.sends_before(&writer, STREAM_WAIT).await
        {
            tracing::debug!(
                conversation,
                "a stream begins before all kept messages are through"
            );
        }
    }

    /// Sends on what is kept of a customer; whether nothing is left that could still get through soon.
    async fn sends_before(&self, (account, customer): &Customer, within: Duration) -> bool {
        let earlier = self.0.shelf.of((account, customer));
        if earlier.is_empty() {
            return true;
        }
        let refused = timeout(within, self.send_all(earlier)).await;
        matches!(refused, Ok(Some(_))) || !self.0.shelf.has_of(account, customer)
    }

    /// The customer of a conversation, by the replica here or by what is kept.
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

/// The conversation in which a customer is going to write on a stream.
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
