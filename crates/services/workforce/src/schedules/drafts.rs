//! Edits a draft by hand, and copies one week into another.

use std::collections::BTreeSet;
use std::sync::Arc;

use jiff::Span;
use jiff::civil::Date;
use jiff::tz::TimeZone;
use kit::{CONTROL_GROUP, Entity as _, MINUTE_MS, Transaction, not_allowed};
use ports::requests::errors::{field_invalid, not_found, refusal};
use proto_api::v1::{ErrorReason, Refusal};
use proto_internal::raft::v1::ForwardCall;
use types::routing_config::AgentProfile;

use crate::forecasting::QueueNeed;
use crate::schedules::Workforce;
use crate::schedules::model::{Week, instant, local_time};
use crate::schedules::planning::{self, Board, from_planner};
use crate::schedules::stored::AgentWeek;
use crate::schedules::v1::{self, ScheduledShift, ShiftActivityKind};

/// The most overtime that follows a shift.
pub(crate) const OVERTIME_MINUTES_MAX: u32 = 240;

// It names rules, agents and times.
impl kit::Rememberable for v1::SetShiftResponse {}

kit::declare_handlers!(|service: &Arc<Workforce>, request, call| {
    v1::SetShiftRequest => set_shift(service, request, call).await,
    v1::CopyScheduleRequest => copy(service, request, call).await,
});

/// Refuses to replace a published week that has begun, because payroll and adherence rest on it.
pub(crate) fn require_replaceable(
    board: &Board,
    agents: &[(&str, &AgentProfile)],
    now_ms: u64,
) -> Result<(), Refusal> {
    let rows = agents.iter().filter_map(|(agent, _)| board.row(agent));
    let mut shifts = rows.flat_map(|row| row.value.published_shifts());
    if shifts.any(|shift| shift.start_wall_ms <= now_ms) {
        let week = board.week;
        let message = format!("the week of {week} is published and has begun; edit single shifts");
        return Err(not_allowed(message));
    }
    Ok(())
}

/// Returns the requested shifts, with their breaks where they cost the least coverage.
fn new_shifts(
    board: &Board,
    needs: &[QueueNeed],
    request: &v1::SetShiftRequest,
    dates: &BTreeSet<Date>,
) -> Result<Vec<ScheduledShift>, Refusal> {
    let mut templates = board.setup.settings.templates.iter();
    let template = templates.find(|template| template.name == request.template);
    let template = template.ok_or_else(|| not_found("template", &request.template))?;
    let mut template = planning::template(template);
    template.start_minute = request.start_minute.unwrap_or(template.start_minute);
    let agents: Vec<_> = board.setup.planned_agents().collect();
    let index = agents.iter().position(|(id, _)| *id == request.agent);
    let index = index.ok_or_else(|| field_invalid("agent", "is excluded from planning"))?;
    let problem = board.problem(&agents, needs, AgentWeek::planned_shifts);
    let zone = &problem.agents[index].time_zone;
    let mut others = board.shifts(&agents);
    others.retain(|shift| {
        shift.agent != index || !dates.contains(&local_time(shift.start_wall_ms, zone).date())
    });
    let shift_on = |date: &Date| {
        let shift = template.shift(index, zone, *date, 0);
        let mut shift = shift.ok_or_else(|| field_invalid("start_minute", "is not on that day"))?;
        if request.reserve {
            shift.activities.clear();
        } else if !needs.is_empty() {
            shift_planner::place_breaks(&problem, &others, &mut shift);
        }
        shift.end_wall_ms += u64::from(request.overtime_minutes) * MINUTE_MS;
        Ok(ScheduledShift {
            overtime_minutes: request.overtime_minutes,
            reserve: request.reserve,
            ..from_planner(shift)
        })
    };
    dates.iter().map(shift_on).collect()
}

async fn set_shift(
    service: &Workforce,
    request: &v1::SetShiftRequest,
    call: &ForwardCall,
) -> Result<v1::SetShiftResponse, Refusal> {
    let week = Week::parse_writable(&request.week, service.context.now_ms())?;
    if request.reserve && request.overtime_minutes > 0 {
        return Err(field_invalid("overtime_minutes", "must be 0 for a reserve shift"));
    }
    let dates: BTreeSet<_> = (request.days.iter()).map(|day| week.day(day.cast_signed())).collect();
    let setup = service.setup().await?;
    let agent = request.agent.as_str();
    let profile = setup.managed(kit::principal(call)?, agent)?;
    // Without a forecast, each break is in the middle of its window.
    let needs = service.needs(&setup, week).await.unwrap_or_default();
    let rule = || async {
        let board = service.board(setup.clone(), week).await?;
        if board.row(agent).map_or(0, |row| row.revision) != request.revision {
            let message = format!("the week of {agent} has changed; read it and try again");
            return Err(refusal(ErrorReason::Conflict, message));
        }
        let zone = setup.zone(&profile.site);
        let mut shifts = board.planned(agent).to_vec();
        shifts.retain(|shift| !dates.contains(&local_time(shift.start_wall_ms, &zone).date()));
        if !request.template.is_empty() {
            shifts.extend(new_shifts(&board, &needs, request, &dates)?);
        }
        let violations = board.check_draft(agent, profile, &shifts);
        let mut writes = Transaction::default();
        board.set_draft(agent, shifts, &mut writes);
        Ok((writes, v1::SetShiftResponse { violations }))
    };
    service.context.store.write(call, CONTROL_GROUP, &request.request_id, rule).await
}

/// Returns a shift at the same local time `days` later, without training and overtime. Returns
/// `None` for a shift without a template.
fn moved(shift: &ScheduledShift, days: i32, zone: &TimeZone) -> Option<ScheduledShift> {
    let mut copy = Some(shift.clone()).filter(|shift| !shift.template.is_empty())?;
    let start = local_time(shift.start_wall_ms, zone).saturating_add(Span::new().days(days));
    copy.start_wall_ms = instant(start, zone);
    let later = |wall_ms: u64| copy.start_wall_ms + wall_ms.saturating_sub(shift.start_wall_ms);
    copy.end_wall_ms = later(shift.end_wall_ms - u64::from(shift.overtime_minutes) * MINUTE_MS);
    copy.overtime_minutes = 0;
    copy.activities.retain(|activity| activity.kind() != ShiftActivityKind::Training);
    for activity in &mut copy.activities {
        (activity.start_wall_ms, activity.end_wall_ms) =
            (later(activity.start_wall_ms), later(activity.end_wall_ms));
    }
    Some(copy)
}

/// Drops the agents' unpublished changes, and returns the number of agents who had any.
fn discard(board: &Board, agents: &[(&str, &AgentProfile)], writes: &mut Transaction) -> u32 {
    let rows = agents.iter().filter_map(|(agent, _)| board.row(agent));
    let mut count = 0;
    for row in rows.filter(|row| row.value.draft.is_some()) {
        match &row.value.published {
            Some(list) => board.set_draft(&row.value.agent, list.shifts.clone(), writes),
            None => drop(writes.require_unchanged(row).delete::<AgentWeek>(&row.value.id())),
        }
        count += 1;
    }
    count
}

async fn copy(
    service: &Workforce,
    request: &v1::CopyScheduleRequest,
    call: &ForwardCall,
) -> Result<v1::CopyScheduleResponse, Refusal> {
    let week = Week::parse_writable(&request.week, service.context.now_ms())?;
    let from = match request.from_week.as_str() {
        "" => week.plus(-1),
        text => Week::parse("from_week", text)?,
    };
    let days = week.0.duration_since(from.0).as_hours() as i32 / 24;
    let setup = service.setup().await?;
    let selected = setup.select(kit::principal(call)?, &request.site)?;
    let rule = || async {
        let board = service.board(setup.clone(), week).await?;
        let mut writes = Transaction::default();
        if from == week {
            let agents = discard(&board, &selected, &mut writes);
            return Ok((writes, v1::CopyScheduleResponse { agents }));
        }
        require_replaceable(&board, &selected, service.context.now_ms())?;
        let mut agents = 0;
        for source in service.rows(from..=from, None).await? {
            let Some((agent, profile)) =
                selected.iter().find(|candidate| candidate.0 == source.value.agent)
            else {
                continue;
            };
            let zone = setup.zone(&profile.site);
            let shifts = source.value.planned_shifts().iter();
            let mut shifts: Vec<_> = shifts.filter_map(|shift| moved(shift, days, &zone)).collect();
            for off in board.time_off.iter().filter(|off| off.agent == *agent) {
                let off = off.start_wall_ms..off.end_wall_ms;
                shifts.retain(|shift| {
                    !shift_planner::takes_off(
                        &zone,
                        &off,
                        &(shift.start_wall_ms..shift.end_wall_ms),
                    )
                });
            }
            board.set_draft(agent, shifts, &mut writes);
            agents += 1;
        }
        match agents {
            0 => Err(not_found("schedule", &from.to_string())),
            _ => Ok((writes, v1::CopyScheduleResponse { agents })),
        }
    };
    service.context.store.write(call, CONTROL_GROUP, &request.request_id, rule).await
}
