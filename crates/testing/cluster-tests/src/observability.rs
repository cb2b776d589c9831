//! Tests of status, metrics, logs and traces.

pub(crate) mod health;
mod journal;
mod message_trail;
pub(crate) mod metrics;
mod trace_export;
