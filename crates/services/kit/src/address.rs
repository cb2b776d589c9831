//! The identity under which every service stores a customer's data.

use proto_api::v1::ConversationSummary;

/// A customer's ID on one channel account.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address {
    /// The channel account.
    pub account: String,
    /// The customer's ID on that account. The `customers` service gives it its form.
    pub customer: String,
}

impl Address {
    /// Returns the address that a conversation was opened with.
    pub fn of(conversation: &ConversationSummary) -> Self {
        Self { account: conversation.account.clone(), customer: conversation.customer.clone() }
    }

    /// Returns an index key for the records of this customer.
    pub fn index_key(&self) -> String {
        format!("customer/{}/{}/{}", self.account.len(), self.account, self.customer)
    }
}
