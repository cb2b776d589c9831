//! How a service takes part in the export, the erasure and the redaction of a customer's data.

use proto_api::v1::Refusal;

use crate::{Address, Redaction, SingleRequest};

/// A customer's identity, with the IDs of all its conversations.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DataSubject {
    /// The identity.
    pub identity: Address,
    /// The conversations that were opened with this identity.
    pub conversation_ids: Vec<String>,
}

/// How an address occurs in the data of an identity whose ID is something else.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AddressUse {
    /// The identity's customer has given it as their own, and has proven that.
    Confirmed,
    /// They have given it without proof, or the identity is shared with another address's owner.
    Unconfirmed,
    /// Several people share the identity, and one of its requests has the address.
    Request {
        /// See [`SingleRequest::stand_in`].
        stand_in: Address,
        /// True if the request's author has proven the address.
        is_confirmed: bool,
    },
    /// The address has sent or received mail in the identity's ticket with this ID.
    Participant(String),
}

/// An identity in whose data an address occurs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AddressHolder {
    /// The identity.
    pub identity: Address,
    /// How the address occurs.
    pub usage: AddressUse,
}

/// Exports, erases and redacts what one service stores about a customer.
///
/// Export and erasure ask every cell. An erasure runs within a [`Fence`](crate::Fence), so it must delete through
/// the record store, and must not spawn a task for that.
#[dyn_async::dyn_async]
pub trait PersonalData: Send + Sync {
    /// Returns the stored data as pairs of a kind and a JSON value.
    async fn export(
        &self,
        subject: &DataSubject,
    ) -> Result<Vec<(&'static str, serde_json::Value)>, Refusal>;

    /// Returns the exported kinds that have what staff or other people wrote, and so are not for the
    /// customer to read. Such a value can name a message in `messageId`, and files in `fileIds`, which
    /// the export then sets apart too.
    fn internal_kinds(&self) -> &'static [&'static str] {
        &[]
    }

    /// Returns the identities in whose data a normalized email address or phone number occurs. A
    /// service needs this only if it stores an address that is not the customer's ID.
    async fn holders(&self, _address: &str) -> Result<Vec<AddressHolder>, Refusal> {
        Ok(Vec::new())
    }

    /// Removes an address from the data of its [`Self::holders`], and keeps the rest of it. This is
    /// idempotent, and runs as [`Self::erase`] does.
    async fn forget(&self, _address: &str) -> Result<(), Refusal> {
        Ok(())
    }

    /// Deletes the stored data. This is idempotent, and runs within
    /// [`Store::read_write_after_barriers`](crate::Store::read_write_after_barriers).
    ///
    /// A person waits for this, and it runs at least twice. It should therefore commit only if it finds
    /// something, and not once for each record or cell in turn. See
    /// [`Store::delete_all`](crate::Store::delete_all).
    async fn erase(&self, subject: &DataSubject) -> Result<(), Refusal>;

    /// Returns the request of a ticket, if this service owns the ticket.
    async fn find_request(&self, _ticket_id: &str) -> Result<Option<SingleRequest>, Refusal> {
        Ok(None)
    }

    /// Like [`Self::export`], for one request. A service needs this and [`Self::erase_request`] only if
    /// it finds a request's records by their customer.
    async fn export_request(
        &self,
        request: &SingleRequest,
    ) -> Result<Vec<(&'static str, serde_json::Value)>, Refusal> {
        self.export(&request.conversations_only()).await
    }

    /// Like [`Self::erase`], for one request.
    async fn erase_request(&self, request: &SingleRequest) -> Result<(), Refusal> {
        self.erase(&request.conversations_only()).await
    }

    /// Removes a redaction's secrets from whatever can repeat or quote a message. `subject` has only
    /// the conversations of the redacted tickets. This is idempotent.
    ///
    /// There is no default, so that a new service cannot overlook it.
    async fn redact(&self, subject: &DataSubject, redaction: &Redaction) -> Result<(), Refusal>;

    /// Updates the copies of a conversation's note, which said `former` and now says `text`.
    async fn change_note(
        &self,
        _conversation_id: &str,
        _former: &str,
        _text: &str,
    ) -> Result<(), Refusal> {
        Ok(())
    }

    /// Passes the identities that the service has data about to `search`, after a restore. A service
    /// needs this only if such an identity can have neither a profile nor a conversation.
    async fn identify(
        &self,
        _search: &mut crate::recovery::erasures::IdentitySearch,
    ) -> Result<(), Refusal> {
        Ok(())
    }
}
