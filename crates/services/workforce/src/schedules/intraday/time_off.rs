//! Takes approved time off out of the published shifts, and gives them back if it is canceled.

use std::ops::Range;

use jiff::Span;
use jiff::tz::TimeZone;
use kit::{DAY_MS, Transaction};
use proto_api::v1::{ErrorReason, Refusal};
use shift_planner::{Rule, takes_off};

use super::changes::clear;
use crate::schedules::Workforce;
use crate::schedules::model::{instant, local_time};
use crate::schedules::published::ShiftChange;
use crate::schedules::setup::Setup;
use crate::schedules::stored::{ApprovedTimeOff, RequestRecord};
use crate::schedules::v1::ScheduledShift;

/// Returns the part of time off in which a shift that starts is removed entirely: the days that it
/// covers fully, or all of it if it ends at midnight.
fn days_off(zone: &TimeZone, off: &Range<u64>) -> Range<u64> {
    let midnight = |wall_ms: u64, days_later: i32| {
        let date = local_time(wall_ms, zone).date().saturating_add(Span::new().days(days_later));
        instant(date.into(), zone)
    };
    let end = midnight(off.end, 0);
    if end == off.end || midnight(off.start, 0) == off.start {
        off.start..end
    } else {
        midnight(off.start, 1)..end
    }
}

/// Returns the shifts that start on some days. `shifts` are in order.
///
/// Overtime that continues such a shift goes with it, even if it starts on the next day.
fn starting_on(shifts: &[ScheduledShift], days: &Range<u64>) -> Vec<ScheduledShift> {
    let stretches = shifts.chunk_by(|shift, next| {
        shift.end_wall_ms == next.start_wall_ms && next.overtime() == next.wall_ms()
    });
    let found = stretches.filter_map(|stretch| {
        let first = stretch.iter().position(|shift| days.contains(&shift.start_wall_ms))?;
        Some(&stretch[first..])
    });
    found.flatten().cloned().collect()
}

impl Workforce {
    /// Adds approved time off to `writes`, and notes in the request what it does to the shifts.
    pub(super) async fn take_time_off(
        &self,
        setup: &Setup,
        request: &mut RequestRecord,
        writes: &mut Transaction,
    ) -> Result<(), Refusal> {
        let agent = &request.agent;
        let off = request.start_wall_ms..request.end_wall_ms;
        writes.create(&ApprovedTimeOff {
            id: request.id.clone(),
            agent: agent.clone(),
            start_wall_ms: off.start,
            end_wall_ms: off.end,
        });
        let zone = setup.zone(&setup.profile(agent)?.site);
        let mut shifts = self.shifts_of(agent, off.start..off.end + DAY_MS).await?;
        let whole = starting_on(&shifts, &days_off(&zone, &off));
        shifts.retain(|shift| takes_off(&zone, &off, &shift.wall_ms()) && !whole.contains(shift));
        let mut change = clear(agent, shifts, off);
        change.remove.extend(whole);
        change.remove.sort_by_key(|shift| shift.start_wall_ms);
        // Less work is always allowed, even if it splits a shift.
        self.change_published(setup, std::slice::from_ref(&change), writes).await?;
        request.removed_shifts = change.remove;
        request.remaining_parts = change.add;
        Ok(())
    }

    /// Adds the end of approved time off to `writes`, with each of its shifts that can still be
    /// worked. The others stay in the request's `removed_shifts`.
    pub(super) async fn cancel_time_off(
        &self,
        setup: &Setup,
        request: &mut RequestRecord,
        writes: &mut Transaction,
    ) -> Result<(), Refusal> {
        writes.delete::<ApprovedTimeOff>(&request.id);
        let Ok(profile) = setup.profile(&request.agent) else { return Ok(()) };
        let zone = setup.zone(&profile.site);
        // A shift that was cut can have started on the day before.
        let since_ms = request.start_wall_ms.saturating_sub(2 * DAY_MS);
        let mut other_time_off = self.time_off(Some(&request.agent), since_ms).await?;
        other_time_off.retain(|off| off.id != request.id);
        let parts = std::mem::take(&mut request.remaining_parts);
        let mut restored = ShiftChange { agent: request.agent.clone(), ..ShiftChange::default() };
        for shift in std::mem::take(&mut request.removed_shifts) {
            let wall_ms = shift.wall_ms();
            let is_off = other_time_off
                .iter()
                .any(|off| takes_off(&zone, &(off.start_wall_ms..off.end_wall_ms), &wall_ms));
            let mut change = restored.clone();
            change.remove.extend(parts.iter().filter(|part| part.overlaps(&wall_ms)).cloned());
            change.add.push(shift.clone());
            if !is_off && self.can_restore(setup, &change).await? {
                restored = change;
            } else {
                request.removed_shifts.push(shift);
            }
        }
        self.change_published(setup, &[restored], writes).await.map(drop)
    }

    /// Returns true if a change still applies, and breaks no rule other than time off.
    async fn can_restore(&self, setup: &Setup, change: &ShiftChange) -> Result<bool, Refusal> {
        let mut unused = Transaction::default();
        match self.change_published(setup, std::slice::from_ref(change), &mut unused).await {
            Ok(broken) => Ok(broken.iter().all(|violation| violation.rule == Rule::TimeOff.name())),
            Err(refused) => match refused.reason() {
                ErrorReason::Conflict | ErrorReason::NotAllowed => Ok(false),
                _ => Err(refused),
            },
        }
    }
}
