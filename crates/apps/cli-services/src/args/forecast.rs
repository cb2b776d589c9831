//! Arguments of `antiphon forecast`.

use std::path::PathBuf;

use clap::{Args, Subcommand, value_parser};
use cli_core::OutputFormat;
use cli_core::args::ConnectionArgs;

/// Arguments of `antiphon forecast`.
#[derive(Debug, Args)]
pub struct ForecastArgs {
    #[command(subcommand)]
    pub(crate) command: ForecastCommand,
}

#[derive(Debug, Subcommand)]
pub enum ForecastCommand {
    /// Show a queue's forecast, its past accuracy and the agents that it requires.
    Show {
        #[command(flatten)]
        target: ForecastTarget,
        /// First day, in the queue's time zone. The default is today.
        #[arg(long, value_name = "DATE")]
        from: Option<String>,
        /// Number of days. The table of a single day has every half hour.
        #[arg(long, default_value_t = 7, value_parser = value_parser!(u32).range(1..=35))]
        days: u32,
    },
    /// Import a queue's history from a CSV file.
    Import {
        #[command(flatten)]
        target: ForecastTarget,
        /// File with the header `time,contacts[,handle_seconds]` or `date,00:00,00:30,...`.
        #[arg(required_unless_present = "replace")]
        file: Option<PathBuf>,
        /// Delete the earlier imports.
        #[arg(long)]
        replace: bool,
    },
    /// Show a queue's settings, or change its time zone and staffing assumptions.
    Settings {
        #[command(flatten)]
        target: ForecastTarget,
        /// IANA time zone of the queue's days.
        #[arg(long, value_name = "ZONE")]
        time_zone: Option<String>,
        /// Restore the default of each staffing assumption that is not given.
        #[arg(long)]
        reset: bool,
        #[command(flatten)]
        staffing: StaffingArgs,
    },
    /// Add, change or delete a campaign.
    Campaign(CampaignArgs),
    /// Add, change or delete one of a queue's own holidays.
    Holiday {
        #[command(flatten)]
        target: ForecastTarget,
        /// Date, such as 2027-02-06.
        date: String,
        /// Name. Holidays with the same name are expected to be alike.
        #[arg(required_unless_present = "delete")]
        name: Option<String>,
        /// Delete the holiday.
        #[arg(long, conflicts_with = "name")]
        delete: bool,
    },
    /// Replace the forecast for a part of a day with your own figures.
    Override(OverrideArgs),
    /// Compute the agents required for a given load. Needs no cluster.
    Staffing {
        /// Conversations per hour.
        #[arg(long, value_name = "NUMBER")]
        per_hour: f64,
        #[command(flatten)]
        staffing: StaffingArgs,
        /// Output format.
        #[arg(long, value_enum, default_value_t)]
        output: OutputFormat,
    },
    /// Score the forecast on a file of past arrivals. Needs no cluster.
    Evaluate {
        /// CSV file in either format of `import`, with more than 56 days.
        #[arg(long, value_name = "FILE")]
        arrivals: PathBuf,
        /// CSV file with the header `date,name`.
        #[arg(long, value_name = "FILE")]
        holidays: Option<PathBuf>,
        /// Output format.
        #[arg(long, value_enum, default_value_t)]
        output: OutputFormat,
    },
}

#[derive(Debug, Args)]
pub struct ForecastTarget {
    /// Queue.
    pub queue: String,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

#[derive(Debug, Args)]
pub struct StaffingArgs {
    /// Queueing model. In Erlang A, customers abandon.
    #[arg(long, value_parser = ["erlang-c", "erlang-a"])]
    pub model: Option<String>,
    /// Conversations that an agent handles at once. The default is 1.
    #[arg(long, value_name = "NUMBER")]
    pub concurrency: Option<f64>,
    /// Scheduled time that is lost to unplanned absence. The default is 0.
    #[arg(long, value_name = "PERCENT")]
    pub shrinkage: Option<f64>,
    /// Highest acceptable occupancy. The default is 90.
    #[arg(long, value_name = "PERCENT")]
    pub max_occupancy: Option<f64>,
    /// Customers to answer in time. The default is the queue's target, or 80.
    #[arg(long, value_name = "PERCENT")]
    pub target: Option<f64>,
    /// Time within which to answer them. The default is the queue's, or 20.
    #[arg(long, value_name = "SECONDS")]
    pub within: Option<f64>,
    /// Mean patience, for Erlang A. The default is that of the queue's customer regions.
    #[arg(long, value_name = "SECONDS")]
    pub patience: Option<f64>,
    /// Average handle time, where there is no history of it. The default is 300.
    #[arg(long, value_name = "SECONDS")]
    pub handle_time: Option<f64>,
}

#[derive(Debug, Args)]
pub struct CampaignArgs {
    #[command(flatten)]
    pub target: ForecastTarget,
    /// Name of the campaign.
    pub name: String,
    /// First day, such as 2027-02-06.
    #[arg(long, value_name = "DATE", required_unless_present = "delete")]
    pub from: Option<String>,
    /// Last day. The default is the first.
    #[arg(long, value_name = "DATE")]
    pub to: Option<String>,
    /// Change in volume, from -100 to 1000.
    #[arg(long, value_name = "PERCENT", allow_negative_numbers = true)]
    #[arg(required_unless_present = "delete")]
    pub uplift: Option<f64>,
    /// Delete the campaign.
    #[arg(long, conflicts_with_all = ["from", "to", "uplift"])]
    pub delete: bool,
}

#[derive(Debug, Args)]
pub struct OverrideArgs {
    #[command(flatten)]
    pub target: ForecastTarget,
    /// Date, such as 2027-02-06.
    pub date: String,
    /// Start, on the hour or half hour.
    #[arg(long, value_name = "TIME", default_value = "00:00")]
    pub start: String,
    /// End, on the hour or half hour. 00:00 is the end of the day.
    #[arg(long, value_name = "TIME", default_value = "00:00")]
    pub end: String,
    /// Total number of conversations.
    #[arg(long, value_name = "NUMBER", required_unless_present_any = ["handle_time", "delete"])]
    pub contacts: Option<f64>,
    /// Average handle time.
    #[arg(long, value_name = "SECONDS")]
    pub handle_time: Option<f64>,
    /// Delete the override with this date and start.
    #[arg(long, conflicts_with_all = ["contacts", "handle_time"])]
    pub delete: bool,
}
