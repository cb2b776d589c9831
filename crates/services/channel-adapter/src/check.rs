//! What an adapter finds out about an account's setup, in both directions.
//!
//! An adapter reports only facts. The `channels` service adds the remedy, which follows from the
//! [`Cause`], and decides what the findings mean for the account's health.

use crate::{Cause, ProviderError};

/// The part of a setup that a [`Check`] is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Subject {
    /// The provider accepts the credentials that messages are sent with.
    Sending,
    /// The mailbox or the bot's updates can be read.
    Polling,
    /// The provider is set up to call one of the account's webhook addresses.
    Subscription,
    /// The provider confirms the secret with which it signs webhooks.
    WebhookSecret,
}

/// The result of one question to the provider.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Check {
    /// What was asked.
    pub subject: Subject,
    /// The answer, or `None` if the provider does not tell, such as for lack of a permission.
    pub result: Option<Result<(), ProviderError>>,
}

impl Check {
    /// Creates a check that has passed or failed.
    pub fn new(subject: Subject, result: Result<(), ProviderError>) -> Self {
        Self { subject, result: Some(result) }
    }

    /// Creates a check that could not be made. It is shown, and does not fail the test.
    pub fn unknown(subject: Subject) -> Self {
        Self { subject, result: None }
    }
}

/// Why a webhook request is refused.
///
/// Anyone can send such a request, so the reason is a constant and repeats nothing from it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct Unauthentic {
    /// What is wrong with the request.
    pub reason: &'static str,
    /// The mistake in the setup that would explain it, or `None` if the request is junk.
    pub cause: Option<Cause>,
}

impl Unauthentic {
    /// Describes a request that the provider would not send to this account under any settings: it
    /// has no signature in the provider's format, or it names another account.
    pub const fn junk(reason: &'static str) -> Self {
        Self { reason, cause: None }
    }

    /// Describes a request that the provider would send if the setup had the mistake `cause`.
    pub const fn plausible(cause: Cause, reason: &'static str) -> Self {
        Self { reason, cause: Some(cause) }
    }
}
