//! Marks the conversations in which someone other than the customer may write as the customer.
//!
//! Such a conversation does not count as verified, whatever it was opened with. The record has no
//! personal data, and is stored in the conversation's cell.

use kit::ServiceContext;

/// Exists once a conversation was entered without proof of identity, such as by mail or by a link.
#[derive(Clone, PartialEq, prost::Message)]
pub struct UnverifiedAccess {
    /// The ID of the conversation.
    #[prost(string, tag = "1")]
    id: String,
    #[prost(uint64, tag = "2")]
    expiry: u64,
}

kit::entity!(|marker| UnverifiedAccess {
    kind: "identity_doubt",
    reserved: true,
    id: marker.id.clone(),
    expires_at_ms: marker.expiry,
});

impl UnverifiedAccess {
    /// Returns the mark of a conversation, whose ID must be in the canonical form.
    pub fn of_conversation(context: &ServiceContext, conversation_id: &str) -> Self {
        Self { id: conversation_id.to_owned(), expiry: context.expiry_after_archive_ms(0) }
    }
}
