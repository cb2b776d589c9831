//! Arguments of `antiphon region`.

use clap::{Args, Subcommand};
use cli_core::args::ConnectionArgs;

/// Arguments of `antiphon region`.
#[derive(Debug, Args)]
pub struct RegionArgs {
    #[command(subcommand)]
    pub(crate) command: RegionCommand,
}

#[derive(Debug, Subcommand)]
pub enum RegionCommand {
    /// List the customer regions with their patience and waiting times.
    List(ConnectionArgs),
    /// Estimate each region's patience from the last 28 days, and list the regions.
    Estimate(ConnectionArgs),
    /// Show or change a region's profile.
    Profile(Box<RegionProfileArgs>),
    /// Delete a region's profile.
    Delete {
        /// ID of the region's site.
        region: String,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
}

#[derive(Debug, Args)]
pub struct RegionProfileArgs {
    /// ID of the region's site.
    pub region: String,
    /// Name that agents see.
    #[arg(long)]
    pub name: Option<String>,
    /// IANA time zone of the customers, such as Europe/Berlin.
    #[arg(long, value_name = "ZONE")]
    pub time_zone: Option<String>,
    /// How agents should address the customers.
    #[arg(long, value_name = "TEXT")]
    pub form_of_address: Option<String>,
    /// Add a holiday, or remove it with an empty name. Can be repeated.
    #[arg(long, value_name = "DATE=NAME", value_parser = parse_pair)]
    pub holiday: Vec<(String, String)>,
    /// Set the holding message in a language, or remove it with an empty text. Can be repeated.
    #[arg(long, value_name = "LANGUAGE=TEXT", value_parser = parse_pair)]
    pub holding_message: Vec<(String, String)>,
    /// Whether to post the holding message to customers who wait.
    #[arg(long, value_name = "BOOL")]
    pub post_holding_message: Option<bool>,
    /// Whether to suggest a callback to customers who wait.
    #[arg(long, value_name = "BOOL")]
    pub suggest_callback: Option<bool>,
    /// Time within which customers should be answered. 0 derives it from their patience.
    #[arg(long, value_name = "SECONDS")]
    pub answer_within: Option<u32>,
    /// Wait before the holding message. 0 derives it from the customers' patience.
    #[arg(long, value_name = "SECONDS")]
    pub holding_after: Option<u32>,
    /// Wait before a callback is suggested. 0 derives it from the customers' patience.
    #[arg(long, value_name = "SECONDS")]
    pub callback_after: Option<u32>,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

fn parse_pair(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text.split_once('=').ok_or("the = is missing")?;
    Ok((key.to_owned(), value.to_owned()))
}
