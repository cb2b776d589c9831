//! `antiphon intraday`: agents' shifts, requests to change them, adherence and payroll hours.

use clap::{Args, ValueEnum, value_parser};
use cli_core::args::IdempotencyArgs;
use cli_core::connection::CliConnection;
use cli_core::date::{DAY_MS, format_timestamp, parse_timestamp};
use cli_core::error::{CliError, Exit};
use cli_core::labels::enum_label;
use cli_core::table::{format_percent, new_table, or_dash, render_table, truncate};
use cli_core::{OutputFormat, json};
use platform::WallClock as _;
use platform::real::SystemClock;
use workforce::v1::{self as api, ShiftRequestAction as Action, ShiftRequestKind as Kind};

use crate::command::{Command, command, group, with_args};

pub(crate) const COMMAND: Command = group("intraday")
    .about("Handle time off, swaps, overtime and reserves, and show adherence.")
    .subcommands(&[
        command("shifts", &with_args(shifts)),
        command("calendar", &with_args(calendar)),
        command("requests", &with_args(list)),
        command("time-off", &with_args(time_off)),
        command("swap", &with_args(swap)),
        command("candidates", &with_args(candidates)),
        command("overtime", &with_args(overtime)),
        command("call-in", &with_args(call_in)),
        command("answer", &with_args(answer)),
        command("adherence", &with_args(adherence)),
        command("payroll", &with_args(payroll)),
    ]);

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

/// Show an agent's published shifts and time off.
#[derive(Args)]
struct ShiftsArgs {
    /// Agent. The default is your own.
    agent: Option<String>,
    /// Number of days from now.
    #[arg(long, default_value_t = 14, value_parser = value_parser!(u64).range(1..=35))]
    days: u64,
}

async fn shifts(conn: &CliConnection, args: ShiftsArgs) -> Result<Exit, CliError> {
    conn.show(schedule_request(args.agent, args.days), |found| {
        let mut table = new_table(&["START (UTC)", "END (UTC)", "ACTIVITY", "TEMPLATE"]);
        for entry in found.entries {
            let period = entry.period.unwrap_or_default();
            let [start, end] = [period.start_wall_ms, period.end_wall_ms].map(format_timestamp);
            let activity = enum_label(period.activity());
            table.add_row([start, end, activity, or_dash(&entry.template)]);
        }
        out!("{}", render_table(&table));
    })
    .await
}

/// Create a new URL for your iCalendar feed. The previous one stops working.
#[derive(Args)]
struct CalendarArgs {
    /// Only revoke the previous URL.
    #[arg(long)]
    revoke: bool,
}

async fn calendar(conn: &CliConnection, args: CalendarArgs) -> Result<(), CliError> {
    let enabled = !args.revoke;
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
        let kind = enum_label(request.kind());
        let state = enum_label(request.state());
        let [start, end] = [request.start_wall_ms, request.end_wall_ms].map(format_timestamp);
        let asked =
            Vec::from_iter(request.recipients.into_iter().map(|recipient| recipient.id)).join(",");
        let [asked, note] = [asked, request.note].map(|text| or_dash(&truncate(&text, 40)));
        table.add_row([request.id, kind, state, id_of(request.agent), asked, start, end, note]);
    }
    out!("{}", render_table(&table));
}

/// List requests for time off, swaps, overtime and call-ins.
#[derive(Args)]
struct RequestsArgs {
    /// Include only the requests that await your answer.
    #[arg(long)]
    awaiting: bool,
}

async fn list(conn: &CliConnection, args: RequestsArgs) -> Result<Exit, CliError> {
    let request = api::ListShiftRequestsRequest { awaiting_only: args.awaiting, own_only: false };
    conn.show(request, |listed| print_requests(listed.requests)).await
}

#[derive(Args)]
struct PeriodArgs {
    /// UTC start, such as 2027-01-18T17:00.
    #[arg(long, value_name = "TIME", value_parser = parse_timestamp)]
    from: u64,
    /// UTC end.
    #[arg(long, value_name = "TIME", value_parser = parse_timestamp)]
    to: u64,
}

#[derive(Args)]
struct NewRequestArgs {
    /// Note for those who answer the request.
    #[arg(long)]
    note: Option<String>,
    #[command(flatten)]
    idempotency: IdempotencyArgs,
}

fn over(kind: Kind, recipients: Vec<String>, period: PeriodArgs) -> api::CreateShiftRequestRequest {
    api::CreateShiftRequestRequest {
        kind: kind.into(),
        recipients,
        start_wall_ms: period.from,
        end_wall_ms: period.to,
        ..Default::default()
    }
}

async fn create(
    conn: &CliConnection,
    mut request: api::CreateShiftRequestRequest,
    agent: Option<String>,
    args: NewRequestArgs,
) -> Result<Exit, CliError> {
    request.request_id = args.idempotency.request_id;
    request.agent = agent.unwrap_or_default();
    request.note = args.note.unwrap_or_default();
    conn.show(request, |created| print_requests(created.request)).await
}

#[derive(Clone, Copy, ValueEnum)]
enum AnswerArg {
    /// Accept a swap or overtime, or acknowledge a call-in.
    Accept,
    /// Decline a swap or overtime.
    Decline,
    /// Approve time off or a swap.
    Approve,
    /// Reject time off or a swap.
    Reject,
    /// Withdraw the request.
    Cancel,
}

/// Answer or cancel a request.
#[derive(Args)]
struct AnswerArgs {
    /// ID of the request.
    id: String,
    /// Answer.
    action: AnswerArg,
    #[command(flatten)]
    idempotency: IdempotencyArgs,
}

async fn answer(conn: &CliConnection, args: AnswerArgs) -> Result<Exit, CliError> {
    let action = i32::from(match args.action {
        AnswerArg::Accept => Action::Accept,
        AnswerArg::Decline => Action::Decline,
        AnswerArg::Approve => Action::Approve,
        AnswerArg::Reject => Action::Reject,
        AnswerArg::Cancel => Action::Cancel,
    });
    let request = api::AnswerShiftRequestRequest {
        request_id: args.idempotency.request_id,
        id: args.id,
        action,
    };
    conn.show(request, |answered| print_requests(answered.request)).await
}

/// List the agents who could work an additional period, including the reserve list.
#[derive(Args)]
struct CandidatesArgs {
    #[command(flatten)]
    period: PeriodArgs,
    /// Include only the agents at this site.
    #[arg(long)]
    site: Option<String>,
}

async fn candidates(conn: &CliConnection, args: CandidatesArgs) -> Result<Exit, CliError> {
    let request = api::ListCoverCandidatesRequest {
        start_wall_ms: args.period.from,
        end_wall_ms: args.period.to,
        site: args.site.unwrap_or_default(),
    };
    conn.show(request, |listed| {
        let mut table = new_table(&["AGENT", "SITE", "RESERVE", "OBSTACLE"]);
        for candidate in listed.candidates {
            let agent = candidate.agent.unwrap_or_default();
            let reserve = if candidate.reserve { "yes" } else { "no" };
            table.add_row([agent.id, agent.site, reserve.to_owned(), or_dash(&candidate.obstacle)]);
        }
        out!("{}", render_table(&table));
    })
    .await
}

/// Compare each agent's status with their schedule.
#[derive(Args)]
struct AdherenceArgs {
    /// Include only the agents at this site.
    #[arg(long)]
    site: Option<String>,
}

async fn adherence(conn: &CliConnection, args: AdherenceArgs) -> Result<(), CliError> {
    let site = args.site.unwrap_or_default();
    let found = conn.client.call(api::GetAdherenceRequest { site }).await?;
    describe_history(&found.missing_sites, found.sample);
    if matches!(conn.output, OutputFormat::Json) {
        return json::print("GetAdherenceResponse", &found);
    }
    let mut table = new_table(&["AGENT", "SCHEDULED", "STATUS", "DEVIATING SINCE (UTC)", "TODAY>"]);
    for adherence in found.agents {
        let activity = enum_label(adherence.activity());
        let status = enum_label(adherence.status());
        let since = format_timestamp(adherence.deviating_since_wall_ms);
        let today = format_percent(adherence.today.map(|share| (share * 10_000.0).round() as u32));
        table.add_row([id_of(adherence.agent), activity, status, since, today]);
    }
    out!("{}", render_table(&table));
    Ok(())
}

/// Show regular, overtime and night hours for up to 31 days.
#[derive(Args)]
struct PayrollArgs {
    /// First date, such as 2027-01-01, in each agent's time zone.
    first_date: String,
    /// Last date.
    last_date: String,
    /// Print CSV.
    #[arg(long)]
    csv: bool,
    /// Include only the agents at this site.
    #[arg(long)]
    site: Option<String>,
}

async fn payroll(conn: &CliConnection, args: PayrollArgs) -> Result<(), CliError> {
    let PayrollArgs { first_date, last_date, csv, site } = args;
    let site = site.unwrap_or_default();
    let found = conn.client.call(api::ExportPayrollRequest { first_date, last_date, site }).await?;
    describe_history(&found.missing_sites, found.sample);
    if csv {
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

/// Request time off.
#[derive(Args)]
struct TimeOffArgs {
    /// Agent. The default is your own.
    agent: Option<String>,
    #[command(flatten)]
    period: PeriodArgs,
    #[command(flatten)]
    request: NewRequestArgs,
}

async fn time_off(conn: &CliConnection, args: TimeOffArgs) -> Result<Exit, CliError> {
    create(conn, over(Kind::TimeOff, Vec::new(), args.period), args.agent, args.request).await
}

/// Ask a colleague to swap shifts.
#[derive(Args)]
struct SwapArgs {
    /// Colleague at the same site.
    colleague: String,
    /// UTC start of the shift to give up.
    #[arg(long, value_name = "TIME", value_parser = parse_timestamp)]
    give: u64,
    /// UTC start of the colleague's shift to take in return.
    #[arg(long, value_name = "TIME", value_parser = parse_timestamp)]
    take: Option<u64>,
    /// Agent who gives up the shift. The default is your own.
    #[arg(long)]
    agent: Option<String>,
    #[command(flatten)]
    request: NewRequestArgs,
}

async fn swap(conn: &CliConnection, args: SwapArgs) -> Result<Exit, CliError> {
    let mut swap = over(Kind::Swap, vec![args.colleague], PeriodArgs { from: args.give, to: 0 });
    swap.return_start_wall_ms = args.take.unwrap_or_default();
    create(conn, swap, args.agent, args.request).await
}

/// Offer overtime. The first agent to accept within the rules gets it.
#[derive(Args)]
struct OvertimeArgs {
    /// Up to 25 agents.
    #[arg(required = true)]
    agents: Vec<String>,
    #[command(flatten)]
    period: PeriodArgs,
    #[command(flatten)]
    request: NewRequestArgs,
}

async fn overtime(conn: &CliConnection, args: OvertimeArgs) -> Result<Exit, CliError> {
    create(conn, over(Kind::Overtime, args.agents, args.period), None, args.request).await
}

/// Call in an agent from the reserve list, with immediate effect.
#[derive(Args)]
struct CallInArgs {
    /// Agent.
    agent: String,
    #[command(flatten)]
    period: PeriodArgs,
    #[command(flatten)]
    request: NewRequestArgs,
}

async fn call_in(conn: &CliConnection, args: CallInArgs) -> Result<Exit, CliError> {
    create(conn, over(Kind::CallIn, vec![args.agent], args.period), None, args.request).await
}
