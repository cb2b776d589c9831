//! Arguments of the commands for join tokens and admin tokens.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use cli_services::support::args::{ConnectionArgs, parse_duration};

#[derive(Debug, Args)]
pub struct TokenArgs {
    #[command(subcommand)]
    pub command: TokenCommand,
}

#[derive(Debug, Subcommand)]
pub enum TokenCommand {
    /// Create a token with which one node can join at one site.
    ///
    /// The token gives its holder the cluster's keys, so keep it secret until it is used.
    Join(JoinTokenArgs),
    /// List the join tokens that can still admit a node.
    ///
    /// Tokens that were created with `--data`, and those of a bootstrap secret, are not listed.
    List(ConnectionArgs),
    /// Revoke a join token.
    Revoke(RevokeTokenArgs),
    /// Print an admin token, using the cluster key on this node's disk.
    ///
    /// Use it to regain access when no admin can sign in. The node may be running.
    Admin(AdminTokenArgs),
}

#[derive(Debug, Args)]
pub struct JoinTokenArgs {
    /// The site at which the node may join.
    #[arg(long, value_name = "SITE")]
    pub site: String,
    /// How long the token is valid, at most 24h.
    #[arg(long, default_value = "1h", value_parser = parse_duration, value_name = "DURATION")]
    pub ttl: Duration,
    /// Use the keys in a member's data directory instead of calling the cluster. The node may be
    /// running.
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

#[derive(Debug, Args)]
pub struct RevokeTokenArgs {
    /// The token's ID, as `antiphon token list` shows it.
    pub id: String,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

/// Arguments of `antiphon token admin`.
#[derive(Debug, Args)]
pub struct AdminTokenArgs {
    /// Node configuration file. Defaults to `antiphon.toml` if that file exists.
    #[arg(long, env = "ANTIPHON_CONFIG", value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// The node's data directory. Overrides the configuration.
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// How long the token is valid, at most 24h.
    #[arg(long, default_value = "1h", value_parser = parse_duration, value_name = "DURATION")]
    pub ttl: Duration,
}
