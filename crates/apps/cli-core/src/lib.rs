//! What the commands of the `antiphon` binary share: connecting to a cluster, errors and exit codes,
//! and escaped output.
//!
//! The commands are in `cli` and `cli-services`. Both declare `#[macro_use] extern crate cli_core`,
//! so that everything they print goes through [`output`]. This crate does not depend on `server`.

#[macro_use]
pub mod output;

pub mod args;
pub mod connection;
pub mod contexts;
pub mod date;
pub mod error;
pub mod json;
pub mod labels;
pub mod prefix;
pub mod stdio;
pub mod table;
pub mod terminal;
