//! How other services create, read and comment on tickets.

use proto_api::v1::Refusal;

use super::Address;

/// Why a service creates a ticket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TicketOrigin {
    /// The bot has taken a request that no agent can serve now.
    Bot,
    /// A survey has a bad score. The ticket is a follow-up for the supervisors, and the customer
    /// neither sees it nor receives notifications about it.
    Survey,
}

/// A ticket that a service creates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewTicket {
    /// Identifies the cause, in at most 128 bytes. A customer has one ticket for each key.
    pub key: String,
    /// Why it is created.
    pub origin: TicketOrigin,
    /// The customer.
    pub customer: Address,
    /// The customer's name. May be empty.
    pub customer_name: String,
    /// The customer's language tag. May be empty.
    pub language: String,
    /// The conversation to link. May be empty.
    pub conversation_id: String,
    /// The subject, which is shortened if necessary.
    pub subject: String,
    /// The description, which is shortened if necessary.
    pub description: String,
}

/// The part of a ticket that other services use.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TicketSummary {
    /// The customer. Both fields are empty for a problem.
    pub customer: Address,
    /// The customer's name. May be empty.
    pub customer_name: String,
    /// The customer's language tag. May be empty.
    pub language: String,
    /// The user name of the assignee. May be empty.
    pub assignee: String,
}

/// Acts on tickets without an access check.
#[async_trait::async_trait]
pub trait Tickets: Send + Sync {
    /// Creates and dispatches a ticket, and returns its ID. This is idempotent by key.
    async fn create(&self, ticket: &NewTicket) -> Result<String, Refusal>;

    /// Returns a ticket, or `None` if it does not exist.
    async fn get(&self, id: &str) -> Result<Option<TicketSummary>, Refusal>;

    /// Adds an internal comment. `request_id` is the idempotency key.
    ///
    /// # Errors
    /// Returns `NOT_FOUND` if the ticket does not exist, and `NOT_ALLOWED` if it is closed.
    async fn comment(&self, request_id: &str, id: &str, text: &str) -> Result<(), Refusal>;
}
