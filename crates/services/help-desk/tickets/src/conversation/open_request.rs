//! The request with which a ticket opens a conversation, or asks where one would be queued.

use ports::requests::validate;
use proto_api::v1::{Attachment, ConversationSummary, OpenRequest};

use crate::v1::Ticket;

/// What a ticket's conversation starts with.
#[derive(Debug, Clone, Default)]
pub(crate) struct Opening {
    pub(crate) request_id: String,
    /// The `OpenRequest.thread`, by which Sync finds the ticket.
    pub(crate) thread: String,
    /// The queue, or `None` to let the intake rules choose.
    pub(crate) queue: Option<String>,
    pub(crate) text: String,
    pub(crate) files: Vec<Attachment>,
    /// True if the customer has proved their identity.
    pub(crate) is_verified: bool,
    pub(crate) skips_bot: bool,
    /// The conversation whose attributes and language it takes.
    pub(crate) earlier: Option<ConversationSummary>,
}

/// Returns the request for an asynchronous conversation with a ticket's customer.
pub(crate) fn open_request(ticket: &Ticket, opening: Opening) -> OpenRequest {
    let earlier = opening.earlier.unwrap_or_default();

    // Staff can give a ticket any language, which must not keep it from getting a conversation.
    let mut languages = [&earlier.language, &ticket.language].into_iter();
    let language = languages.find(|language| validate::name("language", language).is_ok());
    let language = language.cloned().unwrap_or_default();

    OpenRequest {
        request_id: opening.request_id,
        account: ticket.account.clone(),
        customer: ticket.customer.clone(),
        display_name: ticket.customer_name.clone(),
        language,
        attributes: earlier.attributes,
        thread: opening.thread,
        queue: opening.queue.unwrap_or_default(),
        text: opening.text,
        attachments: opening.files,
        asynchronous: true,
        skip_bot: opening.skips_bot,
        verified: opening.is_verified,
        ..OpenRequest::default()
    }
}
