//! The times of a single shift: its local start, paid time, night time and periods on duty.

use std::ops::Range;

use jiff::civil::{Date, Time};
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};
use types::time_units::MINUTE_MS;

use crate::{Activity, ActivityKind, BreakRule, Rules, Shift, Template};

/// The step between the possible starts of a break or of training, in minutes.
pub(crate) const STEP_MINUTES: u32 = 15;
/// The time in the night that makes a night shift, as in Article 2 of Directive 2003/88/EC.
const NIGHT_SHIFT_MINUTES: u32 = 180;

pub(crate) fn to_ms(minutes: u32) -> u64 {
    u64::from(minutes) * MINUTE_MS
}

pub(crate) fn overlap_ms(a: &Range<u64>, b: &Range<u64>) -> u64 {
    a.end.min(b.end).saturating_sub(a.start.max(b.start))
}

/// Returns the instant at which the local clock shows `minute` minutes after midnight. A time that
/// daylight saving skips is moved forward, and one that it repeats means the first occurrence.
pub(crate) fn local_time(zone: &TimeZone, date: Date, minute: u32) -> Option<u64> {
    let midnight = date.to_datetime(Time::midnight());
    let local = midnight.checked_add(SignedDuration::from_mins(minute.into())).ok()?;
    u64::try_from(zone.to_timestamp(local).ok()?.as_millisecond()).ok()
}

pub(crate) fn local_date(zone: &TimeZone, wall_ms: u64) -> Date {
    let instant = i64::try_from(wall_ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
    instant.map_or(Date::MAX, |instant| zone.to_datetime(instant).date())
}

/// Returns the local time of an instant, in minutes after midnight.
pub(crate) fn local_minute(zone: &TimeZone, wall_ms: u64) -> u32 {
    let instant = i64::try_from(wall_ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
    let time = instant.map_or(Time::midnight(), |instant| zone.to_datetime(instant).time());
    time.duration_since(Time::midnight()).as_mins() as u32
}

/// Returns true if a period runs from the start of one local date to the start of another.
fn is_whole_days(zone: &TimeZone, wall_ms: &Range<u64>) -> bool {
    let starts_a_day = |ms| local_time(zone, local_date(zone, ms), 0) == Some(ms);
    starts_a_day(wall_ms.start) && starts_a_day(wall_ms.end)
}

/// Returns true if time off applies to a shift.
///
/// Whole days apply to the shifts that start on them, and so not to the night shift that ends on the
/// first morning. Any other period applies to the shifts that it overlaps.
pub fn takes_off(zone: &TimeZone, time_off: &Range<u64>, shift: &Range<u64>) -> bool {
    overlap_ms(time_off, shift) > 0
        && (time_off.contains(&shift.start) || !is_whole_days(zone, time_off))
}

impl Activity {
    pub(crate) fn period(&self) -> Range<u64> {
        self.start_wall_ms..self.end_wall_ms
    }
}

impl BreakRule {
    /// Returns the number of possible starts.
    pub(crate) fn positions(&self) -> u32 {
        self.latest_minute.saturating_sub(self.earliest_minute) / STEP_MINUTES + 1
    }

    /// Returns the break's period at one of its [`Self::positions`] in a shift.
    pub(crate) fn period(&self, shift_start_ms: u64, position: u32) -> Range<u64> {
        let start = shift_start_ms + to_ms(self.earliest_minute) + to_ms(position * STEP_MINUTES);
        start..start + to_ms(self.minutes)
    }

    pub(crate) fn activity(&self, shift_start_ms: u64, position: u32) -> Activity {
        let period = self.period(shift_start_ms, position);
        Activity {
            kind: if self.is_paid { ActivityKind::PaidBreak } else { ActivityKind::UnpaidBreak },
            label: String::new(),
            start_wall_ms: period.start,
            end_wall_ms: period.end,
        }
    }
}

impl Template {
    /// Creates a shift that starts `offset_minutes` after the template's start, with each break in
    /// the middle of its window. Returns `None` if it would not start on `date`.
    pub fn shift(
        &self,
        agent: usize,
        zone: &TimeZone,
        date: Date,
        offset_minutes: i32,
    ) -> Option<Shift> {
        let minute = self.start_minute.checked_add_signed(offset_minutes)?;
        let start = local_time(zone, date, minute).filter(|&ms| local_date(zone, ms) == date)?;
        let breaks = self.breaks.iter();
        Some(Shift {
            agent,
            template: self.name.clone(),
            start_wall_ms: start,
            end_wall_ms: start + to_ms(self.minutes),
            activities: breaks.map(|rule| rule.activity(start, rule.positions() / 2)).collect(),
        })
    }
}

impl Shift {
    pub(crate) fn period(&self) -> Range<u64> {
        self.start_wall_ms..self.end_wall_ms
    }

    /// Returns the length without unpaid breaks, in minutes.
    pub fn paid_minutes(&self) -> u32 {
        self.paid_minutes_in(&self.period())
    }

    /// Returns the paid minutes that fall in the local night.
    pub fn night_minutes(&self, zone: &TimeZone, rules: &Rules) -> u32 {
        let nights = self.nights(zone, rules);
        nights.fold(0, |sum, night| sum.saturating_add(self.paid_minutes_in(&night)))
    }

    /// Returns true if at least three hours of the shift, including breaks, fall in the local night.
    pub fn is_night(&self, zone: &TimeZone, rules: &Rules) -> bool {
        let nights = self.nights(zone, rules).map(|night| overlap_ms(&night, &self.period()));
        nights.sum::<u64>() >= to_ms(NIGHT_SHIFT_MINUTES)
    }

    /// Returns the periods in which the agent serves queues: the shift without its activities.
    pub fn duty_periods(&self) -> Vec<Range<u64>> {
        let mut away: Vec<_> = self.activities.iter().map(Activity::period).collect();
        away.sort_by_key(|period| period.start);
        let (mut periods, mut from) = (Vec::new(), self.start_wall_ms);
        for period in away.into_iter().filter(|period| !period.is_empty()) {
            periods.push(from..period.start.min(self.end_wall_ms));
            from = from.max(period.end);
        }
        periods.push(from..self.end_wall_ms);
        periods.retain(|period| !period.is_empty());
        periods
    }

    fn paid_minutes_in(&self, window: &Range<u64>) -> u32 {
        let window = window.start.max(self.start_wall_ms)..window.end.min(self.end_wall_ms);
        let unpaid = self.activities.iter().filter(|a| a.kind == ActivityKind::UnpaidBreak);
        let paid_ms = unpaid.fold(window.end.saturating_sub(window.start), |ms, unpaid| {
            ms.saturating_sub(overlap_ms(&unpaid.period(), &window))
        });
        u32::try_from(paid_ms / MINUTE_MS).unwrap_or(u32::MAX)
    }

    /// Returns the nights that a shift of up to 24 hours can touch.
    fn nights(&self, zone: &TimeZone, rules: &Rules) -> impl Iterator<Item = Range<u64>> {
        let date = local_date(zone, self.start_wall_ms);
        let (start, end) = (rules.night_start_minute, rules.night_end_minute);
        let end = if end < start { end.saturating_add(1_440) } else { end };
        let dates = [date.yesterday(), Ok(date), date.tomorrow()].into_iter().flatten();
        dates.filter_map(move |date| {
            Some(local_time(zone, date, start)?..local_time(zone, date, end)?)
        })
    }
}
