//! Arguments of `antiphon replay`.
//!
//! Numeric limits are validated during parsing, so the command can rely on them.

use std::path::PathBuf;

use clap::Args;
use cli_services::support::args::ConnectionArgs;

/// The playback speed of recorded conversations.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum ReplaySpeed {
    /// Sends each turn as soon as the previous one is delivered.
    Max,
    /// Plays at this multiple of human typing speed.
    Times(f64),
}

fn speed(text: &str) -> Result<ReplaySpeed, String> {
    match text {
        "max" => Ok(ReplaySpeed::Max),
        number => match number.parse::<f64>() {
            Ok(times) if times > 0.0 && times.is_finite() => Ok(ReplaySpeed::Times(times)),
            Ok(_) | Err(_) => Err(format!("expected a positive number or `max`, got `{number}`")),
        },
    }
}

#[derive(Debug, Args)]
pub struct ReplayArgs {
    /// Recorded conversations in JSON Lines format.
    #[arg(required = true, value_name = "FILE")]
    pub files: Vec<PathBuf>,
    #[command(flatten)]
    pub conn: ConnectionArgs,
    /// Maximum number of agents from the routing configuration to log in.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    pub agents: Option<u32>,
    /// Number of conversations to replay concurrently.
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub concurrency: u32,
    /// Playback speed: `max`, or a multiple of human typing speed.
    #[arg(long, default_value = "max", value_parser = speed, value_name = "X|max")]
    pub speed: ReplaySpeed,
    /// Count the replay as real traffic in statistics and reports, for example to fill a test
    /// cluster's dashboard. This cannot be undone.
    #[arg(long)]
    pub count_as_real: bool,
    /// Skip the confirmation prompt when the cluster has live customers.
    #[arg(long)]
    pub yes: bool,
}
