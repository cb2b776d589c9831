//! Tracks the conversations that an outsourced agent handled in the last hour, for contracts with
//! an hourly limit.
//!
//! The history is bounded, and the agent's deadline removes entries after an hour. See `contracts`
//! for the limits.

use serde::Serialize;
use types::ids::CellTime;
use types::time_units::MINUTE_MS;

use super::Agent;

/// Number of minutes of history kept per agent: one hour plus the current minute.
pub const MINUTES_MAX: usize = 61;

/// The number of conversations that an agent handled in one minute of cell time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct HandledMinute {
    /// The minute that this count covers, as whole minutes on the cell's own clock.
    pub minute: u64,
    /// The number of conversations handled.
    pub count: u32,
}

impl HandledMinute {
    /// Returns the time at which the whole minute is more than an hour old.
    pub(crate) fn expires_at(self) -> CellTime {
        let minute = self.minute.saturating_add(MINUTES_MAX as u64);
        CellTime(minute.saturating_mul(MINUTE_MS))
    }
}

impl Agent {
    /// Returns the number of handled conversations that count toward the hourly limit of the
    /// agent's outsourcing contract.
    pub fn handled_last_hour(&self) -> u32 {
        let counts = self.hourly_usage.iter().map(|entry| entry.count);
        counts.fold(0, u32::saturating_add)
    }

    /// Counts one more handled conversation at time `now`.
    pub(crate) fn record_hourly_usage(&mut self, now: CellTime) {
        self.expire_hourly_usage(now);
        let minute = now.0 / MINUTE_MS;
        match self.hourly_usage.last_mut().filter(|last| last.minute == minute) {
            Some(last) => last.count = last.count.saturating_add(1),
            None => self.hourly_usage.push(HandledMinute { minute, count: 1 }),
        }
    }

    /// Removes the entries that are more than an hour old.
    pub(crate) fn expire_hourly_usage(&mut self, now: CellTime) {
        self.hourly_usage.retain(|entry| entry.expires_at() > now);
    }
}
