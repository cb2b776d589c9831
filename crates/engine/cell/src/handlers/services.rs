//! What the services ask of a cell's leader.

pub(crate) mod record_calls;
mod redaction;
pub(crate) mod service_calls;
pub(crate) mod shared_entries;
pub(crate) mod tickets;
