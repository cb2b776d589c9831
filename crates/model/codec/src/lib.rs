//! Serialization of Antiphon's log entries, snapshots, archived conversations and routing
//! configuration.
//!
//! `cell` and `control` encode the entries of the two kinds of Raft group, `snapshot` encodes their
//! state, and `archive` encodes sealed conversations. `routing_config` is the binary form of the
//! routing configuration and `routing_toml` is its text form. The protobuf schemas are in
//! `proto-internal`, and the `storage` and `raft` crates do the I/O.
//!
//! All functions are pure, and decoding untrusted bytes never panics. Every stored message carries
//! a format version.

pub mod archive;
pub mod cell;
pub mod control;
pub mod error;
mod ids;
pub mod records;
#[cfg(test)]
mod records_test;
pub mod routing_config;
pub mod routing_toml;
#[cfg(test)]
mod samples;
pub mod snapshot;

pub use error::CodecError;
