//! Exponential backoff with full jitter.
//!
//! The delay range doubles up to a cap, and a delay is never shorter than the server's retry hint.
//! Whether to retry at all is decided in `call` and `reconnect`.

use std::time::Duration;

use crate::deps::ClientDeps;
use crate::options::Options;

/// Upper bound on the server's retry hint, so that no response can stall a client for longer.
const HINT_MAX: Duration = Duration::from_secs(30);
/// Maximum number of doublings. 2^16 times the base delay exceeds any cap.
const DOUBLINGS_MAX: u32 = 16;

/// Generates randomized, exponentially growing delays between retries.
#[derive(Clone, Debug)]
pub struct Backoff {
    base: Duration,
    cap: Duration,
    retries: u32,
}

impl Backoff {
    pub(crate) fn new(options: &Options) -> Self {
        Self { base: options.backoff_base, cap: options.backoff_cap, retries: 0 }
    }

    /// Returns the upper bound of the next delay, excluding any retry hint from the server.
    pub fn max_delay(&self) -> Duration {
        let doubled = self.base.saturating_mul(1 << self.retries.min(DOUBLINGS_MAX));
        doubled.min(self.cap)
    }

    /// Returns the next delay: a random duration from zero to [`Backoff::max_delay`], plus the
    /// server's hint, if any.
    pub(crate) fn next(&mut self, deps: &ClientDeps, hint: Option<Duration>) -> Duration {
        let max_delay = self.max_delay();
        self.retries = self.retries.saturating_add(1);
        let max_delay_us = u64::try_from(max_delay.as_micros()).unwrap_or(u64::MAX);
        let drawn = Duration::from_micros(deps.random_up_to(max_delay_us));
        drawn + hint.unwrap_or_default().min(HINT_MAX)
    }

    /// Resets the delay range after a success.
    pub(crate) fn reset(&mut self) {
        self.retries = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn backoff() -> Backoff {
        Backoff::new(&Options::default())
    }

    #[test]
    fn delay_range_doubles_up_to_cap() {
        let deps = ClientDeps::default();
        let mut backoff = backoff();
        let mut max_delay = Duration::from_millis(50);
        for _ in 0..100 {
            assert_eq!(backoff.max_delay(), max_delay);
            assert!(backoff.next(&deps, None) <= max_delay);
            max_delay = (max_delay * 2).min(Duration::from_secs(2));
        }
    }

    #[test]
    fn delays_cover_whole_range() {
        let deps = ClientDeps::default();
        let draws: Vec<Duration> = (0..1_000).map(|_| backoff().next(&deps, None)).collect();
        let early = draws.iter().filter(|draw| **draw < Duration::from_millis(25));
        assert!((400..600).contains(&early.count()));
    }

    #[test]
    fn retry_hint_is_minimum_delay_and_is_capped() {
        let deps = ClientDeps::default();
        let hint = Duration::from_secs(3);
        assert!(backoff().next(&deps, Some(hint)) >= hint);
        let absurd = backoff().next(&deps, Some(Duration::from_secs(86_400)));
        assert!(absurd <= HINT_MAX + Duration::from_millis(50));
    }

    #[test]
    fn reset_restores_base_delay() {
        let deps = ClientDeps::default();
        let mut backoff = backoff();
        backoff.next(&deps, None);
        backoff.reset();
        assert_eq!(backoff.max_delay(), Duration::from_millis(50));
    }
}
