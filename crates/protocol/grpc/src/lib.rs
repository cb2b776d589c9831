//! gRPC clients and servers generated from `proto/`.
//!
//! The message types come from `proto-api` and `proto-internal`. The only handwritten code is
//! `codec`, which controls how much memory a stream buffers. Limits, retries and validation are in
//! `client`, `api` and `server`.
#![allow(clippy::too_many_lines, reason = "generated code")]
#![allow(clippy::all, reason = "generated code")]

pub mod codec;

include!(concat!(env!("OUT_DIR"), "/servers/macro.rs"));

/// Clients of the public API.
pub mod api {
    /// Version 1 of the public API.
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/antiphon.api.v1.rs"));
    }
}

/// Hook services: external callbacks, such as for routing decisions, that the deploying company
/// implements.
pub mod hook {
    /// Version 1 of the hook services, which the deploying company implements and Antiphon calls.
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/antiphon.hook.v1.rs"));
    }
}

/// Services that nodes call on each other.
pub mod raft {
    /// Version 1 of the peer protocol.
    pub mod v1 {
        include!(concat!(env!("OUT_DIR"), "/antiphon.raft.v1.rs"));
    }
}
