//! Sets up a mailbox: its options, its servers and its sign-in.

pub(crate) mod consent;
pub(crate) mod credentials;
mod mx;
pub(crate) mod settings;
#[cfg(test)]
mod sign_in_test;
pub(crate) mod suggest;
