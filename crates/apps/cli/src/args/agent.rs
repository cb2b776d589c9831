//! Arguments of `antiphon agent`.
//!
//! The arguments of `agent set` are in `supervisor`, with the other supervisor actions.

use clap::{Args, Subcommand};
use cli_services::support::args::{ConnectionArgs, IdempotencyArgs, parse_reason};

use super::{AgentSetArgs, ShiftArgs};

#[derive(Debug, Args)]
pub struct AgentArgs {
    #[command(subcommand)]
    pub command: AgentCommand,
}

#[derive(Debug, Subcommand)]
pub enum AgentCommand {
    /// List all agents, sorted by name.
    List {
        /// Filter by site.
        #[arg(long, default_value = "", hide_default_value = true)]
        site: String,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Show each agent's shift status.
    ///
    /// Off-duty reserve agents are listed first, starting with the most rested.
    Shifts(ShiftArgs),
    /// Show an agent and their assigned conversations.
    Show {
        /// Agent name or unique prefix.
        name: String,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Watch logged-in agents in real time.
    ///
    /// Shows each agent's load, the conversations waiting for that specific agent, and the
    /// conversations finished. Press Ctrl-C to stop.
    Watch {
        /// Filter by site.
        #[arg(long, default_value = "", hide_default_value = true)]
        site: String,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Explain why an agent is not being offered conversations.
    Explain {
        /// Agent name or unique prefix.
        name: String,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Set an agent to not ready, or clear a not-ready status that a supervisor set.
    Set(AgentSetArgs),
    /// Temporarily change an agent's team, pool or skills.
    ///
    /// The change lasts until the agent logs out or their configured profile changes.
    /// Settings that you do not specify stay the same.
    Move(AgentMoveArgs),
    /// Give a waiting conversation to a signed-in agent, without an offer.
    ///
    /// The agent needs the queue's skills and free capacity, and need not be ready. Only an admin
    /// or an API key can name an agent other than their own.
    Pick(AgentPickArgs),
    /// Sign an agent out on all devices and requeue their conversations.
    ///
    /// The agent can sign in again unless they were removed from the routing configuration.
    SignOut(AgentSignOutArgs),
}

#[derive(Debug, Args)]
pub struct AgentPickArgs {
    /// Agent name.
    pub name: String,
    /// Conversation ID.
    pub conversation: String,
    #[command(flatten)]
    pub idempotency: IdempotencyArgs,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

#[derive(Debug, Args)]
pub struct AgentSignOutArgs {
    /// Agent name or unique prefix.
    pub name: String,
    /// Reason for the sign-out. It is recorded and shown to other users.
    #[arg(long, value_name = "TEXT", value_parser = parse_reason)]
    pub reason: String,
    /// Skip the confirmation prompt.
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub idempotency: IdempotencyArgs,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

#[derive(Debug, Args)]
pub struct AgentMoveArgs {
    /// Agent name or unique prefix.
    pub name: String,
    #[command(flatten)]
    pub to: AssignmentArgs,
    /// Reason for the change. It is recorded and shown to other users.
    #[arg(long, value_name = "TEXT", value_parser = parse_reason)]
    pub reason: String,
    /// Skip the confirmation prompt.
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub idempotency: IdempotencyArgs,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

/// The agent's new team, pool or skills. At least one option is required.
#[derive(Debug, Args)]
#[group(required = true, multiple = true)]
pub struct AssignmentArgs {
    /// Move to this team. The team must exist in the routing configuration.
    #[arg(long)]
    pub team: Option<String>,
    /// Move to this in-house workforce pool, such as `reserve`. Outsourced agents cannot change
    /// pools.
    #[arg(long, value_parser = ["frontline", "reserve", "back-office"])]
    pub pool: Option<String>,
    /// Set a skill level. Level 0 removes the skill. Can be repeated.
    #[arg(long = "skill", value_name = "SKILL=LEVEL", value_parser = parse_skill)]
    pub skills: Vec<(String, u32)>,
    /// Restore the team, pool and skills from the routing configuration.
    #[arg(long, conflicts_with_all = ["team", "pool", "skills"])]
    pub reset: bool,
}

fn parse_skill(text: &str) -> Result<(String, u32), String> {
    let (name, level) = text.split_once('=').ok_or("expected SKILL=LEVEL, such as travel=3")?;
    let level = level.parse().map_err(|_| "the skill level must be a number")?;
    Ok((name.to_owned(), level))
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use crate::args::{AgentCommand, Cli, Command};

    #[test]
    fn move_requires_new_assignment_or_reset() {
        let parse = |rest: &str| {
            let line = format!("antiphon agent move ana --reason rush {rest}");
            Cli::try_parse_from(line.split_whitespace())
        };
        for invalid in
            ["", "--reset --team night", "--skill travel", "--pool sales", "--pool outsourcer"]
        {
            assert!(parse(invalid).is_err(), "{invalid}");
        }
        assert!(parse("--reset").is_ok());
        let Ok(Command::Agent(args)) =
            parse("--team night --skill travel=3 --skill city=0").map(|cli| cli.command)
        else {
            panic!("expected the agent command")
        };
        let AgentCommand::Move(args) = args.command else { panic!("expected the move subcommand") };
        let skills = [("travel".to_owned(), 3), ("city".to_owned(), 0)];
        assert_eq!((args.to.team.as_deref(), args.to.skills), (Some("night"), skills.to_vec()));
    }
}
