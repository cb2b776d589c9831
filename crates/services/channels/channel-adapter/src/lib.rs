//! The interface between the `channels` service and the providers' wire protocols.
//!
//! An [`Adapter`] verifies and parses inbound data, sends one message, and probes its provider. It
//! stores nothing and never retries. Deduplication, ordering, retries, health and failover are
//! shared by all adapters, and live in the `channels` service. The `channel-mail` and
//! `channel-messengers` crates implement the adapters.
//!
//! Invariant: no error or log line of an adapter contains a credential or a message's text.

pub mod formatting;
pub mod html;
mod message;
mod options;
mod tokens;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

pub use message::{
    Consent, DeliveryReport, DeliveryStatus, Event, FileContent, InboundFile, InboundMail,
    InboundMessage, Mailbox, OutboundFile, OutboundMail, OutboundMessage, Relation, RelationKind,
    Suspended, SuspensionCause, Template,
};
pub use options::{OptionError, OptionSpec, Options};
pub use tokens::{TokenStore, Tokens};

/// Describes one kind of adapter, and creates an instance for each channel account.
#[async_trait::async_trait]
pub trait AdapterFactory: Send + Sync + 'static {
    /// Returns the adapter's name and options.
    fn spec(&self) -> &'static AdapterSpec;

    /// Returns true if an account with these options exchanges mail with email addresses.
    fn is_email(&self, _options: &std::collections::BTreeMap<String, String>) -> bool {
        false
    }

    /// Returns the ID of the number or app that customers see, which outlasts a change of credentials.
    /// Without one, all of the adapter's accounts count as the same sender.
    fn sender_id(&self, _options: &std::collections::BTreeMap<String, String>) -> Option<String> {
        None
    }

    /// Validates the options and creates an adapter, without contacting the provider.
    ///
    /// # Errors
    /// Returns the first option that is missing or malformed.
    async fn build(
        &self,
        account: &str,
        options: &Options,
        env: &platform::Env,
    ) -> Result<Arc<dyn Adapter>, OptionError>;
}

/// The static description of an adapter.
#[derive(Debug)]
pub struct AdapterSpec {
    /// The name in a channel account's settings, such as `wechat`.
    pub name: &'static str,
    /// The name that customers know the channel by, such as `WeChat`.
    pub display_name: &'static str,
    /// What the adapter connects to, in one sentence.
    pub description: &'static str,
    /// True if the provider's protocol could not be confirmed.
    pub experimental: bool,
    /// The options, in the order in which a form shows them.
    pub options: &'static [OptionSpec],
}

/// What a provider allows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Capabilities {
    /// True if inbound data comes from [`Adapter::poll`], and false if from [`Adapter::receive`].
    pub polls: bool,
    /// How long after a customer's message the provider accepts replies, if that is limited.
    pub reply_window: Option<Duration>,
    /// How many messages the provider accepts after a customer's message, if that is limited.
    pub reply_quota: Option<u32>,
    /// The longest text of one message, in UTF-8 bytes.
    pub text_bytes_max: usize,
    /// True if one message can carry text and several files. Otherwise it carries text or one file.
    pub combines_files: bool,
    /// True if approved templates can be sent outside the reply window.
    pub templates: bool,
    /// True if a sender's address can be forged, as in email.
    pub sender_is_forgeable: bool,
    /// The time between two probes of a healthy account. Providers limit how often they are called.
    pub probe_interval: Duration,
}

/// One channel account's connection to its provider.
///
/// The caller sets the deadline of each call by dropping its future, so every method must be
/// cancellation safe. Calls can run concurrently.
#[async_trait::async_trait]
pub trait Adapter: Send + Sync + 'static {
    /// Returns what the provider allows.
    fn capabilities(&self) -> Capabilities;

    /// Verifies a webhook request over its raw body, and then parses it. Authentic data that cannot
    /// be parsed becomes an [`Event::Suspended`].
    ///
    /// # Errors
    /// Fails if the signature is wrong or the timestamp is stale.
    fn receive(&self, _request: &WebhookRequest) -> Result<Webhook, Unauthentic> {
        Err(Unauthentic("this channel has no webhook"))
    }

    /// Returns the events after `cursor`, which is empty at first. If there are none, waits up to
    /// 25 s for one. The caller passes the new cursor only after it has stored the events, so the
    /// adapter must not acknowledge anything beyond `cursor` to the provider.
    async fn poll(&self, _cursor: &str) -> Result<Polled, ProviderError> {
        std::future::pending().await
    }

    /// Reads [`Suspended::raw`], or the data of its `reference`, as a message regardless of the
    /// doubts about it. Returns `None` if it has no usable sender. The time is linear in the size, so
    /// call this on the compute pool.
    fn release(&self, _raw: &Bytes) -> Option<InboundMessage> {
        None
    }

    /// Downloads a file that an event refers to with [`FileContent::Remote`].
    ///
    /// # Errors
    /// Returns [`ProviderError::Refused`] if the file is gone or exceeds `bytes_max`.
    async fn download(&self, _reference: &str, _bytes_max: usize) -> Result<Bytes, ProviderError> {
        Err(ProviderError::Refused("this channel has no files".into()))
    }

    /// Sends one message. Returns the ID under which [`DeliveryReport`]s refer to it, or an empty
    /// string if the provider sends none.
    async fn send(&self, message: &OutboundMessage) -> Result<String, ProviderError>;

    /// Checks that the provider responds and accepts the credentials, without sending a message.
    async fn probe(&self) -> Result<(), ProviderError>;
}

/// An HTTP request from a provider.
#[derive(Debug, Clone)]
pub struct WebhookRequest {
    /// The method. Some providers verify an endpoint with `GET`.
    pub method: http::Method,
    /// The addresses, without a query, under which the provider may have called: one for each of
    /// the cluster's public URLs. Twilio signs the one that it used.
    pub urls: Vec<String>,
    /// The query, without the `?`.
    pub query: String,
    /// The headers.
    pub headers: http::HeaderMap,
    /// The raw body, at most 4 MiB.
    pub body: Bytes,
    /// The receiving node's clock, in Unix milliseconds.
    pub now_ms: u64,
}

/// An authentic webhook request.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Webhook {
    /// The events, oldest first.
    pub events: Vec<Event>,
    /// The body of the 200 response, which is sent after the events are stored.
    pub response: String,
    /// The media type of `response`, or an empty string for plain text.
    pub response_type: &'static str,
}

/// The reason that a webhook request is not from the provider.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Unauthentic(pub &'static str);

/// The result of one poll.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Polled {
    /// The events, oldest first.
    pub events: Vec<Event>,
    /// The position after these events, at most 8 KiB.
    pub cursor: String,
}

/// Why a call to a provider failed. Staff see the text.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProviderError {
    /// The provider is unreachable, failed, responded with garbage or refused the credentials. The
    /// call is retried, and counts against the channel's health.
    #[error("{0}")]
    Unavailable(String),
    /// The provider works, but wants this call repeated after a delay, as with HTTP 429 or a
    /// temporary SMTP error for one recipient.
    #[error("the provider asked for a delay of {} s", .0.as_secs())]
    RetryAfter(Duration),
    /// The provider will never accept this message. It is not retried.
    #[error("{0}")]
    Refused(String),
    /// The provider has accepted a mail for its first recipient, and refused some of the others.
    #[error("{reason}")]
    CopiesRefused {
        /// The ID that [`Adapter::send`] returns for an accepted mail.
        provider_id: String,
        /// The refused addresses.
        recipients: Vec<String>,
        /// Which addresses were refused, and why.
        reason: String,
    },
}
