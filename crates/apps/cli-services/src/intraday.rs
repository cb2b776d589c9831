//! `antiphon intraday`: agents' shifts, requests to change them, adherence and payroll hours.

use cli_core::OutputFormat;
use cli_core::args::ConnectionArgs;
use cli_core::connection::CliConnection;
use cli_core::date::{DAY_MS, format_timestamp};
use cli_core::error::{CliError, Exit};
use cli_core::json;
use cli_core::table::{format_percent, new_table, or_dash, render_table, truncate};
use platform::WallClock as _;
use platform::real::SystemClock;
use workforce::v1::{self as api, ShiftRequestAction as Action, ShiftRequestKind as Kind};

use crate::args::IntradayArgs;
use crate::args::intraday::{
    AnswerArg, IntradayCommand as Command, NewRequestArgs, PeriodArgs, SiteFilterArgs,
};

/// Runs `antiphon intraday`.
pub async fn run(args: IntradayArgs) -> Result<Exit, CliError> {
    let over = |kind: Kind, recipients, period: PeriodArgs| api::CreateShiftRequestRequest {
        kind: kind.into(),
        recipients,
        start_wall_ms: period.from,
        end_wall_ms: period.to,
        ..Default::default()
    };
    match args.command {
        Command::Shifts { agent, days, conn } => shifts(agent, days, &conn).await,
        Command::Calendar { revoke, conn } => calendar(!revoke, &conn).await,
        Command::Requests { awaiting, conn } => list(awaiting, &conn).await,
        Command::TimeOff { agent, period, request } => {
            create(over(Kind::TimeOff, Vec::new(), period), agent, request).await
        }
        Command::Swap { colleague, give, take, agent, request } => {
            let mut swap = over(Kind::Swap, vec![colleague], PeriodArgs { from: give, to: 0 });
            swap.return_start_wall_ms = take.unwrap_or_default();
            create(swap, agent, request).await
        }
        Command::Overtime { agents, period, request } => {
            create(over(Kind::Overtime, agents, period), None, request).await
        }
        Command::CallIn { agent, period, request } => {
            create(over(Kind::CallIn, vec![agent], period), None, request).await
        }
        Command::Answer { id, action, idempotency, conn } => {
            answer(id, action, idempotency.request_id, &conn).await
        }
        Command::Candidates { period, site } => candidates(period, site).await,
        Command::Adherence(site) => adherence(site).await,
        Command::Payroll { first_date, last_date, csv, site } => {
            payroll(first_date, last_date, csv, site).await
        }
    }?;
    Ok(Exit::Ok)
}

/// Returns an enum value's name without the first words, which are its prefix.
fn word(name: &str, prefix_words: usize) -> String {
    match name.splitn(prefix_words + 1, '_').last() {
        None | Some("UNSPECIFIED") => "-".to_owned(),
        Some(value) => value.to_lowercase().replace('_', " "),
    }
}

fn id_of(agent: Option<api::ScheduledAgent>) -> String {
    or_dash(&agent.unwrap_or_default().id)
}

fn describe_history(missing_sites: &[String], is_sample: bool) {
    if !missing_sites.is_empty() {
        let sites = missing_sites.join(", ");
        eprintln!("warning: the statuses at these sites are unknown: {sites}");
    }
    if is_sample {
        eprintln!("note: the result includes sample data");
    }
}

fn schedule_request(agent: Option<String>, days: u64) -> api::GetAgentScheduleRequest {
    let now_ms = SystemClock.now_ms();
    api::GetAgentScheduleRequest {
        agent: agent.unwrap_or_default(),
        from_wall_ms: now_ms,
        to_wall_ms: now_ms + days * DAY_MS,
        include_colleagues: false,
    }
}

async fn shifts(agent: Option<String>, days: u64, conn: &ConnectionArgs) -> Result<(), CliError> {
    let conn = CliConnection::from_args(conn)?;
    let found = conn.client.call(schedule_request(agent, days)).await?;
    if matches!(conn.output, OutputFormat::Json) {
        return json::print("GetAgentScheduleResponse", &found);
    }
    let mut table = new_table(&["START (UTC)", "END (UTC)", "ACTIVITY", "TEMPLATE"]);
    for entry in found.entries {
        let period = entry.period.unwrap_or_default();
        let [start, end] = [period.start_wall_ms, period.end_wall_ms].map(format_timestamp);
        let activity = word(period.activity().as_str_name(), 2);
        table.add_row([start, end, activity, or_dash(&entry.template)]);
    }
    out!("{}", render_table(&table));
    Ok(())
}

async fn calendar(enabled: bool, conn: &ConnectionArgs) -> Result<(), CliError> {
    let conn = CliConnection::from_args(conn)?;
    let request_id = String::new();
    (conn.client.call(api::SetCalendarFeedRequest { request_id, enabled })).await?;
    let found = conn.client.call(schedule_request(None, 1)).await?;
    match conn.output {
        OutputFormat::Json => json::print("GetAgentScheduleResponse", &found)?,
        OutputFormat::Table if enabled => outln!("{}", found.calendar_url),
        OutputFormat::Table => eprintln!("revoked the calendar feed"),
    }
    Ok(())
}

fn print_requests(requests: impl IntoIterator<Item = api::ShiftRequest>) {
    let mut table =
        new_table(&["ID", "KIND", "STATE", "AGENT", "ASKED", "START (UTC)", "END (UTC)", "NOTE"]);
    for request in requests {
        let [kind, state] =
            [request.kind().as_str_name(), request.state().as_str_name()].map(|name| word(name, 3));
        let [start, end] = [request.start_wall_ms, request.end_wall_ms].map(format_timestamp);
        let asked =
            Vec::from_iter(request.recipients.into_iter().map(|recipient| recipient.id)).join(",");
        let [asked, note] = [asked, request.note].map(|text| or_dash(&truncate(&text, 40)));
        table.add_row([request.id, kind, state, id_of(request.agent), asked, start, end, note]);
    }
    out!("{}", render_table(&table));
}

async fn list(awaiting_only: bool, conn: &ConnectionArgs) -> Result<(), CliError> {
    let conn = CliConnection::from_args(conn)?;
    let own_only = false;
    let listed =
        (conn.client.call(api::ListShiftRequestsRequest { awaiting_only, own_only })).await?;
    match conn.output {
        OutputFormat::Json => json::print("ListShiftRequestsResponse", &listed)?,
        OutputFormat::Table => print_requests(listed.requests),
    }
    Ok(())
}

async fn create(
    mut request: api::CreateShiftRequestRequest,
    agent: Option<String>,
    args: NewRequestArgs,
) -> Result<(), CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    request.request_id = args.idempotency.request_id;
    (request.agent, request.note) = (agent.unwrap_or_default(), args.note.unwrap_or_default());
    let created = conn.client.call(request).await?;
    match conn.output {
        OutputFormat::Json => json::print("CreateShiftRequestResponse", &created)?,
        OutputFormat::Table => print_requests(created.request),
    }
    Ok(())
}

async fn answer(
    id: String,
    action: AnswerArg,
    request_id: String,
    conn: &ConnectionArgs,
) -> Result<(), CliError> {
    let conn = CliConnection::from_args(conn)?;
    let action = i32::from(match action {
        AnswerArg::Accept => Action::Accept,
        AnswerArg::Decline => Action::Decline,
        AnswerArg::Approve => Action::Approve,
        AnswerArg::Reject => Action::Reject,
        AnswerArg::Cancel => Action::Cancel,
    });
    let answered =
        (conn.client.call(api::AnswerShiftRequestRequest { request_id, id, action })).await?;
    match conn.output {
        OutputFormat::Json => json::print("AnswerShiftRequestResponse", &answered)?,
        OutputFormat::Table => print_requests(answered.request),
    }
    Ok(())
}

async fn candidates(period: PeriodArgs, args: SiteFilterArgs) -> Result<(), CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let request = api::ListCoverCandidatesRequest {
        start_wall_ms: period.from,
        end_wall_ms: period.to,
        site: args.site.unwrap_or_default(),
    };
    let listed = conn.client.call(request).await?;
    if matches!(conn.output, OutputFormat::Json) {
        return json::print("ListCoverCandidatesResponse", &listed);
    }
    let mut table = new_table(&["AGENT", "SITE", "RESERVE", "OBSTACLE"]);
    for candidate in listed.candidates {
        let agent = candidate.agent.unwrap_or_default();
        let reserve = if candidate.reserve { "yes" } else { "no" };
        table.add_row([agent.id, agent.site, reserve.to_owned(), or_dash(&candidate.obstacle)]);
    }
    out!("{}", render_table(&table));
    Ok(())
}

async fn adherence(args: SiteFilterArgs) -> Result<(), CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let site = args.site.unwrap_or_default();
    let found = conn.client.call(api::GetAdherenceRequest { site }).await?;
    describe_history(&found.missing_sites, found.sample);
    if matches!(conn.output, OutputFormat::Json) {
        return json::print("GetAdherenceResponse", &found);
    }
    let mut table = new_table(&["AGENT", "SCHEDULED", "STATUS", "DEVIATING SINCE (UTC)", "TODAY>"]);
    for adherence in found.agents {
        let [activity, status] =
            [adherence.activity().as_str_name(), adherence.status().as_str_name()]
                .map(|name| word(name, 2));
        let since = match adherence.deviating_since_wall_ms {
            0 => "-".to_owned(),
            since => format_timestamp(since),
        };
        let today = format_percent(adherence.today.map(|share| (share * 10_000.0).round() as u32));
        table.add_row([id_of(adherence.agent), activity, status, since, today]);
    }
    out!("{}", render_table(&table));
    Ok(())
}

async fn payroll(
    first_date: String,
    last_date: String,
    as_csv: bool,
    args: SiteFilterArgs,
) -> Result<(), CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let site = args.site.unwrap_or_default();
    let found =
        (conn.client.call(api::ExportPayrollRequest { first_date, last_date, site })).await?;
    describe_history(&found.missing_sites, found.sample);
    if as_csv {
        out!("{}", found.csv);
        return Ok(());
    }
    if matches!(conn.output, OutputFormat::Json) {
        return json::print("ExportPayrollResponse", &found);
    }
    let mut table = new_table(&["AGENT", "REGULAR>", "OVERTIME>", "NIGHT>", "UNSCHEDULED>"]);
    let hours =
        |hours: Option<f64>| hours.map_or_else(|| "-".to_owned(), |hours| format!("{hours:.2}"));
    for row in found.rows {
        let both = |part: fn(api::PayrollHours) -> f64| {
            format!("{} / {}", hours(row.signed_in.map(part)), hours(row.scheduled.map(part)))
        };
        let [regular, overtime, night] =
            [both(|hours| hours.regular), both(|hours| hours.overtime), both(|hours| hours.night)];
        table.add_row([id_of(row.agent), regular, overtime, night, hours(row.unscheduled_hours)]);
    }
    out!("{}", render_table(&table));
    outln!("hours: signed in / scheduled");
    Ok(())
}
