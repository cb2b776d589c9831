//! The `antiphon` commands that only call APIs, mostly those of the services.
//!
//! A command belongs here only if operators script it, or if it reads or writes files. `antiphon api`
//! and `antiphon settings` cover the rest of the API.
//!
//! `command.rs` describes how to write one. The sections below list the commands, and `cli` puts each
//! section into its command tree as a [`Parsed`]. [`support`] has what all commands share.

#[macro_use]
pub mod support;

pub mod attachment;
pub mod channel;
mod command;
mod customer;
pub mod data;
pub mod deletion;
mod event;
mod forecast;
mod key;
mod knowledge;
mod people;
mod report;
mod secret;
mod spool;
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
        people::user::COMMAND,
        people::api_key::COMMAND,
        secret::COMMAND,
        people::audit::COMMAND,
        channel::COMMAND,
        voice::COMMAND,
        webhook::COMMAND,
        report::COMMAND,
        forecast::COMMAND,
        customer::COMMAND,
        knowledge::COMMAND,
        data::retention::COMMAND,
        data::import::COMMAND,
        data::export::COMMAND,
    ];
    /// The subcommands of `antiphon cluster` for the cluster key and the spool.
    Cluster: [key::COMMAND, spool::COMMAND];
    /// The subcommands of `antiphon backup` that always call a cluster.
    Backups: [data::backup::CONFIGURE, data::backup::CREATE, data::backup::ROTATE_KEY, data::backup::RESUME];
    /// The subcommand of `antiphon conversation` for its files.
    Attachments: [attachment::COMMAND];
}
