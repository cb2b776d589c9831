//! `antiphon report data-export`: configures and runs the scheduled export of CSV files for BI tools.

use admin::backup::v1 as api;
use clap::Args;
use types::time_units::HOUR_MS;

use crate::command::{Command, command, group, with_args};
use crate::data::backup::{
    DestinationArgs, POLL_INTERVAL, describe_schedule, destination_rows, parse_schedule_ms,
};
use crate::support::connection::CliConnection;
use crate::support::date::format_timestamp;
use crate::support::error::{CliError, Exit};
use crate::support::table::{new_table, or_dash, render_table};
use crate::support::{OutputFormat, json};

/// The schedule that the first destination gets.
const DEFAULT_INTERVAL_MS: u64 = HOUR_MS;

pub(crate) const COMMAND: Command = group("data-export")
    .about("Keep the raw data behind the reports up to date as CSV files, for BI tools.")
    .subcommands(&[
        command("show", &with_args(show)),
        command("configure", &with_args(configure)),
        command("run", &with_args(run)),
    ]);

/// Show the settings and the result of the latest export.
#[derive(Args)]
struct ShowArgs {}

async fn show(conn: &CliConnection, _: ShowArgs) -> Result<Exit, CliError> {
    let current = conn.client.call(api::GetDataExportRequest {}).await?;
    print(conn, &current)?;
    Ok(if failure(&current).is_some() { Exit::Degraded } else { Exit::Ok })
}

fn failure(current: &api::GetDataExportResponse) -> Option<&api::DataExportPart> {
    current.parts.iter().find(|part| !part.error.is_empty())
}

fn print(conn: &CliConnection, current: &api::GetDataExportResponse) -> Result<(), CliError> {
    if conn.output == OutputFormat::Json {
        return json::print("GetDataExportResponse", current);
    }
    let settings = current.settings.clone().unwrap_or_default();
    let mut table = new_table(&["SETTING", "VALUE"]);
    for row in destination_rows(&settings.destination, &settings.cells) {
        table.add_row(row);
    }
    let next = match (current.paused, current.running) {
        (true, _) => "paused after a restore; to resume: antiphon backup resume".to_owned(),
        (false, true) => "running".to_owned(),
        (false, false) => format_timestamp(current.next_wall_ms),
    };
    table.add_row(["schedule", &describe_schedule(settings.interval_ms)]);
    table.add_row(["next (UTC)", &next]);
    out!("{}", render_table(&table));
    if current.parts.is_empty() {
        return Ok(());
    }
    let mut table = new_table(&["GROUP", "COMPLETE UP TO (UTC)", "CHANGED FILES>", "ERROR"]);
    for part in &current.parts {
        table.add_row([
            part.group.clone(),
            format_timestamp(part.complete_wall_ms),
            part.changed_files.to_string(),
            or_dash(&part.error),
        ]);
    }
    out!("\n{}", render_table(&table));
    Ok(())
}

fn parse_interval_ms(text: &str) -> Result<u64, String> {
    parse_schedule_ms(text, 1)
}

/// Change the destinations or the schedule.
#[derive(Args)]
struct ConfigureArgs {
    #[command(flatten)]
    destination: DestinationArgs,
    /// The time between exports, from `1m` to `1d`, or `off`. At first, it is `1h`.
    #[arg(long, value_name = "DURATION", value_parser = parse_interval_ms)]
    every: Option<u64>,
}

async fn configure(conn: &CliConnection, args: ConfigureArgs) -> Result<(), CliError> {
    let read = || conn.client.call(api::GetDataExportRequest {});
    let mut current = read().await?;
    let mut settings = current.settings.clone().unwrap_or_default();
    let is_new = settings.destination.is_none();
    args.destination.apply(&mut settings.destination, &mut settings.cells)?;
    if is_new && settings.destination.is_some() {
        settings.interval_ms = DEFAULT_INTERVAL_MS;
    }
    settings.interval_ms = args.every.unwrap_or(settings.interval_ms);
    if current.settings.as_ref() != Some(&settings) {
        if settings.interval_ms == 0 {
            eprintln!("warning: without a schedule, erased customers stay in the exported files");
        }
        let request = api::SetDataExportSettingsRequest {
            request_id: String::new(),
            settings: Some(settings),
            revision: current.revision,
        };
        conn.client.call(request).await?;
        current = read().await?;
    }
    print(conn, &current)
}

/// Export now, and wait until the files are up to date.
#[derive(Args)]
struct RunArgs {
    /// Accept the destination at this URL although it lacks its mark, because it was replaced or
    /// emptied on purpose.
    #[arg(long, value_name = "URL")]
    adopt: Option<String>,
}

async fn run(conn: &CliConnection, args: RunArgs) -> Result<(), CliError> {
    let adopt_url = args.adopt.unwrap_or_default();
    conn.client.call(api::RunDataExportRequest { request_id: String::new(), adopt_url }).await?;
    let finished = loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let current = conn.poll_operation(api::GetDataExportRequest {}).await?;
        if !current.running {
            break current;
        }
    };
    if let Some(failed) = failure(&finished) {
        return Err(CliError::new(format!("the export failed: {}", failed.error))
            .with_hint("antiphon report data-export show"));
    }
    print(conn, &finished)
}
