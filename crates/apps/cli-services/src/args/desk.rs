//! Arguments of `antiphon canned-reply`, `antiphon conversation tag` and `note`, and `antiphon team-chat`.

use clap::{Args, Subcommand};
use cli_core::args::{ConnectionArgs, IdempotencyArgs};

/// Arguments of `antiphon canned-reply`.
#[derive(Debug, Args)]
pub struct CannedReplyArgs {
    #[command(subcommand)]
    pub(crate) command: CannedReplyCommand,
}

#[derive(Debug, Subcommand)]
pub enum CannedReplyCommand {
    /// List the shared replies and your personal ones.
    List {
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Create or replace a reply.
    Set {
        /// The shortcut that agents type after `/`: letters, digits and hyphens.
        shortcut: String,
        /// The text. It can contain variables such as `{{customer.name}}`.
        text: String,
        /// Make it your personal reply instead of a shared one.
        #[arg(long)]
        personal: bool,
        #[command(flatten)]
        idempotency: IdempotencyArgs,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Delete a reply.
    Delete {
        /// The reply's shortcut.
        shortcut: String,
        /// Delete your personal reply instead of the shared one.
        #[arg(long)]
        personal: bool,
        #[command(flatten)]
        idempotency: IdempotencyArgs,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
}

/// Arguments of `antiphon conversation tag`.
#[derive(Debug, Args)]
pub struct TagArgs {
    /// Conversation ID.
    pub(crate) id: String,
    /// A tag to add. Repeatable.
    #[arg(long, value_name = "TAG")]
    pub(crate) add: Vec<String>,
    /// A tag to remove. Repeatable.
    #[arg(long, value_name = "TAG")]
    pub(crate) remove: Vec<String>,
    #[command(flatten)]
    pub(crate) idempotency: IdempotencyArgs,
    #[command(flatten)]
    pub(crate) conn: ConnectionArgs,
}

/// Arguments of `antiphon conversation note`.
#[derive(Debug, Args)]
pub struct NoteArgs {
    /// Conversation ID.
    pub(crate) id: String,
    /// The note to add. Without it, the notes are only printed.
    pub(crate) text: Option<String>,
    #[command(flatten)]
    pub(crate) idempotency: IdempotencyArgs,
    #[command(flatten)]
    pub(crate) conn: ConnectionArgs,
}

/// Arguments of `antiphon team-chat`.
#[derive(Debug, Args)]
pub struct TeamChatArgs {
    #[command(subcommand)]
    pub(crate) command: TeamChatCommand,
}

#[derive(Debug, Subcommand)]
pub enum TeamChatCommand {
    /// List your rooms and direct conversations.
    Rooms {
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Print the newest 100 messages of a room, without marking them as read.
    Read {
        /// The room: `all`, `team:NAME` or `user:NAME`.
        room: String,
        /// Print the messages before this number instead.
        #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(1..))]
        before: Option<u64>,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Post a message to a room.
    Post {
        /// The room: `all`, `team:NAME` or `user:NAME`.
        room: String,
        /// The message.
        text: String,
        #[command(flatten)]
        idempotency: IdempotencyArgs,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
}
