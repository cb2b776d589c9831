//! The invariants of what clients send and read.

pub mod acknowledged_present;
pub mod customer_attributes;
pub mod idempotent_requests;
pub mod local_reads;
pub mod monotonic_reads;
pub mod no_duplicates;
pub mod refusal_final;
pub mod same_transcripts;
pub mod spool_delivered;
pub mod stream_contiguous;
