//! Staffing requirements: how many agents meet a service-level target.

use crate::QueueModel;

/// The most conversation slots that a calculation considers, which bounds its work.
const SLOTS_MAX: u32 = 100_000;
/// The shortest target that makes work deferred, in seconds. Its customers do not wait in line.
pub const DEFERRED_S_MIN: f64 = 900.0;

/// The assumptions that turn a forecast into a number of agents.
///
/// An agent who handles `concurrency` chats at once counts as that many servers. The handle time
/// must therefore be the one that is measured at that concurrency.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct StaffingModel {
    /// The share of the customers to answer in time, from 0 to below 1.
    pub target: f64,
    /// The time within which to answer them, in seconds.
    pub within_s: f64,
    /// The mean patience in seconds, which selects Erlang A. `None` selects Erlang C.
    pub patience_s: Option<f64>,
    /// The number of conversations that an agent handles at once, at least 1.
    pub concurrency: f64,
    /// The share of scheduled time that is lost to unplanned absence, from 0 to below 1.
    pub shrinkage: f64,
    /// The highest acceptable occupancy, above 0 and at most 1. It applies to the offered load, so
    /// a plan never relies on abandonment to keep up.
    pub occupancy_max: f64,
}

impl Default for StaffingModel {
    fn default() -> Self {
        Self {
            target: 0.8,
            within_s: 20.0,
            patience_s: None,
            concurrency: 1.0,
            shrinkage: 0.0,
            occupancy_max: 1.0,
        }
    }
}

impl StaffingModel {
    /// Returns the agents to schedule for `arrivals_per_hour` conversations of `handle_s` seconds.
    /// Deferred work needs only enough agents to keep up.
    pub fn required_agents(&self, arrivals_per_hour: f64, handle_s: f64) -> u32 {
        let erlangs = arrivals_per_hour * handle_s / 3_600.0;
        if erlangs.is_nan() || erlangs <= 0.0 {
            return 0;
        }
        if self.is_deferred() {
            return (self.busy_agents(arrivals_per_hour, handle_s) - 1e-9).ceil() as u32;
        }
        let mut high = ((2.0 * erlangs + 16.0) as u32).min(SLOTS_MAX);
        let mut low = 0;
        while high - low > 1 {
            let slots = low.midpoint(high);
            let is_enough = erlangs <= self.occupancy_max * f64::from(slots)
                && self.answered_in_time(arrivals_per_hour, handle_s, slots) >= self.target;
            *(if is_enough { &mut high } else { &mut low }) = slots;
        }
        let slots = f64::from(high).max(erlangs / self.occupancy_max);
        (slots / self.slots_per_agent() - 1e-9).ceil() as u32
    }

    /// Returns the share of the customers that `agents` scheduled agents answer in time. For
    /// deferred work, that is the share with which they keep up.
    pub fn service_level(&self, arrivals_per_hour: f64, handle_s: f64, agents: f64) -> f64 {
        let erlangs = arrivals_per_hour * handle_s / 3_600.0;
        if self.is_deferred() && erlangs > 0.0 {
            return (agents * self.slots_per_agent() / erlangs).min(1.0);
        }
        let slots = (agents * self.slots_per_agent() + 1e-9) as u32;
        if arrivals_per_hour * handle_s > 0.0 {
            self.answered_in_time(arrivals_per_hour, handle_s, slots.min(SLOTS_MAX))
        } else {
            1.0
        }
    }

    /// Returns the scheduled agents that a load fills up to the highest acceptable occupancy. Any
    /// others are idle, and can do deferred work.
    pub fn busy_agents(&self, arrivals_per_hour: f64, handle_s: f64) -> f64 {
        arrivals_per_hour * handle_s / 3_600.0 / self.occupancy_max / self.slots_per_agent()
    }

    /// Returns true if the target is so long that the work can wait in a backlog.
    pub fn is_deferred(&self) -> bool {
        self.within_s >= DEFERRED_S_MIN
    }

    fn slots_per_agent(&self) -> f64 {
        self.concurrency * (1.0 - self.shrinkage)
    }

    fn answered_in_time(&self, arrivals_per_hour: f64, handle_s: f64, slots: u32) -> f64 {
        let queue = QueueModel { arrivals_per_hour, handle_s, agents: slots };
        match self.patience_s {
            _ if slots == 0 => 0.0,
            None => queue.service_level(self.within_s),
            Some(patience_s) => queue.erlang_a(patience_s, self.within_s).answered_in_time,
        }
    }
}
