//! Tests of who may call what, and of what guards the API.

pub(crate) mod audit_log;
mod blocking;
mod flood;
pub(crate) mod gate;
mod hostile_clients;
mod malformed_requests;
mod matrix;
mod node_keys;
mod private_hosts;
mod privilege_escalation;
pub(crate) mod visitors;
