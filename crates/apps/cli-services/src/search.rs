//! `antiphon search`: finds conversations by their text.

use ::search::v1 as api;
use clap::{Args, value_parser};
use cli_core::connection::CliConnection;
use cli_core::date::format_timestamp;
use cli_core::error::{CliError, Exit};
use cli_core::table::{new_table, or_dash, render_table};
use cli_core::{OutputFormat, json};

use crate::command::{Command, command, with_args};

pub(crate) const COMMAND: Command = command("search", &with_args(search));

/// Search the text of conversations.
#[derive(Args)]
struct SearchArgs {
    /// Words that a conversation's messages, notes or customer name must all contain.
    #[arg(required = true, value_name = "WORD")]
    words: Vec<String>,
    /// Maximum number of conversations.
    #[arg(long, default_value_t = 20, value_parser = value_parser!(u32).range(1..=50))]
    limit: u32,
}

async fn search(conn: &CliConnection, args: SearchArgs) -> Result<Exit, CliError> {
    let request = api::SearchTranscriptsRequest { query: args.words.join(" "), limit: args.limit };
    let found = conn.client.call(request).await?;
    match conn.output {
        OutputFormat::Json => json::print("SearchTranscriptsResponse", &found)?,
        OutputFormat::Table => print_matches(found.clone()),
    }
    Ok(exit_for_search(&found.missing_cells))
}

/// Returns the exit code of a search. If a cell is missing, prints a warning and returns
/// [`Exit::Degraded`].
pub(crate) fn exit_for_search(missing_cells: &[String]) -> Exit {
    if missing_cells.is_empty() {
        return Exit::Ok;
    }
    eprintln!(
        "results are incomplete; these cells are unavailable, or their search index is not ready: \
         {}; search again in a moment, or try: antiphon status",
        missing_cells.join(", ")
    );
    Exit::Degraded
}

fn print_matches(found: api::SearchTranscriptsResponse) {
    if found.matches.is_empty() {
        if found.missing_cells.is_empty() {
            eprintln!("No conversation matches.");
        }
        return;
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
}
