//! Channel accounts: their settings, their sign-in, their health, and the polls and other calls to their
//! providers.

pub(crate) mod breaker;
pub(crate) mod diagnosis;
#[cfg(test)]
mod diagnosis_test;
pub(crate) mod failed_calls;
pub(crate) mod grants;
pub(crate) mod health;
pub(crate) mod mail_sign_in;
pub(crate) mod mailboxes;
#[cfg(test)]
mod mailboxes_test;
#[cfg(test)]
mod moved_test;
pub(crate) mod problems;
pub(crate) mod relay;
pub(crate) mod settings;
mod staff_mailbox;
pub(crate) mod tasks;
pub(crate) mod templates;
