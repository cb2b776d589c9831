//! Arguments of `antiphon wallboard`.

use clap::{Args, Subcommand};
use cli_core::args::ConnectionArgs;

/// Arguments of `antiphon wallboard`.
#[derive(Debug, Args)]
pub struct WallboardArgs {
    #[command(subcommand)]
    pub(crate) command: WallboardCommand,
}

#[derive(Debug, Subcommand)]
pub enum WallboardCommand {
    /// Show the key figures by site and queue, the overflow between sites and the active alerts.
    Show {
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Show the alert thresholds, or change those that are given. A value of 0 turns an alert off.
    Thresholds(ThresholdsArgs),
}

#[derive(Debug, Args)]
pub struct ThresholdsArgs {
    /// Most conversations that may wait in one queue.
    #[arg(long, value_name = "COUNT")]
    pub waiting: Option<u32>,
    /// Longest acceptable wait.
    #[arg(long, value_name = "SECONDS")]
    pub longest_wait: Option<u32>,
    /// Service level target of the whole contact center. Each queue has its own target in the
    /// routing configuration.
    #[arg(long, value_name = "PERCENT", value_parser = parse_hundredths)]
    pub service_level: Option<u32>,
    /// Highest acceptable average speed of answer.
    #[arg(long, value_name = "SECONDS")]
    pub asa: Option<u32>,
    /// Highest acceptable abandonment.
    #[arg(long, value_name = "PERCENT", value_parser = parse_hundredths)]
    pub abandonment: Option<u32>,
    /// Highest acceptable occupancy of a site.
    #[arg(long, value_name = "PERCENT", value_parser = parse_hundredths)]
    pub occupancy: Option<u32>,
    /// Lowest acceptable average rating, such as 4.2.
    #[arg(long, value_name = "SCORE", value_parser = parse_hundredths)]
    pub csat: Option<u32>,
    /// How far ahead a rising wait is projected toward its limit.
    #[arg(long, value_name = "SECONDS")]
    pub drift_horizon: Option<u32>,
    /// Fewest conversations or ratings for which a rate or an average raises an alert.
    #[arg(long, value_name = "COUNT")]
    pub sample_size: Option<u32>,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

/// Parses a number from 0 to 100, such as `4.5`, into hundredths.
fn parse_hundredths(text: &str) -> Result<u32, String> {
    let number = text.parse::<f64>().ok();
    let number = number.filter(|number| (0.0..=100.0).contains(number));
    let hundredths = number.map(|number| (number * 100.0).round() as u32);
    hundredths.ok_or_else(|| format!("`{text}` is not a number from 0 to 100"))
}
