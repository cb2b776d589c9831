//! `antiphon retention`: shows and changes how long data is kept, and purges erased data.

pub(crate) mod purge;

use admin::retention::v1 as api;
use clap::{ArgGroup, Args};
use client::Client;

use crate::command::{Command, command, group, with_args};
use crate::deletion::{self, Question};
use crate::support::connection::CliConnection;
use crate::support::error::{CliError, Exit};
use crate::support::table::format_number;
use crate::support::{OutputFormat, json};

/// The period that means forever.
const FOREVER: u32 = 0;
/// The longest period that has an end.
const DAYS_MAX: u32 = 36_500;

pub(crate) const COMMAND: Command =
    group("retention").about("Show or change how long data is kept.").subcommands(&[
        command("show", &with_args(show)),
        command("set", &with_args(set)),
        command("purge", &with_args(purge::run)),
    ]);

fn parse_period(text: &str) -> Result<u32, String> {
    match text.parse::<u32>() {
        Ok(days @ 1..=DAYS_MAX) => Ok(days),
        _ if text == "forever" => Ok(FOREVER),
        _ => Err(format!("expected `forever`, or a number of days from 1 to {DAYS_MAX}")),
    }
}

fn is_shorter(days: u32, before: u32) -> bool {
    days != FOREVER && (before == FOREVER || days < before)
}

/// Returns each period with its name, in the order of the flags.
fn periods(settings: &mut api::RetentionSettings) -> [(&'static str, &mut u32); 5] {
    [
        ("tickets", &mut settings.ticket_days),
        ("profiles", &mut settings.profile_days),
        ("files", &mut settings.file_days),
        ("reports", &mut settings.report_days),
        ("audit entries", &mut settings.audit_days),
    ]
}

/// Show the retention periods.
#[derive(Args)]
struct ShowArgs {}

async fn show(conn: &CliConnection, _: ShowArgs) -> Result<(), CliError> {
    let current = conn.client.call(api::GetRetentionSettingsRequest::default()).await?;
    if conn.output == OutputFormat::Json {
        return json::print("GetRetentionSettingsResponse", &current);
    }
    let mut settings = current.settings.unwrap_or_default();
    for (name, days) in periods(&mut settings) {
        let period = match *days {
            FOREVER => "forever".to_owned(),
            1 => "1 day".to_owned(),
            days => format!("{days} days"),
        };
        outln!("{name:15}{period}");
    }
    outln!("{:15}purged within {} h", "erased data", settings.purge_hours);
    Ok(())
}

/// Change retention periods. Each is a number of days, or `forever`.
///
/// A period also applies to existing data, so a shorter one permanently deletes what is older.
#[derive(Args)]
#[command(group(ArgGroup::new("changes").required(true).multiple(true)))]
struct SetArgs {
    /// How long a resolved or merged ticket is kept, and the transcript of a conversation after its end.
    #[arg(long, value_name = "DAYS", value_parser = parse_period, group = "changes")]
    tickets: Option<u32>,
    /// How long a customer's profile is kept after the last contact or edit.
    #[arg(long, value_name = "DAYS", value_parser = parse_period, group = "changes")]
    profiles: Option<u32>,
    /// How long a file is kept after its upload.
    #[arg(long, value_name = "DAYS", value_parser = parse_period, group = "changes")]
    files: Option<u32>,
    /// How long the history for reports is kept, and reviews, training, incidents and schedules.
    #[arg(long, value_name = "DAYS", value_parser = parse_period, group = "changes")]
    reports: Option<u32>,
    /// How long an audit entry is kept.
    #[arg(long, value_name = "DAYS", value_parser = parse_period, group = "changes")]
    audit: Option<u32>,
    /// The hours within which an erased customer's bytes leave all disks, from 1 to 720.
    #[arg(long, value_name = "HOURS", group = "changes")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=720))]
    purge_hours: Option<u32>,
    /// Skip the confirmation prompt.
    #[arg(long)]
    yes: bool,
}

async fn set(conn: &CliConnection, args: SetArgs) -> Result<Exit, CliError> {
    let current = conn.client.call(api::GetRetentionSettingsRequest::default()).await?;
    let mut settings = current.settings.unwrap_or_default();
    let given = [args.tickets, args.profiles, args.files, args.reports, args.audit];
    for ((_, period), days) in periods(&mut settings).into_iter().zip(given) {
        *period = days.unwrap_or(*period);
    }
    settings.purge_hours = args.purge_hours.unwrap_or(settings.purge_hours);
    let request = api::SetRetentionSettingsRequest {
        request_id: String::new(),
        settings: Some(settings),
        revision: current.revision,
    };
    deletion::confirm(conn, &request, args.yes).await?;
    conn.submit(request, "changed the retention periods").await
}

/// Asks about the periods that are shorter in `wanted` than in the cluster.
pub(crate) async fn shortened(client: &Client, mut wanted: api::RetentionSettings) -> Question {
    let response = client.call(api::GetRetentionSettingsRequest { proposed: Some(wanted) }).await?;
    let mut current = response.settings.unwrap_or_default();
    let changes = periods(&mut wanted).into_iter().zip(periods(&mut current));

    let mut parts = Vec::new();
    for (index, ((name, days), (_, before))) in changes.enumerate() {
        if is_shorter(*days, *before) {
            let name = match name {
                "reports" => "reports, reviews, training, incidents and schedules",
                name => name,
            };
            // A node of an earlier release counts nothing.
            let count = response.expired.as_ref().map(|expired| describe_count(expired, index));
            parts.push(format!("{name} older than {days} days{}", count.unwrap_or_default()));
        }
    }
    Ok((!parts.is_empty()).then(|| format!("Permanently delete {}?", parts.join(", "))))
}

/// Describes the records that the period at `index` of [`periods`] would delete.
fn describe_count(expired: &api::ExpiredRecords, index: usize) -> String {
    let counts = [expired.tickets, expired.profiles, expired.files, expired.reports, expired.audit];
    let bound = if expired.missing_cells.is_empty() { "" } else { "at least " };
    format!(" (records: {bound}{})", format_number(counts[index]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn set_requires_a_period() {
        let command = || SetArgs::augment_args(clap::Command::new("set"));
        assert!(command().try_get_matches_from(["set", "--yes"]).is_err());
        assert!(command().try_get_matches_from(["set", "--files=1", "--audit=2"]).is_ok());
    }

    #[test]
    fn forever_is_the_longest_period_and_is_never_written_as_zero() {
        assert_eq!(parse_period("forever"), Ok(FOREVER));
        assert!(parse_period("0").is_err());
        assert!(is_shorter(DAYS_MAX, FOREVER) && is_shorter(1, 2));
        assert!(!is_shorter(FOREVER, 1) && !is_shorter(2, 2));
    }
}
