//! The way of a message from the outbox to its provider, and of the provider's report back.

mod credentials;
#[cfg(test)]
mod credentials_test;
pub(crate) mod delivery;
pub(crate) mod hold;
pub(crate) mod message;
pub(crate) mod opt_outs;
pub(crate) mod outbox;
#[cfg(test)]
mod outbox_test;
pub(crate) mod pacing;
pub(crate) mod provider_send;
#[cfg(test)]
pub(crate) mod refusals_test;
pub(crate) mod reports;
pub(crate) mod rules;
pub(crate) mod schedule;
mod sending;
pub(crate) mod sending_mailbox;
mod staff_mail;
