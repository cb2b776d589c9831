//! Publishes drafts, and reads and changes published shifts.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use jiff::tz::TimeZone;
use kit::agent_plans::{AgentDuty, DutyPeriod, duty_id};
use kit::{CONTROL_GROUP, DAY_MS, Entity as _, Event, Stored, Transaction, not_allowed};
use ports::requests::errors::{RefusalExt as _, refusal};
use proto_api::v1::{ErrorReason, Refusal};
use proto_internal::raft::v1::ForwardCall;
use shift_planner::Rule;
use types::routing_config::AgentProfile;

use crate::schedules::Workforce;
use crate::schedules::model::Week;
use crate::schedules::planning::{Board, WEEKS_BEFORE};
use crate::schedules::setup::{Setup, describe, is_generated};
use crate::schedules::stored::{AgentWeek, ShiftList};
use crate::schedules::v1::{self, ScheduleViolation, ScheduledShift};

/// A change to one agent's published shifts.
#[derive(Debug, Clone, Default)]
pub(crate) struct ShiftChange {
    pub(crate) agent: String,
    /// The shifts to remove, as they were read.
    pub(crate) remove: Vec<ScheduledShift>,
    pub(crate) add: Vec<ScheduledShift>,
}

kit::declare_handlers!(|service: &Arc<Workforce>, request, call| {
    v1::PublishScheduleRequest => publish(service, request, call).await,
});

/// Returns true if routing obeys an agent's published shifts.
fn is_enforced(setup: &Setup, agent: &str) -> bool {
    !setup.settings.advisory && !setup.contract(agent).is_some_and(|contract| contract.excluded)
}

/// Returns the range in which a row's shifts replace the agent's configured hours.
///
/// An additive row's range is empty. It lies just before the end of the week, so that the routing
/// record expires with the week and does not take the ID of the next week's record.
fn covered(setup: &Setup, row: &AgentWeek) -> Result<Range<u64>, Refusal> {
    let zone = setup.zone(&setup.profile(&row.agent)?.site);
    let week = Week::parse("week", &row.week)?.range(&zone);
    let last_ms = week.end.saturating_sub(1);
    Ok(if row.is_additive { last_ms..last_ms } else { week })
}

/// Writes the record that routing reads for a published week, or deletes it if it is not enforced.
fn write_duty(setup: &Setup, row: &AgentWeek, writes: &mut Transaction) -> Result<(), Refusal> {
    let range = covered(setup, row)?;
    let period = |start_wall_ms, end_wall_ms| DutyPeriod { start_wall_ms, end_wall_ms };
    let worked = row.published_shifts().iter().filter(|shift| !shift.reserve);
    let pauses = worked.clone().flat_map(|shift| &shift.activities);
    let duty = AgentDuty {
        agent: row.agent.clone(),
        start_wall_ms: range.start,
        end_wall_ms: range.end,
        shifts: worked.map(|shift| period(shift.start_wall_ms, shift.end_wall_ms)).collect(),
        pauses: pauses.map(|pause| period(pause.start_wall_ms, pause.end_wall_ms)).collect(),
    };
    if is_enforced(setup, &row.agent) {
        writes.put(&duty);
    } else {
        writes.delete::<AgentDuty>(&duty.id());
    }
    Ok(())
}

async fn publish(
    service: &Workforce,
    request: &v1::PublishScheduleRequest,
    call: &ForwardCall,
) -> Result<v1::PublishScheduleResponse, Refusal> {
    let week = Week::parse_writable(&request.week, service.context.now_ms())?;
    let caller = kit::principal(call)?;
    let rule = || async {
        let board = service.board(service.setup().await?, week).await?;
        let caller = caller.clone();
        let request = request.clone();
        let decide = move || publication(&board, &caller, &request);
        service.context.env.compute.run(decide).await
    };
    let published =
        service.context.store.write(call, CONTROL_GROUP, &request.request_id, rule).await;
    published.map_err(|mut refused| {
        if refused.reason() == ErrorReason::MessageTooLarge {
            refused.message += "; publish one site at a time";
        }
        refused
    })
}

impl Board {
    /// Returns the rules that publishing these shifts would break, with the agent's other weeks
    /// either as they are planned or as they are published. Another draft may never be published.
    pub(crate) fn check_draft(
        &self,
        agent: &str,
        profile: &AgentProfile,
        shifts: &[ScheduledShift],
    ) -> Vec<ScheduleViolation> {
        let mut found = self.check(agent, profile, shifts, AgentWeek::planned_shifts);
        let mut others = self.check(agent, profile, shifts, AgentWeek::published_shifts);
        others.retain(|other| {
            !found
                .iter()
                .any(|known| known.rule == other.rule && known.start_wall_ms == other.start_wall_ms)
        });
        found.extend(others);
        found
    }
}

/// Returns the writes that publish the selected agents' drafts.
fn publication(
    board: &Board,
    caller: &proto_api::v1::Principal,
    request: &v1::PublishScheduleRequest,
) -> Result<(Transaction, v1::PublishScheduleResponse), Refusal> {
    let week = board.week;
    let selected = board.setup.select(caller, &request.site)?;
    if board.revision(&selected) != request.revision {
        let message = format!("the week of {week} has changed; review it and try again");
        return Err(refusal(ErrorReason::Conflict, message));
    }
    let mut writes = Transaction::default();
    let mut broken = Vec::new();
    let mut agents = 0;
    for (agent, profile) in selected {
        let Some(read) = board.row(agent).filter(|row| row.value.draft.is_some()) else {
            continue;
        };
        let mut row = read.value.clone();
        if row.is_additive {
            let start_ms = covered(&board.setup, &row)?.start;
            writes.delete::<AgentDuty>(&duty_id(&row.agent, start_ms));
        }
        row.published = row.draft.take();
        row.published_for = describe(&board.setup.config, agent);
        row.is_additive = false;
        broken.extend(board.check_draft(agent, profile, row.published_shifts()));
        write_duty(&board.setup, &row, writes.update(read, &row))?;
        agents += 1;
    }
    if agents == 0 {
        let message = format!("the week of {week} has no unpublished changes");
        return Err(not_allowed(message));
    }
    let violations = broken.len() as u32;
    if let Some(first) = broken.first().filter(|_| !request.accept_violations) {
        let first = first.message.trim_end_matches('.');
        let message = format!(
            "the draft breaks working-time rules; fix or accept the violations ({violations}). The first: {first}"
        );
        return Err(not_allowed(message).with("violations", violations));
    }
    let mut data = vec![
        ("agents".to_owned(), agents.to_string()),
        ("violations".to_owned(), violations.to_string()),
    ];
    data.extend((!request.site.is_empty()).then(|| ("site".to_owned(), request.site.clone())));
    writes.event(Event {
        kind: "schedule.published".to_owned(),
        subject: week.to_string(),
        principal: caller.label(),
        data,
    });
    Ok((writes, v1::PublishScheduleResponse { agents, violations }))
}

/// Applies the part of a change that falls in one week to the publication and to the draft.
fn apply(row: &mut AgentWeek, change: &ShiftChange, week: &Range<u64>) -> Result<(), Refusal> {
    let is_in_week = |shift: &&ScheduledShift| week.contains(&shift.start_wall_ms);
    let mut shifts = row.published_shifts().to_vec();
    let mut draft = row.planned_shifts().to_vec();
    for removed in change.remove.iter().filter(is_in_week) {
        let message = format!("a shift of {} has changed; read it and try again", row.agent);
        let index = shifts.iter().position(|shift| shift == removed);
        shifts.remove(index.ok_or_else(|| refusal(ErrorReason::Conflict, message))?);
        draft.retain(|shift| shift.start_wall_ms != removed.start_wall_ms);
    }
    for added in change.add.iter().filter(is_in_week) {
        let period = added.start_wall_ms..added.end_wall_ms;
        if shifts.iter().any(|shift| shift.overlaps(&period)) {
            let message = format!("{} already has a shift at that time", row.agent);
            return Err(not_allowed(message));
        }
        shifts.push(added.clone());
        draft.retain(|shift| !shift.overlaps(&period));
        draft.push(added.clone());
    }
    shifts.sort_by_key(|shift| shift.start_wall_ms);
    row.is_additive |= row.published.is_none();
    row.published = Some(ShiftList { shifts });
    row.set_draft(draft);
    Ok(())
}

/// Returns the published shifts of some weeks by agent.
pub(crate) fn shifts_by_agent(weeks: &[AgentWeek]) -> BTreeMap<String, Vec<ScheduledShift>> {
    let mut found = BTreeMap::<String, Vec<_>>::new();
    for row in weeks {
        found.entry(row.agent.clone()).or_default().extend_from_slice(row.published_shifts());
    }
    found
}

impl Workforce {
    /// Returns the published shifts that overlap a range of up to 130 days, of one agent or of all,
    /// by agent and in order. An agent whose week is published without a shift has an empty entry.
    pub(crate) async fn published(
        &self,
        wall_ms: Range<u64>,
        agent: Option<&str>,
    ) -> Result<BTreeMap<String, Vec<ScheduledShift>>, Refusal> {
        Ok(shifts_by_agent(&self.published_weeks(&wall_ms, agent).await?))
    }

    /// Returns the published weeks around a range, oldest first, with only the shifts that overlap it.
    pub(crate) async fn published_weeks(
        &self,
        wall_ms: &Range<u64>,
        agent: Option<&str>,
    ) -> Result<Vec<AgentWeek>, Refusal> {
        // The margins allow for every time zone, and for a shift that runs into the next week.
        let week = |wall_ms| Week::containing(wall_ms, &TimeZone::UTC);
        let first = week(wall_ms.start.saturating_sub(2 * DAY_MS));
        let last = week(wall_ms.end.saturating_add(DAY_MS));

        let rows = self.rows(first..=last, agent).await?.into_iter();
        let published = rows.filter_map(|Stored { value: mut row, .. }| {
            row.published.as_mut()?.shifts.retain(|shift| shift.overlaps(wall_ms));
            Some(row)
        });
        Ok(published.collect())
    }

    /// Adds changes to published shifts to `writes`, with the same changes to drafts and to the
    /// routing records. Call it once per transaction, with at most one change per agent.
    ///
    /// Returns the rule violations that the changes introduce, apart from working too few hours.
    /// To only check, drop `writes`.
    ///
    /// # Errors
    /// Returns `CONFLICT` if a shift to remove has changed, and `NOT_ALLOWED` if shifts would overlap
    /// or the week of a new shift is not published. Reserve and back-office agents need no
    /// published week.
    pub(crate) async fn change_published(
        &self,
        setup: &Setup,
        changes: &[ShiftChange],
        writes: &mut Transaction,
    ) -> Result<Vec<ScheduleViolation>, Refusal> {
        let mut introduced = Vec::new();
        for change in changes {
            let agent = change.agent.as_str();
            let profile = setup.profile(agent)?;
            let zone = setup.zone(&profile.site);
            let shifts = change.remove.iter().chain(&change.add);
            let weeks: BTreeSet<_> =
                shifts.map(|shift| Week::containing(shift.start_wall_ms, &zone)).collect();
            let (Some(&first), Some(&last)) = (weeks.first(), weeks.last()) else {
                continue;
            };
            let around = first.plus(-WEEKS_BEFORE)..=last.plus(WEEKS_BEFORE);
            let since_ms = around.start().midnight(-1, &TimeZone::UTC);
            let rows = self.rows(around, Some(agent)).await?;
            let mut board = Board {
                setup: setup.clone(),
                week: first,
                rows: rows.into_iter().map(|row| (row.value.id(), row)).collect(),
                time_off: self.time_off(Some(agent), since_ms).await?,
            };
            let check = |board: &mut Board| {
                let mut found = Vec::new();
                for &week in &weeks {
                    board.week = week;
                    let shifts =
                        board.row(agent).map_or(&[][..], |row| row.value.published_shifts());
                    found.extend(board.check(agent, profile, shifts, AgentWeek::published_shifts));
                }
                found
            };
            let before = check(&mut board);
            for &week in &weeks {
                let read = board.rows.remove(&AgentWeek::id_of(week, agent));
                let mut row = (read.clone())
                    .map_or_else(|| AgentWeek::empty(week, agent), |stored| stored.value);
                if row.published.is_none() && is_generated(profile) {
                    let message = format!("the week of {week} is not published for {agent}");
                    return Err(not_allowed(message));
                }
                apply(&mut row, change, &week.range(&zone))?;
                row.published_for = describe(&setup.config, agent);
                write_duty(setup, &row, writes.create_or_update(read.as_ref(), &row))?;
                board.rows.insert(row.id(), Stored { value: row, revision: 0 });
            }
            let is_new = |violation: &ScheduleViolation| {
                violation.rule != Rule::MinWeeklyHours.name() && !before.contains(violation)
            };
            // Removing shifts cannot make a violation worse, although it can change its message.
            let after = if change.add.is_empty() { Vec::new() } else { check(&mut board) };
            introduced.extend(after.into_iter().filter(is_new));
        }
        Ok(introduced)
    }

    /// Adds the changes to the routing records that follow from a change of the settings.
    pub(crate) async fn update_enforcement(
        &self,
        old: &Setup,
        new: &Setup,
        writes: &mut Transaction,
    ) -> Result<(), Refusal> {
        let first =
            Week::containing(self.context.now_ms().saturating_sub(2 * DAY_MS), &TimeZone::UTC);
        for read in self.rows(first..=first.plus(55), None).await? {
            let row = &read.value;
            let agent = read.value.agent.as_str();
            let has_changed = is_enforced(old, agent) != is_enforced(new, agent);
            if has_changed && row.published.is_some() && new.profile(agent).is_ok() {
                write_duty(new, row, writes.require_unchanged(&read))?;
            }
        }
        Ok(())
    }
}
