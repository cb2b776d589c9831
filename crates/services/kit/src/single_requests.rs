//! Requests that are exported and erased without the rest of their customer's data.
//!
//! Several people can share an identity: those who use one browser, or one contact form that sends
//! mail. A request with an address then belongs to that address.
//!
//! Where an erasure needs an identity, as for its job, its tombstone and a restore, a request has a
//! [stand-in](SingleRequest::stand_in).

use ports::requests::shared_records::customer_records::{conversation_tombstone_id, identity_id};
use ports::requests::validate;
use proto_api::v1::{ConversationSummary, Refusal};

use crate::{Address, DataSubject};

/// The account of the stand-ins. No caller can ask for one, because a name has no control character.
const STAND_IN_ACCOUNT: &str = "\trequest";

/// A ticket, with what belongs to it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SingleRequest {
    /// The identity that has made it.
    pub customer: Address,
    /// The name in the ticket.
    pub customer_name: String,
    /// The ticket's subject.
    pub subject: String,
    /// The ticket, and then its sub-tasks and the same person's tickets that were merged into it.
    pub ticket_ids: Vec<String>,
    /// The conversations of those tickets.
    pub conversation_ids: Vec<String>,
}

impl SingleRequest {
    /// Returns the identity that stands for a ticket's request. The time tells apart the tickets that
    /// have the same ID in two clusters.
    pub fn stand_in(ticket_id: &str, created_wall_ms: u64) -> Address {
        let customer = format!("{ticket_id}/{created_wall_ms}");
        Address { account: STAND_IN_ACCOUNT.to_owned(), customer }
    }

    /// Returns the ID of the ticket that an identity stands for, or `None` for a customer's identity.
    pub fn ticket_of(identity: &Address) -> Option<&str> {
        let (ticket_id, _) = identity.customer.split_once('/')?;
        (identity.account == STAND_IN_ACCOUNT).then_some(ticket_id)
    }

    /// Returns true for the ID of one of its tickets or conversations.
    pub fn covers(&self, id: &str) -> bool {
        self.ticket_ids.iter().chain(&self.conversation_ids).any(|own| own == id)
    }

    /// Returns true if an exported value has one of its IDs as `conversationId` or `ticketId`.
    pub fn is_named_in(&self, value: &serde_json::Value) -> bool {
        let mut ids =
            ["conversationId", "ticketId"].into_iter().filter_map(|name| value[name].as_str());
        ids.any(|id| self.covers(id))
    }

    /// Returns its conversations, under an identity about which nothing is stored.
    pub fn conversations_only(&self) -> DataSubject {
        let customer = identity_id(STAND_IN_ACCOUNT, &self.ticket_ids.concat());
        let identity = Address { account: self.customer.account.clone(), customer };
        DataSubject { identity, conversation_ids: self.conversation_ids.clone() }
    }

    /// Returns the cell and the ID of the tombstone that erases one of a request's conversations.
    ///
    /// # Errors
    /// Refuses a conversation whose ID is malformed.
    pub fn tombstone_of(conversation: &ConversationSummary) -> Result<(u32, String), Refusal> {
        let id = validate::conversation(&conversation.conversation_id)?;
        let identity = identity_id(&conversation.account, &conversation.customer);
        let tombstone =
            conversation_tombstone_id(&identity, id.index.0, conversation.opened_wall_ms);
        Ok((id.cell.0, tombstone))
    }
}
