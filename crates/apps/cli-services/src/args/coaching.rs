//! Arguments of `antiphon coaching`.

use clap::{Args, Subcommand, ValueEnum};
use cli_core::args::{ConnectionArgs, IdempotencyArgs};
use cli_core::date::parse_timestamp;

/// Arguments of `antiphon coaching`.
#[derive(Debug, Args)]
pub struct CoachingArgs {
    #[command(subcommand)]
    pub(crate) command: CoachingCommand,
}

#[derive(Debug, Subcommand)]
pub enum CoachingCommand {
    /// Show the agents' scorecards for a month.
    Scorecards {
        /// Print CSV with each measure's value and points, for incentive pay.
        #[arg(long)]
        csv: bool,
        #[command(flatten)]
        month: CoachingMonthArgs,
    },
    /// Show the recognition board for a month.
    Board(CoachingMonthArgs),
    /// Show or change the scorecard's weights and targets.
    Settings(CoachingSettingsArgs),
    /// List training assignments.
    Training {
        /// Include only this agent.
        #[arg(long)]
        agent: Option<String>,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Assign training to an agent.
    Assign(CoachingAssignArgs),
    /// Complete training, or confirm that an agent has completed it.
    Complete(CoachingTrainingArgs),
    /// Cancel training.
    Cancel(CoachingTrainingArgs),
    /// List the agents' limits and earned skills.
    Limits(ConnectionArgs),
    /// Change an agent's onboarding period, limits or earned skills.
    SetLimits(CoachingLimitsArgs),
}

#[derive(Debug, Args)]
pub struct CoachingMonthArgs {
    /// Month, such as 2026-12. The default is the current one.
    #[arg(long)]
    pub month: Option<String>,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

/// The measures, in the order of `CoachingSettings::goals`.
#[derive(Debug, Clone, Copy, ValueEnum)]
pub enum ScorecardMeasure {
    FirstReply,
    HandleTime,
    Resolution,
    Csat,
    Quality,
    Adherence,
}

#[derive(Debug, Args)]
pub struct CoachingSettingsArgs {
    /// Measure whose weight or target to change.
    #[arg(long)]
    pub measure: Option<ScorecardMeasure>,
    /// Weight relative to the other measures, from 0 to 100.
    #[arg(long, requires = "measure")]
    pub weight: Option<u32>,
    /// Value that earns 100 points: seconds for the two times, and otherwise percent.
    #[arg(long, requires = "measure")]
    pub target: Option<f64>,
    /// Conversations that an agent needs in a month to be ranked.
    #[arg(long, value_name = "COUNT")]
    pub ranked_from: Option<u32>,
    /// Number of places on the recognition board.
    #[arg(long, value_name = "COUNT")]
    pub board_places: Option<u32>,
    /// IANA time zone in which months start.
    #[arg(long, value_name = "ZONE")]
    pub time_zone: Option<String>,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

#[derive(Debug, Args)]
pub struct CoachingAssignArgs {
    /// Agent's ID.
    pub agent: String,
    /// What the agent is to learn.
    pub title: String,
    /// Time to schedule for it.
    #[arg(long, default_value_t = 30)]
    pub minutes: u32,
    /// UTC time at which it is due, such as 2027-01-15.
    #[arg(long, value_name = "TIME", value_parser = parse_timestamp)]
    pub due: Option<u64>,
    /// Skill that completing it raises.
    #[arg(long, requires = "level")]
    pub skill: Option<String>,
    /// Level to which the skill is raised, from 1 to 5.
    #[arg(long, requires = "skill")]
    pub level: Option<u32>,
    #[command(flatten)]
    pub idempotency: IdempotencyArgs,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

#[derive(Debug, Args)]
pub struct CoachingTrainingArgs {
    /// ID of the training assignment.
    pub id: String,
    #[command(flatten)]
    pub idempotency: IdempotencyArgs,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

#[derive(Debug, Args)]
pub struct CoachingLimitsArgs {
    /// Agent's ID.
    pub agent: String,
    /// Most conversations at once, or 0 for no cap. It ends with the onboarding period.
    #[arg(long, value_name = "COUNT")]
    pub concurrent: Option<u32>,
    /// Length of the onboarding period from now, or 0 for none.
    #[arg(long, value_name = "DAYS")]
    pub onboarding_days: Option<u32>,
    /// Most conversations per local day, or 0 for no limit.
    #[arg(long, value_name = "COUNT")]
    pub daily: Option<u32>,
    /// Earned skill to withdraw. May be repeated.
    #[arg(long, value_name = "SKILL")]
    pub withdraw_skill: Vec<String>,
    #[command(flatten)]
    pub idempotency: IdempotencyArgs,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}
