//! Operator commands that list and drop spooled messages.
//!
//! These commands never return message text. A message is dropped only by its ID and customer, and
//! the log records which operator dropped it.
//!
//! See `deliver` for delivery and `store` for the files. The node admin handlers route these
//! commands to other nodes.

use ports::requests::errors;
use ports::requests::limits::PageLimits;
use proto_api::v1::{
    DropSpooledMessageRequest, DropSpooledMessageResponse, ListSpooledMessagesRequest,
    ListSpooledMessagesResponse, Refusal, SpooledMessage,
};
use proto_internal::raft::v1::SpoolRecord;

use super::{Spool, store};

const PAGE: PageLimits = PageLimits { default: 1_000, max: 1_000 };

impl Spool {
    /// Lists the messages in this node's spool. `node` is this node's name, which is echoed in the
    /// response.
    pub fn list_messages(
        &self,
        node: &str,
        request: &ListSpooledMessagesRequest,
    ) -> ListSpooledMessagesResponse {
        let mut messages = Vec::new();
        for (spooled, reason) in self.0.store.all() {
            messages.push(summarize(&spooled, reason));
        }
        let total = u32::try_from(messages.len()).unwrap_or(u32::MAX);
        messages.retain(|message| position(message) > request.page_token);
        messages.sort_by_cached_key(position);
        let size = PAGE.size(request.page_size);
        let last = messages.get(size - 1).filter(|_| messages.len() > size);
        let next_page_token = last.map(position).unwrap_or_default();
        messages.truncate(size);
        ListSpooledMessagesResponse { node: node.to_owned(), messages, total, next_page_token }
    }

    /// Drops a spooled message without delivering it.
    ///
    /// # Errors
    /// Fails if the message's file cannot be deleted.
    pub async fn drop_message(
        &self,
        node: &str,
        request: &DropSpooledMessageRequest,
    ) -> Result<DropSpooledMessageResponse, Refusal> {
        let customer = ports::requests::normalize::customer(&request.customer);
        let found = self.0.store.find_by_id(&request.account, &customer, &request.message_id);
        for number in &found {
            let removed = self.0.store.remove(*number).await;
            removed.map_err(|error| {
                errors::internal(format!("failed to delete the spooled message from disk: {error}"))
            })?;
            let (id, operator) = (&request.message_id, &request.requested_by);
            tracing::warn!(at_node = node, id, operator, "an operator dropped a spooled message");
        }
        Ok(DropSpooledMessageResponse { node: node.to_owned(), dropped: !found.is_empty() })
    }
}

/// Returns a text that identifies a message, and sorts by its time.
fn position(message: &SpooledMessage) -> String {
    let SpooledMessage { sent_ms, account, customer, message_id, .. } = message;
    format!("{sent_ms:020} {account} {customer} {message_id}")
}

fn summarize(spooled: &SpoolRecord, refused: Option<&str>) -> SpooledMessage {
    let message = spooled.message.as_ref();
    let opening = spooled.open.as_ref();
    let (account, customer) = store::customer_of(spooled);
    let sent_ms = match (message, opening) {
        (Some(message), _) => message.sent_ms,
        (None, Some(opening)) => opening.sent_ms,
        (None, None) => 0,
    };
    SpooledMessage {
        message_id: store::id_of(spooled).to_owned(),
        account: account.to_owned(),
        customer: customer.to_owned(),
        conversation_id: message.map_or_else(String::new, |sent| sent.conversation_id.clone()),
        sent_ms,
        last_refusal: refused.unwrap_or_default().to_owned(),
    }
}
