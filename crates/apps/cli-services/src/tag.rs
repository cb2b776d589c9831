//! `antiphon conversation tag` and `note`: change and print a conversation's tags and late notes.

use clap::Args;
use cli_core::args::IdempotencyArgs;
use cli_core::connection::CliConnection;
use cli_core::date::format_timestamp;
use cli_core::error::{CliError, Exit};
use cli_core::output::sanitize;
use cli_core::{OutputFormat, json};
use desk::v1 as api;

use crate::command::{Command, command, with_args};

pub(crate) const TAG: Command = command("tag", &with_args(tag));
pub(crate) const NOTE: Command = command("note", &with_args(note));

/// Add or remove tags, and print the tags of a conversation.
#[derive(Args)]
struct TagArgs {
    /// Conversation ID.
    id: String,
    /// A tag to add. Repeatable.
    #[arg(long, value_name = "TAG")]
    add: Vec<String>,
    /// A tag to remove. Repeatable.
    #[arg(long, value_name = "TAG")]
    remove: Vec<String>,
    #[command(flatten)]
    idempotency: IdempotencyArgs,
}

async fn tag(conn: &CliConnection, args: TagArgs) -> Result<Exit, CliError> {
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

/// Add a note to an ended or archived conversation, and print the notes that were added that way.
#[derive(Args)]
struct NoteArgs {
    /// Conversation ID.
    id: String,
    /// The note to add. Without it, the notes are only printed.
    text: Option<String>,
    #[command(flatten)]
    idempotency: IdempotencyArgs,
}

async fn note(conn: &CliConnection, args: NoteArgs) -> Result<Exit, CliError> {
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
