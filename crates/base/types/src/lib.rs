//! The types and the rules for text that all layers share.
//!
//! - `ids` has the identifiers, and `time_units` the units of time.
//! - `text` says what counts as blank, and which spellings are equivalent.
//! - `routing_config` is the routing configuration, whose conditions use the language in `expression`.
//! - `buckets` partitions customers among cells, and `version` lists the state machine versions.
//!
//! The state machines `acd` and `topology` depend on this crate, so it is deterministic: it uses no
//! async code, clocks, randomness, I/O, hash map iteration or floating point. Serialization is in `codec`.

pub mod buckets;
pub mod expression;
pub mod fingerprint;
pub mod ids;
pub mod routing_config;
pub mod service_level;
pub mod text;
pub mod time_units;
pub mod version;
