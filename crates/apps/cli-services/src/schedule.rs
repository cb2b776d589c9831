//! `antiphon schedule`: generates, edits and publishes weekly schedules.

use std::path::Path;
use std::time::Duration;

use cli_core::OutputFormat;
use cli_core::connection::CliConnection;
use cli_core::error::{CliError, Exit};
use cli_core::json;
use cli_core::table::{new_table, pluralize, render_table};
use jiff::civil::Date;
use jiff::{Span, Timestamp};
use workforce::v1::{self as api, ScheduleFixKind, ScheduleGenerationState as State};

use crate::args::ScheduleArgs;
use crate::args::schedule::{ScheduleCommand, ScheduleSetArgs, ScheduleWeekArgs};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The number of gaps that the table shows.
const GAPS_SHOWN: usize = 10;

/// Runs `antiphon schedule`.
pub async fn run(args: ScheduleArgs) -> Result<Exit, CliError> {
    match args.command {
        ScheduleCommand::Show(week) => {
            let (conn, found) = read(&week).await?;
            show(&conn, &found)?;
        }
        ScheduleCommand::Generate { time_limit, week } => generate(&week, time_limit).await?,
        ScheduleCommand::Set(args) => set(args).await?,
        ScheduleCommand::Copy { from, week } => copy(week, from).await?,
        ScheduleCommand::Publish { accept_violations, week } => {
            publish(week, accept_violations).await?
        }
        ScheduleCommand::Settings { file, conn } => {
            settings(&CliConnection::from_args(&conn)?, file.as_deref()).await?;
        }
    }
    Ok(Exit::Ok)
}

fn monday(date: Date) -> String {
    let days = Span::new().days(date.weekday().to_monday_zero_offset());
    date.saturating_sub(days).to_string()
}

async fn read(
    args: &ScheduleWeekArgs,
) -> Result<(CliConnection, api::GetScheduleResponse), CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let request = api::GetScheduleRequest {
        week: args.week.map(monday).unwrap_or_default(),
        site: args.site.clone().unwrap_or_default(),
        queue: String::new(),
    };
    let found = conn.client.call(request).await?;
    Ok((conn, found))
}

/// Formats an instant in a time zone with a `strftime` format.
fn local(wall_ms: u64, zone: &str, format: &str) -> String {
    let at = Timestamp::from_millisecond(wall_ms.cast_signed()).and_then(|at| at.in_tz(zone));
    at.map_or_else(|_| "-".to_owned(), |at| at.strftime(format).to_string())
}

fn show(conn: &CliConnection, found: &api::GetScheduleResponse) -> Result<(), CliError> {
    if matches!(conn.output, OutputFormat::Json) {
        return json::print("GetScheduleResponse", found);
    }
    let state = match (found.has_draft, found.rows.iter().any(|row| row.published)) {
        (true, true) => "published, with unpublished changes (*)",
        (true, false) => "draft",
        (false, true) => "published",
        (false, false) => "not planned",
    };
    outln!("week of {}: {state}", found.week);
    let days = ["MON", "TUE", "WED", "THU", "FRI", "SAT", "SUN"];
    let mut table = new_table(&[&["AGENT", "SITE"][..], &days, &["HOURS>"]].concat());
    for row in &found.rows {
        let site = found.sites.iter().find(|site| site.id == row.site);
        let zone = site.map_or("UTC", |site| &site.time_zone);
        let days = row.days.iter().map(|day| day_cell(day, zone, row.published));
        let hours = format!("{:.1}", f64::from(row.paid_minutes) / 60.0);
        table.add_row([row.agent.clone(), row.site.clone()].into_iter().chain(days).chain([hours]));
    }
    out!("{}", render_table(&table));
    if !found.gaps.is_empty() {
        let shown = found.gaps.len().min(GAPS_SHOWN);
        outln!("the {shown} largest gaps, in {} time:", found.time_zone);
        show_gaps(&found.gaps[..shown], &found.time_zone);
    }
    warn(&found.violations);
    if !found.forecast_error.is_empty() {
        eprintln!("warning: the coverage is unknown: {}", found.forecast_error);
    }
    if found.sample {
        eprintln!("note: the forecast rests on sample data");
    }
    if found.rough {
        eprintln!("note: the forecast is rough, because there is little history");
    }
    Ok(())
}

fn day_cell(day: &api::RosterDay, zone: &str, is_published: bool) -> String {
    let shifts = day.shifts.iter().map(|shift| {
        let [start, end] =
            [shift.start_wall_ms, shift.end_wall_ms].map(|at| local(at, zone, "%H:%M"));
        format!("{start}-{end}{}", if shift.reserve { " on call" } else { "" })
    });
    let text = match (shifts.collect::<Vec<_>>().join(" "), day.time_off) {
        (text, _) if !text.is_empty() => text,
        (_, true) => "time off".to_owned(),
        (_, false) => "-".to_owned(),
    };
    text + if day.changed && is_published { "*" } else { "" }
}

fn show_gaps(gaps: &[api::ScheduleGap], zone: &str) {
    let mut table = new_table(&["FROM", "TO", "QUEUE", "SHORT>", "SERVICE LEVEL>", "CAUSE", "FIX"]);
    for gap in gaps {
        let fix = gap.fix.as_ref().map(|fix| match fix.kind() {
            ScheduleFixKind::CallIn => format!("call in {}", fix.agent),
            ScheduleFixKind::Overtime => format!("offer overtime to {}", fix.agent),
            _ => format!("give {} the shift {}", fix.agent, fix.template),
        });
        table.add_row([
            local(gap.start_wall_ms, zone, "%a %H:%M"),
            local(gap.end_wall_ms, zone, "%a %H:%M"),
            gap.queue.clone(),
            format!("{:.1}", gap.missing),
            format!("{:.0}%", gap.service_level * 100.0),
            gap.cause.clone(),
            fix.unwrap_or_else(|| "-".to_owned()),
        ]);
    }
    out!("{}", render_table(&table));
}

fn warn(violations: &[api::ScheduleViolation]) {
    for violation in violations {
        eprintln!(
            "warning: {}: {}",
            violation.rule,
            cli_core::table::truncate(&violation.message, 200)
        );
    }
}

async fn generate(args: &ScheduleWeekArgs, time_limit_seconds: u32) -> Result<(), CliError> {
    let (conn, found) = read(args).await?;
    let request = api::GenerateScheduleRequest {
        request_id: String::new(),
        week: found.week.clone(),
        time_limit_seconds,
    };
    conn.client.call(request).await?;
    let poll = api::GetScheduleRequest {
        week: found.week,
        site: args.site.clone().unwrap_or_default(),
        queue: String::new(),
    };
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let found = conn.client.call(poll.clone()).await?;
        let job = found.generation.clone().unwrap_or_default();
        match job.state() {
            State::Running => continue,
            State::Failed => return Err(CliError::new(job.error)),
            State::Succeeded | State::Unspecified => show(&conn, &found)?,
        }
        if job.timed_out {
            eprintln!("note: the time limit ended the search; a longer one may give a better plan");
        }
        for training in &job.unplaced_training {
            let training = cli_core::table::truncate(training, 200);
            eprintln!("warning: no quiet time for the training of {training}");
        }
        return Ok(());
    }
}

async fn set(args: ScheduleSetArgs) -> Result<(), CliError> {
    let week = ScheduleWeekArgs { week: Some(args.date), site: None, conn: args.conn };
    let (conn, found) = read(&week).await?;
    let row = found.rows.iter().find(|row| row.agent == args.agent);
    let minutes = |hour: i8, minute: i8| {
        u32::from(hour.unsigned_abs()) * 60 + u32::from(minute.unsigned_abs())
    };
    let request = api::SetShiftRequest {
        request_id: String::new(),
        revision: row.map_or(0, |row| row.revision),
        week: found.week,
        agent: args.agent,
        days: vec![args.date.weekday().to_monday_zero_offset().unsigned_abs().into()],
        template: args.template.unwrap_or_default(),
        start_minute: args.start.map(|start| minutes(start.hour(), start.minute())),
        overtime_minutes: args.overtime.unwrap_or_default(),
        reserve: args.reserve,
    };
    let stored = conn.client.call(request).await?;
    warn(&stored.violations);
    match conn.output {
        OutputFormat::Json => json::print("SetShiftResponse", &stored)?,
        OutputFormat::Table => eprintln!("changed the draft"),
    }
    Ok(())
}

async fn copy(args: ScheduleWeekArgs, from: Option<Date>) -> Result<(), CliError> {
    let (conn, found) = read(&args).await?;
    let request = api::CopyScheduleRequest {
        request_id: String::new(),
        week: found.week,
        from_week: from.map(monday).unwrap_or_default(),
        site: args.site.unwrap_or_default(),
    };
    let copied = conn.client.call(request).await?;
    let agents = pluralize(copied.agents.into(), "agent", "agents");
    match conn.output {
        OutputFormat::Json => json::print("CopyScheduleResponse", &copied)?,
        OutputFormat::Table => eprintln!("replaced the draft of {agents}"),
    }
    Ok(())
}

async fn publish(args: ScheduleWeekArgs, accept_violations: bool) -> Result<(), CliError> {
    let (conn, found) = read(&args).await?;
    let request = api::PublishScheduleRequest {
        request_id: String::new(),
        week: found.week.clone(),
        site: args.site.unwrap_or_default(),
        revision: found.revision,
        accept_violations,
    };
    let published = conn.client.call(request).await?;
    let agents = pluralize(published.agents.into(), "agent", "agents");
    match conn.output {
        OutputFormat::Json => json::print("PublishScheduleResponse", &published)?,
        OutputFormat::Table => eprintln!("published the week of {} for {agents}", found.week),
    }
    Ok(())
}

async fn settings(conn: &CliConnection, file: Option<&Path>) -> Result<(), CliError> {
    if let Some(file) = file {
        let text = std::fs::read(file).map_err(|error| CliError::unreadable(file, &error))?;
        let invalid = |error| CliError::usage(format!("{} is not JSON: {error}", file.display()));
        let value = serde_json::from_slice(&text).map_err(invalid)?;
        let request: api::SetScheduleSettingsRequest =
            json::parse("antiphon.workforce.v1.SetScheduleSettingsRequest", value)?;
        conn.client.call(request).await?;
    }
    let found = conn.client.call(api::GetScheduleSettingsRequest {}).await?;
    json::print("GetScheduleSettingsResponse", &found)
}
