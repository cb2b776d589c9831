//! `antiphon queue`: lists, pauses and resumes queues.
//!
//! Queues appear in the order that the cluster returns them, with those that most need attention
//! first. A paused queue shows which supervisor paused it and why. Queue requirements are defined
//! in the routing configuration.

use cli_services::support::connection::CliConnection;
use cli_services::support::error::{self, CliError, Exit};
use cli_services::support::output::sanitize;
use cli_services::support::prefix::{self, ResolveMode};
use cli_services::support::table::{
    format_ago, format_clock, format_duration, format_percent, format_ratio, new_table, pluralize,
    render_table,
};
use cli_services::support::terminal::Terminal;
use proto_api::v1 as api;

use crate::args::{QueueActionArgs, QueueArgs, QueueCommand};

pub async fn run(args: QueueArgs, terminal: Terminal) -> Result<Exit, CliError> {
    match args.command {
        QueueCommand::List { conn } => list(&CliConnection::from_args(&conn)?, terminal).await,
        QueueCommand::Pause(args) => pause(args, terminal).await,
        QueueCommand::Resume(args) => resume(args, terminal).await,
    }
}

async fn list(conn: &CliConnection, terminal: Terminal) -> Result<Exit, CliError> {
    conn.show(api::ListQueuesRequest {}, |response| {
        out!("{}", queue_table(&response.queues, terminal));
        eprintln!("as of log index {}", response.applied_index);
    })
    .await
}

async fn pause(args: QueueActionArgs, terminal: Terminal) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let queue = prefix::queue(&conn, args.name, ResolveMode::for_change(args.yes)).await?;
    terminal.confirm(
        &format!("Pause queue {queue}? Waiting conversations keep their positions but will not be offered."),
        args.yes,
    )?;
    let request = api::PauseQueueRequest {
        queue: queue.clone(),
        supervisor: String::new(),
        reason: args.reason,
        request_id: args.idempotency.request_id,
    };
    conn.show(request, drop).await?;
    print_queue_state(&conn, queue).await
}

async fn resume(args: QueueActionArgs, terminal: Terminal) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let queue = prefix::queue(&conn, args.name, ResolveMode::for_change(args.yes)).await?;
    terminal.confirm(&format!("Resume queue {queue}?"), args.yes)?;
    let request = api::ResumeQueueRequest {
        queue: queue.clone(),
        supervisor: String::new(),
        reason: args.reason,
        request_id: args.idempotency.request_id,
    };
    conn.show(request, drop).await?;
    print_queue_state(&conn, queue).await
}

/// Fetches and prints the state of a queue after it was paused or resumed.
async fn print_queue_state(conn: &CliConnection, queue: String) -> Result<Exit, CliError> {
    let request = api::GetQueueRequest { queue: queue.clone() };
    let response = match conn.client.supervisor().get_queue(request).await {
        Err(error) if error.reason == api::ErrorReason::QueueNotFound => {
            eprintln!("{queue} is no longer in the routing configuration");
            return Ok(Exit::Ok);
        }
        response => response?,
    };
    let queue = response.queue.unwrap_or_default();
    if let Some(line) = error::missing_cells_warning(&response.missing_cells) {
        eprintln!("{line}");
    }
    let waiting = all_waiting(&queue);
    match pause_note(&queue) {
        Some(line) => eprintln!("{line}; {waiting} waiting, positions preserved"),
        None => {
            eprintln!("{} is running; {waiting} waiting, {} offered", queue.queue, queue.offered);
        }
    }
    Ok(Exit::Ok)
}

/// Describes which supervisor or configuration paused the queue, or returns `None` if it is not
/// paused.
pub fn pause_note(queue: &api::QueueView) -> Option<String> {
    let by_supervisor =
        queue.supervisor_override.as_ref().filter(|queue_override| queue_override.paused);
    match (by_supervisor, queue.paused_by_config) {
        (None, false) => None,
        (None, true) => Some(format!("{} is paused in the routing configuration", queue.queue)),
        (Some(queue_override), by_config) => {
            let since = format_ago(queue_override.age_ms);
            let (name, supervisor) = (&queue.queue, &queue_override.supervisor);
            let reason = &queue_override.reason;
            let also =
                if by_config { "; it is also paused in the routing configuration" } else { "" };
            Some(format!("{supervisor} paused {name} {since}: {reason}{also}"))
        }
    }
}

/// Returns the number of waiting conversations, both live and asynchronous.
fn all_waiting(queue: &api::QueueView) -> u64 {
    u64::from(queue.waiting) + u64::from(queue.waiting_asynchronous)
}

/// Returns true if no ready agent in any cell serves the queue. Busy agents count as ready.
fn has_no_ready_agents(queue: &api::QueueView) -> bool {
    queue.staffing.unwrap_or_default().ready == 0
}

/// Returns a warning with the cause if customers are waiting in a queue that has no ready agents.
fn unstaffed_warning(queue: &api::QueueView) -> Option<String> {
    let waiting = queue.unserved().waiting;
    if waiting == 0 {
        return None;
    }
    let wait = pluralize(waiting.into(), "customer is waiting", "customers are waiting");
    let staffing = queue.staffing.unwrap_or_default();
    let agents = |count: u32, why: &str| {
        (count > 0).then(|| format!("{} {why}", pluralize(count.into(), "agent", "agents")))
    };
    let reasons = [
        agents(staffing.not_ready, "not ready"),
        agents(staffing.unreachable, "unreachable"),
        agents(staffing.not_responding, "not responding to offers"),
        agents(staffing.off_shift, "at end of shift"),
    ];
    let reasons: Vec<String> = reasons.into_iter().flatten().collect();
    let why = if !has_no_ready_agents(queue) {
        "their channel or data residency excludes every ready agent".to_owned()
    } else if reasons.is_empty() {
        "no eligible agent is logged in".to_owned()
    } else {
        format!("no agent is ready: {}", reasons.join(", "))
    };
    let name = &queue.queue;
    Some(format!("{wait} in {name}, and {why}; try: antiphon agent list"))
}

/// Returns a warning if so many offers expire that agent clients may not be displaying them.
fn expired_offers_warning(queue: &api::QueueView) -> Option<String> {
    let duration = format_duration(queue.offer_expiry_spike_ms?);
    Some(format!(
        "too many offers in {name} have expired over the last {duration}; check that agent clients \
         are displaying them",
        name = queue.queue
    ))
}

/// Renders the queues in the given order, followed by notes about paused or unstaffed queues and
/// expiring offers.
pub fn queue_table(queues: &[api::QueueView], terminal: Terminal) -> String {
    let mut table = new_table(&[
        "QUEUE",
        "PRIORITY",
        "WAITING>",
        "LONGEST WAIT>",
        "EWT>",
        "QUEUED MESSAGES>",
        "OFFERED>",
        "ACTIVE>",
        "ON HOLD>",
        "WRAP-UP>",
        "AVAIL/STAFFED>",
        "LOAD>",
        "ACCEPTED IN TIME (30 MIN)>",
        "MOVED TO MESSAGES (30 MIN)>",
        "STATE",
    ]);
    for queue in queues {
        let recent = queue.recent.clone().unwrap_or_default();
        let level = recent.accepted_in_time.unwrap_or_default();
        table.add_row([
            queue.queue.clone(),
            queue.priority().as_str_name().trim_start_matches("PRIORITY_").to_lowercase(),
            queue.waiting.to_string(),
            format_clock(queue.longest_wait_ms),
            format_ewt(queue.estimated_wait),
            queue.waiting_asynchronous.to_string(),
            queue.offered.to_string(),
            queue.active.to_string(),
            queue.on_hold.to_string(),
            queue.wrap_up.to_string(),
            format!("{}/{}", queue.agents_free, queue.agents_staffed),
            format_load(queue.staffing.and_then(|staffing| staffing.load)),
            format_service_level(&level),
            recent.left_message.to_string(),
            state(queue, &level, terminal),
        ]);
    }
    let lines = queues.iter().flat_map(|queue| {
        let lines = [pause_note(queue), unstaffed_warning(queue), expired_offers_warning(queue)];
        lines.into_iter().flatten()
    });
    let lines = lines.map(|line| format!("  {}\n", sanitize(&line)));
    lines.fold(render_table(&table), |text, line| text + &line)
}

/// Formats the estimated wait time (EWT) as a range from the median to the 80th percentile, such as
/// `2 min to 4 min`.
pub fn format_ewt(wait: Option<api::WaitEstimate>) -> String {
    match wait {
        None => "-".to_owned(),
        Some(wait) if wait.p80_ms < 1_000 => "no wait".to_owned(),
        Some(wait) => {
            format!("{} to {}", format_duration(wait.p50_ms), format_duration(wait.p80_ms))
        }
    }
}

/// Formats the share of agents' capacity that is in use now.
pub fn format_load(load: Option<api::Load>) -> String {
    let load = load.unwrap_or_default();
    format_ratio(load.used_units.into(), load.total_units.into())
}

/// Formats a service level with its threshold, such as `82.6% in 20 s`.
pub fn format_service_level(level: &api::ServiceLevel) -> String {
    match level.basis_points {
        None => "-".to_owned(),
        points => {
            let threshold = level.threshold_ms / 1_000;
            format!("{} in {threshold} s", format_percent(points))
        }
    }
}

fn state(queue: &api::QueueView, level: &api::ServiceLevel, terminal: Terminal) -> String {
    let missed = level.basis_points.is_some_and(|points| points < level.target_basis_points);
    let late = level.threshold_ms > 0 && queue.longest_wait_ms > level.threshold_ms;
    if queue.paused {
        terminal.warn("|| paused")
    } else if queue.out_of_hours {
        "closed".to_owned()
    } else if has_no_ready_agents(queue) || queue.unserved().waiting > 0 {
        terminal.bad("x no agents ready")
    } else if late {
        terminal.warn("! long wait")
    } else if missed {
        terminal.warn("! slow to accept")
    } else {
        terminal.good("ok")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn staffing(ready: u32, not_ready: u32) -> api::QueueStaffing {
        api::QueueStaffing { ready, not_ready, ..Default::default() }
    }

    fn recent(basis_points: u32) -> api::RecentStats {
        api::RecentStats {
            accepted_in_time: Some(api::ServiceLevel {
                threshold_ms: 20_000,
                basis_points: Some(basis_points),
                target_basis_points: 8_000,
                ..Default::default()
            }),
            ..Default::default()
        }
    }

    /// Returns a queue that meets its service level target of 80% in 20 s.
    fn queue() -> api::QueueView {
        api::QueueView {
            queue: "sales".into(),
            agents_staffed: 2,
            staffing: Some(staffing(2, 0)),
            recent: Some(recent(9_000)),
            ..Default::default()
        }
    }

    #[test]
    fn queue_is_ok_only_if_staffed_and_within_target() {
        let state = |change: fn(&mut api::QueueView)| {
            let mut queue = queue();
            change(&mut queue);
            let level = queue.recent.clone().unwrap().accepted_in_time.unwrap();
            state(&queue, &level, Terminal::plain())
        };
        assert_eq!(state(|_| {}), "ok");
        assert_eq!(state(|queue| queue.longest_wait_ms = 20_000), "ok");
        let missed = state(|queue| queue.recent = Some(recent(4_000)));
        assert_eq!(missed, "! slow to accept");
        let late = state(|queue| queue.longest_wait_ms = 20_001);
        assert_eq!(late, "! long wait");
        let away = state(|queue| queue.staffing = Some(staffing(0, 2)));
        assert_eq!(away, "x no agents ready");
    }

    #[test]
    fn table_shows_the_backlog_and_left_messages() {
        let mut queue = queue();
        queue.waiting_asynchronous = 417;
        queue.recent = Some(api::RecentStats { left_message: 93, ..recent(9_000) });
        let text = queue_table(&[queue], Terminal::plain());
        let cells: Vec<&str> = text.split_whitespace().collect();
        assert!(cells.contains(&"417") && cells.contains(&"93"), "{text}");
    }

    #[test]
    fn router_counters_do_not_take_the_names_of_measures() {
        let text = queue_table(&[queue()], Terminal::plain());
        assert!(text.contains("ACCEPTED IN TIME"), "{text}");
        assert!(!text.contains("SERVICE LEVEL") && !text.contains("OCCUPANCY"), "{text}");
    }

    #[test]
    fn formats_ewt_range_and_load() {
        let wait = |p50_ms, p80_ms| format_ewt(Some(api::WaitEstimate { p50_ms, p80_ms }));
        assert_eq!(format_ewt(None), "-");
        assert_eq!(wait(0, 0), "no wait");
        assert_eq!(wait(45_000, 130_000), "45 s to 2 min");
        let share =
            |used_units, total_units| format_load(Some(api::Load { used_units, total_units }));
        assert_eq!((share(50, 200), share(0, 0)), ("25%".into(), "-".into()));
    }

    #[test]
    fn unstaffed_queue_with_waiting_customers_shows_warning() {
        let mut unstaffed = queue();
        unstaffed.staffing = Some(staffing(0, 0));
        assert_eq!(unstaffed_warning(&unstaffed), None, "no customers are waiting");
        unstaffed.waiting = 3;
        let last_line = |queue: &api::QueueView| {
            let text = queue_table(std::slice::from_ref(queue), Terminal::plain());
            text.lines().last().unwrap().to_owned()
        };
        assert_eq!(
            last_line(&unstaffed),
            "  3 customers are waiting in sales, and no eligible agent is logged in; try: antiphon agent list"
        );
        unstaffed.staffing = Some(staffing(0, 2));
        assert_eq!(
            last_line(&unstaffed),
            "  3 customers are waiting in sales, and no agent is ready: 2 agents not ready; try: \
             antiphon agent list"
        );
    }

    #[test]
    fn paused_queue_shows_supervisor_time_and_reason() {
        let queue_override = api::QueueOverride {
            paused: true,
            supervisor: "mia".into(),
            reason: "maintenance".into(),
            age_ms: 120_000,
            ..Default::default()
        };
        let mut queue = api::QueueView { queue: "sales".into(), ..Default::default() };
        assert_eq!(pause_note(&queue), None);
        queue.supervisor_override = Some(queue_override);
        let line = pause_note(&queue).unwrap();
        assert_eq!(line, "mia paused sales 2 min ago: maintenance");
        queue.paused_by_config = true;
        queue.supervisor_override.as_mut().unwrap().paused = false;
        let line = pause_note(&queue).unwrap();
        assert_eq!(line, "sales is paused in the routing configuration");
    }
}
