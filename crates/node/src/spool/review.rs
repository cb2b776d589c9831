//! Operator commands that list and drop spooled messages.
//!
//! These commands never return message text. A message is dropped only by its ID and customer, and
//! the log records which operator dropped it.
//!
//! See `deliver` for delivery and `store` for the files. The node admin handlers route these
//! commands to other nodes.

use pb::api::v1::{
    DropStoredMessageRequest, DropStoredMessageResponse, ListStoredMessagesResponse, Refusal,
    StoredMessage,
};
use pb::raft::v1::SpooledMessage;

use super::{Spool, shelf};
use crate::refuse;

/// Maximum number of messages in one listing. Refused messages are listed first.
const LISTED_MAX: usize = 1_000;

impl Spool {
    /// Lists the messages in this node's spool. `node` is this node's name, which is echoed in the
    /// response.
    pub(crate) fn stored(&self, node: &str) -> ListStoredMessagesResponse {
        let mut kept = self.0.shelf.all();
        let waiting = u32::try_from(kept.len()).unwrap_or(u32::MAX);
        kept.sort_by_key(|(_, refused)| refused.is_none());
        let messages = kept.iter().take(LISTED_MAX);
        ListStoredMessagesResponse {
            node: node.to_owned(),
            messages: messages.map(|(kept, why)| shown(kept, *why)).collect(),
            waiting,
        }
    }

    /// Drops a spooled message without delivering it.
    ///
    /// # Errors
    /// Fails if the message's file cannot be deleted.
    pub(crate) async fn let_go(
        &self,
        node: &str,
        request: &DropStoredMessageRequest,
    ) -> Result<DropStoredMessageResponse, Refusal> {
        let customer = (request.account.as_str(), request.customer.as_str());
        let found = self.0.shelf.of_id(customer, &request.message_id);
        for number in &found {
            let forgotten = self.0.shelf.forget(*number).await;
            forgotten.map_err(|error| {
                refuse::internal(format!("failed to delete the spooled message from disk: {error}"))
            })?;
            let (id, staff) = (&request.message_id, &request.staff);
            tracing::warn!(at_node = node, id, staff, "an operator dropped a spooled message");
        }
        Ok(DropStoredMessageResponse {
            node: node.to_owned(),
            dropped: !found.is_empty(),
        })
    }
}

fn shown(kept: &SpooledMessage, refused: Option<&str>) -> StoredMessage {
    let message = kept.message.as_ref();
    let opening = kept.otherwise.as_ref();
    let (account, customer) = shelf::customer_of(kept);
    let sent_ms = match (message, opening) {
        (Some(message), _) => message.sent_ms,
        (None, Some(opening)) => opening.sent_ms,
        (None, None) => 0,
    };
    StoredMessage {
        message_id: shelf::id_of(kept).to_owned(),
        account: account.to_owned(),
        customer: customer.to_owned(),
        conversation_id: message.map_or_else(String::new, |sent| sent.conversation_id.clone()),
        sent_ms,
        refused: refused.unwrap_or_default().to_owned(),
    }
}
