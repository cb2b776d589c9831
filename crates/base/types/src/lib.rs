//! Types shared by the two replicated state machines, `acd` and `topology`.
//!
//! `ids` defines the identifiers. `routing_config` defines the routing configuration, whose
//! conditions use the language in `expression`. `buckets` partitions customers among cells, and
//! `version` lists the state machine versions.
//!
//! The code is deterministic: it uses no async code, clocks, randomness, I/O, hash map iteration or
//! floating point. Serialization is in the `codec` crate.

pub mod buckets;
pub mod expression;
pub mod fingerprint;
pub mod ids;
pub mod routing_config;
pub mod service_level;
pub mod text;
pub mod time_units;
pub mod version;
