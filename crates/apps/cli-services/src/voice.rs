//! `antiphon voice`: sets up phone calls.

mod line;
mod server;

use std::path::PathBuf;
use std::time::Duration;

use ::voice::v1 as api;
use clap::Args;

use crate::command::{Command, command, group, with_args};
use crate::support::args::{ConnectionArgs, assign};
use crate::support::connection::CliConnection;
use crate::support::error::{CliError, Exit};
use crate::support::table::format_clock;

/// The time allowed for a call that waits for a model or Asterisk. It exceeds the server's limit.
const CALL_TIMEOUT: Duration = Duration::from_secs(15);

pub(crate) const COMMAND: Command = group("voice")
    .about(
        "Set up phone calls in the queues (experimental).\n\n\
         For a first call, run `antiphon voice config` and `antiphon voice line add`, and start \
         Asterisk with the files.",
    )
    .subcommands(&[server::CONFIG, server::COMMAND, line::COMMAND, PROMPT]);

const PROMPT: Command = group("prompt")
    .about("Store the audio of a prompt, and print the ID by which a line names it.")
    .connects(connect_patiently)
    .subcommands(&[command("upload", &with_args(upload)), command("say", &with_args(say))]);

fn connect_patiently(args: &ConnectionArgs) -> Result<CliConnection, CliError> {
    CliConnection::with_timeout(args, CALL_TIMEOUT)
}

/// Replaces a list with the values of a flag, if it was given. An empty value empties the list.
fn assign_list(list: &mut Vec<String>, given: Option<Vec<String>>) {
    assign(list, given);
    list.retain(|value| !value.is_empty());
}

/// Store a WAV file of at most a minute.
#[derive(Args)]
struct UploadArgs {
    /// Uncompressed WAV file, at any common rate and with any number of channels.
    file: PathBuf,
}

async fn upload(conn: &CliConnection, args: UploadArgs) -> Result<Exit, CliError> {
    let wav =
        std::fs::read(&args.file).map_err(|error| CliError::unreadable(&args.file, &error))?;
    let unusable = |problem: String| CliError::usage(format!("{} {problem}", args.file.display()));
    // The converted file is much smaller, so a longer one fits into a request.
    let converted = ::voice::to_prompt_wav(wav).map_err(unusable)?;
    if converted.bytes.len() > ::voice::UPLOAD_BYTES_MAX {
        let length = format_clock(converted.duration_ms.into());
        return Err(unusable(format!("lasts {length}; shorten it to a minute")));
    }
    let request = api::UploadPromptRequest { wav: converted.bytes.into() };
    conn.show(request, |stored| outln!("{}", stored.audio_id)).await
}

/// Have a model endpoint's speech model read out a text.
#[derive(Args)]
struct SayArgs {
    /// What to say.
    text: String,
}

async fn say(conn: &CliConnection, args: SayArgs) -> Result<Exit, CliError> {
    let request = api::SynthesizePromptRequest { text: args.text };
    conn.show(request, |stored| outln!("{}", stored.audio_id)).await
}
