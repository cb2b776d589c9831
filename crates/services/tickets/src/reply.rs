//! The way of a reply from the composer to the outbox, and of its delivery report back.

pub(crate) mod compose;
pub(crate) mod delivery;
mod draft_records;
pub(crate) mod drafts;
#[cfg(test)]
mod drafts_test;
pub(crate) mod files;
pub(crate) mod in_conversation;
pub(crate) mod mail;
#[cfg(test)]
pub(crate) mod mail_test;
pub(crate) mod recipients;
#[cfg(test)]
mod recipients_test;
pub(crate) mod signature;
pub(crate) mod signatures;
pub(crate) mod thread;
