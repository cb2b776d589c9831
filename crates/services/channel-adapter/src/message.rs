//! Messages and events in a form that does not depend on the provider.

use bytes::Bytes;

/// Something that a provider reports.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// A customer wrote.
    Message(InboundMessage),
    /// A message that was sent earlier has a new status.
    Report(DeliveryReport),
    /// Authentic data could not be parsed, or failed a check of its sender.
    Rejected(Rejected),
}

/// A message from a customer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct InboundMessage {
    /// The provider's ID, which is the same for every redelivery. Together with `sender`, it is
    /// unique within the channel account.
    pub provider_id: String,
    /// The customer's address, in the form that [`OutboundMessage::recipient`] takes.
    pub sender: String,
    /// The customer's name. May be empty.
    pub sender_name: String,
    /// The customer's language tag. May be empty.
    pub language: String,
    /// The plain text, without quoted earlier messages. It has no length limit.
    pub text: String,
    /// The earlier messages that the customer's mail client quoted. May be empty.
    pub quoted: String,
    /// The attached files.
    pub files: Vec<InboundFile>,
    /// If not empty, the provider keeps the message, and its inline file with the index `N` can be
    /// [downloaded](crate::Adapter::download) later with the reference `{files_reference}/N`.
    pub files_reference: String,
    /// When the customer sent it, in Unix milliseconds, or 0 if unknown.
    pub sent_ms: u64,
    /// True if a program sent it, like an out-of-office reply. It must never be answered
    /// automatically.
    pub is_automatic: bool,
    /// State that replies need, such as a mail's subject and references. At most 4 KiB. The latest
    /// one is passed back in [`OutboundMessage::thread`].
    pub thread: String,
    /// The [`OutboundMessage::reply_token`]s that the message claims to answer, newest first and at
    /// most 8. They are not verified yet.
    pub reply_tokens: Vec<String>,
}

/// A file in a customer's message. Its type is detected later, from its content.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InboundFile {
    /// The name that the customer gave, or one that the adapter chose.
    pub name: String,
    /// The content.
    pub content: FileContent,
}

/// The content of an inbound file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FileContent {
    /// The bytes came with the message.
    Inline(Bytes),
    /// The provider keeps the bytes. See [`Adapter::download`](crate::Adapter::download).
    Remote(String),
}

/// A provider's report about a message that was sent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeliveryReport {
    /// The ID that [`Adapter::send`](crate::Adapter::send) returned.
    pub provider_id: String,
    /// The new status.
    pub status: DeliveryStatus,
}

/// What became of a message that the provider had accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DeliveryStatus {
    /// It reached the customer.
    Delivered,
    /// The customer read it.
    Read,
    /// It bounced or was dropped, for this reason.
    Failed(String),
}

/// Inbound data that is kept for an admin to inspect.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Rejected {
    /// The claimed sender. May be empty.
    pub sender: String,
    /// Why the data did not become a message.
    pub reason: String,
    /// The data, or its start.
    pub raw: Bytes,
    /// The size of the whole data.
    pub size_bytes: u64,
}

/// One message to a customer, within the adapter's [`Capabilities`](crate::Capabilities).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OutboundMessage {
    /// A key that is the same for every attempt: 32 lowercase hexadecimal digits.
    pub idempotency_key: String,
    /// The customer's address.
    pub recipient: String,
    /// The name of the agent who wrote the message. May be empty.
    pub author_name: String,
    /// The plain text. May be empty if there is a file.
    pub text: String,
    /// The attached files.
    pub files: Vec<OutboundFile>,
    /// The template to send in place of `text`.
    pub template: Option<Template>,
    /// True if no person wrote the message.
    pub is_automatic: bool,
    /// The [`InboundMessage::thread`] of the customer's latest message. May be empty.
    pub thread: String,
    /// A signed token that identifies the conversation when the customer's reply repeats it. It has
    /// at most 64 lowercase letters, digits and hyphens, and may be empty.
    pub reply_token: String,
    /// The address of the account's webhook, for providers that take it with each message.
    pub webhook_url: String,
}

/// A file in a message to a customer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutboundFile {
    /// The file's name.
    pub name: String,
    /// The detected media type.
    pub content_type: String,
    /// The content.
    pub bytes: Bytes,
    /// A signed public address of the file, for providers that fetch it or cannot carry its type.
    pub url: String,
}

/// A message template that the provider has approved.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Template {
    /// The name at the provider.
    pub name: String,
    /// The language code at the provider.
    pub language: String,
    /// The values of the placeholders, in order.
    pub parameters: Vec<String>,
}
