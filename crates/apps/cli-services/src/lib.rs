//! The `antiphon` commands that call the APIs of the service crates.
//!
//! Each service has a module with its commands, as `command.rs` describes. The sections below list
//! them, and `cli` puts each section into its command tree as a [`Parsed`]. This crate does not
//! depend on `server`, so the two compile in parallel.

#[macro_use]
extern crate cli_core;

mod api_key;
mod assist;
pub mod attachment;
mod audit;
pub mod backup;
mod block;
mod bot;
mod callback;
mod canned_reply;
pub mod channel;
mod coaching;
mod command;
mod customer;
mod data_export;
mod delivery;
mod event;
mod export;
mod forecast;
mod hotline;
mod import;
mod incident;
mod intraday;
mod key;
mod knowledge;
mod name;
mod playbook;
mod procedure;
mod quality;
mod region;
mod report;
mod retention;
mod rule;
mod schedule;
mod search;
mod secret;
mod survey;
mod tag;
mod team_chat;
mod ticket;
mod user;
mod voice;
mod wallboard;
mod webhook;
mod widget;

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
    /// The command for the cluster key.
    Key: [key::COMMAND];
    /// The commands for users, API keys and secrets.
    Credentials: [user::COMMAND, api_key::COMMAND, secret::COMMAND];
    /// The command for the wallboard.
    Wallboard: [wallboard::COMMAND];
    /// The commands for workforce management.
    Workforce: [
        forecast::COMMAND,
        region::COMMAND,
        schedule::COMMAND,
        intraday::COMMAND,
        quality::COMMAND,
        coaching::COMMAND,
    ];
    /// The commands for customer care.
    CustomerCare: [
        customer::COMMAND,
        ticket::COMMAND,
        rule::RULE,
        rule::MACRO,
        block::COMMAND,
        knowledge::COMMAND,
        bot::COMMAND,
        procedure::COMMAND,
        assist::COMMAND,
        survey::COMMAND,
        search::COMMAND,
        canned_reply::COMMAND,
        attachment::COMMAND,
        team_chat::COMMAND,
        name::COMMAND,
    ];
    /// The commands for incidents.
    Incidents: [incident::COMMAND, playbook::COMMAND];
    /// The commands that connect customers and other systems.
    Integrations: [
        widget::COMMAND,
        channel::COMMAND,
        voice::COMMAND,
        hotline::COMMAND,
        callback::COMMAND,
        webhook::COMMAND,
        event::COMMAND,
    ];
    /// The commands for reports, the audit log, retention, and moving data in and out.
    Reports: [
        report::COMMAND,
        data_export::COMMAND,
        audit::COMMAND,
        retention::COMMAND,
        import::COMMAND,
        export::COMMAND,
    ];
    /// The subcommands of `antiphon backup` that always call a cluster.
    Backups: [backup::CONFIGURE, backup::CREATE, backup::ROTATE_KEY, backup::RESUME];
    /// The subcommands of `antiphon conversation` that annotate it.
    Annotations: [tag::NOTE, tag::TAG];
    /// The subcommands of `antiphon conversation` that concern its channel.
    Delivery: [
        delivery::DELIVERY,
        delivery::MOVE,
        delivery::START,
        delivery::RESUME_LINK,
        delivery::TEMPLATE,
    ];
}
