//! The `antiphon` commands that only call APIs, mostly those of the service crates.
//!
//! A command belongs here only if operators script it, or if it reads or writes files. `antiphon api`
//! and `antiphon settings` cover the rest of the API.
//!
//! `command.rs` describes how to write one. The sections below list the commands, and `cli` puts each
//! section into its command tree as a [`Parsed`]. This crate does not depend on `server`, so the two
//! compile in parallel.

#[macro_use]
extern crate cli_core;

mod api_key;
pub mod attachment;
mod audit;
pub mod backup;
pub mod channel;
mod command;
mod customer;
mod data_export;
pub mod deletion;
mod event;
mod export;
mod forecast;
mod import;
mod key;
mod knowledge;
mod report;
mod retention;
mod secret;
mod spool;
mod user;
mod voice;
mod webhook;

pub use self::command::{Command, Parsed, Section};

/// Defines a [`Section`] for each `Name: [commands];` entry.
macro_rules! sections {
    ($($(#[$doc:meta])* $name:ident: $commands:expr;)*) => {
        $(
            $(#[$doc])*
            pub struct $name;

            impl Section for $name {
                fn commands() -> &'static [Command] {
                    // A constant's programs would be compiled in the crate that uses it.
                    static COMMANDS: &[Command] = &$commands;
                    COMMANDS
                }
            }
        )*
    };
}

sections! {
    /// The top-level commands.
    Services: [
        user::COMMAND,
        api_key::COMMAND,
        secret::COMMAND,
        audit::COMMAND,
        channel::COMMAND,
        voice::COMMAND,
        webhook::COMMAND,
        report::COMMAND,
        forecast::COMMAND,
        customer::COMMAND,
        knowledge::COMMAND,
        retention::COMMAND,
        import::COMMAND,
        export::COMMAND,
    ];
    /// The subcommands of `antiphon cluster` for the cluster key and the spool.
    Cluster: [key::COMMAND, spool::COMMAND];
    /// The subcommands of `antiphon backup` that always call a cluster.
    Backups: [backup::CONFIGURE, backup::CREATE, backup::ROTATE_KEY, backup::RESUME];
    /// The subcommand of `antiphon conversation` for its files.
    Attachments: [attachment::COMMAND];
}
