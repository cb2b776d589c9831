//! Whether a live chat or a call meets its queue's service level.

use kit::BusinessTime;
use types::routing_config::ServiceLevelDefinition;
use types::service_level::{Totals, service_level_bp};

use super::capped;
use crate::reporting::stored::Fact;

/// The length of a period in calendar time and in business time.
#[derive(Clone, Copy)]
pub(super) struct Times {
    pub(super) calendar_ms: u32,
    pub(super) business_ms: u32,
}

/// Returns the calendar time and the business time of a period, in milliseconds.
pub(super) fn times(time: &BusinessTime, from_wall_ms: u64, ms: u64) -> Times {
    Times {
        calendar_ms: capped(ms),
        business_ms: capped(time.between(from_wall_ms, from_wall_ms.saturating_add(ms))),
    }
}

impl Fact {
    /// Returns whether a live chat met a service level, or `None` if it does not count.
    pub(crate) fn meets(
        &self,
        threshold_ms: u64,
        definition: ServiceLevelDefinition,
        is_short_abandon: bool,
    ) -> Option<bool> {
        if self.is_left_message {
            return Some(false);
        }
        let is_in_time = u64::from(self.wait_ms) <= threshold_ms;
        let totals = Totals {
            answered: self.is_answered.into(),
            answered_in: (self.is_answered && is_in_time).into(),
            abandoned: self.is_abandoned.into(),
            abandoned_in: (self.is_abandoned && is_in_time).into(),
            abandoned_short: is_short_abandon.into(),
            ..Totals::default()
        };
        service_level_bp(&totals, definition).map(|level| level != 0)
    }

    /// Starts to wait for an answer that is due `threshold_ms` after the segment's start.
    pub(super) fn await_answer(&mut self, time: &BusinessTime, threshold_ms: u64) {
        // A threshold of 0 would mean that there is no target.
        let threshold_ms = threshold_ms.max(1);
        let due_wall_ms = time.after(self.opened_wall_ms, threshold_ms);
        self.is_waiting = true;
        self.threshold_ms = capped(threshold_ms);
        self.business_due_ms = capped(due_wall_ms.saturating_sub(self.opened_wall_ms));
    }

    /// Ends the wait without an answer. It counts only if it was already late, so that moving or
    /// closing a chat never removes a miss.
    pub(super) fn give_up_after(&mut self, times: Times) {
        self.is_waiting = false;
        self.met_service_level = (times.calendar_ms > self.threshold_ms).then_some(false);
        self.business_met_service_level = (times.business_ms > self.threshold_ms).then_some(false);
    }
}
