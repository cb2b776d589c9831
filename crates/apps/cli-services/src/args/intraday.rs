//! Arguments of `antiphon intraday`.

use clap::{Args, Subcommand, ValueEnum, value_parser};
use cli_core::args::{ConnectionArgs, IdempotencyArgs};
use cli_core::date::parse_timestamp;

/// Arguments of `antiphon intraday`.
#[derive(Debug, Args)]
pub struct IntradayArgs {
    #[command(subcommand)]
    pub(crate) command: IntradayCommand,
}

#[derive(Debug, Subcommand)]
pub enum IntradayCommand {
    /// Show an agent's published shifts and time off.
    Shifts {
        /// Agent. The default is your own.
        agent: Option<String>,
        /// Number of days from now.
        #[arg(long, default_value_t = 14, value_parser = value_parser!(u64).range(1..=35))]
        days: u64,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Create a new URL for your iCalendar feed. The previous one stops working.
    Calendar {
        /// Only revoke the previous URL.
        #[arg(long)]
        revoke: bool,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// List requests for time off, swaps, overtime and call-ins.
    Requests {
        /// Include only the requests that await your answer.
        #[arg(long)]
        awaiting: bool,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Request time off.
    TimeOff {
        /// Agent. The default is your own.
        agent: Option<String>,
        #[command(flatten)]
        period: PeriodArgs,
        #[command(flatten)]
        request: NewRequestArgs,
    },
    /// Ask a colleague to swap shifts.
    Swap {
        /// Colleague at the same site.
        colleague: String,
        /// UTC start of the shift to give up.
        #[arg(long, value_name = "TIME", value_parser = parse_timestamp)]
        give: u64,
        /// UTC start of the colleague's shift to take in return.
        #[arg(long, value_name = "TIME", value_parser = parse_timestamp)]
        take: Option<u64>,
        /// Agent who gives up the shift. The default is your own.
        #[arg(long)]
        agent: Option<String>,
        #[command(flatten)]
        request: NewRequestArgs,
    },
    /// List the agents who could work an additional period, including the reserve list.
    Candidates {
        #[command(flatten)]
        period: PeriodArgs,
        #[command(flatten)]
        site: SiteFilterArgs,
    },
    /// Offer overtime. The first agent to accept within the rules gets it.
    Overtime {
        /// Up to 25 agents.
        #[arg(required = true)]
        agents: Vec<String>,
        #[command(flatten)]
        period: PeriodArgs,
        #[command(flatten)]
        request: NewRequestArgs,
    },
    /// Call in an agent from the reserve list, with immediate effect.
    CallIn {
        /// Agent.
        agent: String,
        #[command(flatten)]
        period: PeriodArgs,
        #[command(flatten)]
        request: NewRequestArgs,
    },
    /// Answer or cancel a request.
    Answer {
        /// ID of the request.
        id: String,
        /// Answer.
        action: AnswerArg,
        #[command(flatten)]
        idempotency: IdempotencyArgs,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Compare each agent's status with their schedule.
    Adherence(SiteFilterArgs),
    /// Show regular, overtime and night hours for up to 31 days.
    Payroll {
        /// First date, such as 2027-01-01, in each agent's time zone.
        first_date: String,
        /// Last date.
        last_date: String,
        /// Print CSV.
        #[arg(long)]
        csv: bool,
        #[command(flatten)]
        site: SiteFilterArgs,
    },
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub enum AnswerArg {
    /// Accept a swap or overtime, or acknowledge a call-in.
    Accept,
    /// Decline a swap or overtime.
    Decline,
    /// Approve time off or a swap.
    Approve,
    /// Reject time off or a swap.
    Reject,
    /// Withdraw the request.
    Cancel,
}

#[derive(Debug, Args)]
pub struct PeriodArgs {
    /// UTC start, such as 2027-01-18T17:00.
    #[arg(long, value_name = "TIME", value_parser = parse_timestamp)]
    pub from: u64,
    /// UTC end.
    #[arg(long, value_name = "TIME", value_parser = parse_timestamp)]
    pub to: u64,
}

#[derive(Debug, Args)]
pub struct NewRequestArgs {
    /// Note for those who answer the request.
    #[arg(long)]
    pub note: Option<String>,
    #[command(flatten)]
    pub idempotency: IdempotencyArgs,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

#[derive(Debug, Args)]
pub struct SiteFilterArgs {
    /// Include only the agents at this site.
    #[arg(long)]
    pub site: Option<String>,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}
