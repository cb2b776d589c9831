//! Lets minutes pass in a cluster without running all of their heartbeats and polls.

use std::time::Duration;

use platform::Env;
use tokio::time::sleep;

/// Twice the longest interval at which a task polls the timer clock.
const SETTLE_TIME: Duration = Duration::from_secs(2);
/// The most time that is skipped at once. A timer can fire this much too late.
const STEP_MAX: Duration = Duration::from_secs(20);
/// The interval at which a cell's leader looks for due timers.
const LEADER_ROUND: Duration = Duration::from_millis(100);

/// Lets `duration` pass on the [`platform::TimerClock`], and a few seconds on Tokio's clock.
///
/// The start and the end pass at normal speed, so the nodes notice what the test has just done, and
/// act on what has become due. Conversations' timers, offers and remembered request IDs expire.
/// Connections, leases and tokens do not, and the wall clock is unaffected.
pub(crate) async fn fast_forward(env: &Env, duration: Duration) {
    assert!(duration >= 2 * SETTLE_TIME, "{duration:?} is too short to skip");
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
