//! Lets minutes pass in a cluster without running all of their heartbeats and polls.

use std::time::Duration;

use platform::{Env, TimerClock};
use tokio::time::{Instant, sleep};

/// Twice the longest interval at which a task polls the timer clock.
const SETTLE_TIME: Duration = Duration::from_secs(2);
/// The most time that is skipped at once. A timer can fire this much too late.
const STEP_MAX: Duration = Duration::from_secs(20);
/// The interval at which a cell's leader looks for due timers.
const LEADER_ROUND: Duration = Duration::from_millis(100);

/// The end of a wait on the [`TimerClock`]. A test that polls during the first part of a wait skips
/// only the remainder, so that the cluster gets no extra time.
pub(crate) struct Deadline {
    clock: TimerClock,
    at: Instant,
}

impl Deadline {
    pub(crate) fn after(env: &Env, duration: Duration) -> Self {
        Self { clock: env.timer_clock.clone(), at: env.timer_clock.now() + duration }
    }

    pub(crate) fn remaining(&self) -> Duration {
        self.at.saturating_duration_since(self.clock.now())
    }
}

/// Lets `duration` pass on the [`TimerClock`], and a few seconds on Tokio's clock.
///
/// The start and the end pass at normal speed, so the nodes notice what the test has just done, and
/// act on what has become due. Conversations' timers, offers and remembered request IDs expire.
/// Connections, leases and tokens do not, and the wall clock is unaffected.
pub(crate) async fn fast_forward(env: &Env, duration: Duration) {
    if duration <= 2 * SETTLE_TIME {
        sleep(duration).await;
        return;
    }
    let clock = &env.timer_clock;
    let skip_until = clock.now() + duration - SETTLE_TIME;
    sleep(SETTLE_TIME).await;
    while clock.now() + STEP_MAX + LEADER_ROUND < skip_until {
        clock.advance(STEP_MAX);
        sleep(LEADER_ROUND).await;
    }
    clock.advance(skip_until - clock.now());
    sleep(SETTLE_TIME).await;
}

/// Like [`fast_forward`], but lets the nodes settle `stages` times. Use it for a series of delays,
/// each of which starts when a task notices the end of the previous one.
pub(crate) async fn fast_forward_in_stages(env: &Env, duration: Duration, stages: u32) {
    for _ in 0..stages {
        fast_forward(env, duration / stages).await;
    }
}
