//! The parts of request handling that need the state machines or their encoding.
//!
//! They are separate from `ports::requests`, so that a change to the engine does not rebuild the services.

pub mod config_diff;
pub mod record_calls;
mod refusals;
#[cfg(test)]
mod refusals_test;

pub use refusals::{acd_refusal, action_error};
