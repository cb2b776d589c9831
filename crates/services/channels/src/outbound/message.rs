//! The messages that other services give to the outbox.

use kit::{Address, Credential};
use proto_api::v1::Attachment;

/// The start of the thread of a mail to staff. Such a mail leaves only through the staff mailbox. It is
/// marked as automatic, and an answer to it becomes no request.
pub const STAFF_THREAD_PREFIX: &str = "staff/";

/// The start of the thread of a link that confirms an address. Such links have daily limits of their
/// own, so the outbox does not count them as automatic mail.
pub const CONFIRMATION_THREAD_PREFIX: &str = "confirmation/";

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
    /// [`Threads::report_delivery`](crate::Threads::report_delivery).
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
