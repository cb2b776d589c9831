//! The names of the routing configuration's entries that have only an ID there, such as queues.
//!
//! Invariant: everything that is stored or routed refers to the ID, so a new name also applies to
//! the history.

use crate::Settings;

/// The name that staff know an entry by.
#[derive(Clone, PartialEq, prost::Message)]
pub struct DisplayName {
    /// The entry's kind and ID, such as `queue/refunds`.
    #[prost(string, tag = "1")]
    pub key: String,
    /// The name, exactly as it was typed.
    #[prost(string, tag = "2")]
    pub name: String,
}

impl Settings for DisplayName {
    const KIND: &'static str = "display_name";

    fn scope(&self) -> &str {
        &self.key
    }
}

crate::record_kind!(DisplayName);
