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

/// Move a conversation to another verified identity of its customer.
#[derive(Args)]
struct MoveArgs {
    /// Conversation ID.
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
    let request = api::MoveConversationRequest {
        request_id: args.idempotency.request_id,
        conversation_id: args.id,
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

/// Print a link that continues a conversation in the web widget. It works once, for an hour.
#[derive(Args)]
struct ResumeLinkArgs {
    /// Conversation ID.
    id: String,
    #[command(flatten)]
    idempotency: IdempotencyArgs,
}

async fn resume_link(conn: &CliConnection, args: ResumeLinkArgs) -> Result<Exit, CliError> {
    let request = api::CreateResumeLinkRequest {
        request_id: args.idempotency.request_id,
        conversation_id: args.id,
    };
    conn.show(request, |link| outln!("{}", link.url)).await
}

fn describe(route: Option<&api::Route>) -> String {
    match route {
        Some(route) if route.is_widget => format!("{} {} (widget)", route.account, route.address),
        Some(route) => format!("{} {}", route.account, route.address),
        None => "the customer's own connection".to_owned(),
    }
}

/// Show a conversation's channel, its reply limits and the status of its replies.
#[derive(Args)]
struct DeliveryArgs {
    /// Conversation ID or unique prefix.
    id: String,
}

async fn show(conn: &CliConnection, args: DeliveryArgs) -> Result<Exit, CliError> {
    let conversation_id = prefix::conversation(conn, args.id, ResolveMode::Read).await?;
    let request = api::GetDeliveryRequest { conversation_id };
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
        row("handled through", format!("item {}", found.sent_through));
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
        for status in &found.statuses {
            let state = enum_label(status.state());
            let value = match status.reason.as_str() {
                "" => state,
                reason => format!("{state}: {reason}"),
            };
            row(&format!("item {}", status.sequence), value);
        }
        out!("{}", render_table(&table));
    })
    .await
}

/// Send an approved template, which works outside the reply window.
#[derive(Args)]
struct TemplateArgs {
    /// Conversation ID.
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
    let request = api::SendTemplateRequest {
        request_id: args.idempotency.request_id,
        conversation_id: args.id,
        name: args.name,
        language: args.language,
        parameters: args.parameter,
    };
    conn.submit(request, &done).await
}
