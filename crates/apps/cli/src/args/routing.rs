//! Arguments of `antiphon routing` and `antiphon agent shifts`.
//!
//! Every command that changes the routing configuration accepts `--yes` for use in scripts.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use cli_services::support::args::{ConnectionArgs, IdempotencyArgs};

use super::WhatifArgs;

#[derive(Debug, Args)]
pub struct RoutingConfigArgs {
    #[command(subcommand)]
    pub command: RoutingCommand,
}

#[derive(Debug, Subcommand)]
pub enum RoutingCommand {
    /// Print the active routing configuration.
    Show {
        /// Print this earlier version of the routing configuration instead. 0 means the active
        /// version.
        #[arg(long, default_value_t = 0)]
        version: u64,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Validate a routing configuration and summarize what it would change.
    ///
    /// If no node responds, validates the file on its own.
    Check {
        /// Routing configuration file, or `-` for standard input.
        file: PathBuf,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Compare a routing configuration with the active one, key by key.
    ///
    /// Exits with code 3 if they differ.
    Diff {
        /// Routing configuration file, or `-` for standard input.
        file: PathBuf,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// List retained routing configuration versions with their authors and changes, newest first.
    History {
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Restore an earlier routing configuration as a new version.
    Revert {
        /// Version to restore. Defaults to the one before the active version.
        #[arg(long, value_name = "VERSION")]
        to: Option<u64>,
        /// Fail unless this version is active. Defaults to the version that is active when the
        /// command starts.
        #[arg(long, value_name = "VERSION")]
        expect: Option<u64>,
        /// Show the changes without applying them.
        #[arg(long)]
        dry_run: bool,
        /// Skip the confirmation prompt.
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        removals: RemovalArgs,
        #[command(flatten)]
        idempotency: IdempotencyArgs,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Apply a routing configuration to the cluster.
    Apply {
        /// Routing configuration file, or `-` for standard input.
        file: PathBuf,
        /// Fail unless this version is active. Defaults to the version that is active when the
        /// command starts.
        #[arg(long, value_name = "VERSION")]
        expect: Option<u64>,
        /// Validate the file and show the changes without applying them.
        #[arg(long)]
        dry_run: bool,
        /// Skip the confirmation prompt.
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        removals: RemovalArgs,
        #[command(flatten)]
        idempotency: IdempotencyArgs,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Evaluate the classifier that predicts the intent of customer messages.
    Intents(IntentsArgs),
    /// Simulate past traffic with a different routing configuration.
    ///
    /// Replays a past period through the real ACD with the same customers, agents, accept delays
    /// and handle times. Reads a node's Raft log and journal, or a backup, and changes nothing.
    Whatif(Box<WhatifArgs>),
}

#[derive(Debug, Args)]
pub struct RemovalArgs {
    /// Move the unresolved tickets of a removed queue to another queue. Can be repeated.
    #[arg(long, value_name = "QUEUE=SUCCESSOR", value_parser = parse_move)]
    pub move_tickets: Vec<(String, String)>,
    /// Confirm that the change removes this many agents. `--yes` alone removes none.
    #[arg(long, value_name = "COUNT")]
    pub remove_agents: Option<usize>,
}

fn parse_move(text: &str) -> Result<(String, String), &'static str> {
    let pair = text.split_once('=').map(|(from, to)| (from.to_owned(), to.to_owned()));
    pair.ok_or("expected two queues, such as billing=support")
}

#[derive(Debug, Args)]
pub struct IntentsArgs {
    #[command(subcommand)]
    pub command: IntentsCommand,
}

#[derive(Debug, Subcommand)]
pub enum IntentsCommand {
    /// Measure the accuracy of the intent classifier.
    ///
    /// Trains on 80% of the example phrases and tests on the remaining 20%.
    Evaluate(EvaluateArgs),
}

#[derive(Debug, Args)]
pub struct EvaluateArgs {
    /// Routing configuration to read the example phrases of each intent from, or `-` for standard
    /// input. Defaults to the active configuration.
    #[arg(conflicts_with = "phrases")]
    pub file: Option<PathBuf>,
    /// Read the phrases from a CSV file instead, with a phrase and its intent in each row.
    #[arg(long, value_name = "FILE")]
    pub phrases: Option<PathBuf>,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

#[derive(Debug, Args)]
pub struct ShiftArgs {
    /// Show the status at this UTC time, such as 2026-12-19T08:30. Defaults to now.
    #[arg(long, value_name = "TIME", value_parser = cli_services::support::date::parse_instant)]
    pub at: Option<u64>,
    /// Filter by site.
    #[arg(long, default_value = "", hide_default_value = true)]
    pub site: String,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}
