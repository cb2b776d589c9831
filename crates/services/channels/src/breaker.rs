//! The circuit breaker of one account at one site, and the health across sites.
//!
//! Any failed call counts against a provider, but only probes close the breaker, so that recovery
//! does not depend on traffic.

use std::time::Duration;

use tokio::time::Instant;

use crate::v1::ChannelHealth;

/// How long calls must fail without a successful probe before the provider is down.
const DOWN_AFTER: Duration = Duration::from_millis(1_900);
/// The consecutive failures that leave the state `Up`, and the successes that return to it.
const STREAK: u32 = 2;
/// The shortest time between the starts of two probes after a failure.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const PROBE_TIMEOUT_MIN: Duration = Duration::from_millis(2_500);
pub(crate) const PROBE_TIMEOUT_MAX: Duration = Duration::from_secs(10);

#[derive(Debug, Clone)]
pub(crate) struct Breaker {
    pub(crate) health: ChannelHealth,
    /// The last probe's error.
    pub(crate) error: String,
    /// The next probe's deadline. It follows the provider's latency, so that a slow provider is
    /// not mistaken for one that hangs.
    pub(crate) probe_timeout: Duration,
    failing_since: Option<Instant>,
    failures: u32,
    successes: u32,
}

impl Breaker {
    pub(crate) fn new(health: ChannelHealth) -> Self {
        Self {
            health,
            error: String::new(),
            probe_timeout: PROBE_TIMEOUT_MAX,
            failing_since: None,
            failures: 0,
            successes: 0,
        }
    }

    /// Records a successful probe.
    pub(crate) fn succeed(&mut self, latency: Duration) {
        self.probe_timeout = (latency * 4).clamp(PROBE_TIMEOUT_MIN, PROBE_TIMEOUT_MAX);
        (self.failing_since, self.failures) = (None, 0);
        self.successes = self.successes.saturating_add(1);
        if self.successes >= STREAK {
            self.health = ChannelHealth::Up;
            self.error.clear();
        }
    }

    /// Records a call that began at `started` and failed at `now`.
    pub(crate) fn fail(&mut self, started: Instant, now: Instant) {
        let since = *self.failing_since.get_or_insert(started);
        (self.successes, self.failures) = (0, self.failures.saturating_add(1));
        if self.failures < STREAK {
            return;
        }
        if now - since >= DOWN_AFTER {
            self.health = ChannelHealth::Down;
        } else if self.health == ChannelHealth::Up {
            self.health = ChannelHealth::Degraded;
        }
    }

    /// Records a probe that missed its deadline. It took as long as a streak of failures.
    pub(crate) fn time_out(&mut self, started: Instant, now: Instant) {
        self.failures = self.failures.max(STREAK);
        self.probe_timeout = (self.probe_timeout * 2).min(PROBE_TIMEOUT_MAX);
        self.fail(started, now);
    }

    /// Returns the time between two probes, given the adapter's interval for a healthy account.
    pub(crate) fn interval(&self, healthy: Duration, now: Instant) -> Duration {
        match self.failing_since {
            None if self.health == ChannelHealth::Up => healthy,
            None => RETRY_INTERVAL,
            Some(since) => ((now - since) / 60).clamp(RETRY_INTERVAL, 30 * RETRY_INTERVAL),
        }
    }
}

/// Combines the states of the reachable sites. An account without any is down.
pub(crate) fn overall(sites: &[ChannelHealth]) -> ChannelHealth {
    let all = |health| sites.iter().all(|site| *site == health);
    if all(ChannelHealth::Down) {
        ChannelHealth::Down
    } else if all(ChannelHealth::Up) {
        ChannelHealth::Up
    } else {
        ChannelHealth::Degraded
    }
}

impl ChannelHealth {
    /// Returns true if nothing can be sent.
    pub(crate) fn is_outage(self) -> bool {
        matches!(self, Self::Down | Self::Disabled)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn one_result_changes_nothing_in_either_direction() {
        let (mut breaker, start) = (Breaker::new(ChannelHealth::Up), Instant::now());
        let mut states = Vec::new();
        for (second, works) in [false, true, false, false, false, true, false, true, true]
            .into_iter()
            .enumerate()
        {
            let now = start + Duration::from_secs(second as u64);
            match works {
                true => breaker.succeed(Duration::ZERO),
                false => breaker.fail(now, now),
            }
            states.push(breaker.health);
        }
        use ChannelHealth::{Degraded, Down, Up};
        assert_eq!(states, [Up, Up, Up, Degraded, Down, Down, Down, Down, Up]);
    }
}
