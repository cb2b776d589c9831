//! `antiphon conversation tag` and `note`: change and print a conversation's tags and late notes.

use cli_core::OutputFormat;
use cli_core::connection::CliConnection;
use cli_core::date::format_timestamp;
use cli_core::error::{CliError, Exit};
use cli_core::json;
use cli_core::output::sanitize;
use desk::v1 as api;

use crate::args::{NoteArgs, TagArgs};

/// Runs `antiphon conversation tag`.
pub async fn run(args: TagArgs) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let tagged = if args.add.is_empty() && args.remove.is_empty() {
        let request = api::GetAnnotationsRequest { conversation_id: args.id };
        let tags = conn.client.call(request).await?.tags;
        api::TagConversationResponse { tags }
    } else {
        let request = api::TagConversationRequest {
            request_id: args.idempotency.request_id,
            conversation_id: args.id,
            add: args.add,
            remove: args.remove,
        };
        conn.client.call(request).await?
    };
    match conn.output {
        OutputFormat::Json => json::print("TagConversationResponse", &tagged)?,
        OutputFormat::Table if tagged.tags.is_empty() => eprintln!("no tags"),
        OutputFormat::Table => {
            for tag in &tagged.tags {
                outln!("{}", tag);
            }
        }
    }
    Ok(Exit::Ok)
}

/// Runs `antiphon conversation note`.
pub async fn note(args: NoteArgs) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    if let Some(text) = args.text {
        let request = api::AddLateNoteRequest {
            request_id: args.idempotency.request_id,
            conversation_id: args.id.clone(),
            text,
        };
        conn.client.call(request).await?;
    }
    let request = api::GetAnnotationsRequest { conversation_id: args.id };
    let found = conn.client.call(request).await?;
    match conn.output {
        OutputFormat::Json => json::print("GetAnnotationsResponse", &found)?,
        OutputFormat::Table if found.late_notes.is_empty() => eprintln!("no late notes"),
        OutputFormat::Table => {
            for note in &found.late_notes {
                let author = sanitize(&note.author);
                let text = sanitize(&note.text);
                outln!("{}  {}: {}", format_timestamp(note.wall_ms), author, text);
            }
        }
    }
    Ok(Exit::Ok)
}
