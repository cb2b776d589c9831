//! The protocols of mail servers: IMAP, SMTP and Microsoft Graph.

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
