//! The circuit breaker of one account at one site, and the health across sites.
//!
//! Failed probes open the breaker, and so do failed sends to several recipients. Only probes close
//! it, so that recovery does not depend on traffic. Where a probe is a sign-in, a healthy account is
//! not probed.

use std::collections::BTreeSet;
use std::time::Duration;

use channel_adapter::{Cause, ProviderError, Retry};
use kit::{CircuitBreaker, HOUR_MS, MINUTE_MS, RetryPolicy};
use tokio::time::Instant;

use crate::accounts::problems::to_problem;
use crate::outbound::hold::REFUSED;
use crate::outbound::pacing::THROTTLED;
use crate::v1::{ChannelHealth, ProviderProblem};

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
/// The delays of the sites that leave it to another one to ask a provider that refuses the account.
const REFUSED_ELSEWHERE: RetryPolicy = RetryPolicy::growing(10 * MINUTE_MS, HOUR_MS);
/// The time between two sign-ins at the start of an outage.
pub(crate) const SIGN_IN_INTERVAL: Duration = Duration::from_secs(30);
/// The longest delay that a provider can impose on probes and polls.
pub(crate) const DELAY_MAX: Duration = Duration::from_secs(3_600);

#[derive(Debug, Clone)]
pub(crate) struct Breaker {
    pub(crate) health: ChannelHealth,
    /// The last probe's failure.
    pub(crate) problem: Option<ProviderProblem>,
    /// The adapter's time between two probes of a healthy account. `None` if a probe signs in.
    pub(crate) healthy: Option<Duration>,
    /// The duration of the last successful probe, or of the slowest if only some need a sign-in.
    pub(crate) latency: Duration,
    /// The probes since the last success that found the account refused.
    refusals: u32,
    /// The probes in a row that the provider has put off.
    delays: u32,
    /// The time after the last probe in which the provider wants no other.
    pub(crate) quiet: Duration,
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
    pub(crate) fn new(health: ChannelHealth, healthy: Option<Duration>) -> Self {
        let mut circuit = CircuitBreaker::for_probes(FAILURES_MAX);
        if health != ChannelHealth::Up {
            circuit.open();
        }
        Self {
            health,
            problem: None,
            healthy,
            latency: Duration::ZERO,
            refusals: 0,
            delays: 0,
            quiet: Duration::ZERO,
            probe_timeout: PROBE_TIMEOUT_MAX,
            failing_since: None,
            circuit,
            hold: None,
        }
    }

    /// Records the answer to a probe that began at `started`.
    pub(crate) fn record(
        &mut self,
        answer: &Result<(), ProviderError>,
        started: Instant,
        now: Instant,
    ) {
        let delays = std::mem::take(&mut self.delays);
        self.quiet = Duration::ZERO;
        let Err(error) = answer else {
            return self.succeed(started, now);
        };
        if let Retry::After(asked) = error.retry {
            self.quiet = asked.min(DELAY_MAX);
        }
        let is_limited = matches!(error.cause, Cause::RateLimit | Cause::Quota);
        if is_limited {
            self.delays = delays.saturating_add(1);
            self.quiet = self.quiet.max(THROTTLED.delay(self.delays));
        }
        if is_limited || (!self.quiet.is_zero() && !error.is_account_refusal()) {
            // The provider is reachable, but has not said whether it accepts the account again.
            if self.refusals == 0 {
                self.succeed(started, now);
            }
            return;
        }
        self.problem = Some(to_problem(error));
        self.fail(started, now);
        // One wrong sign-in is proof enough, and more of them can lock the account.
        if error.is_account_refusal()
            && (self.healthy.is_none() || self.health == ChannelHealth::Down)
        {
            self.refusals = self.refusals.saturating_add(1);
            self.health = ChannelHealth::Down;
            self.circuit.open();
        }
    }

    /// Returns true if a call has failed since the last successful probe.
    pub(crate) fn is_failing(&self) -> bool {
        self.failing_since.is_some()
    }

    /// Returns true if the site is down because the provider refuses the account.
    pub(crate) fn is_refused(&self) -> bool {
        self.refusals > 0
    }

    /// Records a successful probe.
    fn succeed(&mut self, started: Instant, now: Instant) {
        let slowest = if self.healthy.is_none() { self.latency } else { Duration::ZERO };
        self.latency = slowest.max(now - started);
        self.probe_timeout = (self.latency * 4).clamp(PROBE_TIMEOUT_MIN, PROBE_TIMEOUT_MAX);
        self.refusals = 0;
        self.failing_since = None;
        let has_recovered = self.circuit.record_success();
        if self.hold.is_some_and(|(end, _)| now < end) {
            self.circuit.open();
        } else if has_recovered || self.health == ChannelHealth::Up {
            self.health = ChannelHealth::Up;
            self.problem = None;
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
    fn fail(&mut self, started: Instant, now: Instant) {
        // Probes see this outage, so they also see its end.
        self.hold = None;
        self.suspect(started);
        if self.circuit.is_failing() && now - self.failing_since.unwrap_or(now) >= DOWN_AFTER {
            self.health = ChannelHealth::Down;
        }
    }

    /// Opens the breaker for a while because every send fails, unless the probes fail as well.
    pub(crate) fn fail_sends(&mut self, now: Instant) {
        if self.health == ChannelHealth::Down || self.problem.is_some() {
            return;
        }
        let longest = Duration::from_millis(HOLD.delay_ms_max);
        let recent = self.hold.filter(|(end, _)| now < *end + longest);
        let holds = recent.map_or(1, |(_, holds)| holds + 1);
        self.hold = Some((now + HOLD.delay(holds), holds));
        self.health = ChannelHealth::Down;
        self.circuit.open();
        self.note_outage(
            Cause::ProviderFault,
            "the provider answers probes, but fails every message",
        );
    }

    fn note_outage(&mut self, cause: Cause, summary: &str) {
        self.problem = Some(to_problem(&ProviderError::account(cause, Retry::Backoff, summary)));
    }

    /// Records a probe that missed its deadline. It took as long as a streak of failures.
    pub(crate) fn time_out(&mut self, started: Instant, now: Instant) {
        let summary =
            format!("the provider did not respond in {} ms", self.probe_timeout.as_millis());
        self.note_outage(Cause::Unreachable, &summary);
        for _ in 1..FAILURES_MAX {
            self.suspect(started);
        }
        self.probe_timeout = (self.probe_timeout * 2).min(PROBE_TIMEOUT_MAX);
        self.fail(started, now);
    }

    /// Returns the time until the next probe, or `None` if only a failure causes one. `is_needed` is
    /// false if another site sends for the account, or finds out when it is accepted again.
    pub(crate) fn interval(&self, is_needed: bool, now: Instant) -> Option<Duration> {
        if let Some((end, _)) = self.hold.filter(|(end, _)| now < *end) {
            return Some(self.healthy.map_or(end - now, |healthy| healthy.min(end - now)));
        }
        if self.is_refused() {
            return Some(if is_needed { REFUSED } else { REFUSED_ELSEWHERE }.delay(self.refusals));
        }
        match (self.health, self.failing_since) {
            (ChannelHealth::Up, None) => self.healthy,
            (ChannelHealth::Down, Some(since)) => {
                let minutes = ((now - since).as_secs() / 60).clamp(1, 30) as u32;
                let Some(healthy) = self.healthy else {
                    return Some(
                        SIGN_IN_INTERVAL * if is_needed { minutes.min(10) } else { minutes },
                    );
                };
                let longest = (healthy * 5).max(30 * RETRY_INTERVAL);
                Some(((healthy / 2).max(RETRY_INTERVAL) * minutes).min(longest))
            }
            _ => Some(RETRY_INTERVAL),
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
        let mut breaker = Breaker::new(ChannelHealth::Up, Some(RETRY_INTERVAL));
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
        let mut breaker = Breaker::new(ChannelHealth::Up, Some(RETRY_INTERVAL));
        let start = Instant::now();
        let seconds = Duration::from_secs;
        breaker.fail(start, start);
        assert_eq!(breaker.interval(true, start), Some(seconds(1)));
        breaker.fail(start, start + seconds(2));
        let cases = [(Some(1), 2), (Some(1), 3_600), (Some(60), 3_600), (None, 2), (None, 3_600)];
        let intervals = cases.map(|(healthy, age)| {
            breaker.healthy = healthy.map(seconds);
            breaker.interval(true, start + seconds(age)).unwrap()
        });
        assert_eq!(intervals, [1, 30, 300, 30, 300].map(seconds));
    }

    /// Returns the probes of one site in a day in which each gets the same answer.
    fn probes_in_a_day(answer: &Result<(), ProviderError>, is_needed: bool) -> u32 {
        let mut breaker = Breaker::new(ChannelHealth::Up, None);
        let start = Instant::now();
        let mut next = Some(start);
        let mut probes = 0;
        while let Some(now) = next.filter(|now| *now < start + Duration::from_secs(86_400)) {
            probes += 1;
            breaker.record(answer, now, now);
            next = breaker.interval(is_needed, now).map(|interval| now + interval);
        }
        probes
    }

    #[tokio::test]
    async fn site_signs_in_once_while_all_is_well_and_rarely_with_a_wrong_password() {
        assert_eq!(probes_in_a_day(&Ok(()), true), 1);
        let wrong = Err(ProviderError::account(Cause::Credentials, Retry::Never, "wrong"));
        assert_eq!([true, false].map(|is_needed| probes_in_a_day(&wrong, is_needed)), [99, 26]);
    }

    #[tokio::test]
    async fn rate_limit_delays_the_next_probe_and_does_not_clear_a_refusal() {
        let mut breaker = Breaker::new(ChannelHealth::Up, None);
        let now = Instant::now();
        let delay = Duration::from_secs(90);
        let limited = Err(ProviderError::account(Cause::RateLimit, Retry::After(delay), "slow"));
        breaker.record(&limited, now, now);
        assert_eq!((breaker.health, breaker.quiet), (ChannelHealth::Up, delay));
        let wrong = Err(ProviderError::account(Cause::Credentials, Retry::Never, "wrong"));
        for answer in [&wrong, &limited, &limited] {
            breaker.record(answer, now, now);
        }
        assert_eq!(breaker.health, ChannelHealth::Down);
    }

    #[tokio::test]
    async fn retries_of_one_message_do_not_open_the_breaker_during_a_slow_probe() {
        let mut breaker = Breaker::new(ChannelHealth::Up, Some(RETRY_INTERVAL));
        let start = Instant::now();
        for second in [0, 1, 3, 7] {
            breaker.suspect(start + Duration::from_secs(second));
        }
        assert_eq!(breaker.health, ChannelHealth::Degraded);
    }
}
