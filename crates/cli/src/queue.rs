//! `antiphon queue`: lists, pauses and resumes queues.
//!
//! Queues appear in the order that the cluster returns them, worst first. A paused queue shows
//! which supervisor paused it and why. Queue requirements are defined in the routing configuration.

use pb::api::v1 as api;

use crate::args::{Output, QueueActArgs, QueueArgs, QueueCommand};
use crate::failure::{self, Exit, Failure};
use crate::json;
use crate::prefix::{self, Wanted};
use crate::reach::Reach;
use crate::table::{ago, clock, columns, counted, indented, percent, span, used};
use crate::terminal::{Terminal, staff};

pub async fn run(args: QueueArgs, terminal: Terminal) -> Result<Exit, Failure> {
    match args.command {
        QueueCommand::List { reach } => list(&Reach::of(&reach)?, terminal).await,
        QueueCommand::Pause(args) => pause(args, terminal).await,
        QueueCommand::Resume(args) => resume(args, terminal).await,
    }
}

async fn list(reach: &Reach, terminal: Terminal) -> Result<Exit, Failure> {
    let supervisor = reach.client.supervisor();
    let listed = supervisor.list_queues(api::ListQueuesRequest {}).await?;
    match reach.output {
        Output::Json => json::print("ListQueuesResponse", &listed)?,
        Output::Table => {
            out!("{}", rows(&listed.queues, terminal));
            eprintln!("as of log index {}", listed.applied_index);
        }
    }
    Ok(failure::whole(&listed.missing_cells))
}

async fn pause(args: QueueActArgs, terminal: Terminal) -> Result<Exit, Failure> {
    let reach = Reach::of(&args.reach)?;
    let queue = prefix::queue(&reach, args.name, Wanted::to_act(args.yes)).await?;
    terminal.confirm(
        &format!("Pause queue {queue}? Waiting conversations keep their positions but will not be offered."),
        args.yes,
    )?;
    let request = api::PauseQueueRequest {
        queue: queue.clone(),
        staff: staff(),
        reason: args.reason,
        request_id: args.once.request_id,
    };
    let paused = reach.client.supervisor().pause_queue(request).await?;
    if reach.output == Output::Json {
        json::print("PauseQueueResponse", &paused)?;
    }
    say(&reach, queue).await
}

async fn resume(args: QueueActArgs, terminal: Terminal) -> Result<Exit, Failure> {
    let reach = Reach::of(&args.reach)?;
    let queue = prefix::queue(&reach, args.name, Wanted::to_act(args.yes)).await?;
    terminal.confirm(&format!("Resume queue {queue}?"), args.yes)?;
    let request = api::ResumeQueueRequest {
        queue: queue.clone(),
        staff: staff(),
        reason: args.reason,
        request_id: args.once.request_id,
    };
    let resumed = reach.client.supervisor().resume_queue(request).await?;
    if reach.output == Output::Json {
        json::print("ResumeQueueResponse", &resumed)?;
    }
    say(&reach, queue).await
}

/// Fetches and prints the state of a queue after it was paused or resumed.
async fn say(reach: &Reach, queue: String) -> Result<Exit, Failure> {
    let request = api::GetQueueRequest { queue };
    let shown = reach.client.supervisor().get_queue(request).await?;
    let queue = shown.queue.unwrap_or_default();
    if let Some(line) = failure::silent(&shown.missing_cells) {
        eprintln!("{line}");
    }
    match paused_line(&queue) {
        Some(line) => eprintln!("{line}; {} waiting, positions preserved", queue.waiting),
        None => eprintln!(
            "{} is running; {} waiting, {} offered",
            queue.queue, queue.waiting, queue.offered
        ),
    }
    Ok(Exit::Ok)
}

/// Describes which supervisor or configuration paused the queue, or returns `None` if it is not
/// paused.
pub fn paused_line(queue: &api::QueueView) -> Option<String> {
    let by_staff = queue.steered.as_ref().filter(|steered| steered.paused);
    match (by_staff, queue.paused_by_plan) {
        (None, false) => None,
        (None, true) => Some(format!("{} is paused in the routing configuration", queue.queue)),
        (Some(steered), by_plan) => {
            let since = ago(steered.for_ms);
            let (name, staff) = (&queue.queue, &steered.staff);
            let reason = &steered.reason;
            let too = match by_plan {
                true => "; it is also paused in the routing configuration",
                false => "",
            };
            Some(format!("{staff} paused {name} {since}: {reason}{too}"))
        }
    }
}

/// Returns true if no ready agent in any cell serves the queue. Busy agents count as ready.
fn is_alone(queue: &api::QueueView) -> bool {
    queue.crew.unwrap_or_default().ready == 0
}

/// Returns a warning with the cause if customers are waiting in a queue that has no ready agents.
fn alone_line(queue: &api::QueueView) -> Option<String> {
    if queue.waiting == 0 || !is_alone(queue) {
        return None;
    }
    let wait = counted(queue.waiting.into(), "customer is waiting", "customers are waiting");
    let crew = queue.crew.unwrap_or_default();
    let agents = |count: u32, why: &str| {
        (count > 0).then(|| format!("{} {why}", counted(count.into(), "agent", "agents")))
    };
    let reasons = [
        agents(crew.not_ready, "not ready"),
        agents(crew.silent, "unreachable"),
        agents(crew.not_responding, "not responding to offers"),
        agents(crew.off_shift, "at end of shift"),
    ];
    let reasons: Vec<String> = reasons.into_iter().flatten().collect();
    let why = match reasons.is_empty() {
        true => "no eligible agent is logged in".to_owned(),
        false => format!("no agent is ready: {}", reasons.join(", ")),
    };
    let name = &queue.queue;
    Some(format!(
        "{wait} in {name}, and {why}; try: antiphon agent list"
    ))
}

/// Returns a warning if so many offers expire that agent clients may not be displaying them.
fn lapse_line(queue: &api::QueueView) -> Option<String> {
    let long = span(queue.offers_lapse_ms?);
    Some(format!(
        "too many offers in {name} have expired over the last {long}; check that agent clients \
         are displaying them",
        name = queue.queue
    ))
}

/// Renders the queues in the given order, followed by notes about paused or unstaffed queues and
/// expiring offers.
pub fn rows(queues: &[api::QueueView], terminal: Terminal) -> String {
    let mut table = columns(&[
        "QUEUE",
        "PRIORITY",
        "WAITING>",
        "LONGEST WAIT>",
        "EWT>",
        "OFFERED>",
        "ACTIVE>",
        "ON HOLD>",
        "WRAP-UP>",
        "AVAIL/STAFFED>",
        "OCCUPANCY>",
        "SERVICE LEVEL (30 MIN)>",
        "STATE",
    ]);
    for queue in queues {
        let recent = queue.recent.clone().unwrap_or_default();
        let level = recent.service_level.unwrap_or_default();
        table.add_row([
            queue.queue.clone(),
            queue.urgency.clone(),
            queue.waiting.to_string(),
            clock(queue.longest_wait_ms),
            expected(queue.next_wait),
            queue.offered.to_string(),
            queue.active.to_string(),
            queue.on_hold.to_string(),
            queue.wrap_up.to_string(),
            format!("{}/{}", queue.agents_free, queue.agents_staffed),
            busy(queue.crew.and_then(|crew| crew.occupancy)),
            measured(&level),
            state(queue, &level, terminal),
        ]);
    }
    let lines = queues.iter().flat_map(|queue| {
        let lines = [paused_line(queue), alone_line(queue), lapse_line(queue)];
        lines.into_iter().flatten()
    });
    let lines = lines.map(|line| format!("  {line}\n"));
    lines.fold(indented(&table), |text, line| text + &line)
}

/// Formats the estimated wait time (EWT) as a range from the median to the 80th percentile, such as
/// `2 min to 4 min`.
pub fn expected(wait: Option<api::WaitEstimate>) -> String {
    match wait {
        None => "-".to_owned(),
        Some(wait) if wait.p80_ms < 1_000 => "no wait".to_owned(),
        Some(wait) => format!("{} to {}", span(wait.p50_ms), span(wait.p80_ms)),
    }
}

/// Formats agent occupancy as a percentage.
pub fn busy(occupancy: Option<api::Occupancy>) -> String {
    let load = occupancy.unwrap_or_default();
    used(load.used.into(), load.units.into())
}

/// Formats a service level with its threshold, such as `82.6% in 20 s`.
pub fn measured(level: &api::ServiceLevel) -> String {
    match level.basis_points {
        None => "-".to_owned(),
        points => {
            let threshold = level.threshold_ms / 1_000;
            format!("{} in {threshold} s", percent(points))
        }
    }
}

fn state(queue: &api::QueueView, level: &api::ServiceLevel, terminal: Terminal) -> String {
    let missed = level
        .basis_points
        .is_some_and(|points| points < level.target_basis_points);
    let late = level.threshold_ms > 0 && queue.longest_wait_ms > level.threshold_ms;
    match queue.paused {
        true => terminal.warn("|| paused"),
        _ if queue.out_of_hours => "closed".to_owned(),
        _ if is_alone(queue) => terminal.bad("x no agents ready"),
        _ if late => terminal.warn("! long wait"),
        _ if missed => terminal.warn("! below target"),
        _ => terminal.good("ok"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn crew(ready: u32, not_ready: u32) -> api::QueueCrew {
        api::QueueCrew {
            ready,
            not_ready,
            ..Default::default()
        }
    }

    fn recent(basis_points: u32) -> api::FloorRecent {
        api::FloorRecent {
            service_level: Some(api::ServiceLevel {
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
            crew: Some(crew(2, 0)),
            recent: Some(recent(9_000)),
            ..Default::default()
        }
    }

    #[test]
    fn queue_is_ok_only_if_staffed_and_within_target() {
        let state = |change: fn(&mut api::QueueView)| {
            let mut queue = queue();
            change(&mut queue);
            let level = queue.recent.clone().unwrap().service_level.unwrap();
            state(&queue, &level, Terminal::plain())
        };
        assert_eq!(state(|_| {}), "ok");
        assert_eq!(state(|queue| queue.longest_wait_ms = 20_000), "ok");
        let missed = state(|queue| queue.recent = Some(recent(4_000)));
        assert_eq!(missed, "! below target");
        let late = state(|queue| queue.longest_wait_ms = 20_001);
        assert_eq!(late, "! long wait");
        let away = state(|queue| queue.crew = Some(crew(0, 2)));
        assert_eq!(away, "x no agents ready");
    }

    #[test]
    fn formats_ewt_range_and_occupancy() {
        let wait = |p50_ms, p80_ms| expected(Some(api::WaitEstimate { p50_ms, p80_ms }));
        assert_eq!(expected(None), "-");
        assert_eq!(wait(0, 0), "no wait");
        assert_eq!(wait(45_000, 130_000), "45 s to 2 min");
        let share = |used, units| busy(Some(api::Occupancy { used, units }));
        assert_eq!((share(50, 200), share(0, 0)), ("25%".into(), "-".into()));
    }

    #[test]
    fn unstaffed_queue_with_waiting_customers_shows_warning() {
        let mut alone = queue();
        alone.crew = Some(crew(0, 0));
        assert_eq!(alone_line(&alone), None, "no customers are waiting");
        alone.waiting = 3;
        let last_line = |queue: &api::QueueView| {
            let text = rows(std::slice::from_ref(queue), Terminal::plain());
            text.lines().last().unwrap().to_owned()
        };
        assert_eq!(
            last_line(&alone),
            "  3 customers are waiting in sales, and no eligible agent is logged in; try: antiphon agent list"
        );
        alone.crew = Some(crew(0, 2));
        assert_eq!(
            last_line(&alone),
            "  3 customers are waiting in sales, and no agent is ready: 2 agents not ready; try: \
             antiphon agent list"
        );
    }

    #[test]
    fn paused_queue_shows_supervisor_time_and_reason() {
        let steered = api::QueueSteered {
            paused: true,
            staff: "mia".into(),
            reason: "maintenance".into(),
            for_ms: 120_000,
            ..Default::default()
        };
        let mut queue = api::QueueView {
            queue: "sales".into(),
            ..Default::default()
        };
        assert_eq!(paused_line(&queue), None);
        queue.steered = Some(steered);
        let line = paused_line(&queue).unwrap();
        assert_eq!(line, "mia paused sales 2 min ago: maintenance");
        queue.paused_by_plan = true;
        queue.steered.as_mut().unwrap().paused = false;
        let line = paused_line(&queue).unwrap();
        assert_eq!(line, "sales is paused in the routing configuration");
    }
}
