//! Pure rules of mail: subjects, participants, and who may see which mail.
//!
//! A ticket has a public thread with its customer and the participants, and private threads with
//! third parties, such as the recipients of a forward.
//!
//! Invariant: a reply never quotes a note or another customer's entry. It quotes a mail that one of
//! its recipients did not have only if that is the latest one, the customer is on both, and that
//! recipient is new to the thread.

use jiff::Timestamp;
use jiff::tz::TimeZone;
use service_kit::mail_fields::{Recipients, bare_subject};
use service_kit::{OutboxMail, account_config, locales, queue_config};
use text::is_blank;
use types::routing_config::RoutingConfig;

use crate::check::SUBJECT_BYTES_MAX;
use crate::edit::push_recent;
use crate::model::one_line;
use crate::stored::{EntryRecord, MailParts, MailThread};
use crate::v1::{
    ActorKind, MailHeaders, Mailbox, ReplyState, SenderWarning, Ticket, TicketAttachment,
};

/// The limit on a ticket's participants, and on its third parties.
const PARTICIPANTS_MAX: usize = 100;
const REFERENCES_MAX: usize = 20;

/// A mail by staff that is ready for the outbox.
#[derive(Debug, Clone, Default)]
pub(crate) struct ComposedMail {
    pub(crate) headers: MailHeaders,
    pub(crate) parts: MailParts,
    pub(crate) outbox: OutboxMail,
    /// True if the customer must not see it.
    pub(crate) is_private: bool,
    /// What follows the text, including the blank line before it. May be empty.
    pub(crate) signature: String,
    /// The inline images of the quoted mail.
    pub(crate) quoted_images: Vec<TicketAttachment>,
    /// Until when it waits in the outbox, in Unix milliseconds.
    pub(crate) undo_until_ms: u64,
}

pub(crate) fn mailboxes(addresses: &[String]) -> Vec<Mailbox> {
    let mailbox = |address: &String| Mailbox { address: address.clone(), name: String::new() };
    addresses.iter().map(mailbox).collect()
}

/// Returns a subject that has `prefix`, such as `Re`, and no other.
pub(crate) fn prefixed(prefix: &str, subject: &str) -> String {
    one_line(&format!("{prefix}: {}", bare_subject(subject)), SUBJECT_BYTES_MAX)
}

impl MailParts {
    /// Returns the Message-IDs that an answer to this mail refers to: the first, and the latest.
    pub(crate) fn answer_references(&self) -> Vec<String> {
        let mut references = self.references.clone();
        references.extend((!self.mail_id.is_empty()).then(|| self.mail_id.clone()));
        while references.len() > REFERENCES_MAX {
            references.remove(1);
        }
        references
    }
}

impl MailThread {
    /// Returns the subject of the next public mail.
    pub(crate) fn reply_subject(&self, ticket_subject: &str) -> String {
        if !self.subject.is_empty() {
            prefixed("Re", &self.subject)
        } else if self.references.is_empty() {
            ticket_subject.to_owned()
        } else {
            prefixed("Re", ticket_subject)
        }
    }

    /// Decides whether the customer may see an inbound mail, and takes over its participants.
    /// Returns true if it may be answered automatically.
    pub(crate) fn admit(&mut self, customer: &str, content: &mut EntryRecord) -> bool {
        let headers = content.entry().mail.clone().unwrap_or_default();
        let parts = content.mail.clone().unwrap_or_default();
        let sender = headers.sender().to_owned();
        let is_customer = sender == customer || headers.warning() == SenderWarning::ContactForm;
        let is_participant =
            self.participants.contains(&sender) && !self.third_parties.contains(&sender);
        // An unknown sender may be a colleague of a third party.
        let is_public = is_customer
            || is_participant
            || headers.includes(customer)
            || self.third_parties.is_empty();
        content.entry_mut().public = is_public;
        if content.is_quiet {
            return false;
        }
        let is_trusted = headers.warning() == SenderWarning::Unspecified;
        if is_trusted {
            let list = if is_public { &mut self.participants } else { &mut self.third_parties };
            for address in headers.open_recipients().filter(|address| *address != customer) {
                if list.len() < PARTICIPANTS_MAX && !list.contains(address) {
                    list.push(address.clone());
                }
            }
        }
        if is_public {
            self.references = parts.answer_references();
            // The customer's next mail has this subject.
            let is_shared = is_customer || (is_trusted && headers.includes(customer));
            if is_shared && !is_blank(bare_subject(&headers.subject)) {
                self.subject = one_line(&headers.subject, SUBJECT_BYTES_MAX);
            }
        }
        if is_customer {
            self.set_reply_to(headers.reply_to.unwrap_or_default().address);
        } else if is_trusted && is_participant && sender == self.reply_to {
            self.needs_recipient = false;
        }
        is_customer && is_trusted && !parts.is_bulk && !self.needs_recipient
    }

    /// Records who may have written the request in the customer's place. Unless `address` is empty,
    /// staff choose the recipients until it has answered.
    pub(crate) fn set_reply_to(&mut self, address: String) {
        self.needs_recipient = !address.is_empty();
        self.reply_to = address;
    }

    /// Returns the address of the request's author.
    pub(crate) fn author<'a>(&'a self, customer: &'a str) -> &'a str {
        if self.reply_to.is_empty() { customer } else { &self.reply_to }
    }

    /// Returns true unless two threads of one customer may be from different people, such as two
    /// users of a contact form.
    pub(crate) fn has_same_author(&self, other: &Self, customer: &str) -> bool {
        let is_unknown = !self.reply_to.is_empty() && self.reply_to == customer;
        self.reply_to == other.reply_to && !is_unknown
    }

    /// Makes third parties of those who take part only in another author's thread.
    pub(crate) fn set_apart(&mut self, other: &Self, customer: &str) {
        for address in other.participants.iter().chain([&other.reply_to]) {
            let is_shared = address == customer
                || *address == self.reply_to
                || self.participants.contains(address);
            if !address.is_empty() && !is_shared {
                push_recent(&mut self.third_parties, address, PARTICIPANTS_MAX);
            }
        }
    }

    /// Returns true if a mail to these recipients belongs to a thread with third parties.
    pub(crate) fn is_private(&self, customer: &str, recipients: &Recipients) -> bool {
        recipients.all().all(|address| address != customer)
            && recipients.to.iter().any(|address| self.third_parties.contains(address))
    }

    /// Takes over the addresses of a thread of the same customer.
    pub(crate) fn include(&mut self, other: &Self) {
        for address in &other.participants {
            push_recent(&mut self.participants, address, PARTICIPANTS_MAX);
        }
        for address in &other.third_parties {
            push_recent(&mut self.third_parties, address, PARTICIPANTS_MAX);
        }
    }

    /// Takes over the recipients and the subject of a mail by staff.
    pub(crate) fn remember(&mut self, customer: &str, mail: &ComposedMail) {
        let is_other = |address: &&String| *address != customer;
        let list = if mail.is_private { &mut self.third_parties } else { &mut self.participants };
        for address in mail.headers.open_recipients().filter(is_other) {
            push_recent(list, address, PARTICIPANTS_MAX);
        }
        for address in mail.headers.bcc.iter().map(|mailbox| &mailbox.address).filter(is_other) {
            push_recent(&mut self.third_parties, address, PARTICIPANTS_MAX);
        }
        if !mail.is_private && mail.headers.includes(customer) {
            self.subject.clone_from(&mail.headers.subject);
        }
    }
}

/// Returns true for a mail that a person or a bot has written in this ticket, and not taken back.
fn is_quotable(content: &EntryRecord) -> bool {
    let entry = content.entry();
    let is_canceled = entry.delivery.iter().any(|sent| sent.state() == ReplyState::Canceled);
    // A greeting says nothing about the request.
    let is_written = entry.mail.is_some() && entry.actor_kind() != ActorKind::System;
    is_written && content.owner.is_none() && !content.is_quiet && !is_canceled
}

/// Returns the mail that a reply to these recipients quotes. `entries` start with the latest.
pub(crate) fn quoted_mail(
    entries: impl Iterator<Item = EntryRecord>,
    customer: &str,
    recipients: &Recipients,
) -> Option<EntryRecord> {
    let goes_to = |wanted: &str| recipients.all().any(|address| address == wanted);
    let mails = Vec::from_iter(entries.filter(is_quotable));
    let is_new = |address: &str| {
        let mut all = mails.iter().filter_map(|content| content.entry().mail.as_ref());
        !all.any(|headers| headers.includes(address))
    };
    for (position, content) in mails.iter().enumerate() {
        let entry = content.entry();
        let headers = entry.mail.as_ref()?;
        // A stranger can name recipients who never had the mail.
        if headers.warning() == SenderWarning::NewParticipant && !goes_to(headers.sender()) {
            continue;
        }
        let reply_to = headers.reply_to.as_ref().filter(|_| headers.sender() == customer);
        let has_had = |address: &str| {
            headers.includes(address) || reply_to.is_some_and(|named| named.address == address)
        };
        let is_shared =
            position == 0 && entry.public && headers.includes(customer) && goes_to(customer);
        // Someone who is on another mail of the thread was left out of this one on purpose.
        if recipients.all().all(|address| has_had(address) || (is_shared && is_new(address))) {
            return Some(content.clone());
        }
    }
    None
}

/// Returns the time zone of a ticket's opening hours, or else that of its account's site, or else UTC.
pub(crate) fn company_zone(config: Option<&RoutingConfig>, ticket: &Ticket) -> TimeZone {
    let name = config.and_then(|config| {
        let queue = queue_config(config, &ticket.queue);
        Some(match queue.and_then(|queue| queue.hours.as_ref()) {
            Some(hours) => &config.hours.get(hours)?.time_zone,
            None => &config.sites.get(&account_config(config, &ticket.account)?.site)?.time_zone,
        })
    });
    name.and_then(|name| TimeZone::get(name).ok()).unwrap_or(TimeZone::UTC)
}

/// Formats a time in Unix milliseconds for the text of a mail.
pub(crate) fn local_time(wall_ms: u64, zone: &TimeZone) -> String {
    let wall_ms = i64::try_from(wall_ms).unwrap_or_default();
    let instant = Timestamp::from_millisecond(wall_ms).unwrap_or(Timestamp::UNIX_EPOCH);
    instant.to_zoned(zone.clone()).strftime("%Y-%m-%d %H:%M %Z").to_string()
}

/// Returns the line above a quoted or forwarded entry.
pub(crate) fn quote_heading(
    content: &EntryRecord,
    language: &str,
    zone: &TimeZone,
    is_forward: bool,
) -> String {
    let entry = content.entry();
    let name = match entry.mail.as_ref().and_then(|headers| headers.from.as_ref()) {
        Some(from) if from.name.is_empty() => from.address.clone(),
        Some(from) => format!("{} <{}>", from.name, from.address),
        None => entry.public_author().to_owned(),
    };
    let time = local_time(entry.wall_ms, zone);
    let key = match (is_forward, name.is_empty()) {
        (_, true) => "server.tickets.earlierMessage",
        (true, false) => "server.tickets.forwarded",
        (false, false) => "server.tickets.wrote",
    };
    locales::format(language, key, &[("name", name.as_str()), ("time", time.as_str())])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subject_has_one_prefix() {
        assert_eq!(prefixed("Re", "RE: AW: Fwd: Order 12: late"), "Re: Order 12: late");
        assert_eq!(prefixed("Fwd", "回复：订单"), "Fwd: 订单");
    }

    #[test]
    fn references_keep_the_first_and_the_latest() {
        let parts = MailParts {
            mail_id: "last".to_owned(),
            references: (0..40).map(|number| number.to_string()).collect(),
            ..MailParts::default()
        };
        let references = parts.answer_references();
        assert_eq!(references.len(), REFERENCES_MAX);
        assert_eq!([&references[0], &references[REFERENCES_MAX - 1]], ["0", "last"]);
    }
}
