//! The `antiphon` commands that call the APIs of the service crates.
//!
//! [`args`] defines their flags, and each command has a module with a `run` function. `cli` adds them
//! to the command tree. This crate does not depend on `server`, so the two compile in parallel.

#[macro_use]
extern crate cli_core;

pub mod api_key;
pub mod args;
pub mod assist;
pub mod attachment;
pub mod audit;
pub mod backup;
pub mod bot;
pub mod callback;
pub mod canned_reply;
pub mod channel;
pub mod coaching;
pub mod customer;
pub mod delivery;
pub mod event;
pub mod forecast;
pub mod hotline;
pub mod incident;
pub mod intraday;
pub mod knowledge;
pub mod playbook;
pub mod quality;
pub mod region;
pub mod report;
pub mod schedule;
pub mod search;
pub mod secret;
pub mod survey;
pub mod tag;
pub mod team_chat;
pub mod ticket;
pub mod user;
pub mod wallboard;
pub mod webhook;
pub mod widget;
