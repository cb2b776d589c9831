//! The `antiphon conversation` commands that show and change how replies reach a customer.

use channels::v1 as api;
use clap::Args;
use cli_core::args::{ConnectionArgs, IdempotencyArgs};
use cli_core::connection::CliConnection;
use cli_core::date::format_timestamp;
use cli_core::error::{CliError, Exit};
use cli_core::labels::enum_label;
use cli_core::prefix::{self, ResolveMode};
use cli_core::table::{new_table, render_table};
use cli_core::terminal::Terminal;

use crate::channel::health_label;
use crate::command::{Command, command, standalone, with_args};

const YEAR_MS: u64 = 365 * 86_400_000;

pub(crate) const DELIVERY: Command = command("delivery", &with_args(show));
pub(crate) const MOVE: Command = command("move", &standalone(move_to));
pub(crate) const START: Command = command("start", &with_args(start));
pub(crate) const RESUME_LINK: Command = command("resume-link", &with_args(resume_link));
pub(crate) const TEMPLATE: Command = command("template", &standalone(template));

/// What an ID on the command line names. One of the two is empty.
#[derive(Default)]
pub(crate) struct Subject {
    pub(crate) ticket_id: String,
    pub(crate) conversation_id: String,
}

impl Subject {
    /// Tells a conversation, such as `c1-42`, from a ticket, such as `T1-1042` or `1-1042`.
    pub(crate) fn new(id: String) -> Self {
        match id.starts_with(['c', 'C']) {
            true => Self { conversation_id: id, ..Self::default() },
            false => Self { ticket_id: id, ..Self::default() },
        }
    }
}

/// Move a ticket's replies to another verified identity of its customer.
#[derive(Args)]
struct MoveArgs {
    /// Conversation ID or ticket ID.
    id: String,
    #[command(flatten)]
    idempotency: IdempotencyArgs,
    #[command(flatten)]
    conn: ConnectionArgs,
    /// Channel account to move to.
    account: String,
    /// Customer's address on that account.
    address: String,
}

async fn move_to(args: MoveArgs) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let done = format!("moved {} to {} on {}", args.id, args.address, args.account);
    let Subject { ticket_id, conversation_id } = Subject::new(args.id);
    let request = api::MoveConversationRequest {
        request_id: args.idempotency.request_id,
        conversation_id,
        ticket_id,
        account: args.account,
        address: args.address,
    };
    conn.submit(request, &done).await
}

/// Start an outbound conversation, and print its ID.
#[derive(Args)]
struct StartArgs {
    /// Channel account that has an adapter.
    account: String,
    /// Customer's address on that account.
    address: String,
    /// Customer's name.
    #[arg(long)]
    name: Option<String>,
    /// Agent to offer the conversation to. Defaults to your own agent.
    #[arg(long)]
    agent: Option<String>,
    #[command(flatten)]
    idempotency: IdempotencyArgs,
}

async fn start(conn: &CliConnection, args: StartArgs) -> Result<Exit, CliError> {
    let request = api::StartConversationRequest {
        request_id: args.idempotency.request_id,
        account: args.account,
        address: args.address,
        display_name: args.name.unwrap_or_default(),
        agent: args.agent.unwrap_or_default(),
    };
    conn.show(request, |started| {
        if started.existing {
            eprintln!("the customer already has an open conversation");
        }
        outln!("{}", started.conversation_id);
    })
    .await
}

/// Send the customer a link that continues a conversation in the web widget, once within an hour.
#[derive(Args)]
struct ResumeLinkArgs {
    /// Conversation ID or ticket ID.
    id: String,
    #[command(flatten)]
    idempotency: IdempotencyArgs,
}

async fn resume_link(conn: &CliConnection, args: ResumeLinkArgs) -> Result<Exit, CliError> {
    let Subject { ticket_id, conversation_id } = Subject::new(args.id);
    let request = api::SendResumeLinkRequest {
        request_id: args.idempotency.request_id,
        conversation_id,
        ticket_id,
    };
    conn.submit(request, "queued the link for the customer").await
}

fn describe(route: Option<&api::Route>) -> String {
    match route {
        Some(route) if route.is_widget => format!("{} {} (widget)", route.account, route.address),
        Some(route) => format!("{} {}", route.account, route.address),
        None => "the customer's own connection".to_owned(),
    }
}

/// Show a ticket's channel and its reply limits.
#[derive(Args)]
struct DeliveryArgs {
    /// Conversation ID, unique prefix of one, or ticket ID.
    id: String,
}

async fn show(conn: &CliConnection, args: DeliveryArgs) -> Result<Exit, CliError> {
    let Subject { ticket_id, mut conversation_id } = Subject::new(args.id);
    if ticket_id.is_empty() {
        conversation_id = prefix::conversation(conn, conversation_id, ResolveMode::Read).await?;
    }
    let request = api::GetDeliveryRequest { conversation_id, ticket_id };
    conn.show(request, |found| {
        let mut table = new_table(&["FIELD", "VALUE"]);
        let mut row = |name: &str, value: String| table.add_row([name.to_owned(), value]);
        row("replies go to", describe(found.route.as_ref()));
        row("health", health_label(found.health(), Terminal::detect()));
        match found.window_ends_wall_ms {
            0 => {}
            // The window of a customer who has never written counts from the start of Unix time.
            1..YEAR_MS => row("window ends", "closed: the customer has not written".into()),
            end_ms => row("window ends", format_timestamp(end_ms)),
        }
        if let Some(left) = found.replies_left {
            row("replies left", left.to_string());
        }
        if found.opted_out {
            row("opted out", "the customer has asked for no more messages".into());
        }
        for route in &found.alternatives {
            row("can move to", describe(Some(route)));
        }
        for template in &found.templates {
            row("template", format!("{}:{}", template.name, template.language));
        }
        for change in &found.changes {
            let when = format_timestamp(change.wall_ms);
            let to = change.to.as_ref();
            let cause = enum_label(change.cause());
            row("moved", format!("{when} to {} ({cause})", describe(to)));
        }
        out!("{}", render_table(&table));
    })
    .await
}

/// Send an approved template, which works outside the reply window.
#[derive(Args)]
struct TemplateArgs {
    /// Conversation ID or ticket ID.
    id: String,
    #[command(flatten)]
    idempotency: IdempotencyArgs,
    #[command(flatten)]
    conn: ConnectionArgs,
    /// Template name.
    name: String,
    /// Template language, such as en_US.
    #[arg(long)]
    language: String,
    /// Value of the next placeholder. Can be repeated.
    #[arg(long, value_name = "TEXT")]
    parameter: Vec<String>,
}

async fn template(args: TemplateArgs) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let done = format!("queued the template {} for {}", args.name, args.id);
    let Subject { ticket_id, conversation_id } = Subject::new(args.id);
    let request = api::SendTemplateRequest {
        request_id: args.idempotency.request_id,
        conversation_id,
        ticket_id,
        name: args.name,
        language: args.language,
        parameters: args.parameter,
    };
    conn.submit(request, &done).await
}
