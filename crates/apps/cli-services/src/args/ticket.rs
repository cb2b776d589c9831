//! Arguments of `antiphon ticket`.

use std::path::PathBuf;

use clap::{ArgGroup, Args, Subcommand, ValueEnum};
use cli_core::args::{ConnectionArgs, IdempotencyArgs};
use cli_core::date::parse_timestamp;

/// Arguments of `antiphon ticket`.
#[derive(Debug, Args)]
pub struct TicketArgs {
    #[command(subcommand)]
    pub(crate) command: Box<TicketCommand>,
}

#[derive(Debug, Subcommand)]
pub enum TicketCommand {
    /// List or search tickets, most recently updated first.
    List(ListArgs),
    /// Show a ticket with its timeline.
    Show {
        /// ID of the ticket.
        id: String,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Create a ticket, a sub-task or a problem, and print its ID.
    Create(CreateArgs),
    /// Change up to 100 tickets.
    Update(UpdateArgs),
    /// Add a comment. It is internal unless you pass --public.
    Comment {
        #[command(flatten)]
        target: Target,
        /// The text. In an internal comment, @NAME notifies a colleague.
        text: String,
        /// Show and send the comment to the customer.
        #[arg(long)]
        public: bool,
    },
    /// Raise a ticket to the next tier, or to the supervisors.
    Escalate {
        #[command(flatten)]
        target: Target,
        /// Why it is escalated.
        #[arg(long)]
        reason: String,
        /// Escalate to the supervisors instead of the next tier.
        #[arg(long)]
        supervisor: bool,
    },
    /// Report a problem to the product team.
    Report {
        #[command(flatten)]
        target: Target,
        /// A note for the product team.
        #[arg(long, default_value = "", hide_default_value = true)]
        note: String,
    },
    /// Record a compensation. Above the limit, it needs a supervisor's approval.
    Compensate {
        #[command(flatten)]
        target: Target,
        /// The amount in the currency's minor unit, such as cents.
        #[arg(long, value_name = "NUMBER")]
        amount_minor: u64,
        /// What is given and why.
        #[arg(long)]
        reason: String,
    },
    /// Approve a compensation that another person has requested.
    Approve(DecisionArgs),
    /// Reject a compensation that another person has requested.
    Reject(DecisionArgs),
    /// Schedule a contact with the customer.
    FollowUp {
        #[command(flatten)]
        target: Target,
        /// When it is due, in UTC, such as 2027-01-31T09:00.
        #[arg(long, value_name = "TIME", value_parser = parse_timestamp)]
        at: u64,
        /// What the contact is about.
        #[arg(long)]
        note: String,
        /// The staff user who makes the contact. Defaults to the assignee.
        #[arg(long)]
        user: Option<String>,
    },
    /// Cancel a follow-up that is not due yet.
    CancelFollowUp {
        #[command(flatten)]
        target: Target,
        /// The follow-up's number.
        number: u32,
    },
    /// List your views with their counts.
    Views(ConnectionArgs),
    /// List your notifications.
    Notifications(ConnectionArgs),
    /// Print the settings and their revision as JSON, or replace them.
    Settings {
        /// A file with this command's earlier output, after you have edited it.
        #[arg(long, value_name = "FILE")]
        apply: Option<PathBuf>,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub enum StatusArg {
    New = 1,
    Open,
    Pending,
    Resolved,
    Closed,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub enum PriorityArg {
    Low = 1,
    Normal,
    High,
    Urgent,
}

#[derive(Debug, Args)]
pub struct Target {
    /// ID of the ticket.
    pub id: String,
    #[command(flatten)]
    pub idempotency: IdempotencyArgs,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

#[derive(Debug, Args)]
pub struct DecisionArgs {
    #[command(flatten)]
    pub target: Target,
    /// The compensation's number.
    pub number: u32,
    /// A note for the timeline.
    #[arg(long)]
    pub note: Option<String>,
}

#[derive(Debug, Args)]
pub struct ListArgs {
    /// Words to search for.
    pub query: Option<String>,
    /// ID of a view from `antiphon ticket views`.
    #[arg(long, conflicts_with_all = ["status", "department", "assignee", "tag", "account", "problem"])]
    pub view: Option<String>,
    /// Only these statuses, separated by commas.
    #[arg(long, value_enum, value_delimiter = ',')]
    pub status: Vec<StatusArg>,
    /// Only this department.
    #[arg(long, value_name = "KEY")]
    pub department: Option<String>,
    /// Only this assignee.
    #[arg(long, value_name = "USER")]
    pub assignee: Option<String>,
    /// Only this tag.
    #[arg(long)]
    pub tag: Option<String>,
    /// Channel account of the customer.
    #[arg(long, requires = "customer")]
    pub account: Option<String>,
    /// Only this customer's tickets.
    #[arg(long, requires = "account")]
    pub customer: Option<String>,
    /// Only the tickets that are linked to this problem.
    #[arg(long, value_name = "ID")]
    pub problem: Option<String>,
    /// Maximum number of tickets.
    #[arg(long, default_value_t = 50)]
    pub limit: u32,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

#[derive(Debug, Args)]
pub struct ChangeArgs {
    /// The status.
    #[arg(long, value_enum)]
    pub status: Option<StatusArg>,
    /// The priority.
    #[arg(long, value_enum)]
    pub priority: Option<PriorityArg>,
    /// Key of the type.
    #[arg(long = "type", value_name = "KEY")]
    pub kind: Option<String>,
    /// Key of the department.
    #[arg(long, value_name = "KEY")]
    pub department: Option<String>,
    /// The assignee, or "" for none.
    #[arg(long, value_name = "USER")]
    pub assignee: Option<String>,
    /// A tag to add. Repeat for more.
    #[arg(long)]
    pub tag: Vec<String>,
    /// A custom field to set. Repeat for more.
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse_field)]
    pub field: Vec<(String, String)>,
    /// The customer's level.
    #[arg(long)]
    pub level: Option<String>,
    /// The problem to link, or "" for none.
    #[arg(long, value_name = "ID")]
    pub link_problem: Option<String>,
    /// A comment to add.
    #[arg(long, value_name = "TEXT")]
    pub comment: Option<String>,
    /// Show and send the comment to the customer.
    #[arg(long, requires = "comment")]
    pub public: bool,
    #[command(flatten)]
    pub idempotency: IdempotencyArgs,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("origin").required(true).args(["conversation", "account", "parent", "problem"])))]
pub struct CreateArgs {
    /// The subject. The customer sees it.
    pub subject: String,
    /// The conversation that provides the customer.
    #[arg(long, value_name = "ID")]
    pub conversation: Option<String>,
    /// Channel account of a customer without a conversation.
    #[arg(long, requires = "customer")]
    pub account: Option<String>,
    /// Customer's ID on that account.
    #[arg(long, requires = "account")]
    pub customer: Option<String>,
    /// Create a sub-task of this ticket.
    #[arg(long, value_name = "ID")]
    pub parent: Option<String>,
    /// Create a problem, to which tickets can be linked.
    #[arg(long)]
    pub problem: bool,
    /// Customer's name.
    #[arg(long)]
    pub name: Option<String>,
    /// Customer's language tag.
    #[arg(long)]
    pub language: Option<String>,
    /// Hide the ticket from the customer.
    #[arg(long)]
    pub internal: bool,
    #[command(flatten)]
    pub changes: ChangeArgs,
}

#[derive(Debug, Args)]
pub struct UpdateArgs {
    /// IDs of the tickets.
    #[arg(required = true, value_name = "ID")]
    pub ids: Vec<String>,
    /// Fail unless the ticket has this revision. Defaults to the current one.
    #[arg(long)]
    pub revision: Option<u64>,
    /// The subject.
    #[arg(long, value_name = "TEXT")]
    pub subject: Option<String>,
    /// A tag to remove. Repeat for more.
    #[arg(long, value_name = "TAG")]
    pub untag: Vec<String>,
    /// A conversation to link.
    #[arg(long, value_name = "ID")]
    pub link_conversation: Option<String>,
    #[command(flatten)]
    pub changes: ChangeArgs,
}

fn parse_field(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE")?;
    Ok((key.to_owned(), value.to_owned()))
}
