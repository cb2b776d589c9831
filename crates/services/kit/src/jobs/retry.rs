//! When failed work is tried again, and when it is given up.
//!
//! A policy has no state. The work's record keeps the number of its failures or the time at which it
//! began, so a new leader continues the same schedule.

use std::time::Duration;

/// A retry schedule and its limits. Without a limit, work is retried until it succeeds.
#[derive(Debug, Clone, Copy)]
pub struct RetryPolicy {
    first_ms: u64,
    factor: u64,
    /// The longest delay in milliseconds, and so the [horizon](crate::Job::HORIZON_MS) of a job.
    pub delay_ms_max: u64,
    /// The most attempts, including the first.
    pub attempts_max: u32,
    /// How long after its start the work is retried, in milliseconds.
    pub window_ms: u64,
}

impl RetryPolicy {
    /// The schedule on which the runner repeats a worker or a job that has failed, before it backs off.
    pub const RUNNER: Self = Self::fixed(1_000);

    /// Creates a policy that always waits for `delay_ms`.
    pub const fn fixed(delay_ms: u64) -> Self {
        Self::growing(delay_ms, delay_ms)
    }

    /// Creates a policy whose delay starts at `first_ms`, and doubles with each further failure up
    /// to `delay_ms_max`.
    pub const fn growing(first_ms: u64, delay_ms_max: u64) -> Self {
        Self { first_ms, factor: 2, delay_ms_max, attempts_max: u32::MAX, window_ms: u64::MAX }
    }

    /// Multiplies the delay by `factor` instead of doubling it.
    #[must_use]
    pub const fn with_factor(self, factor: u64) -> Self {
        Self { factor, ..self }
    }

    /// Sets the limit of [`Self::is_exhausted`].
    #[must_use]
    pub const fn with_attempts(self, attempts_max: u32) -> Self {
        Self { attempts_max, ..self }
    }

    /// Sets the limit of [`Self::has_expired`].
    #[must_use]
    pub const fn with_window_ms(self, window_ms: u64) -> Self {
        Self { window_ms, ..self }
    }

    /// Returns the delay after `failures` consecutive failures. Both 0 and 1 give the first delay.
    pub fn delay(&self, failures: u32) -> Duration {
        Duration::from_millis(self.due_ms(failures, 0))
    }

    /// Returns the time of the next attempt after `failures` consecutive failures.
    pub fn due_ms(&self, failures: u32, now_ms: u64) -> u64 {
        let growth = self.factor.saturating_pow(failures.saturating_sub(1));
        now_ms + self.first_ms.saturating_mul(growth).min(self.delay_ms_max)
    }

    /// Returns the time of the next attempt of work that does not count its failures. The delay is
    /// a quarter of the work's age, between the first and the longest delay.
    pub fn due_by_age_ms(&self, started_ms: u64, now_ms: u64) -> u64 {
        let age_ms = now_ms.saturating_sub(started_ms);
        now_ms + (age_ms / 4).clamp(self.first_ms, self.delay_ms_max)
    }

    /// Returns true if no attempt is left after `failures` failed ones.
    pub fn is_exhausted(&self, failures: u32) -> bool {
        failures >= self.attempts_max
    }

    /// Returns true if the window of work that began at `started_ms` has passed.
    pub fn has_expired(&self, started_ms: u64, now_ms: u64) -> bool {
        now_ms.saturating_sub(started_ms) >= self.window_ms
    }
}
