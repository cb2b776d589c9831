//! Daily occupancy history per agent: capacity units in use, relative to the units available.
//!
//! Occupancy is sampled once per minute of cell time, by the first entry after the minute ends. The
//! state cannot change between entries, so an hour without entries counts as an hour at the last
//! occupancy. The history is bounded. See `staffing` for current occupancy.

use serde::Serialize;

use super::staffing::Occupancy;
use super::state::State;
use types::ids::{AgentId, CellTime};

/// Number of days of history kept per agent, at 24 bytes each.
pub const OCCUPANCY_DAYS_MAX: usize = 31;
const MINUTE_MS: u64 = 60_000;
const DAY_MS: u64 = 86_400_000;

/// An agent's occupancy on one day, summed over the minutes in which they were signed in.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct OccupancyDay {
    /// The UTC day, in days since 1970-01-01.
    pub day: u32,
    /// The agent's capacity units in use, summed over each minute of the day.
    pub used: u64,
    /// The agent's available capacity units, summed over each minute of the day.
    pub units: u64,
}

impl State {
    /// Records each agent's current occupancy for the minutes that end between `before` and
    /// `after`. Simulated agents are omitted.
    pub(super) fn record_occupancy(&mut self, (before, after): (CellTime, CellTime), wall_ms: u64) {
        let minutes = (after.0 / MINUTE_MS).saturating_sub(before.0 / MINUTE_MS);
        if minutes == 0 {
            return;
        }
        let signed_in = self.agents.values().filter(|agent| agent.session.is_some());
        let signed_in = signed_in.filter(|agent| !agent.is_synthetic());
        let signed_in = signed_in.map(|agent| (agent.name.clone(), self.occupancy(agent)));
        let signed_in: Vec<(AgentId, Occupancy)> =
            signed_in.filter(|(_, busy)| busy.units > 0).collect();
        for (name, busy) in signed_in {
            if let Some(agent) = self.agent_mut(&name) {
                for (day, minutes) in by_day(minutes, wall_ms) {
                    add(&mut agent.occupancy_days, (day, minutes), busy);
                }
            }
        }
    }
}

/// Splits the `minutes` that end at `wall_ms` between yesterday and today. Two days are enough,
/// because no session lasts longer than one day and part of the next.
fn by_day(minutes: u64, wall_ms: u64) -> [(u32, u64); 2] {
    let today = u32::try_from(wall_ms / DAY_MS).unwrap_or(u32::MAX);
    let of_today = minutes.min(wall_ms % DAY_MS / MINUTE_MS);
    [(today.saturating_sub(1), minutes - of_today), (today, of_today)]
}

fn add(days: &mut Vec<OccupancyDay>, (day, minutes): (u32, u64), busy: Occupancy) {
    if minutes == 0 {
        return;
    }
    let (used, units) = (
        u64::from(busy.used).saturating_mul(minutes),
        u64::from(busy.units).saturating_mul(minutes),
    );
    match days.iter_mut().find(|existing| existing.day == day) {
        Some(existing) => {
            existing.used = existing.used.saturating_add(used);
            existing.units = existing.units.saturating_add(units);
        }
        None => {
            if days.len() == OCCUPANCY_DAYS_MAX {
                days.remove(0);
            }
            days.push(OccupancyDay { day, used, units });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::Command;
    use crate::testing::*;

    #[test]
    fn each_minute_records_units_in_use() {
        let mut acd = TestAcd::with(|_| {});
        acd.log_in("ana");
        acd.open_and_accept("a");
        acd.wait_ms(MINUTE_MS);
        acd.apply(Command::tick());
        let busy = |name| {
            let found = acd.state().agent(&agent(name)).unwrap();
            let days = found.occupancy_days.iter();
            days.map(|day| (day.used, day.units)).collect::<Vec<_>>()
        };
        assert_eq!(busy("ana"), [(25, 100)]);
        assert!(busy("ben").is_empty(), "ben is not signed in");
    }

    #[test]
    fn gap_across_midnight_is_split_between_days() {
        let half_past = 7 * DAY_MS + 30 * MINUTE_MS;
        assert_eq!(by_day(90, half_past), [(6, 60), (7, 30)]);
        assert_eq!(by_day(1, half_past), [(6, 0), (7, 1)]);
        assert_eq!(by_day(1, 7 * DAY_MS), [(6, 1), (7, 0)]);
    }

    #[test]
    fn history_is_limited_to_31_days() {
        let mut days = Vec::new();
        let busy = Occupancy { used: 1, units: 2 };
        (0..40).for_each(|day| add(&mut days, (day, 1), busy));
        assert_eq!(days.len(), OCCUPANCY_DAYS_MAX);
        assert_eq!((days[0].day, days[30].day), (9, 39));
    }
}
