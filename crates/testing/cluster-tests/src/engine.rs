//! Tests of conversations, routing and the record store across nodes.

mod balancing;
pub(crate) mod conversations;
pub(crate) mod disk_records;
mod executors;
mod intake_hook;
mod large_conversation;
mod late_retries;
mod local_reads;
pub(crate) mod multi_cell;
mod record_store;
mod synthetic;
