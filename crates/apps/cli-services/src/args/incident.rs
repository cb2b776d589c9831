//! Arguments of `antiphon incident` and `antiphon playbook`.

use clap::{Args, Subcommand, ValueEnum};
use cli_core::args::{ConnectionArgs, IdempotencyArgs};
use cli_core::date::parse_timestamp;

/// Arguments of `antiphon incident`.
#[derive(Debug, Args)]
pub struct IncidentArgs {
    #[command(subcommand)]
    pub(crate) command: IncidentCommand,
}

#[derive(Debug, Subcommand)]
pub enum IncidentCommand {
    /// List the incidents that are not resolved.
    List {
        /// Also list the resolved incidents.
        #[arg(long)]
        all: bool,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Show an incident with its scripts and timeline.
    Show(IncidentReadArgs),
    /// Open or schedule an incident, and print its ID. An agent's call only reports it.
    Open {
        /// The internal title. Customers never see it.
        #[arg(id = "new_title", value_name = "TITLE")]
        title: String,
        #[command(flatten)]
        details: Box<IncidentDetailsArgs>,
        #[command(flatten)]
        idempotency: IdempotencyArgs,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Change an incident, and confirm it if it was only reported.
    ///
    /// Details that you do not specify stay the same.
    Update {
        #[command(flatten)]
        target: IncidentWriteArgs,
        /// The internal title.
        #[arg(long, value_name = "TEXT")]
        title: Option<String>,
        /// Stop showing a notice to customers.
        #[arg(long)]
        no_notice: bool,
        #[command(flatten)]
        details: Box<IncidentDetailsArgs>,
    },
    /// Add a note to the timeline.
    Note {
        #[command(flatten)]
        target: IncidentWriteArgs,
        /// The note.
        text: String,
    },
    /// Propose a new version of the script for agents, and print its number.
    Script {
        #[command(flatten)]
        target: IncidentWriteArgs,
        /// The script, in English or as LANGUAGE=TEXT. Repeat for each language.
        #[arg(long, required = true, value_name = "TEXT", value_parser = crate::incident::parse_text)]
        text: Vec<String>,
    },
    /// Pin a version of the script on the desks in scope.
    Approve {
        #[command(flatten)]
        target: IncidentWriteArgs,
        /// The version of the script.
        #[arg(id = "script_version", value_name = "VERSION")]
        version: u32,
    },
    /// End an incident, and undo its playbook.
    Resolve {
        #[command(flatten)]
        target: IncidentWriteArgs,
        /// What was done.
        #[arg(long, value_name = "TEXT")]
        resolution: Option<String>,
    },
    /// List the affected customers. JSON output has one customer per line.
    Customers(IncidentReadArgs),
    /// Send one message to each affected customer of a resolved incident.
    FollowUp {
        #[command(flatten)]
        target: IncidentWriteArgs,
        /// The message, in English or as LANGUAGE=TEXT. Repeat for each language.
        #[arg(long, required = true, value_name = "TEXT", value_parser = crate::incident::parse_text)]
        text: Vec<String>,
        /// The compensation to record for each customer.
        #[arg(long, value_name = "TEXT")]
        compensation: Option<String>,
        /// Skip the confirmation prompt.
        #[arg(long)]
        yes: bool,
    },
    /// Print a review with the impact and the timeline, as Markdown.
    Review(IncidentReadArgs),
}

#[derive(Debug, Args)]
pub struct IncidentReadArgs {
    /// Incident ID, such as INC-12.
    pub id: String,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

#[derive(Debug, Args)]
pub struct IncidentWriteArgs {
    /// Incident ID, such as INC-12.
    pub id: String,
    #[command(flatten)]
    pub idempotency: IdempotencyArgs,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

#[derive(Debug, Args)]
pub struct IncidentDetailsArgs {
    /// The cause. A new incident defaults to technical-fault.
    #[arg(long)]
    pub kind: Option<IncidentKindArg>,
    /// The severity. A new incident defaults to major.
    #[arg(long)]
    pub severity: Option<SeverityArg>,
    /// The internal description.
    #[arg(long, value_name = "TEXT")]
    pub description: Option<String>,
    /// The sites in scope. Without sites, accounts and queues, everything is in scope.
    #[arg(long, value_delimiter = ',', value_name = "SITE")]
    pub sites: Option<Vec<String>>,
    /// The channel accounts in scope.
    #[arg(long, value_delimiter = ',', value_name = "ACCOUNT")]
    pub accounts: Option<Vec<String>>,
    /// The queues in scope.
    #[arg(long, value_delimiter = ',', value_name = "QUEUE")]
    pub queues: Option<Vec<String>>,
    /// The users on the response team. Defaults to all supervisors and admins.
    #[arg(long, value_delimiter = ',', value_name = "USER")]
    pub responders: Option<Vec<String>>,
    /// The notice for customers, in English or as LANGUAGE=TEXT. Repeat for each language.
    #[arg(long, value_name = "TEXT", value_parser = crate::incident::parse_text)]
    pub notice: Vec<String>,
    /// What customers can do meanwhile, in English or as LANGUAGE=TEXT.
    #[arg(long, value_name = "TEXT", value_parser = crate::incident::parse_text)]
    pub workaround: Vec<String>,
    /// The expected recovery time in UTC, such as 2026-12-19T08:30.
    #[arg(long, value_parser = parse_timestamp, value_name = "TIME")]
    pub recovery: Option<u64>,
    /// A phone number to show in the notice.
    #[arg(long, value_name = "NUMBER")]
    pub hotline: Option<String>,
    /// A SIP URI to which the hotlines in scope redirect their calls.
    #[arg(long, value_name = "URI")]
    pub announcement: Option<String>,
    /// When the incident opens, in UTC. Defaults to now.
    #[arg(long, value_parser = parse_timestamp, value_name = "TIME")]
    pub starts: Option<u64>,
    /// When the incident resolves by itself, in UTC.
    #[arg(long, value_parser = parse_timestamp, value_name = "TIME")]
    pub ends: Option<u64>,
    /// The playbook to apply while the incident is open.
    #[arg(long, value_name = "NAME")]
    pub playbook: Option<String>,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub enum IncidentKindArg {
    TechnicalFault,
    ComplaintWave,
    PrCrisis,
    NaturalDisaster,
    PlannedPeak,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub enum SeverityArg {
    Minor,
    Major,
    Critical,
}

/// Arguments of `antiphon playbook`.
#[derive(Debug, Args)]
pub struct PlaybookArgs {
    #[command(subcommand)]
    pub(crate) command: PlaybookCommand,
}

#[derive(Debug, Subcommand)]
pub enum PlaybookCommand {
    /// List the playbooks.
    List {
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Create or replace a playbook.
    Set(PlaybookSetArgs),
    /// Apply a playbook to an open incident, in place of any other.
    Apply {
        /// Playbook name.
        name: String,
        #[command(flatten)]
        target: IncidentWriteArgs,
    },
    /// Undo the playbook of an incident that stays open.
    Undo(IncidentWriteArgs),
    /// Delete a playbook.
    Remove {
        /// Playbook name.
        name: String,
        #[command(flatten)]
        idempotency: IdempotencyArgs,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
}

#[derive(Debug, Args)]
pub struct PlaybookSetArgs {
    /// Playbook name.
    pub name: String,
    /// What the playbook is for.
    #[arg(long, value_name = "TEXT")]
    pub description: Option<String>,
    /// Admit pools to queues, such as travel-en=reserve,back-office. Can be repeated.
    #[arg(long, value_parser = parse_reinforcement, value_name = "QUEUES=POOLS")]
    pub reinforce: Vec<incidents::v1::Reinforcement>,
    /// The queues to pause.
    #[arg(long, value_delimiter = ',', value_name = "QUEUE")]
    pub pause: Vec<String>,
    /// Suggest a callback in the widgets in scope.
    #[arg(long)]
    pub offer_callbacks: bool,
    /// Ask the customers in scope to come back later.
    #[arg(long)]
    pub return_later: bool,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

fn parse_reinforcement(text: &str) -> Result<incidents::v1::Reinforcement, String> {
    let parts = text.split_once('=');
    let (queues, pools) = parts.ok_or("expected QUEUES=POOLS, such as travel-en=reserve")?;
    let list = |names: &str| names.split(',').map(str::to_owned).collect();
    Ok(incidents::v1::Reinforcement { queues: list(queues), pools: list(pools) })
}
