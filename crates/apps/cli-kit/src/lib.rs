//! Code that the command-line programs `antiphon`, `antiphon-bench` and `chaos` share.
//!
//! [`dialogue`] reads recorded conversations, [`latency`] summarizes measurements, and [`progress`]
//! displays a progress line. This crate depends on no other crate of the workspace.

pub mod dialogue;
pub mod latency;
pub mod progress;

use clap::ValueEnum;

/// The value of a command's `--output` flag.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum OutputFormat {
    /// Human-readable text.
    #[default]
    Table,
    /// JSON for scripts, with the field names of the API.
    Json,
}
