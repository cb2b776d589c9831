//! Arguments of `antiphon report`.

use clap::{Args, Subcommand, ValueEnum, value_parser};
use cli_core::args::{AddrArgs, ConnectionArgs, IdempotencyArgs};

/// Arguments of `antiphon report`.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct HistoricalReportArgs {
    #[command(subcommand)]
    pub(crate) command: Option<ReportCommand>,
    #[command(flatten)]
    pub(crate) rows: ReportRowsArgs,
    /// Show one row per day for this value of --by, such as one queue or agent.
    #[arg(long)]
    pub(crate) name: Option<String>,
    #[command(flatten)]
    pub(crate) period: ReportPeriodArgs,
    #[command(flatten)]
    pub(crate) scope: ReportScopeArgs,
    /// Measures to show in the table, or `all`. See `antiphon report measures`.
    #[arg(
        long,
        value_delimiter = ',',
        value_name = "IDS",
        default_value = "offered,answered,abandoned,service_level,asa,aht,fcr,occupancy,csat"
    )]
    pub(crate) measures: Vec<String>,
    /// Add the previous period's values to the table or the JSON.
    #[arg(long)]
    pub(crate) compare: bool,
    #[command(flatten)]
    pub(crate) nodes: AddrArgs,
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    pub(crate) output: ReportOutput,
}

#[derive(Debug, Subcommand)]
pub enum ReportCommand {
    /// List the measures with their definitions.
    Measures(ConnectionArgs),
    /// List the topics that grew the most since the previous period.
    Topics(ReportSelectionArgs),
    /// List the conversations or tickets behind a number, newest first.
    Conversations {
        /// ID of the measure, such as `abandoned`.
        measure: String,
        /// Maximum number of results.
        #[arg(long, default_value_t = 50, value_parser = value_parser!(u32).range(1..=200))]
        limit: u32,
        /// Continue after the page that printed this token.
        #[arg(long, value_name = "TOKEN")]
        page_token: Option<String>,
        #[command(flatten)]
        selection: ReportSelectionArgs,
    },
    /// List the reports that are sent by email.
    Subscriptions(ConnectionArgs),
    /// Send a report by email after each day, week or month.
    Subscribe(ReportSubscribeArgs),
    /// Stop sending a report by email.
    Unsubscribe {
        /// Name of the subscription.
        name: String,
        #[command(flatten)]
        idempotency: IdempotencyArgs,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Create or delete generated history, which every report that includes it marks as sample data.
    Sample {
        /// What to do.
        #[arg(value_enum)]
        action: SampleAction,
        #[command(flatten)]
        idempotency: IdempotencyArgs,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum SampleAction {
    /// Replace the sample history with nine weeks that end now.
    Create,
    /// Delete the sample history, and keep the real history.
    Delete,
}

/// The values are those of `ReportGrouping`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ReportByArg {
    /// No grouping.
    None,
    /// The last queue.
    Queue,
    /// The last agent's site, or the customer region if no agent answered.
    Site,
    /// The last agent.
    Agent,
    /// The last agent's team.
    Team,
    /// The channel.
    Channel,
    /// The first topic.
    Topic,
    /// The disposition.
    Disposition,
    /// The site of the customer's channel account.
    Region,
}

/// The values are those of `ReportInterval`.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum ReportIntervalArg {
    /// 15 minutes.
    #[value(name = "15m")]
    QuarterHour = 1,
    /// An hour.
    Hour,
    /// A calendar day.
    Day,
    /// A week from Monday.
    Week,
    /// A calendar month.
    Month,
    /// Each hour of the week, summed over the period.
    HourOfWeek,
}

/// The values are those of `ReportInterval`.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum ReportEveryArg {
    /// After each day.
    Day = 3,
    /// On Mondays.
    Week,
    /// On the first day of each month.
    Month,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum ReportOutput {
    /// Human-readable text.
    #[default]
    Table,
    /// CSV for spreadsheets, with all measures.
    Csv,
    /// JSON for scripts, with the field names of the API.
    Json,
}

#[derive(Debug, Args)]
pub struct ReportRowsArgs {
    /// What to group by.
    #[arg(long, value_enum, default_value = "queue")]
    pub by: ReportByArg,
    /// Divide the period into intervals.
    #[arg(long, value_enum)]
    pub interval: Option<ReportIntervalArg>,
}

#[derive(Debug, Default, Args)]
pub struct ReportPeriodArgs {
    /// Number of days to include, ending with the last day.
    #[arg(long, default_value_t = 7, value_parser = value_parser!(u32).range(1..=400))]
    pub days: u32,
    /// First day to include, such as 2026-12-19.
    #[arg(long, value_name = "DATE", conflicts_with = "days")]
    pub from: Option<String>,
    /// Last day to include. Defaults to today.
    #[arg(long, value_name = "DATE")]
    pub to: Option<String>,
}

#[derive(Debug, Args)]
pub struct ReportScopeArgs {
    /// IANA time zone of the days and the intervals, such as Europe/Berlin.
    #[arg(long, default_value = "UTC", value_name = "ZONE")]
    pub time_zone: String,
    /// Include only these values of a grouping, such as queue=travel-en,travel-zh. Can be repeated.
    #[arg(long, value_name = "BY=VALUES", value_parser = parse_filter)]
    pub filter: Vec<(ReportByArg, String)>,
}

#[derive(Debug, Args)]
pub struct ReportSelectionArgs {
    #[command(flatten)]
    pub period: ReportPeriodArgs,
    #[command(flatten)]
    pub scope: ReportScopeArgs,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

#[derive(Debug, Args)]
pub struct ReportSubscribeArgs {
    /// Name of the subscription. An existing one with this name is replaced.
    pub name: String,
    /// The period that each email covers.
    #[arg(long, value_enum)]
    pub every: ReportEveryArg,
    /// Local hour at which to send.
    #[arg(long, default_value_t = 7, value_parser = value_parser!(u32).range(0..=23))]
    pub hour: u32,
    /// Email channel account that sends the report.
    #[arg(long)]
    pub account: String,
    /// Email address to send to. Can be repeated.
    #[arg(long, required = true, value_name = "ADDRESS")]
    pub recipient: Vec<String>,
    #[command(flatten)]
    pub rows: ReportRowsArgs,
    #[command(flatten)]
    pub scope: ReportScopeArgs,
    #[command(flatten)]
    pub idempotency: IdempotencyArgs,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

fn parse_filter(text: &str) -> Result<(ReportByArg, String), String> {
    let parsed = text.split_once('=').and_then(|(by, values)| {
        let by = ReportByArg::from_str(by, false).ok()?;
        (by != ReportByArg::None).then(|| (by, values.to_owned()))
    });
    parsed.ok_or_else(|| "expected a value of --by and names, such as queue=travel-en".to_owned())
}
