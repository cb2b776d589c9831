//! What every part of a node needs in order to handle a request.
//!
//! - [`validate`] checks the fields of a request without reading any state.
//! - [`errors`] maps every refusal and failure to a stable reason and a gRPC status.
//! - [`limits`] defines the size limits, timeouts and retry hints.

pub mod errors;
pub mod limits;
#[cfg(test)]
mod reference_test;
pub mod validate;

/// The Raft group ID of the control group.
pub const CONTROL_GROUP: u32 = 0;
