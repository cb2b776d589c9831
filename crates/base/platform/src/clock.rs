//! The wall clock abstraction.
//!
//! All code reads the wall clock through [`WallClock`]. Monotonic time comes from `tokio::time`,
//! directly or through [`TimerClock`](crate::TimerClock).

pub mod day;
pub(crate) mod timer_clock;

use tokio::time::Instant;

/// The largest difference that is assumed between the trusted clocks of two nodes, in milliseconds.
pub const CLOCK_SKEW_MS_MAX: u64 = 5_000;

/// A source of the date and time.
///
/// A machine's clock can jump in either direction. A running node therefore replaces it with one
/// that follows the majority of the cluster's clocks. That clock can still step, so never sleep
/// until a wall clock time: wake regularly, and compare.
pub trait WallClock: Send + Sync + 'static {
    /// Returns the milliseconds since 1970-01-01 00:00 UTC.
    fn now_ms(&self) -> u64;

    /// Returns how far the time can be trusted.
    fn certainty(&self) -> Certainty {
        Certainty::Trusted
    }

    /// Returns a count of milliseconds that advances as time passes, and that a jump of the clock
    /// does not affect. Only the difference between two calls with the same `origin` is meaningful.
    fn steady_ms(&self, origin: Instant) -> u64 {
        u64::try_from(origin.elapsed().as_millis()).unwrap_or(u64::MAX)
    }
}

/// How far a clock's time can be trusted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Certainty {
    /// The node is waiting to compare its clock with its peers', as it does briefly after a start.
    Unsettled,
    /// The node works by this time, but the date is in doubt.
    InDoubt,
    /// Nothing speaks against the time.
    Trusted,
}

impl dyn WallClock {
    /// Returns true if something may be closed or sent because its time has come.
    pub fn is_settled(&self) -> bool {
        self.certainty() != Certainty::Unsettled
    }

    /// Returns true if something may be deleted because of its age.
    pub fn may_delete(&self) -> bool {
        self.certainty() == Certainty::Trusted
    }
}
