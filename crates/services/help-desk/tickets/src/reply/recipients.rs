//! Proposes the recipients of a reply by staff, for the inbox, the API and macros alike.
//!
//! Invariant: a reply never goes by default to a mailbox's own address, to an address that only a
//! mail with a warning names, or to a third party that staff have consulted without the customer.
//! After a merge, it goes to no one from another thread than that of the newest question.

use std::collections::BTreeSet;

use crate::v1::{
    ActorKind, MailHeaders, ProposedRecipients, ReplyState, SenderWarning, TicketEntry,
};

/// The people of an email ticket.
#[derive(Debug, Clone, Copy)]
pub struct Correspondents<'a> {
    /// The customer's address.
    pub customer: &'a str,
    /// Who receives a reply if no mail decides that, or `None` if staff must then choose.
    pub author: Option<&'a str>,
    /// The senders of merged tickets who receive copies.
    pub merged_senders: &'a [String],
}

/// A mail that a person has written and not taken back.
struct Mail<'a> {
    entry: &'a TicketEntry,
    headers: &'a MailHeaders,
    is_inbound: bool,
}

impl<'a> Mail<'a> {
    fn of(entry: &'a TicketEntry) -> Option<Self> {
        let headers = entry.mail.as_ref()?;
        let is_inbound = entry.actor_kind() == ActorKind::Customer;
        let is_by_person =
            (is_inbound || entry.actor_kind() == ActorKind::Staff) && !headers.automatic;
        let is_canceled = entry.delivery.iter().any(|sent| sent.state() == ReplyState::Canceled);
        let is_of_other_customer = !entry.copied_from.is_empty() && !entry.public;
        let counts = is_by_person && !headers.forwarded && !is_canceled && !is_of_other_customer;
        counts.then_some(Self { entry, headers, is_inbound })
    }

    fn recipients(&self) -> Vec<&'a str> {
        self.headers.open_recipients().map(String::as_str).collect()
    }

    /// Returns the address to which an inbound mail redirects its answer.
    fn reply_to(&self) -> Option<&'a str> {
        if !self.is_inbound {
            return None;
        }
        self.headers.reply_to.as_ref().map(|mailbox| mailbox.address.as_str())
    }

    /// Returns all addresses in the mail, except those of a listed contact form.
    fn addresses(&self) -> Vec<&'a str> {
        if self.headers.warning() == SenderWarning::ContactForm {
            return Vec::new();
        }
        let mut addresses = Vec::from_iter(self.reply_to());
        addresses.push(self.headers.sender());
        addresses.extend(self.recipients());
        addresses
    }

    /// Returns the main recipients and the copies of a reply to all.
    fn answer(&self, customer: &'a str, is_own: impl Fn(&str) -> bool) -> [Vec<&'a str>; 2] {
        let mut to = self.recipients();
        let mut cc = to.split_off(self.headers.to.len());
        let sender = self.headers.sender();
        if !self.is_inbound {
            return [to, cc];
        }
        if self.reply_to().is_some() {
            return [Vec::new(), Vec::new()];
        }
        if self.recipients().into_iter().any(is_own) {
            return [vec![sender], self.recipients()];
        }
        // A participant has written to the customer, as in an imported comment.
        if to.contains(&customer) {
            cc.insert(0, sender);
            return [vec![customer], cc];
        }
        // One of the main recipients is a list that leads to the mailbox, so they are left out.
        [vec![sender], cc]
    }
}

impl Correspondents<'_> {
    /// Returns the latest mail of the customer's thread whose addresses can be trusted.
    fn answered<'m, 'e>(&self, mails: &'m [Mail<'e>]) -> Option<&'m Mail<'e>> {
        let mut known = BTreeSet::from([self.customer]);
        let mut consulted = BTreeSet::new();
        let mut latest = None;
        // The ticket from which the thread has come, or an empty string for this one.
        let mut origin = "";
        for mail in mails.iter().filter(|mail| mail.entry.public) {
            let has_customer = mail.headers.includes(self.customer);
            let is_aside = if mail.is_inbound {
                !has_customer && consulted.contains(mail.headers.sender())
            } else {
                let recipients = mail.recipients();
                self.author.is_some() && !recipients.iter().any(|address| known.contains(address))
            };
            if is_aside {
                consulted.extend(mail.recipients());
                continue;
            }
            known.extend(mail.addresses());

            // A question from another thread starts afresh, even if its own addresses are not trusted.
            // An answer in another thread changes nothing.
            let copied_from = mail.entry.copied_from.as_str();
            if copied_from != origin {
                if mail.is_inbound && !mail.headers.is_doubtful() {
                    latest = None;
                } else if mail.is_inbound || !copied_from.is_empty() {
                    continue;
                }
                origin = copied_from;
            }

            // A mail that was split off can be a third party's.
            let is_foreign = !copied_from.is_empty() && !has_customer;
            if mail.headers.is_trusted() && !is_foreign {
                latest = Some(mail);
            }
        }
        latest
    }

    /// Proposes the recipients of a reply to all. `entries` are in order of time, and `is_own`
    /// recognizes the addresses of the mailbox.
    pub fn propose<'e>(
        &self,
        entries: impl Iterator<Item = &'e TicketEntry>,
        is_own: impl Fn(&str) -> bool,
    ) -> ProposedRecipients {
        let mails = Vec::from_iter(entries.filter_map(Mail::of));
        let answered = self.answered(&mails);
        let [to, mut cc] = match answered {
            Some(mail) => mail.answer(self.customer, &is_own),
            None => [Vec::from_iter(self.author), Vec::new()],
        };
        cc.extend(self.merged_senders.iter().map(String::as_str));
        let mut others =
            Vec::from_iter(mails.last().into_iter().chain(answered).flat_map(Mail::addresses));
        others.push(self.customer);

        let mut taken = BTreeSet::new();
        let mut usable = |addresses: Vec<&str>| {
            let mut kept = Vec::from_iter(addresses.into_iter().map(str::to_owned));
            kept.retain(|address| !address.is_empty() && !is_own(address));
            kept.retain(|address| taken.insert(address.clone()));
            kept
        };
        ProposedRecipients { to: usable(to), cc: usable(cc), others: usable(others) }
    }
}
