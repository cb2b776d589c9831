//! Arguments of `antiphon survey`.

use clap::{ArgGroup, Args, Subcommand, value_parser};
use cli_core::args::{ConnectionArgs, IdempotencyArgs};
use cli_core::date::parse_timestamp;

/// Arguments of `antiphon survey`.
#[derive(Debug, Args)]
pub struct SurveyArgs {
    #[command(subcommand)]
    pub(crate) command: SurveyCommand,
}

#[derive(Debug, Subcommand)]
pub enum SurveyCommand {
    /// List the answered surveys, newest first.
    List {
        /// Maximum number of surveys.
        #[arg(long, default_value_t = 50, value_parser = value_parser!(u32).range(1..=200))]
        limit: u32,
        /// Continue after the page that printed this token.
        #[arg(long, value_name = "TOKEN")]
        page_token: Option<String>,
        #[command(flatten)]
        filter: SurveyFilterArgs,
    },
    /// Show the average and the distribution of each score.
    Summary(SurveyFilterArgs),
    /// Answer a survey on behalf of its customer.
    Answer(SurveyAnswerArgs),
    /// Show or change how a channel account surveys its customers.
    Settings(SurveySettingsArgs),
}

#[derive(Debug, Args)]
pub struct SurveyFilterArgs {
    /// Include only surveys answered at or after this UTC time, such as 2026-12-19.
    #[arg(long, value_name = "TIME", value_parser = parse_timestamp)]
    pub from: Option<u64>,
    /// Include only surveys answered before this UTC time.
    #[arg(long, value_name = "TIME", value_parser = parse_timestamp)]
    pub to: Option<u64>,
    /// Include only this channel account.
    #[arg(long)]
    pub account: Option<String>,
    /// Include only this queue.
    #[arg(long)]
    pub queue: Option<String>,
    /// Include only this agent.
    #[arg(long)]
    pub agent: Option<String>,
    /// Include only these overall scores, such as 1,2.
    #[arg(long, value_delimiter = ',', value_parser = value_parser!(u32).range(1..=5))]
    pub score: Vec<u32>,
    /// Include only surveys with a comment.
    #[arg(long)]
    pub commented: bool,
    /// Include only the survey of this conversation or ticket.
    #[arg(long)]
    pub id: Option<String>,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("answers").required(true).multiple(true)))]
pub struct SurveyAnswerArgs {
    /// ID of the ended conversation or the resolved ticket.
    pub id: String,
    /// Overall satisfaction, from 1 to 5.
    #[arg(long, group = "answers", value_parser = value_parser!(u32).range(1..=5))]
    pub score: Option<u32>,
    /// How quickly the customer was helped, from 1 to 5.
    #[arg(long, group = "answers", value_parser = value_parser!(u32).range(1..=5))]
    pub speed: Option<u32>,
    /// How well the request was resolved, from 1 to 5.
    #[arg(long, group = "answers", value_parser = value_parser!(u32).range(1..=5))]
    pub resolution: Option<u32>,
    /// How friendly the service was, from 1 to 5.
    #[arg(long, group = "answers", value_parser = value_parser!(u32).range(1..=5))]
    pub attitude: Option<u32>,
    /// Customer's comment.
    #[arg(long, group = "answers")]
    pub comment: Option<String>,
    #[command(flatten)]
    pub idempotency: IdempotencyArgs,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

#[derive(Debug, Args)]
pub struct SurveySettingsArgs {
    /// Channel account.
    pub account: String,
    /// Whether to send a link after a conversation or a ticket. The account must have an adapter.
    #[arg(long, value_name = "BOOL")]
    pub invitations: Option<bool>,
    /// Minimum time between two invitations to one customer.
    #[arg(long, value_name = "HOURS")]
    pub invitation_interval_hours: Option<u32>,
    /// Highest overall score that creates a follow-up ticket: 1 to 3, or 0 for none.
    #[arg(long, value_name = "SCORE")]
    pub follow_up_score_max: Option<u32>,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}
