//! `antiphon block`: manages the block list, and marks tickets as spam.

use clap::{Args, ValueEnum, value_parser};
use cli_core::connection::CliConnection;
use cli_core::date::format_timestamp;
use cli_core::error::{CliError, Exit};
use cli_core::labels::enum_label;
use cli_core::table::{new_table, or_dash, render_table};
use cli_core::{OutputFormat, json};
use tickets::v1 as api;

use crate::command::{Command, command, group, with_args};

const DAY_MS: u64 = 86_400_000;

pub(crate) const COMMAND: Command =
    group("block").about("Block senders, and mark tickets as spam.").subcommands(&[
        command("list", &with_args(list)),
        command("add", &with_args(add)),
        command("remove", &with_args(remove)),
        command("spam", &with_args(spam)),
        command("not-spam", &with_args(not_spam)),
    ]);

/// List the entries of the block list, newest first.
#[derive(Args)]
struct ListArgs {
    /// Continue an earlier listing.
    #[arg(long, value_name = "TOKEN")]
    page_token: Option<String>,
}

async fn list(conn: &CliConnection, args: ListArgs) -> Result<Exit, CliError> {
    let request = api::ListBlocksRequest { page_token: args.page_token.unwrap_or_default() };
    conn.show(request, print_page).await
}

fn print_page(page: api::ListBlocksResponse) {
    let mut table = new_table(&["ID", "KIND", "VALUE", "TICKET", "ADDED BY", "EXPIRES"]);
    for block in &page.blocks {
        let expiry = match block.expires_wall_ms {
            0 => "never".to_owned(),
            wall_ms => format_timestamp(wall_ms),
        };
        table.add_row([
            block.id.clone(),
            enum_label(block.kind()),
            or_dash(&block.value),
            or_dash(&block.ticket_id),
            block.created_by.clone(),
            expiry,
        ]);
    }
    out!("{}", render_table(&table));
    if !page.next_page_token.is_empty() {
        eprintln!("there are more; add --page-token {}", page.next_page_token);
    }
}

/// The numbers are those of [`api::BlockKind`].
#[derive(Clone, Copy, ValueEnum)]
enum KindArg {
    Customer = 1,
    Network,
    Email,
    Domain,
    Phone,
}

/// Block a customer, a network, an email address, a mail domain or a phone number.
#[derive(Args)]
struct AddArgs {
    /// What to block.
    kind: KindArg,
    /// Customer's ID, IP address, email address, domain or number.
    value: String,
    /// Channel account of a customer.
    #[arg(long)]
    account: Option<String>,
    /// Days after which the entry expires. Without it, the entry stays until it is removed.
    #[arg(long, value_parser = value_parser!(u64).range(1..=3_650))]
    days: Option<u64>,
    /// Also mark the active tickets of what is blocked as spam.
    #[arg(long)]
    clean_up: bool,
}

async fn add(conn: &CliConnection, args: AddArgs) -> Result<Exit, CliError> {
    let request = api::AddBlockRequest {
        request_id: String::new(),
        kind: args.kind as i32,
        value: args.value,
        account: args.account.unwrap_or_default(),
        duration_ms: args.days.unwrap_or_default() * DAY_MS,
        clean_up: args.clean_up,
    };
    conn.show(request, |added| outln!("{}", added.id)).await
}

/// Remove an entry from the block list.
#[derive(Args)]
struct RemoveArgs {
    /// Entry's ID.
    id: String,
    /// Also restore the tickets that were marked as spam with the entry.
    #[arg(long)]
    restore: bool,
}

async fn remove(conn: &CliConnection, args: RemoveArgs) -> Result<Exit, CliError> {
    let request =
        api::RemoveBlockRequest { request_id: String::new(), id: args.id, restore: args.restore };
    conn.submit(request, "removed the entry").await
}

/// The numbers are those of [`api::SpamBlock`].
#[derive(Clone, Copy, ValueEnum)]
enum ScopeArg {
    Sender = 1,
    Network,
    Nothing,
}

/// Mark tickets as spam, and block their senders.
#[derive(Args)]
struct SpamArgs {
    /// Ticket IDs.
    #[arg(required = true, value_name = "TICKET")]
    tickets: Vec<String>,
    /// What to block.
    #[arg(long, default_value = "sender")]
    block: ScopeArg,
    /// Days for which to block. The default is 30 for a sender, and 1 for a network.
    #[arg(long, value_parser = value_parser!(u64).range(1..=30))]
    days: Option<u64>,
    /// Also mark the other active tickets of what is blocked.
    #[arg(long)]
    clean_up: bool,
}

async fn spam(conn: &CliConnection, args: SpamArgs) -> Result<Exit, CliError> {
    let request = api::MarkAsSpamRequest {
        request_id: String::new(),
        ticket_ids: args.tickets,
        block: args.block as i32,
        duration_ms: args.days.unwrap_or_default() * DAY_MS,
        clean_up: args.clean_up,
    };
    let outcome = conn.client.call(request).await?;
    match conn.output {
        OutputFormat::Json => json::print("MarkAsSpamResponse", &outcome)?,
        OutputFormat::Table => {
            outln!("marked {}, of which {} are blocked", outcome.marked, outcome.blocked);
        }
    }
    Ok(report_failures(&outcome.failures))
}

/// Restore tickets that were marked as spam, and unblock their senders.
#[derive(Args)]
struct NotSpamArgs {
    /// Ticket IDs.
    #[arg(required = true, value_name = "TICKET")]
    tickets: Vec<String>,
}

async fn not_spam(conn: &CliConnection, args: NotSpamArgs) -> Result<Exit, CliError> {
    let request =
        api::RestoreFromSpamRequest { request_id: String::new(), ticket_ids: args.tickets };
    let outcome = conn.client.call(request).await?;
    match conn.output {
        OutputFormat::Json => json::print("RestoreFromSpamResponse", &outcome)?,
        OutputFormat::Table => {
            let blocked = outcome.still_blocked;
            outln!("restored {}, of which {blocked} are still blocked", outcome.restored);
        }
    }
    Ok(report_failures(&outcome.failures))
}

fn report_failures(failures: &[api::BulkFailure]) -> Exit {
    for failure in failures {
        eprintln!("{} was not changed: {}", failure.ticket_id, failure.message);
    }
    if failures.is_empty() { Exit::Ok } else { Exit::Degraded }
}
