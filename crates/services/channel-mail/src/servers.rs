//! The protocols of mail servers: IMAP, SMTP and Microsoft Graph.
//!
//! `mailbox` finds new mail through `imap` and keeps the cursor, and `smtp` submits a mail. `graph`
//! replaces both for Microsoft 365. `refusals` classifies what the servers refuse.

pub(crate) mod graph;
#[cfg(test)]
pub(crate) mod graph_fake_test;
#[cfg(test)]
mod graph_test;
pub(crate) mod imap;
mod imap_response;
pub(crate) mod mailbox;
pub(crate) mod refusals;
pub(crate) mod smtp;
pub(crate) mod wire;
