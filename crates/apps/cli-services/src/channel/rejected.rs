//! `antiphon channel rejected`: inspects inbound data that could not become a message.

use channels::v1 as api;
use clap::Args;
use cli_core::connection::CliConnection;
use cli_core::date::format_timestamp;
use cli_core::error::{CliError, Exit};
use cli_core::table::{format_number, new_table, or_dash, render_table, truncate};
use cli_core::{OutputFormat, json};

/// List, show or delete inbound data that could not become a message.
#[derive(Args)]
pub struct RejectedArgs {
    /// List only this channel account's data.
    #[arg(conflicts_with_all = ["show", "delete"])]
    account: Option<String>,
    /// Print this entry's data as text. The JSON output has the exact bytes in Base64.
    #[arg(long, value_name = "ID", conflicts_with = "delete")]
    show: Option<String>,
    /// Delete this entry.
    #[arg(long, value_name = "ID")]
    delete: Option<String>,
    /// Continue an earlier listing.
    #[arg(long, value_name = "TOKEN", conflicts_with_all = ["show", "delete"])]
    page_token: Option<String>,
}

pub async fn run(conn: &CliConnection, args: RejectedArgs) -> Result<Exit, CliError> {
    if let Some(id) = args.show {
        let request = api::GetRejectedMessageRequest { id };
        let found = conn.client.call(request).await?;
        if conn.output == OutputFormat::Json {
            json::print("GetRejectedMessageResponse", &found)?;
        } else {
            for line in String::from_utf8_lossy(&found.raw).lines() {
                outln!("{line}");
            }
        }
        return Ok(Exit::Ok);
    }
    if let Some(id) = args.delete {
        let message = format!("deleted {id}");
        let request = api::DeleteRejectedMessageRequest { request_id: String::new(), id };
        return conn.submit(request, &message).await;
    }
    let request = api::ListRejectedMessagesRequest {
        account: args.account.unwrap_or_default(),
        page_token: args.page_token.unwrap_or_default(),
    };
    conn.show(request, print_page).await
}

fn print_page(page: api::ListRejectedMessagesResponse) {
    let mut table = new_table(&["ID", "RECEIVED", "ACCOUNT", "SENDER", "BYTES", "REASON"]);
    for entry in page.messages {
        table.add_row([
            entry.id,
            format_timestamp(entry.received_wall_ms),
            entry.account,
            or_dash(&truncate(&entry.sender, 40)),
            format_number(entry.size_bytes),
            entry.reason,
        ]);
    }
    out!("{}", render_table(&table));
    if !page.next_page_token.is_empty() {
        eprintln!("there are more; add --page-token {}", page.next_page_token);
    }
}
