//! `antiphon export`: writes the data that `antiphon import antiphon` reads.

use std::io::{ErrorKind, Write as _};
use std::path::PathBuf;

use clap::Args;
use migration::v1 as api;

use crate::command::{Command, command, with_args};
use crate::data::import;
use crate::support::OutputFormat;
use crate::support::connection::CliConnection;
use crate::support::error::{CliError, Exit};
use crate::support::progress::ProgressLine;
use crate::support::table::format_number;
use crate::support::terminal::Terminal;

pub(crate) const COMMAND: Command = command("export", &with_args(export)).connects(import::connect);

/// Write all staff, customers, tickets, canned replies and articles to a file.
///
/// The file has no passwords and no other secrets. Only its owner can read it.
#[derive(Args)]
struct ExportArgs {
    /// The file to create, such as antiphon.jsonl.
    file: PathBuf,
}

async fn export(conn: &CliConnection, args: ExportArgs) -> Result<Exit, CliError> {
    let path = args.file.as_path();
    let unwritable = |error: std::io::Error| CliError::unwritable(path, &error);
    if path.exists() {
        return Err(unwritable(ErrorKind::AlreadyExists.into()));
    }
    // The file gets its name only when it is complete.
    let partial = tempfile::NamedTempFile::new_in(path.parent().unwrap_or(path));
    let mut partial = partial.map_err(unwritable)?;
    let started = conn.client.call(api::StartExportRequest::default()).await?;
    let progress = ProgressLine::new(Terminal::detect().stderr_is_tty);
    let mut page_token = started.page_token;
    let mut size_bytes = 0;
    while !page_token.is_empty() {
        let page = conn.client.call(api::ReadExportRequest { page_token }).await?;
        partial.write_all(&page.data).map_err(unwritable)?;
        size_bytes += page.data.len() as u64;
        progress.update(size_bytes, || format!("{} bytes", format_number(size_bytes)));
        page_token = page.next_page_token;
    }
    drop(progress);
    partial.as_file().sync_all().map_err(unwritable)?;
    partial.persist_noclobber(path).map_err(|failed| unwritable(failed.error))?;
    let excluded = started.excluded_accounts;
    if conn.output == OutputFormat::Json {
        out!(
            "{:#}\n",
            serde_json::json!({"size_bytes": size_bytes, "excluded_accounts": excluded})
        );
    }
    eprintln!("wrote {} bytes to {}", format_number(size_bytes), path.display());
    if excluded.is_empty() {
        return Ok(Exit::Ok);
    }
    eprintln!(
        "data residency keeps these accounts out of the file: {}; export them with --addr of a \
         node at a permitted site",
        excluded.join(", ")
    );
    Ok(Exit::Degraded)
}
