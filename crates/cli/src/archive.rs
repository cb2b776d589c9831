//! `antiphon conversation search`: searches the archive of ended conversations.
//!
//! Results are listed newest first, with a page token if there are more. Conversations that are
//! omitted because they are corrupt or their cell is unreachable produce a warning and exit code 3.
//! `conversation show` displays a single conversation, open or archived.

use client::api;
use runtime::WallClock;
use runtime::real::SystemClock;

use crate::args::{Output, SearchArgs};
use crate::conversation::flagged;
use crate::date::{self, DAY_MS};
use crate::failure::{self, Exit, Failure};
use crate::json;
use crate::reach::Reach;
use crate::table::{columns, counted, indented, or_dash, short, span};

/// The maximum width of a queue or customer name in the table, in characters.
const CELL_CHARS: usize = 24;

pub async fn search(args: SearchArgs) -> Result<Exit, Failure> {
    let reach = Reach::of(&args.reach)?;
    let now_ms = SystemClock.now_ms();
    let back_ms = args.days.map(|days| u64::from(days) * DAY_MS);
    let request = api::SearchArchiveRequest {
        customer: args.customer,
        account: args.account,
        agent: args.agent,
        from_ms: match back_ms {
            Some(back) => now_ms.saturating_sub(back),
            None => args.from.unwrap_or_default(),
        },
        to_ms: args.to.unwrap_or_default(),
        page_size: args.limit,
        page_token: args.after,
    };
    let found = reach.client.supervisor().search_archive(request).await?;
    match reach.output {
        Output::Json => json::print("SearchArchiveResponse", &found)?,
        Output::Table => show(&found),
    }
    match left_out(&found) {
        Some(line) => {
            eprintln!("{line}");
            Ok(Exit::Degraded)
        }
        None => Ok(Exit::Ok),
    }
}

/// Returns warnings about results that are missing from the page, with suggested next steps, or
/// `None` if the page is complete.
fn left_out(found: &api::SearchArchiveResponse) -> Option<String> {
    let silent = failure::silent(&found.missing_cells);
    let lines = [silent, lost(found), damaged(found)];
    let lines: Vec<String> = lines.into_iter().flatten().collect();
    (!lines.is_empty()).then(|| lines.join("\n"))
}

fn lost(found: &api::SearchArchiveResponse) -> Option<String> {
    let names = found.lost.join(", ");
    (!found.lost.is_empty()).then(|| {
        format!(
            "omitted because every archive copy is corrupt: {names}\ntry: antiphon status, to \
             see what else was lost"
        )
    })
}

fn damaged(found: &api::SearchArchiveResponse) -> Option<String> {
    let missing = match found.damaged {
        0 => return None,
        1 => "omitted 1 conversation that is corrupt in this node's archive"
            .to_owned(),
        many => format!(
            "omitted {many} conversations that are corrupt in this node's archive"
        ),
    };
    Some(format!(
        "{missing}; repair from another node is in progress\ntry: the same command in a minute; \
         antiphon status shows \"repairing\" until the archive is complete"
    ))
}

fn show(found: &api::SearchArchiveResponse) {
    let mut table = columns(&[
        "CONVERSATION",
        "STATE",
        "QUEUE",
        "ENDED (UTC)",
        "DURATION>",
        "CUSTOMER",
        "AGENT",
        "ITEMS>",
    ]);
    for one in &found.conversations {
        table.add_row([
            one.conversation_id.clone(),
            flagged(one),
            short(&one.queue, CELL_CHARS),
            date::shown(one.ended_wall_ms),
            span(one.age_ms),
            short(&one.customer, CELL_CHARS),
            or_dash(&one.agent),
            one.last_sequence.to_string(),
        ]);
    }
    out!("{}", indented(&table));
    let many = found.conversations.len() as u64;
    let many = counted(many, "conversation", "conversations");
    eprintln!("{many} found");
    if !found.next_page_token.is_empty() {
        eprintln!(
            "more results available; try: the same command with --page-token {}",
            found.next_page_token
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incomplete_page_warns_and_suggests_next_step() {
        let page = |damaged| api::SearchArchiveResponse {
            damaged,
            ..Default::default()
        };
        assert_eq!(left_out(&page(0)), None);
        let said = left_out(&page(3)).expect("a warning for corrupt conversations");
        assert!(
            said.starts_with("omitted 3 conversations that are corrupt"),
            "{said}"
        );
        assert!(said.contains("\ntry: the same command"), "{said}");
        let said = left_out(&api::SearchArchiveResponse {
            lost: vec!["c1-7".to_owned()],
            ..Default::default()
        });
        let said = said.expect("a warning for lost conversations");
        assert!(said.starts_with("omitted because every archive copy is corrupt"), "{said}");
        assert!(
            said.contains("corrupt: c1-7\ntry: antiphon status"),
            "{said}"
        );
    }
}
