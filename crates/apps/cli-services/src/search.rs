//! `antiphon search`: finds conversations by their text.

use ::search::v1 as api;
use cli_core::OutputFormat;
use cli_core::connection::CliConnection;
use cli_core::date::format_timestamp;
use cli_core::error::{CliError, Exit};
use cli_core::json;
use cli_core::table::{new_table, or_dash, render_table};

use crate::args::SearchArgs;

/// Runs `antiphon search`.
pub async fn run(args: SearchArgs) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let request = api::SearchTranscriptsRequest { query: args.words.join(" "), limit: args.limit };
    let found = conn.client.call(request).await?;
    if !found.missing_cells.is_empty() {
        let cells = found.missing_cells.join(", ");
        eprintln!("warning: these cells are unreachable or still being indexed: {cells}");
    }
    if matches!(conn.output, OutputFormat::Json) {
        json::print("SearchTranscriptsResponse", &found)?;
        return Ok(Exit::Ok);
    }
    if found.matches.is_empty() {
        eprintln!("No conversation matches.");
        return Ok(Exit::Ok);
    }
    let mut table = new_table(&["CONVERSATION", "OPENED", "CUSTOMER", "QUEUE", "TEXT"]);
    for hit in found.matches {
        let conversation = hit.conversation.unwrap_or_default();
        let source = if hit.from_note { "Note: " } else { "" };
        table.add_row([
            conversation.conversation_id,
            format_timestamp(conversation.opened_wall_ms),
            or_dash(&conversation.customer_display_name),
            conversation.queue,
            or_dash(&format!("{source}{}", hit.snippet)),
        ]);
    }
    out!("{}", render_table(&table));
    Ok(Exit::Ok)
}
