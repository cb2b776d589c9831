//! `antiphon channel rejected`: inspects inbound data that could not become a message.

use channels::v1 as api;
use cli_core::OutputFormat;
use cli_core::connection::CliConnection;
use cli_core::date::format_timestamp;
use cli_core::error::{CliError, Exit, exit_for_missing_cells};
use cli_core::json;
use cli_core::table::{format_number, new_table, or_dash, render_table, truncate};

use crate::args::ChannelRejectedArgs;

pub async fn run(args: ChannelRejectedArgs) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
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
        let done = conn.client.call(request).await?;
        super::confirm(&conn, ("DeleteRejectedMessageResponse", &done), &message)?;
        return Ok(Exit::Ok);
    }
    let request = api::ListRejectedMessagesRequest {
        account: args.account.unwrap_or_default(),
        page_token: args.page_token.unwrap_or_default(),
    };
    let page = conn.client.call(request).await?;
    if conn.output == OutputFormat::Json {
        json::print("ListRejectedMessagesResponse", &page)?;
        return Ok(exit_for_missing_cells(&page.missing_cells));
    }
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
    Ok(exit_for_missing_cells(&page.missing_cells))
}
