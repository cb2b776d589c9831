//! `antiphon conversation search`: searches the archive of ended conversations.
//!
//! Results are listed newest first, with a page token if there are more. Conversations that are
//! omitted because they are corrupt or their cell is unreachable produce a warning and exit code 3.
//! `conversation show` displays a single conversation, open or archived.

use cli_services::support::connection::CliConnection;
use cli_services::support::error::{self, CliError, Exit};
use cli_services::support::labels::state_with_flags;
use cli_services::support::table::{
    format_duration, new_table, or_dash, pluralize, render_table, truncate,
};
use cli_services::support::{OutputFormat, date, json};
use client::api;
use platform::WallClock;
use platform::real::SystemClock;
use types::time_units::DAY_MS;

use crate::args::SearchArgs;

/// The maximum width of a queue or customer name in the table, in characters.
const MAX_COLUMN_WIDTH: usize = 24;

pub async fn search(args: SearchArgs) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let now_ms = SystemClock.now_ms();
    let lookback_ms = args.days.map(|days| u64::from(days) * DAY_MS);
    let request = api::SearchArchiveRequest {
        customer: args.customer,
        account: args.account,
        agent: args.agent,
        from_ms: match lookback_ms {
            // A whole second can be repeated with `--from`, which a page token requires.
            Some(lookback) => now_ms.saturating_sub(lookback) / 1_000 * 1_000,
            None => args.from.unwrap_or_default(),
        },
        to_ms: args.to.unwrap_or_default(),
        page_size: args.limit,
        page_token: args.page_token,
        include_synthetic: args.include_synthetic,
    };
    let computed_from_ms = args.days.map(|_| request.from_ms);
    let found = conn.client.supervisor().search_archive(request).await?;
    match conn.output {
        OutputFormat::Json => json::print("SearchArchiveResponse", &found)?,
        OutputFormat::Table => print_results(&found),
    }
    if !found.next_page_token.is_empty() {
        let from = computed_from_ms.map(|from_ms| {
            format!(", and --from '{}' instead of --days", date::format_timestamp(from_ms))
        });
        eprintln!(
            "more results available; try: the same command with --page-token {}{}",
            found.next_page_token,
            from.unwrap_or_default()
        );
    }
    match incomplete_warning(&found) {
        Some(line) => {
            eprintln!("{line}");
            Ok(Exit::Degraded)
        }
        None => Ok(Exit::Ok),
    }
}

/// Returns warnings about results that are missing from the page, with suggested next steps, or
/// `None` if the page is complete.
fn incomplete_warning(found: &api::SearchArchiveResponse) -> Option<String> {
    let unreachable = error::missing_cells_warning(&found.missing_cells);
    let lines = [unreachable, lost_warning(found), damaged(found)];
    let lines: Vec<String> = lines.into_iter().flatten().collect();
    (!lines.is_empty()).then(|| lines.join("\n"))
}

fn lost_warning(found: &api::SearchArchiveResponse) -> Option<String> {
    let names = found.lost.join(", ");
    (!found.lost.is_empty()).then(|| {
        format!(
            "omitted because every archive copy is corrupt: {names}; try: antiphon status, to \
             see what else was lost"
        )
    })
}

fn damaged(found: &api::SearchArchiveResponse) -> Option<String> {
    let missing = match found.damaged {
        0 => return None,
        1 => "omitted 1 conversation that is corrupt in this node's archive".to_owned(),
        count => format!("omitted {count} conversations that are corrupt in this node's archive"),
    };
    Some(format!(
        "{missing}; repair from another node is in progress\ntry: the same command in a minute; \
         antiphon status shows \"repairing\" until the archive is complete"
    ))
}

fn print_results(found: &api::SearchArchiveResponse) {
    let mut table = new_table(&[
        "CONVERSATION",
        "STATE",
        "QUEUE",
        "ENDED (UTC)",
        "DURATION>",
        "CUSTOMER",
        "AGENT",
        "ITEMS>",
    ]);
    for conversation in &found.conversations {
        table.add_row([
            conversation.conversation_id.clone(),
            state_with_flags(conversation),
            truncate(&conversation.queue, MAX_COLUMN_WIDTH),
            date::format_timestamp(conversation.ended_wall_ms),
            format_duration(conversation.age_ms),
            truncate(&conversation.customer, MAX_COLUMN_WIDTH),
            or_dash(&conversation.agent),
            conversation.item_count.to_string(),
        ]);
    }
    out!("{}", render_table(&table));
    let count = found.conversations.len() as u64;
    let count = pluralize(count, "conversation", "conversations");
    eprintln!("{count} found");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incomplete_page_warns_and_suggests_next_step() {
        let page = |damaged| api::SearchArchiveResponse { damaged, ..Default::default() };
        assert_eq!(incomplete_warning(&page(0)), None);
        let warning = incomplete_warning(&page(3)).expect("a warning for corrupt conversations");
        assert!(warning.starts_with("omitted 3 conversations that are corrupt"), "{warning}");
        assert!(warning.contains("\ntry: the same command"), "{warning}");
        let warning = incomplete_warning(&api::SearchArchiveResponse {
            lost: vec!["c1-7".to_owned()],
            ..Default::default()
        });
        let warning = warning.expect("a warning for lost conversations");
        assert!(warning.starts_with("omitted because every archive copy is corrupt"), "{warning}");
        assert!(warning.contains("corrupt: c1-7; try: antiphon status"), "{warning}");
    }
}
