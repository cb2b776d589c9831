//! The arrival counts by day and interval from which a `Scenario` generates customers.

use types::time_units::{DAY_MS, HOUR_MS};

/// The number of days after which weekdays repeat.
pub const DAYS_PER_WEEK: usize = 7;

/// Arrival counts for a sequence of days, each divided into the same number of intervals.
#[derive(Debug, Clone, PartialEq)]
pub struct ArrivalProfile(Vec<Vec<f64>>);

impl ArrivalProfile {
    /// Returns a synthetic eight-week profile with morning and evening peaks, quiet nights and
    /// weekends, and a different volume each week.
    pub fn built_in() -> Self {
        const HOURS: [f64; 24] = [
            2.0, 1.0, 1.0, 1.0, 1.0, 2.0, 8.0, 30.0, 75.0, 95.0, 100.0, 98.0, 90.0, 85.0, 88.0,
            86.0, 78.0, 70.0, 66.0, 62.0, 58.0, 45.0, 25.0, 8.0,
        ];
        const WEEKDAYS: [f64; DAYS_PER_WEEK] = [1.1, 1.0, 1.0, 0.95, 0.9, 0.4, 0.3];
        const WEEKS: [f64; 8] = [1.0, 1.12, 0.93, 1.05, 0.88, 1.2, 0.97, 0.85];
        let days = WEEKS.iter().enumerate().flat_map(|(week, week_factor)| {
            WEEKDAYS.iter().enumerate().map(move |(day, weekday_factor)| {
                // Each day also varies independently of its week.
                let day_factor = 1.0 + 0.04 * ((week * 3 + day * 5) % 7) as f64 - 0.12;
                HOURS.map(|count| count * week_factor * weekday_factor * day_factor).to_vec()
            })
        });
        Self(days.collect())
    }

    /// Returns the number of intervals per day.
    pub fn intervals_per_day(&self) -> usize {
        self.0[0].len()
    }

    /// Returns the arrivals in one interval of a day. `day` wraps around at the end of the profile.
    pub fn count(&self, day: usize, part: usize) -> f64 {
        self.0[day % self.0.len()][part]
    }

    /// Returns the hourly arrival rate over the `duration_ms` milliseconds that start `since_ms` after
    /// midnight on `day`.
    pub fn hourly_rate(&self, day: usize, since_ms: u64, duration_ms: u64) -> f64 {
        let interval_ms = DAY_MS / self.intervals_per_day() as u64;
        let first = (since_ms / interval_ms) as usize;
        let count = (duration_ms / interval_ms).max(1) as usize;
        let parts =
            (first..first + count).map(|part| self.count(day, part % self.intervals_per_day()));
        parts.sum::<f64>() / count as f64 * HOUR_MS as f64 / interval_ms as f64
    }
}
