//! `antiphon channel suspended`: decides about inbound messages that have not reached a ticket.

use channels::v1 as api;
use clap::Args;
use cli_core::connection::CliConnection;
use cli_core::date::format_timestamp;
use cli_core::error::{CliError, Exit};
use cli_core::table::{format_number, new_table, or_dash, render_table, truncate};
use cli_core::{OutputFormat, json};

/// List, show, release or delete the inbound messages that wait for a decision.
#[derive(Args)]
pub struct SuspendedArgs {
    /// List only this channel account's messages.
    #[arg(conflicts_with = "entry")]
    account: Option<String>,
    /// List the automatic mail, such as bounces, instead of the other messages.
    #[arg(long, conflicts_with = "entry")]
    automatic: bool,
    /// Print this entry's data as text. The JSON output has the exact bytes in Base64.
    #[arg(long, value_name = "ID", group = "entry")]
    show: Option<String>,
    /// Deliver this entry as if it had just arrived.
    #[arg(long, value_name = "ID", group = "entry")]
    release: Option<String>,
    /// With --release, never suspend the sender's mail as forged or as spam again.
    #[arg(long, requires = "release")]
    always_allow: bool,
    /// Delete this entry.
    #[arg(long, value_name = "ID", group = "entry")]
    delete: Option<String>,
    /// Continue an earlier listing.
    #[arg(long, value_name = "TOKEN", conflicts_with = "entry")]
    page_token: Option<String>,
}

pub async fn run(conn: &CliConnection, args: SuspendedArgs) -> Result<Exit, CliError> {
    if let Some(id) = args.show {
        let request = api::GetSuspendedMessageRequest { id };
        let found = conn.client.call(request).await?;
        if conn.output == OutputFormat::Json {
            json::print("GetSuspendedMessageResponse", &found)?;
        } else {
            for line in String::from_utf8_lossy(&found.raw).lines() {
                outln!("{line}");
            }
        }
        return Ok(Exit::Ok);
    }
    if let Some(id) = args.release {
        let message = format!("released {id}");
        let request = api::ReleaseSuspendedMessageRequest {
            request_id: String::new(),
            id,
            always_allow: args.always_allow,
        };
        return conn.submit(request, &message).await;
    }
    if let Some(id) = args.delete {
        let message = format!("deleted {id}");
        let request = api::DeleteSuspendedMessageRequest { request_id: String::new(), id };
        return conn.submit(request, &message).await;
    }
    let request = api::ListSuspendedMessagesRequest {
        account: args.account.unwrap_or_default(),
        page_token: args.page_token.unwrap_or_default(),
        automatic: args.automatic,
    };
    conn.show(request, print_page).await
}

fn print_page(page: api::ListSuspendedMessagesResponse) {
    let mut table =
        new_table(&["ID", "RECEIVED", "ACCOUNT", "SENDER", "SUBJECT", "BYTES", "REASON"]);
    for entry in page.messages {
        table.add_row([
            entry.id,
            format_timestamp(entry.received_wall_ms),
            entry.account,
            or_dash(&truncate(&entry.sender, 40)),
            or_dash(&truncate(&entry.subject, 40)),
            format_number(entry.size_bytes),
            entry.reason,
        ]);
    }
    out!("{}", render_table(&table));
    if !page.next_page_token.is_empty() {
        eprintln!("there are more; add --page-token {}", page.next_page_token);
    }
}
