//! Protobuf messages that nodes exchange and store, generated from `proto/internal/antiphon/raft` and
//! `proto/internal/antiphon/store`.
//!
//! These messages are not part of the public API. The `codec` crate converts them to and from the
//! state machines' types.
#![allow(clippy::too_many_lines, reason = "generated code")]
#![allow(clippy::all, reason = "generated code")]

mod methods;

pub use methods::is_service_method;

/// Messages exchanged between nodes.
pub mod raft {
    /// Version 1 of the peer protocol.
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/antiphon.raft.v1.rs"));
    }
}

/// Persisted messages: log entries and snapshots.
pub mod store {
    /// Version 1 of the storage format.
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/antiphon.store.v1.rs"));
    }
}
