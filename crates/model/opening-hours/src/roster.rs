//! The roster: each agent's shifts, rest time and working-time warnings.
//!
//! Short rest and overtime produce warnings but are never rejected. An agent without shifts is
//! unscheduled, which is different from being off shift. The periods of a shift are defined in
//! `hours`, and the `acd` crate decides which agent receives an offer.

use std::collections::BTreeMap;
use std::sync::Arc;

use jiff::Span;
use jiff::civil::Date;
use types::time_units::HOUR_MS;

use crate::hours::{Hours, OpeningState};
use crate::zone::{add_days_to, monday_of};

/// Maximum number of roster entries: 10,000 agents with two shift patterns each.
const ENTRIES_MAX: usize = 20_000;
/// Maximum number of shift patterns per agent.
const ENTRIES_PER_AGENT_MAX: usize = 8;
/// Maximum number of back-to-back shifts that are merged into one on-shift period.
const MERGED_SHIFTS_MAX: usize = 16;
/// Maximum number of weeks to scan for warnings.
const WEEKS_MAX: u32 = 13;
/// Number of days to search backward for the end of the previous shift.
const LOOKBACK_DAYS: u32 = 8;

/// The shift patterns assigned to each agent. `A` is the agent ID type.
#[derive(Debug, Clone)]
pub struct Roster<A> {
    shifts: BTreeMap<A, Vec<Arc<Hours>>>,
    entries: usize,
}

/// The roster has reached its total or per-agent entry limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "a roster can have at most {ENTRIES_MAX} entries, and at most {ENTRIES_PER_AGENT_MAX} per agent"
)]
pub struct RosterFull;

/// Whether an agent is on shift at a given instant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ShiftStatus {
    /// The agent has no roster entry, so shifts do not restrict them.
    Unscheduled,
    /// The agent is on shift.
    On {
        /// The end of the shift in Unix milliseconds, or `None` if it is more than a year away.
        until_ms: Option<u64>,
    },
    /// The agent is off shift.
    Off {
        /// The start of the next shift in Unix milliseconds, or `None` if it is more than a year
        /// away.
        next_ms: Option<u64>,
    },
}

impl ShiftStatus {
    /// Returns true if work that starts at `now_ms` and is expected to take `work_ms` finishes
    /// within the shift. Always true for an unscheduled agent and always false for an agent who is
    /// off shift.
    pub fn has_time_for(self, now_ms: u64, work_ms: u64) -> bool {
        match self {
            Self::Unscheduled | Self::On { until_ms: None } => true,
            Self::On { until_ms: Some(until_ms) } => now_ms.saturating_add(work_ms) <= until_ms,
            Self::Off { .. } => false,
        }
    }
}

/// Working-time limits beyond which a schedule produces warnings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WorkingTimeLimits {
    /// Minimum rest between two shifts, in milliseconds.
    pub min_rest_ms: u64,
    /// Maximum scheduled time per week (Monday to Sunday), in milliseconds.
    pub max_week_ms: u64,
}

impl Default for WorkingTimeLimits {
    /// Returns 11 hours of rest (Directive 2003/88/EC, article 3) and 40 hours per week.
    fn default() -> Self {
        Self { min_rest_ms: 11 * HOUR_MS, max_week_ms: 40 * HOUR_MS }
    }
}

/// A working-time problem in an agent's schedule that a workforce planner should review.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScheduleWarning {
    /// A shift starts too soon after the previous one. Back-to-back shifts count as zero rest.
    ShortRest {
        /// The start of the later shift, in Unix milliseconds.
        start_ms: u64,
        /// The rest before that shift, in milliseconds.
        rest_ms: u64,
    },
    /// A week's scheduled time exceeds the limit. A shift counts toward the week in which it
    /// starts, and breaks are excluded.
    Overtime {
        /// The start of the week's first shift, in Unix milliseconds.
        start_ms: u64,
        /// The time in excess of the limit, in milliseconds.
        excess_ms: u64,
    },
}

/// One scheduled period of an agent. Periods with the same roster entry and date form one shift
/// with breaks.
struct ScheduledPeriod {
    entry: usize,
    date: Date,
    from_ms: u64,
    until_ms: u64,
}

impl<A> Default for Roster<A> {
    fn default() -> Self {
        Self { shifts: BTreeMap::new(), entries: 0 }
    }
}

impl<A: Ord> Roster<A> {
    /// Creates an empty roster, in which every agent is unscheduled.
    pub fn new() -> Self {
        Self::default()
    }

    /// Assigns the pattern `shifts` to `agent`, in addition to any existing entries. Agents on the
    /// same pattern share one `Hours`. Fails if an entry limit is reached.
    pub fn add(&mut self, agent: A, shifts: Arc<Hours>) -> Result<(), RosterFull> {
        if self.entries == ENTRIES_MAX {
            return Err(RosterFull);
        }
        let entries = self.shifts.entry(agent).or_default();
        if entries.len() == ENTRIES_PER_AGENT_MAX {
            return Err(RosterFull);
        }
        entries.push(shifts);
        self.entries += 1;
        Ok(())
    }

    /// Returns whether `agent` is on shift at `at_ms` (Unix milliseconds), and when that next
    /// changes. Does not allocate.
    pub fn shift_status(&self, agent: &A, at_ms: u64) -> ShiftStatus {
        match self.shifts.get(agent) {
            Some(entries) => shift_status(entries, at_ms),
            None => ShiftStatus::Unscheduled,
        }
    }

    /// Returns the working-time warnings for `agent` over `weeks` weeks (at most 13), starting with
    /// the week that contains `from_ms`.
    pub fn warnings(
        &self,
        agent: &A,
        from_ms: u64,
        weeks: u32,
        limits: WorkingTimeLimits,
    ) -> Vec<ScheduleWarning> {
        let entries = self.shifts.get(agent).map_or(&[][..], Vec::as_slice);
        let monday = entries.first().and_then(|hours| monday_of(hours.zone().date(from_ms)));
        let Some((monday, sunday)) = monday.and_then(|day| Some((day, day.yesterday().ok()?)))
        else {
            return Vec::new();
        };
        // Include the preceding Sunday, to measure the rest before the first shift.
        let planned = scheduled_periods(entries, sunday, weeks.min(WEEKS_MAX) * 7 + 1);
        let mut warnings = short_rests(&planned, limits.min_rest_ms);
        warnings.extend(overtimes(&planned, limits.max_week_ms));
        warnings.retain(|(date, _)| *date >= monday);
        warnings.sort_by_key(|(date, _)| *date);
        warnings.into_iter().map(|(_, warning)| warning).collect()
    }

    /// Returns the milliseconds since `agent` last finished a shift, or `None` if no shift ended
    /// within the last week.
    pub fn ms_since_last_shift(&self, agent: &A, at_ms: u64) -> Option<u64> {
        let entries = self.shifts.get(agent)?;
        let today = entries.first()?.zone().date(at_ms);
        let back = Span::new().try_days(LOOKBACK_DAYS).ok()?;
        let planned = scheduled_periods(entries, today.checked_sub(back).ok()?, LOOKBACK_DAYS + 2);
        let ends = planned.iter().map(|period| period.until_ms);
        let last_end = ends.filter(|end| *end <= at_ms).max()?;
        Some(at_ms - last_end)
    }
}

fn shift_status(entries: &[Arc<Hours>], at_ms: u64) -> ShiftStatus {
    if let [hours] = entries {
        return match hours.at(at_ms) {
            OpeningState::Open { until_ms } => ShiftStatus::On { until_ms },
            OpeningState::Closed { opens_ms } => ShiftStatus::Off { next_ms: opens_ms },
        };
    }
    // `Hours::at` merges consecutive shifts within one pattern. This loop merges them across
    // patterns.
    let mut until_ms = at_ms;
    for _ in 0..MERGED_SHIFTS_MAX {
        let mut next_ms: Option<u64> = None;
        let mut longer = None;
        for hours in entries {
            match hours.at(until_ms) {
                OpeningState::Open { until_ms: None } => return ShiftStatus::On { until_ms: None },
                OpeningState::Open { until_ms } => longer = longer.max(until_ms),
                OpeningState::Closed { opens_ms } => next_ms = earliest(next_ms, opens_ms),
            }
        }
        match longer {
            Some(end_ms) => until_ms = end_ms,
            None if until_ms == at_ms => return ShiftStatus::Off { next_ms },
            None => break,
        }
    }
    ShiftStatus::On { until_ms: Some(until_ms) }
}

fn earliest(one: Option<u64>, other: Option<u64>) -> Option<u64> {
    one.into_iter().chain(other).min()
}

/// Returns all periods that start within `days` days from `first`, sorted by start time.
fn scheduled_periods(entries: &[Arc<Hours>], first: Date, days: u32) -> Vec<ScheduledPeriod> {
    let mut scheduled_periods = Vec::new();
    for date in (0..days).map_while(|day| add_days_to(first, day)) {
        for (entry, hours) in entries.iter().enumerate() {
            scheduled_periods.extend(
                hours.periods_on(date).map(|(from_ms, until_ms)| ScheduledPeriod {
                    entry,
                    date,
                    from_ms,
                    until_ms,
                }),
            );
        }
    }
    scheduled_periods.sort_by_key(|period| (period.from_ms, period.until_ms));
    scheduled_periods
}

fn short_rests(
    scheduled_periods: &[ScheduledPeriod],
    rest_ms_min: u64,
) -> Vec<(Date, ScheduleWarning)> {
    let mut warnings = Vec::new();
    let mut last: Option<&ScheduledPeriod> = None;
    for period in scheduled_periods {
        if let Some(last) = last {
            let rest_ms = period.from_ms.saturating_sub(last.until_ms);
            let is_break = (last.entry, last.date) == (period.entry, period.date);
            if !is_break && rest_ms < rest_ms_min {
                let start_ms = period.from_ms;
                warnings.push((period.date, ScheduleWarning::ShortRest { start_ms, rest_ms }));
            }
        }
        if last.is_none_or(|last| period.until_ms >= last.until_ms) {
            last = Some(period);
        }
    }
    warnings
}

fn overtimes(
    scheduled_periods: &[ScheduledPeriod],
    week_ms_max: u64,
) -> Vec<(Date, ScheduleWarning)> {
    // Maps each week to its first start time and total duration. Overlapping periods count once.
    let mut weeks: BTreeMap<Date, (u64, u64)> = BTreeMap::new();
    let mut done_ms = 0;
    for period in scheduled_periods {
        let Some(monday) = monday_of(period.date) else {
            continue;
        };
        let (_, week_ms) = weeks.entry(monday).or_insert((period.from_ms, 0));
        *week_ms += period.until_ms.saturating_sub(period.from_ms.max(done_ms));
        done_ms = done_ms.max(period.until_ms);
    }
    let over = weeks.into_iter().filter_map(|(monday, (start_ms, week_ms))| {
        let excess_ms = week_ms.checked_sub(week_ms_max).filter(|over| *over > 0)?;
        Some((monday, ScheduleWarning::Overtime { start_ms, excess_ms }))
    });
    over.collect()
}
