//! Durations that count only the time within opening hours.

use types::time_units::DAY_MS;

use crate::hours::{Hours, OpeningState};

/// How far ahead [`Hours::at`] looks for the next opening or closing.
const YEAR_MS: u64 = 365 * DAY_MS;
/// The number of openings and closings that one calculation follows: more than five years with two
/// periods a day.
const TRANSITIONS_MAX: usize = 8_192;

/// Opening hours. Without any, every minute counts.
#[derive(Debug, Clone, Default)]
pub struct BusinessTime(pub Option<Hours>);

impl BusinessTime {
    /// Returns the open periods from `at_ms` on, as pairs of a start and an end.
    fn periods(&self, mut at_ms: u64) -> impl Iterator<Item = (u64, u64)> {
        let step = move || {
            let (is_open, end_ms) = match self.0.as_ref().map(|hours| hours.at(at_ms)) {
                None => (true, None),
                Some(OpeningState::Open { until_ms }) => (true, until_ms),
                Some(OpeningState::Closed { opens_ms }) => (false, opens_ms),
            };
            let start_ms = at_ms;
            at_ms = end_ms.unwrap_or(at_ms + YEAR_MS);
            (if is_open { start_ms } else { at_ms }, at_ms)
        };
        std::iter::repeat_with(step).take(TRANSITIONS_MAX)
    }

    /// Returns the business time between two instants, in milliseconds.
    pub fn between(&self, from_ms: u64, to_ms: u64) -> u64 {
        let periods = self.periods(from_ms).take_while(|(start, _)| *start < to_ms);
        periods.map(|(start, end)| end.min(to_ms) - start).sum()
    }

    /// Returns the instant at which `duration_ms` of business time have passed since `from_ms`.
    pub fn after(&self, from_ms: u64, mut duration_ms: u64) -> u64 {
        let mut last_ms = from_ms;
        for (start, end) in self.periods(from_ms) {
            if duration_ms == 0 {
                break;
            }
            let used_ms = duration_ms.min(end - start);
            (last_ms, duration_ms) = (start + used_ms, duration_ms - used_ms);
        }
        last_ms
    }
}
