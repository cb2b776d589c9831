//! Arguments of `antiphon attachment`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use cli_core::args::{ConnectionArgs, IdempotencyArgs};

/// Arguments of `antiphon attachment`.
#[derive(Debug, Args)]
pub struct AttachmentArgs {
    #[command(subcommand)]
    pub(crate) command: AttachmentCommand,
}

#[derive(Debug, Subcommand)]
pub enum AttachmentCommand {
    /// Store a file for use in a conversation's messages, and print its ID.
    Upload {
        /// The conversation's ID.
        conversation: String,
        /// The file to upload.
        file: PathBuf,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Save a file of a conversation.
    Download {
        /// The conversation's ID.
        conversation: String,
        /// The attachment's ID.
        id: String,
        /// The file to create. It must not exist.
        file: PathBuf,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Show or change the limits for files.
    Settings(AttachmentSettingsArgs),
}

#[derive(Debug, Args)]
pub struct AttachmentSettingsArgs {
    /// The size of the largest file, in MiB. 0 disables attachments.
    #[arg(long, value_name = "MIB", value_parser = clap::value_parser!(u64).range(..=25))]
    pub size_mib: Option<u64>,
    /// The allowed media types, separated by commas. They replace the current ones.
    #[arg(long, value_name = "TYPES", value_delimiter = ',')]
    pub types: Option<Vec<String>>,
    /// How many days new files are kept.
    #[arg(long, value_name = "DAYS")]
    pub retention_days: Option<u32>,
    #[command(flatten)]
    pub idempotency: IdempotencyArgs,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}
