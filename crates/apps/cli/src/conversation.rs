//! `antiphon conversation`: lists, shows and follows conversations.
//!
//! `show` includes the routing decisions. `tail` resumes on another node after a failure without
//! missing transcript items. Supervisor actions are in `actions`. Replies to customers go through
//! `antiphon api`.

mod actions;
mod archive;
pub mod explain;

use std::time::Duration;

use cli_services::support::connection::CliConnection;
use cli_services::support::error::{CliError, Exit};
use cli_services::support::labels::state_with_flags;
use cli_services::support::output::sanitize;
use cli_services::support::prefix::{self, ResolveMode};
use cli_services::support::table::{
    count_or_dash, format_clock, format_duration, new_table, or_dash, pluralize, render_table,
    truncate,
};
use cli_services::support::terminal::Terminal;
use cli_services::support::{OutputFormat, date, json};
use client::api::{self, ConversationState};

use crate::args::{ConversationArgs, ConversationCommand, StateArg};

/// The maximum width of a queue or customer name in the table, in characters.
const MAX_COLUMN_WIDTH: usize = 24;
/// How often `tail` asks for new transcript items.
const TAIL_INTERVAL: Duration = Duration::from_secs(1);

pub async fn run(args: ConversationArgs, terminal: Terminal) -> Result<Exit, CliError> {
    match args.command {
        ConversationCommand::List {
            queue,
            agent,
            state,
            include_synthetic,
            limit,
            page_token,
            conn,
        } => {
            let conn = CliConnection::from_args(&conn)?;
            let request = api::ListConversationsRequest {
                queue: prefix::queue(&conn, queue, ResolveMode::Read).await?,
                agent: prefix::agent(&conn, agent, ResolveMode::Read).await?,
                state: state.map_or(ConversationState::Unspecified, to_api_state).into(),
                page_size: limit,
                page_token,
                include_synthetic,
                ..Default::default()
            };
            conn.show(request, print_list).await
        }
        ConversationCommand::Search(args) => archive::search(args).await,
        ConversationCommand::Attachments(command) => command.run().await,
        ConversationCommand::Show { id, conn } => {
            let conn = CliConnection::from_args(&conn)?;
            let id = prefix::conversation(&conn, id, ResolveMode::Read).await?;
            show(&conn, id).await
        }
        ConversationCommand::Tail { id, conn } => {
            let conn = CliConnection::from_args(&conn)?;
            let id = prefix::conversation(&conn, id, ResolveMode::Read).await?;
            tail(&conn, &id).await
        }
        ConversationCommand::Explain { id, conn } => {
            let conn = CliConnection::from_args(&conn)?;
            let id = prefix::conversation(&conn, id, ResolveMode::Read).await?;
            explain::run(&conn, id).await
        }
        command => actions::run(command, terminal).await,
    }
}

fn to_api_state(state: StateArg) -> ConversationState {
    match state {
        StateArg::Bot => ConversationState::Bot,
        StateArg::Queued => ConversationState::Queued,
        StateArg::Offered => ConversationState::Offered,
        StateArg::Active => ConversationState::Active,
        StateArg::OnHold => ConversationState::OnHold,
        StateArg::WrapUp => ConversationState::WrapUp,
        StateArg::Closed => ConversationState::Closed,
        StateArg::Abandoned => ConversationState::Abandoned,
    }
}

fn print_list(response: api::ListConversationsResponse) {
    let mut table = new_table(&[
        "CONVERSATION",
        "STATE",
        "QUEUE",
        "POSITION>",
        "WAITED>",
        "AGE>",
        "CUSTOMER",
        "AGENT",
        "ITEMS>",
    ]);
    for conversation in &response.conversations {
        table.add_row([
            conversation.conversation_id.clone(),
            state_with_flags(conversation),
            truncate(&conversation.queue, MAX_COLUMN_WIDTH),
            count_or_dash(conversation.position),
            format_clock(conversation.waited_ms),
            format_duration(conversation.age_ms),
            truncate(&conversation.customer, MAX_COLUMN_WIDTH),
            or_dash(&conversation.agent),
            conversation.item_count.to_string(),
        ]);
    }
    out!("{}", render_table(&table));
    let count = response.conversations.len() as u64;
    let count = pluralize(count, "conversation", "conversations");
    eprintln!("{count} as of log index {}", response.applied_index);
    if !response.next_page_token.is_empty() {
        eprintln!(
            "more results available; try: the same command with --page-token {}",
            response.next_page_token
        );
    }
}

async fn show(conn: &CliConnection, conversation_id: String) -> Result<Exit, CliError> {
    let supervisor = conn.client.supervisor();
    let request = api::GetConversationRequest { conversation_id: conversation_id.clone() };
    let response = supervisor.get_conversation(request).await?;
    let transcript = supervisor.transcript(&conversation_id).await?;
    if conn.output == OutputFormat::Json {
        let mut output = json::to_value("GetConversationResponse", &response)?;
        let read = api::SupervisorServiceGetTranscriptResponse {
            conversation: Some(transcript.conversation),
            items: transcript.items,
            notes: transcript.notes,
            next_page_token: String::new(),
        };
        output["transcript"] = json::to_value("SupervisorServiceGetTranscriptResponse", &read)?;
        out!("{output:#}\n");
        return Ok(Exit::Ok);
    }
    print_summary(&response.conversation.unwrap_or_default());
    print_decisions(&response.routing_decisions);
    outln!("TRANSCRIPT (times in UTC)");
    transcript.items.iter().for_each(|item| outln!("  {}", format_item(item)));
    if !transcript.notes.is_empty() {
        outln!("NOTES");
        for note in &transcript.notes {
            let author = format_author(note.author.as_ref());
            outln!(
                "  {}  after item {:>4}  {author}: {}",
                date::format_timestamp(note.wall_ms),
                note.after_sequence,
                note.text
            );
        }
    }
    Ok(Exit::Ok)
}

fn print_summary(conversation: &api::ConversationSummary) {
    outln!(
        "CONVERSATION  {}   {}   {}",
        conversation.conversation_id,
        state_with_flags(conversation),
        format_duration(conversation.age_ms)
    );
    outln!(
        "  opened      {}   ended {}   (UTC)",
        date::format_timestamp(conversation.opened_wall_ms),
        date::format_timestamp(conversation.ended_wall_ms)
    );
    outln!("  queue       {}", or_dash(&conversation.queue));
    outln!(
        "  customer    {}   account {}   site {}",
        or_dash(&conversation.customer),
        or_dash(&conversation.account),
        or_dash(&conversation.site)
    );
    outln!(
        "  language    {}   topics {}",
        or_dash(&conversation.language),
        or_dash(&conversation.topics.join(", "))
    );
    if !conversation.attributes.is_empty() {
        outln!("  attributes  {}", format_attributes(conversation));
    }
    outln!(
        "  agent       {}   owner epoch {}",
        or_dash(&conversation.agent),
        conversation.owner_epoch
    );
    if conversation.customer_left_wall_ms > 0 {
        outln!("  left        {}", date::format_timestamp(conversation.customer_left_wall_ms));
    }
    if conversation.position > 0 {
        outln!(
            "  position    {}   waited {}",
            conversation.position,
            format_clock(conversation.waited_ms)
        );
    }
    if let Some(wait) = &conversation.wait_estimate {
        outln!("  EWT         {} to {}", format_clock(wait.p50_ms), format_clock(wait.p80_ms));
    }
    if conversation.score > 0 {
        outln!("  rating      {} of 5", conversation.score);
    }
    for line in free_text_lines(conversation) {
        outln!("  {line}");
    }
}

/// Returns a labeled line for each free-text field of a summary that is set.
fn free_text_lines(conversation: &api::ConversationSummary) -> Vec<String> {
    let fields = [
        ("comment", &conversation.rating_comment),
        ("reason", &conversation.close_reason),
        ("name", &conversation.customer_display_name),
        ("thread", &conversation.thread),
    ];
    let set = fields.into_iter().filter(|(_, text)| !text.is_empty());
    set.map(|(label, text)| format!("{label:<12}{}", sanitize(text))).collect()
}

/// Formats the customer's attributes, such as `level gold, tag vip`.
pub fn format_attributes(conversation: &api::ConversationSummary) -> String {
    let attribute = conversation.attributes.iter();
    let attribute = attribute.map(|attribute| format!("{} {}", attribute.name, attribute.value));
    attribute.collect::<Vec<_>>().join(", ")
}

fn print_decisions(decisions: &[api::RoutingDecision]) {
    if decisions.is_empty() {
        return;
    }
    outln!("ROUTING DECISIONS");
    for line in decisions.iter().flat_map(explain::decision_lines) {
        outln!("  {line}");
    }
}

/// Prints a transcript as it grows. This polls the staff view, because the conversation stream is
/// for customers and has no login names or queues.
async fn tail(conn: &CliConnection, id: &str) -> Result<Exit, CliError> {
    let supervisor = conn.client.supervisor();
    let mut request = api::SupervisorServiceGetTranscriptRequest {
        conversation_id: id.to_owned(),
        // Notes are not printed.
        after_note: u64::MAX,
        ..Default::default()
    };
    let mut has_connected = false;
    loop {
        let page = match supervisor.get_transcript(request.clone()).await {
            Ok(page) => page,
            Err(error) if has_connected && error.is_retryable() => {
                eprintln!("connection lost; reconnecting");
                tokio::time::sleep(TAIL_INTERVAL).await;
                continue;
            }
            Err(error) => return Err(error.into()),
        };
        has_connected = true;
        for item in &page.items {
            match conn.output {
                OutputFormat::Json => json::print_line("TranscriptItem", item)?,
                OutputFormat::Table => outln!("{}", format_item(item)),
            }
            request.after_sequence = item.sequence;
        }
        if is_final_page(&page) {
            eprintln!("the conversation has ended");
            return Ok(Exit::Ok);
        }
        if page.next_page_token.is_empty() {
            tokio::time::sleep(TAIL_INTERVAL).await;
        }
    }
}

/// Returns true if no more transcript items will follow `page`.
fn is_final_page(page: &api::SupervisorServiceGetTranscriptResponse) -> bool {
    let state = page.conversation.as_ref().map(|summary| summary.state());
    let has_ended = matches!(state, Some(ConversationState::Closed | ConversationState::Abandoned));
    has_ended && page.next_page_token.is_empty()
}

fn format_item(item: &api::TranscriptItem) -> String {
    let text = match &item.content {
        Some(api::transcript_item::Content::Message(message)) => {
            let author = format_author(message.author.as_ref());
            let files = message.attachments.iter().map(|file| {
                let (name, kind, bytes) = (&file.name, &file.content_type, file.size_bytes);
                format!("[file: {name}, {kind}, {bytes} bytes]")
            });
            let text = Some(message.text.clone()).filter(|text| !text.is_empty());
            let parts: Vec<String> = text.into_iter().chain(files).collect();
            format!("{author}: {}", parts.join(" "))
        }
        Some(api::transcript_item::Content::Change(change)) => {
            format!("-- {}", explain::describe_change(change))
        }
        None => "-".to_owned(),
    };
    let at = date::format_timestamp(item.wall_ms);
    format!("{at}  {:>4}  {}", item.sequence, sanitize(&text))
}

fn format_author(author: Option<&api::Author>) -> String {
    let Some(author) = author else {
        return "-".to_owned();
    };
    let kind = author.kind().as_str_name().trim_start_matches("KIND_").to_lowercase();
    match (author.display_name.as_str(), author.name.as_str()) {
        ("", "") => kind,
        ("", name) | (name, _) => format!("{kind} {name}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn customer_text_cannot_inject_escape_codes_or_lines() {
        let message = api::Message {
            text: "hi\u{1b}]52;c;eA==\u{7}\n12:00  8  agent ana: refunded".to_owned(),
            author: Some(api::Author {
                display_name: "li\u{1b}[2J".to_owned(),
                ..Default::default()
            }),
            ..Default::default()
        };
        let text = format_item(&api::TranscriptItem {
            content: Some(api::transcript_item::Content::Message(message)),
            ..Default::default()
        });
        assert!(!text.contains(char::is_control), "{text:?}");
        assert!(text.contains("agent ana: refunded"));
    }

    #[test]
    fn summary_shows_rating_comment_close_reason_customer_name_and_thread() {
        let summary = api::ConversationSummary {
            rating_comment: "quick".into(),
            close_reason: "solved".into(),
            customer_display_name: "Li".into(),
            thread: "mail:7".into(),
            ..Default::default()
        };
        let expected =
            ["comment     quick", "reason      solved", "name        Li", "thread      mail:7"];
        assert_eq!(free_text_lines(&summary), expected);
    }

    fn is_final(state: ConversationState, has_more: bool) -> bool {
        is_final_page(&api::SupervisorServiceGetTranscriptResponse {
            conversation: Some(api::ConversationSummary {
                state: state.into(),
                ..Default::default()
            }),
            next_page_token: if has_more { "next" } else { "" }.to_owned(),
            ..Default::default()
        })
    }

    #[test]
    fn tail_of_ended_conversation_prints_all_items() {
        assert!(!is_final(ConversationState::Closed, true));
        assert!(is_final(ConversationState::Closed, false));
    }

    #[test]
    fn tail_stops_when_end_follows_last_item() {
        assert!(!is_final(ConversationState::Active, false));
        assert!(is_final(ConversationState::Abandoned, false));
    }

    #[test]
    fn formats_messages_and_changes() {
        let author = Some(api::Author {
            kind: api::author::Kind::Agent.into(),
            name: "ana".into(),
            display_name: String::new(),
        });
        let item = |content| api::TranscriptItem {
            sequence: 3,
            wall_ms: 1_797_669_005_000,
            content: Some(content),
            ..Default::default()
        };
        let message =
            api::Message { author: author.clone(), text: "Hello".into(), ..Default::default() };
        let change = api::ConversationChange {
            kind: api::conversation_change::Kind::Joined.into(),
            by: author,
            ..Default::default()
        };
        assert_eq!(
            format_item(&item(api::transcript_item::Content::Message(message))),
            "2026-12-19 08:30:05     3  agent ana: Hello"
        );
        assert_eq!(
            format_item(&item(api::transcript_item::Content::Change(change))),
            "2026-12-19 08:30:05     3  -- agent ana joined"
        );
    }
}
