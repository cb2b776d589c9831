//! One account's send budget: how many messages it sends at once, and how fast.
//!
//! The outboxes of all cells send through one node, so that node's budget is the cluster's. It is
//! in memory, and starts afresh when another node takes over.
//!
//! Invariant: a message that the budget turns away has not reached the provider.

use std::collections::VecDeque;
use std::time::Duration;

use channel_adapter::SendLimits;
use kit::{MINUTE_MS, RetryPolicy};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

/// How long a message waits for its turn before it goes back to its outbox.
pub(crate) const TURN_WAIT: Duration = Duration::from_secs(10);
/// The shortest pauses after the provider has asked for a lower rate several times in a row.
pub(crate) const THROTTLED: RetryPolicy = RetryPolicy::growing(1_000, 10 * MINUTE_MS);
/// A lowered number of concurrent sends doubles after this time.
const RECOVERY_STEP: Duration = Duration::from_secs(30);
/// The time between two returning messages, unless the provider's rate requires more.
const SPACING_MIN: Duration = Duration::from_millis(250);
/// The longest time for which a message is sent away.
const RETURN_DELAY_MAX: Duration = Duration::from_secs(3_600);

/// The state of the budget. Time is an argument.
#[derive(Debug, Default)]
struct Pace {
    in_flight: u32,
    /// When the latest sends ended, oldest first. There are at most as many as the rate allows.
    ended: VecDeque<Instant>,
    /// The latest pause that the provider has asked for.
    pause: Option<Pause>,
    /// The pauses since the last accepted message.
    pauses_in_a_row: u32,
    /// When the last message returns that was turned away, of people's and of automatic ones.
    backlog_ends: [Option<Instant>; 2],
}

#[derive(Debug, Clone, Copy)]
struct Pause {
    start: Instant,
    end: Instant,
    /// The sends at once that follow it.
    concurrent_max: u32,
}

impl Pace {
    fn concurrent_max(&self, limits: SendLimits, now: Instant) -> u32 {
        let lowered = self.pause.map_or(u32::MAX, |pause| {
            let steps = now.duration_since(pause.end).as_secs() / RECOVERY_STEP.as_secs();
            let growth = 2_u32.saturating_pow(u32::try_from(steps).unwrap_or(u32::MAX));
            pause.concurrent_max.saturating_mul(growth)
        });
        let by_rate = limits.rate_max.map_or(u32::MAX, |(count, _)| count);
        limits.concurrent_max.min(lowered).min(by_rate).max(1)
    }

    /// Returns when the pause and the rate allow another send. A send counts toward the rate from
    /// its end, because the provider may count it at any time before that.
    fn ready_at(&self, limits: SendLimits, now: Instant) -> Instant {
        let by_pause = self.pause.map_or(now, |pause| pause.end);
        let by_rate = limits.rate_max.and_then(|(count, period)| {
            let used = self.ended.len() + self.in_flight as usize;
            Some(*self.ended.get(used.checked_sub(count as usize)?)? + period)
        });
        now.max(by_pause).max(by_rate.unwrap_or(now))
    }

    fn end_send(&mut self, limits: SendLimits, now: Instant) {
        self.in_flight -= 1;
        self.ended.push_back(now);
        let kept = limits.rate_max.map_or(0, |(count, _)| count as usize);
        self.ended.drain(..self.ended.len().saturating_sub(kept));
    }

    /// Pauses the account after a send that began at `started`, and halves its concurrent sends.
    /// Returns the rest of the pause.
    fn throttle(&mut self, asked: Duration, started: Instant, now: Instant) -> Duration {
        // The sends that were in flight together have met the same limit.
        let pause = match self.pause.filter(|pause| started <= pause.start) {
            Some(pause) => Pause { end: pause.end.max(now + asked), ..pause },
            None => {
                self.pauses_in_a_row = self.pauses_in_a_row.saturating_add(1);
                let end = now + asked.max(THROTTLED.delay(self.pauses_in_a_row));
                Pause { start: now, end, concurrent_max: (self.in_flight / 2).max(1) }
            }
        };
        self.pause = Some(pause);
        pause.end.duration_since(now)
    }

    /// Returns how long a message should stay away. A backlog returns at the account's rate, so it
    /// is not turned away again, and automatic messages never delay the return of a person's.
    fn turn_away(&mut self, limits: SendLimits, is_automatic: bool, now: Instant) -> Duration {
        let by_rate = limits.rate_max.map(|(count, period)| period / count.max(1));
        let spacing = by_rate.unwrap_or_default().max(SPACING_MIN);
        let ready_at = self.ready_at(limits, now);
        let backlog_end = &mut self.backlog_ends[usize::from(is_automatic)];
        let returns_at = backlog_end.map_or(ready_at, |end| ready_at.max(end + spacing));
        *backlog_end.insert(returns_at.min(now + RETURN_DELAY_MAX)) - now
    }
}

/// Lets an account's messages take turns, in the order of their arrival.
#[derive(Default)]
pub(crate) struct Pacer {
    pace: Mutex<Pace>,
    /// Only the message that holds this fair lock waits for the budget.
    line: tokio::sync::Mutex<()>,
    send_ended: Notify,
}

/// The right to send one message. Dropping it ends the send.
pub(crate) struct Turn<'a> {
    pacer: &'a Pacer,
    limits: SendLimits,
    started: Instant,
}

impl Pacer {
    /// Waits up to [`TURN_WAIT`] for a turn.
    ///
    /// # Errors
    /// Returns the delay after which the message should come back.
    pub(crate) async fn take_turn(
        &self,
        limits: SendLimits,
        is_automatic: bool,
    ) -> Result<Turn<'_>, Duration> {
        let deadline = Instant::now() + TURN_WAIT;
        let waited = timeout_at(deadline, self.wait_for_turn(limits, deadline)).await;
        let turn_away = || self.pace.lock().turn_away(limits, is_automatic, Instant::now());
        waited.ok().flatten().ok_or_else(turn_away)
    }

    /// Returns `None` as soon as no turn is possible before `deadline`.
    async fn wait_for_turn(&self, limits: SendLimits, deadline: Instant) -> Option<Turn<'_>> {
        let _first_in_line = self.line.lock().await;
        loop {
            let now = Instant::now();
            let ready_at = {
                let mut pace = self.pace.lock();
                let ready_at = pace.ready_at(limits, now);
                if ready_at == now && pace.in_flight < pace.concurrent_max(limits, now) {
                    pace.in_flight += 1;
                    return Some(Turn { pacer: self, limits, started: now });
                }
                ready_at
            };
            if ready_at >= deadline {
                return None;
            } else if ready_at > now {
                tokio::time::sleep_until(ready_at).await;
            } else {
                self.send_ended.notified().await;
            }
        }
    }

    /// Pauses the account for a refusal that the provider has reported after its send had ended.
    pub(crate) fn throttle(&self, asked: Duration) {
        let now = Instant::now();
        let mut pace = self.pace.lock();
        // Reports that arrive during a pause concern sends from before it.
        let current = pace.pause.filter(|pause| now < pause.end);
        pace.throttle(asked, current.map_or(now, |pause| pause.start), now);
    }
}

impl Turn<'_> {
    /// Notes that the provider has accepted the message.
    pub(crate) fn succeed(&self) {
        self.pacer.pace.lock().pauses_in_a_row = 0;
    }

    /// Notes that the provider has asked for a delay, and returns the account's pause.
    pub(crate) fn throttle(&self, asked: Duration) -> Duration {
        self.pacer.pace.lock().throttle(asked, self.started, Instant::now())
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.pacer.pace.lock().end_send(self.limits, Instant::now());
        self.pacer.send_ended.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test]
    async fn refusals_of_concurrent_sends_make_one_pause_from_which_the_account_recovers() {
        let limits = SendLimits { concurrent_max: 8, rate_max: None };
        let mut pace = Pace { in_flight: 4, ..Pace::default() };
        let start = Instant::now();
        let pauses = [0; 3].map(|_| pace.throttle(Duration::ZERO, start, start));
        assert_eq!(pauses, [SECOND; 3]);
        let allowed =
            [1, 31, 61, 9_000].map(|age| pace.concurrent_max(limits, start + age * SECOND));
        assert_eq!(allowed, [2, 4, 8, 8]);
        assert_eq!(pace.throttle(Duration::ZERO, start + SECOND, start + SECOND), 2 * SECOND);
    }

    #[tokio::test]
    async fn reply_returns_before_a_backlog_of_announcements() {
        let limits = SendLimits { concurrent_max: 3, rate_max: Some((30, 60 * SECOND)) };
        let now = Instant::now();
        let mut pace = Pace { ended: [now; 30].into(), ..Pace::default() };
        let announcements = [0; 3].map(|_| pace.turn_away(limits, true, now).as_secs());
        assert_eq!(announcements, [60, 62, 64]);
        assert_eq!(pace.turn_away(limits, false, now).as_secs(), 60);
    }
}
