//! The records that a service writes and the engine reads.

pub mod bot_records;
pub mod customer_records;
pub mod receipts;
pub mod retention;
