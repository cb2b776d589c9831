//! `antiphon customer import`: validates a whole CSV file, and then imports it in batches.

use std::path::PathBuf;

use clap::Args;
use customers::{ImportBatch, split_import, v1 as api};

use crate::support::connection::CliConnection;
use crate::support::error::{CliError, Exit};
use crate::support::{OutputFormat, json};

const BATCH_ROWS: usize = 100;

/// Create or update profiles from a CSV file. If any row is invalid, nothing is imported.
#[derive(Args)]
pub struct ImportArgs {
    /// The CSV file, in UTF-8.
    file: PathBuf,
    /// Only validate the file.
    #[arg(long)]
    dry_run: bool,
}

pub async fn run(conn: &CliConnection, args: ImportArgs) -> Result<Exit, CliError> {
    let ImportArgs { file, dry_run } = args;
    let csv =
        std::fs::read_to_string(&file).map_err(|error| CliError::unreadable(&file, &error))?;
    let mut total = api::ImportCustomersResponse::default();
    let mut outcome = "nothing was imported";
    match split_import(&csv, BATCH_ROWS) {
        Err(errors) => total.errors = errors,
        Ok(batches) => {
            total = send(conn, &batches, true).await?;
            if total.errors.is_empty() && !dry_run {
                outcome = "their batches were skipped, and the others were imported";
                total = send(conn, &batches, false).await?;
            }
        }
    }
    match conn.output {
        OutputFormat::Json => json::print("ImportCustomersResponse", &total)?,
        OutputFormat::Table if total.errors.is_empty() => {
            let verb = if dry_run { "valid" } else { "imported" };
            outln!("{verb}: {} new, {} existing", total.created, total.updated);
        }
        OutputFormat::Table => {
            for error in &total.errors {
                eprintln!("{}:{}: {}", file.display(), error.line, error.message);
            }
        }
    }
    if total.errors.is_empty() {
        return Ok(Exit::Ok);
    }
    Err(CliError::new(format!("some rows are invalid; {outcome}"))
        .with_hint("the same command, after correcting the file"))
}

async fn send(
    conn: &CliConnection,
    batches: &[ImportBatch],
    dry_run: bool,
) -> Result<api::ImportCustomersResponse, CliError> {
    let mut total = api::ImportCustomersResponse::default();
    for batch in batches {
        let request = api::ImportCustomersRequest {
            request_id: String::new(),
            csv: batch.csv.clone(),
            dry_run,
        };
        let done = conn.client.call(request).await?;
        total.created += done.created;
        total.updated += done.updated;
        for mut error in done.errors {
            error.line = batch.lines.get(&error.line).copied().unwrap_or(1);
            total.errors.push(error);
        }
    }
    Ok(total)
}
