//! What a ticket lets staff do with its customer.

use proto_api::v1::Principal;

/// Which of the staff who see a ticket may also see its customer, and act for them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum CustomerAccess {
    /// No one. No message is proven to be the customer's, and no creator who could see them has
    /// started it.
    #[default]
    None,
    /// Everyone but the creator, who has this [`Principal::label`]. The customer has not written.
    FromStaff(String),
    /// Everyone. The customer has made the request.
    FromCustomer,
}

impl CustomerAccess {
    /// Returns true if the caller may see the customer. Work that the caller has created for
    /// themselves never allows that, whatever their role.
    pub fn covers(&self, caller: &Principal) -> bool {
        match self {
            Self::None => false,
            Self::FromStaff(creator) => *creator != caller.label(),
            Self::FromCustomer => true,
        }
    }

    /// Returns true if the caller may run a procedure or pay without approval. A colleague's ticket
    /// is not enough. An API key's is, because that is how a shop's own contact form files requests.
    pub fn allows_acting(&self, caller: &Principal) -> bool {
        let is_from_user =
            matches!(self, Self::FromStaff(creator) if Principal::is_user_label(creator));
        self.covers(caller) && !is_from_user
    }
}
