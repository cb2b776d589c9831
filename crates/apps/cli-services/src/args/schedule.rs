//! Arguments of `antiphon schedule`.

use std::path::PathBuf;

use clap::{Args, Subcommand, value_parser};
use cli_core::args::ConnectionArgs;
use jiff::civil::{Date, Time};

/// Arguments of `antiphon schedule`.
#[derive(Debug, Args)]
pub struct ScheduleArgs {
    #[command(subcommand)]
    pub(crate) command: ScheduleCommand,
}

#[derive(Debug, Subcommand)]
pub enum ScheduleCommand {
    /// Show a week's draft, with its gaps and rule violations.
    Show(ScheduleWeekArgs),
    /// Replace a week's draft at all sites with a generated one, and show it.
    Generate {
        /// Time after which the solver returns its best plan.
        #[arg(long, value_name = "SECONDS", default_value_t = 60, value_parser = value_parser!(u32).range(1..=300))]
        time_limit: u32,
        #[command(flatten)]
        week: ScheduleWeekArgs,
    },
    /// Replace an agent's shift on one day of the draft.
    Set(ScheduleSetArgs),
    /// Replace a week's draft with another week's shifts.
    Copy {
        /// Any date in the week to copy. The week itself discards its unpublished changes.
        /// [default: the previous week]
        #[arg(long, value_name = "DATE")]
        from: Option<Date>,
        #[command(flatten)]
        week: ScheduleWeekArgs,
    },
    /// Publish a week's draft to agents and to routing.
    Publish {
        /// Publish although working-time rules are broken.
        #[arg(long)]
        accept_violations: bool,
        #[command(flatten)]
        week: ScheduleWeekArgs,
    },
    /// Print the templates, rules and contracts as JSON, or replace them.
    Settings {
        /// File with the edited output of this command.
        #[arg(long, value_name = "FILE")]
        file: Option<PathBuf>,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
}

#[derive(Debug, Args)]
pub struct ScheduleWeekArgs {
    /// Any date in the week, such as 2027-01-18. [default: today]
    #[arg(long, value_name = "DATE")]
    pub week: Option<Date>,
    /// Include only the agents of this site.
    #[arg(long)]
    pub site: Option<String>,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

#[derive(Debug, Args)]
pub struct ScheduleSetArgs {
    /// Agent's ID.
    pub agent: String,
    /// Local date on which the shift starts, such as 2027-01-20.
    pub date: Date,
    /// Shift's template, such as early. Without one, the day becomes a rest day.
    pub template: Option<String>,
    /// Local start, such as 08:30. [default: the template's]
    #[arg(long, value_name = "TIME", requires = "template")]
    pub start: Option<Time>,
    /// Overtime after the shift.
    #[arg(long, value_name = "MINUTES", requires = "template")]
    pub overtime: Option<u32>,
    /// Put the agent on call instead of on duty.
    #[arg(long, requires = "template", conflicts_with = "overtime")]
    pub reserve: bool,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}
