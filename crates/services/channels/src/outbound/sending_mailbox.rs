//! Chooses the mailbox that writes to a customer of another channel, such as a chat.
//!
//! Invariant: the order of the mailboxes decides nothing, so no answer leaves from another
//! department's address by chance.

/// The mailbox that writes to a customer of another channel.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SendingMailbox {
    /// This channel account.
    Account(String),
    /// Several could, and an admin must choose.
    Undecided,
    /// There is none with the customer's residency.
    Missing,
}

impl SendingMailbox {
    /// Returns the channel account, if one can send.
    pub fn account(&self) -> Option<&str> {
        match self {
            Self::Account(account) => Some(account),
            Self::Undecided | Self::Missing => None,
        }
    }
}

/// Knows the mailboxes that admins have chosen to send the answers to chats.
pub trait MailboxChoices: Send + Sync {
    /// Returns the choice for a channel account from the local replica.
    fn chosen_mailbox(&self, account: &str) -> Option<String>;
}

/// A mailbox with the customer's residency.
pub(crate) struct Candidate {
    pub(crate) account: String,
    /// The queue of its mail.
    pub(crate) queue: String,
}

/// Returns the mailbox of the ticket's queue, or else the first that an admin has `chosen`, that of
/// the queue in which the customer's channel starts, or the only one.
pub(crate) fn choose(
    mailboxes: &[Candidate],
    ticket_queue: &str,
    chosen: &[String],
    channel_queue: &str,
) -> SendingMailbox {
    if mailboxes.is_empty() {
        return SendingMailbox::Missing;
    }
    let all = Vec::from_iter(mailboxes.iter().map(|mailbox| &mailbox.account));
    let of_queue = |queue: &str| {
        let serving = mailboxes.iter().filter(|mailbox| mailbox.queue == queue);
        Vec::from_iter(serving.map(|mailbox| &mailbox.account))
    };
    let chosen_among =
        |accounts: &[&String]| chosen.iter().find(|it| accounts.contains(it)).cloned();
    let only = |accounts: &[&String]| (accounts.len() == 1).then(|| accounts[0].clone());

    let own = of_queue(if ticket_queue.is_empty() { channel_queue } else { ticket_queue });
    let found = only(&own)
        .or_else(|| chosen_among(&own))
        .or_else(|| chosen_among(&all))
        .or_else(|| only(&of_queue(channel_queue)))
        .or_else(|| only(&all));
    found.map_or(SendingMailbox::Undecided, SendingMailbox::Account)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answer_leaves_from_the_mailbox_of_its_queue_or_the_admin_must_choose() {
        let mailbox = |account: &str, queue: &str| Candidate {
            account: account.to_owned(),
            queue: queue.to_owned(),
        };
        let all = [mailbox("hr", "people"), mailbox("support", "help"), mailbox("vip", "help")];
        for (count, ticket_queue, chosen, channel_queue, expected) in [
            (2, "help", "hr", "people", Some("support")),
            (2, "sales", "", "help", Some("support")),
            (2, "sales", "support", "people", Some("support")),
            (2, "sales", "removed", "sales", None),
            (1, "sales", "", "sales", Some("hr")),
            (3, "help", "", "help", None),
            (3, "help", "vip", "help", Some("vip")),
        ] {
            let found = choose(&all[..count], ticket_queue, &[chosen.to_owned()], channel_queue);
            let expected = expected.map(|account| SendingMailbox::Account(account.to_owned()));
            assert_eq!(found, expected.unwrap_or(SendingMailbox::Undecided), "{ticket_queue}");
        }
        assert_eq!(choose(&[], "help", &[], "help"), SendingMailbox::Missing);
    }
}
