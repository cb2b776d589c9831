//! `antiphon search`: finds tickets by their text.

use clap::{Args, value_parser};
use cli_core::connection::CliConnection;
use cli_core::date::format_timestamp;
use cli_core::error::{CliError, Exit};
use cli_core::labels::enum_label;
use cli_core::table::{new_table, or_dash, render_table, truncate};
use cli_core::{OutputFormat, json};
use tickets::v1 as api;

use crate::command::{Command, command, with_args};

pub(crate) const COMMAND: Command = command("search", &with_args(search));

/// Search the text of tickets, which hold every chat, mail and message.
#[derive(Args)]
struct SearchArgs {
    /// Words that a ticket's subject, messages, notes or customer name must all contain.
    #[arg(required = true, value_name = "WORD")]
    words: Vec<String>,
    /// Maximum number of tickets.
    #[arg(long, default_value_t = 20, value_parser = value_parser!(u32).range(1..=100))]
    limit: u32,
}

async fn search(conn: &CliConnection, args: SearchArgs) -> Result<Exit, CliError> {
    let request = api::ListTicketsRequest {
        filter: Some(api::TicketFilter { query: args.words.join(" "), ..Default::default() }),
        page_size: args.limit,
        ..Default::default()
    };
    let found = conn.client.call(request).await?;
    match conn.output {
        OutputFormat::Json => json::print("ListTicketsResponse", &found)?,
        OutputFormat::Table => print_matches(&found),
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

fn print_matches(found: &api::ListTicketsResponse) {
    if found.tickets.is_empty() {
        if found.missing_cells.is_empty() {
            eprintln!("No ticket matches.");
        }
        return;
    }
    let mut table = new_table(&["TICKET", "CREATED", "STATUS", "CUSTOMER", "SUBJECT"]);
    for ticket in &found.tickets {
        table.add_row([
            ticket.ticket_id.clone(),
            format_timestamp(ticket.created_wall_ms),
            enum_label(ticket.status()),
            or_dash(&ticket.customer_name),
            truncate(&ticket.subject, 60),
        ]);
    }
    out!("{}", render_table(&table));
}
