//! Serves a customer's conversation.

pub(crate) mod access;
#[cfg(test)]
mod access_test;
#[cfg(test)]
mod large_conversation_test;
pub(crate) mod message_files;
pub(crate) mod queue_position;
#[cfg(test)]
mod queue_position_test;
pub(crate) mod records;
pub(crate) mod stream;
pub(crate) mod transcript;
