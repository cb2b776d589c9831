//! Tests that customers' data stays where it may be, and goes when it must.

mod erasure_by_address;
pub(crate) mod erasure_canary;
mod erasure_cutoff;
pub(crate) mod log_privacy;
mod redaction;
mod residency_canary;
