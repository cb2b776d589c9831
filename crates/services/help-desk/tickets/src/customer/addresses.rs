//! The addresses at which a widget's customer receives replies.
//!
//! Each ticket names its own address. The customer's record knows which addresses are confirmed, and
//! has the address of tickets that name none.
//!
//! Invariant: a ticket's address changes only if the customer changes it for that ticket, turns mail
//! off, or loses the verified identity that it came from.

use channels::CONFIRMATION_THREAD_PREFIX;
use kit::{Address, DAY_MS, Entity as _, Stored};

use crate::model::policy::hash;
use crate::stored::{LinkedAddress, Owner, ReplyAddress, TicketRecord};
use crate::v1::{CustomerEmail, Reach, Ticket};

/// How long a confirmation link is valid.
pub const LINK_MS: u64 = 7 * DAY_MS;
/// The number of other addresses that a record keeps.
const OTHERS_MAX: usize = 20;

/// What an address depends on, apart from the customer's record.
pub struct Circumstances<'a> {
    /// The addresses among the customer's verified identities.
    pub verified: &'a [String],
    /// True if a mailbox can send.
    pub has_mailbox: bool,
    /// The current time, in Unix milliseconds.
    pub now_ms: u64,
}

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

    /// Returns true if the customer has asked for no mail at all.
    pub fn is_turned_off(&self) -> bool {
        self.address.as_deref() == Some("")
    }

    /// Returns true if a ticket has the address of new tickets, and has had only its first conversation
    /// and no reply. Nothing was then written for that address's owner.
    pub fn is_inherited(&self, record: &TicketRecord) -> bool {
        let ticket = record.ticket();
        self.address.as_deref() == Some(ticket.reply_email.as_str())
            && ticket.conversation_ids.len() <= 1
            && record.exchange().reply_sequence == 0
    }

    /// Returns every address that was sent a link.
    pub fn linked(&self) -> Vec<LinkedAddress> {
        let mut all = self.others.clone();
        if self.is_confirmed || (self.link_expires_wall_ms > 0 && !self.is_link_withheld) {
            all.push(LinkedAddress {
                address: self.address().to_owned(),
                is_confirmed: self.is_confirmed,
                link_expires_wall_ms: self.link_expires_wall_ms,
                has_link_failed: self.has_link_failed,
            });
        }
        all
    }

    fn link_of(&self, address: &str) -> Option<LinkedAddress> {
        self.linked().into_iter().find(|linked| linked.address == address)
    }

    /// Notes that an address was sent a link, or has followed one.
    pub fn set_link(&mut self, linked: LinkedAddress) {
        self.others.retain(|other| other.address != linked.address);
        if self.address() == linked.address {
            self.is_confirmed = linked.is_confirmed;
            self.link_expires_wall_ms = linked.link_expires_wall_ms;
            self.has_link_failed = linked.has_link_failed;
            self.is_link_withheld = false;
            return;
        }
        if self.others.len() >= OTHERS_MAX {
            let unconfirmed = self.others.iter().position(|other| !other.is_confirmed);
            self.others.remove(unconfirmed.unwrap_or(0));
        }
        self.others.push(linked);
    }

    /// Sets the address of the tickets that have none. An empty one turns all mail off.
    pub fn choose(&mut self, address: &str, now_ms: u64) {
        let linked = self.linked();
        self.address = Some(address.to_owned());
        self.is_confirmed = false;
        self.has_link_failed = false;
        self.others.clear();
        if address.is_empty() {
            self.is_link_withheld = false;
            self.link_expires_wall_ms = 0;
            self.transcript_ticket_ids.clear();
            return;
        }

        // An address that is never confirmed expires even if it gets no link.
        self.is_link_withheld = true;
        self.link_expires_wall_ms = now_ms + LINK_MS;
        for linked in linked {
            self.set_link(linked);
        }
    }

    /// Returns true if a link was sent to an address, and is valid until at least `wall_ms`.
    pub fn has_link_until(&self, address: &str, wall_ms: u64) -> bool {
        let is_valid = |linked: LinkedAddress| {
            !linked.has_link_failed && wall_ms < linked.link_expires_wall_ms
        };
        self.link_of(address).is_some_and(is_valid)
    }

    /// Returns the outbox's thread for a link, by which a report about its mail finds this record.
    pub fn link_thread(&self, linked: &LinkedAddress) -> String {
        let address_hash = self.address_hash(&linked.address);
        let expires_wall_ms = linked.link_expires_wall_ms;
        format!("{CONFIRMATION_THREAD_PREFIX}{}/{address_hash}/{expires_wall_ms}", self.id())
    }

    /// Returns the ID of the record that a [`Self::link_thread`] belongs to.
    pub fn id_in_thread(thread: &str) -> Option<&str> {
        Some(thread.strip_prefix(CONFIRMATION_THREAD_PREFIX)?.split_once('/')?.0)
    }

    /// Notes that a link's mail will never arrive. Returns false if that is known, or if the link was
    /// followed or replaced.
    pub fn fail_link(&mut self, thread: &str) -> bool {
        let is_awaited =
            |linked: &LinkedAddress| !linked.has_link_failed && self.link_thread(linked) == thread;
        let Some(linked) = self.linked().into_iter().find(is_awaited) else {
            return false;
        };
        self.set_link(LinkedAddress { has_link_failed: true, ..linked });
        true
    }

    /// Returns when the last link expires, or `None` if the record is needed for longer.
    pub(crate) fn last_link_expiry_ms(&self) -> Option<u64> {
        if self.linked().iter().any(|linked| linked.link_expires_wall_ms == 0) {
            return None;
        }
        let others = self.others.iter().map(|other| other.link_expires_wall_ms);
        others.chain([self.link_expires_wall_ms]).max().filter(|wall_ms| *wall_ms > 0)
    }

    /// Returns the hash that binds a confirmation link to this customer and an address.
    pub fn address_hash(&self, address: &str) -> String {
        hash(&[self.id().as_str(), address])
    }

    /// Returns the state of an address that the customer has entered.
    pub fn email_at(&self, address: &str, circumstances: &Circumstances) -> CustomerEmail {
        let confirmed = circumstances.verified.iter().any(|verified| verified == address)
            || self.link_of(address).is_some_and(|linked| linked.is_confirmed);
        let is_awaited = !address.is_empty() && !confirmed;
        CustomerEmail {
            address: address.to_owned(),
            confirmed,
            available: circumstances.has_mailbox,
            link_withheld: is_awaited && !self.has_link_until(address, circumstances.now_ms),
            link_failed: is_awaited && self.link_of(address).is_some_and(|it| it.has_link_failed),
        }
    }

    /// Returns where the mail about a ticket goes, or that about a new one.
    pub fn email_for(
        &self,
        ticket: Option<&Ticket>,
        circumstances: &Circumstances,
    ) -> CustomerEmail {
        let verified = circumstances.verified.first().map_or("", String::as_str);
        let own =
            ticket.filter(|it| it.identity() == self.identity() && !it.reply_email.is_empty());
        let Some(ticket) = own.filter(|_| !self.is_turned_off()) else {
            return self.email_at(self.address.as_deref().unwrap_or(verified), circumstances);
        };

        // An identity that is no longer the customer's must not get a link either.
        let email = self.email_at(&ticket.reply_email, circumstances);
        if ticket.reach() == Reach::Email && email.link_withheld {
            return self.email_at(verified, circumstances);
        }
        email
    }
}
