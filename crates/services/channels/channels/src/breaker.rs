//! The circuit breaker of one account at one site, and the health across sites.
//!
//! Failed probes open the breaker, and so do failed sends to several recipients. Only probes close
//! it, so that recovery does not depend on traffic.

use std::collections::BTreeSet;
use std::time::Duration;

use service_kit::{CircuitBreaker, RetryPolicy};
use tokio::time::Instant;

use crate::v1::ChannelHealth;

/// How long calls must fail without a successful probe before the provider is down.
const DOWN_AFTER: Duration = Duration::from_millis(1_900);
/// The consecutive failures that leave the state `Up`.
const FAILURES_MAX: u32 = 2;
/// The shortest time between the starts of two probes after a failure.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const PROBE_TIMEOUT_MIN: Duration = Duration::from_millis(2_500);
pub(crate) const PROBE_TIMEOUT_MAX: Duration = Duration::from_secs(10);
/// The recipients whose sends must fail before the provider is at fault, and not the messages.
const RECIPIENTS_MIN: usize = 3;
/// The most failing recipients that a node remembers for one account.
const RECIPIENTS_MAX: usize = 1_024;
/// How long failed sends keep the breaker open at first. It doubles each time that they recur.
const HOLD: RetryPolicy = RetryPolicy::growing(30_000, 480_000);

#[derive(Debug, Clone)]
pub(crate) struct Breaker {
    pub(crate) health: ChannelHealth,
    /// The last probe's error.
    pub(crate) error: String,
    /// The next probe's deadline. It follows the provider's latency, so that a slow provider is
    /// not mistaken for one that hangs.
    pub(crate) probe_timeout: Duration,
    failing_since: Option<Instant>,
    /// Open unless the health is `Up`.
    circuit: CircuitBreaker,
    /// The end of the latest period in which successful probes do not count, and the number of such
    /// periods in a row.
    hold: Option<(Instant, u32)>,
}

impl Breaker {
    pub(crate) fn new(health: ChannelHealth) -> Self {
        let mut circuit = CircuitBreaker::for_probes(FAILURES_MAX);
        if health != ChannelHealth::Up {
            circuit.open();
        }
        Self {
            health,
            error: String::new(),
            probe_timeout: PROBE_TIMEOUT_MAX,
            failing_since: None,
            circuit,
            hold: None,
        }
    }

    /// Records a successful probe.
    pub(crate) fn succeed(&mut self, started: Instant, now: Instant) {
        self.probe_timeout = ((now - started) * 4).clamp(PROBE_TIMEOUT_MIN, PROBE_TIMEOUT_MAX);
        self.failing_since = None;
        let has_recovered = self.circuit.record_success();
        if self.hold.is_some_and(|(end, _)| now < end) {
            self.circuit.open();
        } else if has_recovered {
            self.health = ChannelHealth::Up;
            self.error.clear();
        }
    }

    /// Records a failed call other than a probe. It never opens the breaker, because its message
    /// may be the cause.
    pub(crate) fn suspect(&mut self, started: Instant) {
        self.failing_since.get_or_insert(started);
        if self.circuit.record_failure() {
            self.health = ChannelHealth::Degraded;
        }
    }

    /// Records a probe that began at `started` and failed at `now`.
    pub(crate) fn fail(&mut self, started: Instant, now: Instant) {
        // Probes see this outage, so they also see its end.
        self.hold = None;
        self.suspect(started);
        if self.circuit.is_failing() && now - self.failing_since.unwrap_or(now) >= DOWN_AFTER {
            self.health = ChannelHealth::Down;
        }
    }

    /// Opens the breaker for a while because every send fails, unless the probes fail as well.
    pub(crate) fn fail_sends(&mut self, now: Instant) {
        if self.health == ChannelHealth::Down || !self.error.is_empty() {
            return;
        }
        let longest = Duration::from_millis(HOLD.delay_ms_max);
        let recent = self.hold.filter(|(end, _)| now < *end + longest);
        let holds = recent.map_or(1, |(_, holds)| holds + 1);
        self.hold = Some((now + HOLD.delay(holds), holds));
        self.health = ChannelHealth::Down;
        self.circuit.open();
        "the provider answers probes, but fails every message".clone_into(&mut self.error);
    }

    /// Records a probe that missed its deadline. It took as long as a streak of failures.
    pub(crate) fn time_out(&mut self, started: Instant, now: Instant) {
        for _ in 1..FAILURES_MAX {
            self.suspect(started);
        }
        self.probe_timeout = (self.probe_timeout * 2).min(PROBE_TIMEOUT_MAX);
        self.fail(started, now);
    }

    /// Returns the time between two probes, given the adapter's interval for a healthy account.
    pub(crate) fn interval(&self, healthy: Duration, now: Instant) -> Duration {
        if let Some((end, _)) = self.hold.filter(|(end, _)| now < *end) {
            return healthy.min(end - now);
        }
        match (self.health, self.failing_since) {
            (ChannelHealth::Up, None) => healthy,
            // A provider can lock an account that keeps presenting wrong credentials.
            (ChannelHealth::Down, Some(since)) => {
                let minutes = ((now - since).as_secs() / 60).clamp(1, 30) as u32;
                let longest = (healthy * 5).max(30 * RETRY_INTERVAL);
                ((healthy / 2).max(RETRY_INTERVAL) * minutes).min(longest)
            }
            _ => RETRY_INTERVAL,
        }
    }
}

/// Tells a provider that fails every send from messages that it cannot handle.
#[derive(Debug, Default)]
pub(crate) struct SendFailures {
    /// The recipients that have failed since the last success.
    recipients: BTreeSet<String>,
    /// The sites through which they have failed.
    sites: BTreeSet<String>,
    since: Option<Instant>,
    last_success: Option<Instant>,
    /// The recipients that were still failing when a send to another one succeeded.
    excused: BTreeSet<String>,
}

impl SendFailures {
    pub(crate) fn succeed(&mut self, recipient: &str, now: Instant) {
        if self.excused.len() >= RECIPIENTS_MAX {
            self.excused.clear();
        }
        self.excused.append(&mut self.recipients);
        self.excused.remove(recipient);
        self.last_success = Some(now);
        self.reset();
    }

    /// Forgets the current series of failures.
    pub(crate) fn reset(&mut self) {
        self.recipients.clear();
        self.sites.clear();
        self.since = None;
    }

    /// Records a failed send, and returns the sites that cannot send at all.
    pub(crate) fn fail(
        &mut self,
        recipient: &str,
        site: &str,
        started: Instant,
        now: Instant,
    ) -> BTreeSet<String> {
        if self.excused.contains(recipient)
            || self.last_success.is_some_and(|succeeded| succeeded > started)
        {
            return BTreeSet::new();
        }
        if self.recipients.len() < RECIPIENTS_MAX {
            self.recipients.insert(recipient.to_owned());
        }
        self.sites.insert(site.to_owned());
        let since = *self.since.get_or_insert(started);
        if self.recipients.len() >= RECIPIENTS_MIN && now - since >= DOWN_AFTER {
            self.sites.clone()
        } else {
            BTreeSet::new()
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
        let mut breaker = Breaker::new(ChannelHealth::Up);
        let start = Instant::now();
        let mut states = Vec::new();
        for (second, works) in
            [false, true, false, false, false, true, false, true, true].into_iter().enumerate()
        {
            let now = start + Duration::from_secs(second as u64);
            if works {
                breaker.succeed(now, now);
            } else {
                breaker.fail(now, now);
            }
            states.push(breaker.health);
        }
        use ChannelHealth::{Degraded, Down, Up};
        assert_eq!(states, [Up, Up, Up, Degraded, Down, Down, Down, Down, Up]);
    }

    #[tokio::test]
    async fn probes_of_an_account_that_is_down_slow_down_with_the_adapters_interval() {
        let mut breaker = Breaker::new(ChannelHealth::Up);
        let start = Instant::now();
        let seconds = Duration::from_secs;
        breaker.fail(start, start);
        assert_eq!(breaker.interval(seconds(60), start), seconds(1));
        breaker.fail(start, start + seconds(2));
        let intervals = [(1, 2), (1, 3_600), (60, 2), (60, 3_600)]
            .map(|(healthy, age)| breaker.interval(seconds(healthy), start + seconds(age)));
        assert_eq!(intervals, [1, 30, 30, 300].map(seconds));
    }

    #[tokio::test]
    async fn retries_of_one_message_do_not_open_the_breaker_during_a_slow_probe() {
        let mut breaker = Breaker::new(ChannelHealth::Up);
        let start = Instant::now();
        for second in [0, 1, 3, 7] {
            breaker.suspect(start + Duration::from_secs(second));
        }
        assert_eq!(breaker.health, ChannelHealth::Degraded);
    }
}
