//! The circuit breaker, which keeps callers from waiting for an outside system that is down.

use std::time::Duration;

use tokio::time::Instant;

/// Opens after consecutive failures, and closes after consecutive successes.
#[derive(Debug, Clone)]
pub struct CircuitBreaker {
    failures_to_open: u32,
    successes_to_close: u32,
    pause: Duration,
    failures: u32,
    successes: u32,
    /// When the latest pause began, while the breaker is open.
    paused_at: Option<Instant>,
    /// The end of the latest delay that the outside system has asked for.
    delayed_until: Option<Instant>,
}

impl CircuitBreaker {
    /// The consecutive failures that open a breaker from [`Self::for_calls`].
    pub const FAILED_CALLS_MAX: u32 = 3;

    /// Creates a closed breaker that learns from the calls that it admits. While it is open, it
    /// admits one trial after each `pause`, and a successful trial closes it.
    pub fn for_calls(pause: Duration) -> Self {
        Self { successes_to_close: 1, pause, ..Self::for_probes(Self::FAILED_CALLS_MAX) }
    }

    /// Creates a closed breaker that learns from health probes. Two consecutive successes close it.
    pub fn for_probes(failures_to_open: u32) -> Self {
        Self {
            failures_to_open,
            successes_to_close: 2,
            pause: Duration::ZERO,
            failures: 0,
            successes: 0,
            paused_at: None,
            delayed_until: None,
        }
    }

    /// Returns true from the failure that opens the breaker until the success that closes it.
    pub fn is_open(&self) -> bool {
        self.paused_at.is_some()
    }

    /// Returns true if the failures since the last success are enough to open the breaker.
    pub fn is_failing(&self) -> bool {
        self.failures >= self.failures_to_open
    }

    /// Returns true if a call may be made. A trial starts the next pause, so one that is canceled
    /// needs no cleanup.
    pub fn admit(&mut self) -> bool {
        if self.delayed_until.is_some_and(|end| Instant::now() < end) {
            return false;
        }
        match &mut self.paused_at {
            Some(paused_at) if paused_at.elapsed() < self.pause => return false,
            Some(paused_at) => *paused_at = Instant::now(),
            None => {}
        }
        true
    }

    /// Counts a success, and returns true if the successes since the last failure are enough to
    /// close the breaker.
    pub fn record_success(&mut self) -> bool {
        self.failures = 0;
        self.successes = self.successes.saturating_add(1);
        let has_recovered = self.successes >= self.successes_to_close;
        if has_recovered {
            self.paused_at = None;
        }
        has_recovered
    }

    /// Counts a failure, and returns true if it opens the breaker.
    pub fn record_failure(&mut self) -> bool {
        let was_open = self.is_open();
        self.failures = self.failures.saturating_add(1);
        self.successes = 0;
        if was_open || self.is_failing() {
            self.open();
        }
        self.is_open() && !was_open
    }

    /// Admits no call for `delay`, which the outside system has asked for, as with `Retry-After`.
    pub fn delay(&mut self, delay: Duration) {
        self.delayed_until = self.delayed_until.max(Some(Instant::now() + delay));
    }

    /// Opens the breaker, starts a pause and forgets the successes so far.
    pub fn open(&mut self) {
        self.successes = 0;
        self.paused_at = Some(Instant::now());
    }
}
