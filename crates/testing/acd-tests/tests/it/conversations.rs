//! Tests of a conversation from its first message to the archive.

mod archive_test;
mod asynchronous_test;
mod classify_test;
mod conversation_test;
mod dedup_test;
mod inbox_test;
mod intake_test;
mod segment_test;
pub(crate) mod size_limits_test;
mod ticket_test;
mod timers_test;
