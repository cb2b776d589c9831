//! The address at which a customer has chosen to receive replies.

use service_kit::{Address, DAY_MS, Entity as _, Stored};

use crate::model::hash;
use crate::stored::{Owner, ReplyAddress};

/// How long a confirmation link is valid.
pub const LINK_MS: u64 = 7 * DAY_MS;

impl ReplyAddress {
    /// Returns the record that was read, or else an empty one.
    pub fn or_new(read: Option<&Stored<Self>>, identity: &Address) -> Self {
        let owner =
            Owner { account: identity.account.clone(), customer: identity.customer.clone() };
        match read {
            Some(read) => read.value.clone(),
            None => Self { owner: Some(owner), ..Self::default() },
        }
    }

    /// Sets the address. A different one must be confirmed again.
    pub fn choose(&mut self, address: &str) {
        if self.address.as_deref() != Some(address) {
            self.address = Some(address.to_owned());
            self.is_confirmed = false;
            self.is_link_withheld = false;
            self.link_expires_wall_ms = 0;
        }
        if address.is_empty() {
            self.transcript_ticket_ids.clear();
        }
    }

    /// Returns true if a link was sent to the address within a day.
    pub fn has_fresh_link(&self, now_ms: u64) -> bool {
        !self.is_link_withheld && now_ms + LINK_MS < self.link_expires_wall_ms + DAY_MS
    }

    /// Returns the hash that binds a confirmation link to this customer and address.
    pub fn address_hash(&self) -> String {
        let key = self.id();
        hash(&[key.as_str(), self.address()])
    }
}
