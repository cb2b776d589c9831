//! Arguments of supervisor actions on queues, agents and conversations.
//!
//! Every action requires a reason and can be retried safely with the request ID of an earlier
//! attempt. The actions are implemented in `queue`, `agent` and `conversation`.

use clap::Args;
use cli_services::support::args::{ConnectionArgs, IdempotencyArgs, parse_reason};

#[derive(Debug, Args)]
pub struct QueueActionArgs {
    /// Queue name or unique prefix.
    pub name: String,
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

#[derive(Debug, Args)]
pub struct AgentSetArgs {
    /// Agent name or unique prefix.
    pub name: String,
    /// Stop offering conversations to the agent. REASON is shown next to the agent's name.
    #[arg(
        long,
        value_name = "REASON",
        conflicts_with = "ready",
        required_unless_present = "ready",
        value_parser = parse_reason
    )]
    pub not_ready: Option<String>,
    /// Clear a supervisor's not-ready status. A status that the agent chose still applies.
    #[arg(long)]
    pub ready: bool,
    /// Reason to record for auditing. Required with --ready. Defaults to the --not-ready reason.
    #[arg(
        long,
        value_name = "TEXT",
        required_if_eq("ready", "true"),
        value_parser = parse_reason
    )]
    pub reason: Option<String>,
    /// Skip the confirmation prompt.
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub idempotency: IdempotencyArgs,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

#[derive(Debug, Args)]
pub struct ConversationActionArgs {
    /// Conversation ID or unique prefix.
    pub id: String,
    /// Reason for the action. It is recorded and shown to the next agent.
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
pub struct TransferArgs {
    #[command(flatten)]
    pub action: ConversationActionArgs,
    #[command(flatten)]
    pub to: TransferTargetArgs,
    /// If the target is unavailable, wait for that agent, or in the closed queue until it opens.
    #[arg(long)]
    pub wait: bool,
}

/// The target of a transfer. Exactly one option is required.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub struct TransferTargetArgs {
    /// Transfer to this queue (name or unique prefix). The conversation keeps its age for queue
    /// ordering.
    #[arg(long, value_name = "QUEUE")]
    pub to_queue: Option<String>,
    /// Transfer to this agent (name or unique prefix).
    #[arg(long, value_name = "AGENT")]
    pub to_agent: Option<String>,
    /// Transfer to an available agent at this site who can serve the conversation's queue.
    #[arg(long, value_name = "SITE", conflicts_with = "wait")]
    pub to_site: Option<String>,
}

#[derive(Debug, Args)]
pub struct ConversationMessageArgs {
    /// Conversation ID or unique prefix.
    pub id: String,
    /// The text to send.
    #[arg(long, value_name = "TEXT")]
    pub text: String,
    /// Skip the confirmation prompt.
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub idempotency: IdempotencyArgs,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

#[derive(Debug, Args)]
pub struct AssignArgs {
    #[command(flatten)]
    pub action: ConversationActionArgs,
    /// Offer to this agent (name or unique prefix).
    #[arg(long, value_name = "AGENT")]
    pub to_agent: String,
    /// If the agent is unavailable, keep the conversation waiting for that agent.
    #[arg(long)]
    pub wait: bool,
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use crate::args::{AgentCommand, Cli, Command, ConversationCommand, QueueCommand};

    fn parse(line: &str) -> Result<Command, clap::Error> {
        Cli::try_parse_from(line.split_whitespace()).map(|cli| cli.command)
    }

    #[test]
    fn actions_require_reason_and_target() {
        for line in [
            "antiphon queue pause sales",
            "antiphon queue resume sales",
            "antiphon conversation unquarantine c1-7",
            "antiphon conversation close c1-7",
            "antiphon agent set ana --ready",
            "antiphon conversation requeue c1-7",
            "antiphon conversation assign c1-7 --reason x",
            "antiphon conversation transfer c1-7 --reason x",
            "antiphon conversation transfer c1-7 --reason x --to-queue q --to-agent a",
            "antiphon conversation transfer c1-7 --reason x --to-site fra --wait",
            "antiphon conversation take-over c1-7",
            "antiphon conversation whisper c1-7",
            "antiphon agent set ana",
            "antiphon agent set ana --ready --not-ready tea",
        ] {
            assert!(parse(line).is_err(), "{line}");
        }
    }

    #[test]
    fn transfer_without_target_lists_both_options() {
        let error = parse("antiphon conversation transfer c1-7 --reason x").unwrap_err();
        let actual = error.to_string();
        assert!(actual.contains("--to-queue <QUEUE>|--to-agent <AGENT>"), "{actual}");
    }

    #[test]
    fn rejects_blank_reason_and_accepts_request_id() {
        let parsed = |argv: [&str; 7]| Cli::try_parse_from(argv);
        let queue =
            |reason, id| parsed(["antiphon", "queue", "resume", "sales", "--reason", reason, id]);
        assert!(queue(" \t", "--yes").is_err());
        let Ok(Command::Queue(args)) =
            queue(" it is over ", "--request-id=r-1").map(|cli| cli.command)
        else {
            panic!("expected the queue command")
        };
        let QueueCommand::Resume(resume) = args.command else {
            panic!("expected the resume subcommand")
        };
        let actual = (resume.reason.as_str(), resume.idempotency.request_id.as_str());
        assert_eq!(actual, ("it is over", "r-1"));
        let blank = ["antiphon", "agent", "set", "ana", "--ready", "--reason", " "];
        assert!(parsed(blank).is_err());
    }

    #[test]
    fn not_ready_needs_no_audit_reason_and_end_aliases_close() {
        let Ok(Command::Agent(args)) = parse("antiphon agent set ana --not-ready tea") else {
            panic!("expected the agent command")
        };
        let AgentCommand::Set(set) = args.command else { panic!("expected the set subcommand") };
        assert_eq!((set.not_ready.as_deref(), set.reason), (Some("tea"), None));
        let Ok(Command::Conversation(args)) = parse("antiphon conversation end c1-7 --reason over")
        else {
            panic!("expected the conversation command")
        };
        assert!(matches!(args.command, ConversationCommand::Close(_)));
    }
}
