//! How other services reach customers on external channels.

use proto_api::v1::{Attachment, ConversationSummary, Refusal};

use super::Address;
use crate::mail_fields::leads_to;
use crate::{Credential, Transaction};

/// What precedes the six digits of a verification code in a message. It marks a code that a mail
/// quotes, which staff must not see.
pub const VERIFICATION_CODE_PREFIX: &str = "VERIFY-";

/// The start of the thread of a mail to staff. Such a mail leaves only through the staff mailbox. It is
/// marked as automatic, and an answer to it becomes no request.
pub const STAFF_THREAD_PREFIX: &str = "staff/";

/// The start of the thread of a link that confirms an address. Such links have daily limits of their
/// own, so the outbox does not count them as automatic mail.
pub const CONFIRMATION_THREAD_PREFIX: &str = "confirmation/";

/// A channel account that has an adapter, as customers know it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ChannelInfo {
    /// The channel's name, such as `WeChat`.
    pub display_name: String,
    /// The adapter's name, such as `whatsapp`.
    pub adapter: String,
    /// What the provider calls the account: Twilio's number or service, or Meta's ID of a number.
    /// Empty for other providers.
    pub provider_account: String,
    /// How customers reach the account. May be empty.
    pub public_address: String,
    /// A mailbox's further addresses, from which it also answers.
    pub aliases: Vec<String>,
    /// The phone number to give to customers while the account is down. May be empty.
    pub hotline: String,
    /// The accounts to use instead, in order of preference.
    pub fallback_accounts: Vec<String>,
    /// True if the account's customers are email addresses.
    pub is_email: bool,
    /// True if the provider proves who a sender is. Mail and SMS do not.
    pub authenticates_senders: bool,
    /// True if an API key that may not act for customers can write as any of them, and read the replies.
    pub has_forgeable_senders: bool,
    /// True while no site reaches the provider, or while the account is disabled.
    pub is_down: bool,
    /// True for the mailbox that an admin has chosen to send mail to staff.
    pub sends_staff_mail: bool,
}

impl ChannelInfo {
    /// Returns the alias that a normalized address leads to, an empty string for the main address,
    /// or `None` if the address is not this mailbox's.
    pub fn alias_for(&self, address: &str) -> Option<&str> {
        let exact = self.aliases.iter().find(|alias| alias.eq_ignore_ascii_case(address));
        match exact.or_else(|| self.aliases.iter().find(|alias| leads_to(address, alias))) {
            Some(alias) => Some(alias),
            None => leads_to(address, &self.public_address).then_some(""),
        }
    }

    /// Returns true if a conversation lacks the proof that this account's senders have, as one does that
    /// was opened while its webhooks could be forged.
    pub fn doubts(&self, conversation: &ConversationSummary) -> bool {
        self.authenticates_senders && !conversation.verified
    }
}

/// A request that has just arrived by mail.
#[derive(Debug, Clone, Copy, Default)]
pub struct NewRequest<'a> {
    /// The mailbox's channel account.
    pub account: &'a str,
    /// The number under which the customer knows the request.
    pub number: &'a str,
    /// The name that the sender gave. May be empty.
    pub customer_name: &'a str,
    /// The customer's language tag. May be empty.
    pub language: &'a str,
    /// The queue in which the request waits.
    pub queue: &'a str,
}

/// Why a message is sent, which decides the limits that apply to it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Purpose {
    /// A person wrote it, or the customer asked for it. It is held until it can be sent.
    #[default]
    Reply,
    /// An automatic message that the customer needs, such as a bot's answer or a survey.
    Announcement,
    /// An automatic message that is left out to save a reply quota, such as a greeting.
    Notice,
}

/// A stored file of a message.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct MessageFile {
    /// The file.
    pub attachment: Attachment,
    /// For an image that a mail's HTML shows, the ID in its `cid:` address. Otherwise empty.
    pub content_id: String,
}

/// What a message has if it goes out as a mail. Every field may be empty.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OutboxMail {
    /// The alias to send from. A mailbox that does not have it uses its main address.
    pub alias: String,
    /// The complete subject.
    pub subject: String,
    /// The recipients that staff have chosen. A message that has any never changes its channel.
    pub to: Vec<String>,
    /// The recipients of copies.
    pub cc: Vec<String>,
    /// The hidden recipients.
    pub bcc: Vec<String>,
    /// The Message-IDs of the thread without angle brackets, oldest first.
    pub references: Vec<String>,
    /// The ID of the file with the sanitized body.
    pub html_file_id: String,
    /// The line above the quoted or forwarded mail.
    pub quote_heading: String,
    /// The ID of the file with that mail's sanitized body.
    pub quoted_html_file_id: String,
    /// That mail's text, if it has no such file.
    pub quoted_text: String,
}

/// A message for the outbox.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct OutboxMessage {
    /// The ticket's ID, or else a key such as `survey/ID` of at most 128 bytes. The messages of one
    /// thread are sent in order.
    pub thread: String,
    /// The position in the thread. For a ticket, it is the entry's sequence number.
    pub sequence: u32,
    /// True if `thread` is a ticket in the same cell. The message then follows the ticket's route,
    /// carries a token with which answers find the ticket, and is reported to
    /// [`Tickets::report_delivery`](super::Tickets::report_delivery).
    pub is_ticket: bool,
    /// The customer, who owns the files. Erasing them deletes the message.
    pub customer: Address,
    /// The one address to send to. If `None`, the message goes to the customer, or to one of their
    /// verified identities if their own channel cannot take it.
    pub recipient: Option<Address>,
    /// Why it is sent.
    pub purpose: Purpose,
    /// The customer's language tag. May be empty.
    pub language: String,
    /// The name of the agent who wrote it. May be empty.
    pub author_name: String,
    /// The text, at most 192 KiB.
    pub text: String,
    /// The link or the code that the text contains, if any. An answer by mail revokes it.
    pub credential: Option<Credential>,
    /// The files.
    pub files: Vec<MessageFile>,
    /// What it has if it goes out as a mail.
    pub mail: OutboxMail,
    /// The earliest time to send it, in Unix milliseconds, or 0.
    pub not_before_ms: u64,
    /// When to give up, in Unix milliseconds, or 0 for seven days from now.
    pub give_up_ms: u64,
}

/// A message with a one-time code, for which a person is waiting.
#[derive(Debug, Clone, Copy)]
pub struct CodeMessage<'a> {
    /// Identifies the message across attempts.
    pub key: &'a str,
    /// The text. If it has several lines, the first is also a mail's subject.
    pub text: &'a str,
    /// The customer's language tag. May be empty.
    pub language: &'a str,
    /// The code's identity. An answer by mail revokes it.
    pub credential: &'a Credential,
}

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

/// Reaches customers on external channels.
#[async_trait::async_trait]
pub trait Channels: Send + Sync {
    /// Describes an account from the local replica, or returns `None` if it has no adapter.
    fn info(&self, account: &str) -> Option<ChannelInfo>;

    /// Returns the mailbox that writes to an account's customers about a ticket in `queue`, which may
    /// be empty. A mailbox's name never decides.
    fn mailbox_for(&self, account: &str, queue: &str) -> SendingMailbox;

    /// Returns the other mailboxes that have an account's residency, sorted by name.
    fn mailboxes_beside(&self, _account: &str) -> Vec<String> {
        Vec::new()
    }

    /// Returns the addresses and aliases of all mailboxes. They are never recipients.
    fn own_addresses(&self) -> Vec<String> {
        Vec::new()
    }

    /// Returns true if a sender's account lists them as always allowed or as a contact form. The
    /// block list does not apply to them.
    fn always_allows(&self, _sender: &Address) -> bool {
        false
    }

    /// Returns a mailbox's answer to a new request, which is empty if it sends none. Returns `None`
    /// if the mailbox leaves that to the queue's texts.
    fn acknowledgment(&self, _request: &NewRequest<'_>) -> Option<String> {
        None
    }

    /// Adds a message to the outbox as part of a cell's transaction. The outbox sends it at least
    /// once after the commit. The caller must not commit the same thread and sequence twice.
    fn enqueue(&self, writes: &mut Transaction, message: &OutboxMessage);

    /// Adds the removal of a message from a cell's outbox to a transaction, which conflicts if the
    /// outbox starts to send the message first.
    ///
    /// # Errors
    /// Returns `NOT_ALLOWED` if the message may have been sent.
    async fn cancel(
        &self,
        writes: &mut Transaction,
        cell: u32,
        thread: &str,
        sequence: u32,
    ) -> Result<(), Refusal>;

    /// Records that a messenger's customer wrote to another help desk at `wall_ms`, because the
    /// provider's reply window counts from then. A later message that is known stays.
    async fn note_imported_message(&self, _sender: &Address, _wall_ms: u64) -> Result<(), Refusal> {
        Ok(())
    }

    /// Makes one attempt to send a code, without the outbox.
    ///
    /// # Errors
    /// Returns `NOT_ALLOWED` if the account has no adapter or the provider will never accept the
    /// message, and a refusal with a retry hint if the provider is unavailable.
    async fn send(&self, to: &Address, message: CodeMessage<'_>) -> Result<(), Refusal>;
}
