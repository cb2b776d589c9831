//! `antiphon canned-reply`: manages the prepared texts that agents insert into replies.

use cli_core::OutputFormat;
use cli_core::connection::CliConnection;
use cli_core::error::{CliError, Exit};
use cli_core::json;
use cli_core::table::{new_table, render_table, truncate};
use desk::v1 as api;

use crate::args::{CannedReplyArgs, CannedReplyCommand};

/// The maximum width of a reply's text in the table, in characters.
const TEXT_WIDTH_MAX: usize = 72;

/// Runs `antiphon canned-reply`.
pub async fn run(args: CannedReplyArgs) -> Result<Exit, CliError> {
    match args.command {
        CannedReplyCommand::List { conn } => list(&CliConnection::from_args(&conn)?).await?,
        CannedReplyCommand::Set { shortcut, text, personal, idempotency, conn } => {
            let conn = CliConnection::from_args(&conn)?;
            let reply = api::CannedReply { shortcut: shortcut.clone(), text, shared: !personal };
            let request = api::SetCannedReplyRequest {
                request_id: idempotency.request_id,
                reply: Some(reply),
            };
            let stored = conn.client.call(request).await?;
            match conn.output {
                OutputFormat::Json => json::print("SetCannedReplyResponse", &stored)?,
                OutputFormat::Table => eprintln!("saved /{shortcut}"),
            }
        }
        CannedReplyCommand::Delete { shortcut, personal, idempotency, conn } => {
            let conn = CliConnection::from_args(&conn)?;
            let request = api::DeleteCannedReplyRequest {
                request_id: idempotency.request_id,
                shortcut: shortcut.clone(),
                shared: !personal,
            };
            let deleted = conn.client.call(request).await?;
            match conn.output {
                OutputFormat::Json => json::print("DeleteCannedReplyResponse", &deleted)?,
                OutputFormat::Table => eprintln!("deleted /{shortcut}"),
            }
        }
    }
    Ok(Exit::Ok)
}

async fn list(conn: &CliConnection) -> Result<(), CliError> {
    let listed = conn.client.call(api::ListCannedRepliesRequest {}).await?;
    match conn.output {
        OutputFormat::Json => json::print("ListCannedRepliesResponse", &listed)?,
        OutputFormat::Table if listed.replies.is_empty() => outln!("  no canned replies"),
        OutputFormat::Table => {
            let mut table = new_table(&["SHORTCUT", "SCOPE", "TEXT"]);
            for reply in &listed.replies {
                let scope = if reply.shared { "shared" } else { "personal" };
                let text = truncate(&reply.text, TEXT_WIDTH_MAX);
                table.add_row([reply.shortcut.as_str(), scope, text.as_str()]);
            }
            out!("{}", render_table(&table));
        }
    }
    Ok(())
}
