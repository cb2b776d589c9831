//! Detects when a node's executors did not run their tasks in time.
//!
//! A timer on each executor measures how late it fires. The cause can be a paused process, a starved
//! virtual machine, swapping, a task that does not yield, or more work than the threads can do. A
//! stall of `raft` delays heartbeats, and one of `edge` delays clients and forwarded requests.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use platform::{Env, Throttle};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

/// The interval of the timer. A stall is measured as up to this much shorter than it was.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// The smallest delay that counts as a stall.
const STALL_MIN: Duration = Duration::from_millis(250);
/// Minimum interval between log messages.
const LOG_INTERVAL: Duration = Duration::from_secs(1);
/// How often the process's CPU time is read. A stall's CPU usage covers up to this much before it.
const CPU_SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// The stalls of one executor since the node started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct StallTotals {
    pub(crate) count: u64,
    pub(crate) duration: Duration,
}

/// The CPU time that the process had used at one moment.
struct CpuSample {
    taken_at: Instant,
    seconds: Option<f64>,
}

impl CpuSample {
    fn take(env: &Env) -> Self {
        Self { taken_at: Instant::now(), seconds: env.usage.cpu_seconds() }
    }

    /// Returns the CPU usage since `earlier`, in percent of one core.
    fn percent_since(&self, earlier: &Self) -> Option<f64> {
        let used_seconds = self.seconds? - earlier.seconds?;
        let elapsed = self.taken_at - earlier.taken_at;
        Some((100.0 * used_seconds / elapsed.as_secs_f64()).round())
    }
}

/// The stalls of a node, by the name of the executor. Cheap to clone.
#[derive(Clone, Default)]
pub struct Stalls(Arc<Mutex<BTreeMap<&'static str, StallTotals>>>);

impl Stalls {
    /// Spawns the tasks that count and log the stalls of both executors until `stop` is canceled.
    pub fn spawn_monitors(&self, env: &Env, stop: &CancellationToken) {
        for executor in [&env.raft, &env.edge] {
            self.0.lock().insert(executor.name(), StallTotals::default());
            let watching = self.clone().watch(executor.name(), env.clone());
            let watching = stop.clone().run_until_cancelled_owned(watching);
            executor.spawn("stall monitor", watching).detach();
        }
    }

    async fn watch(self, executor: &'static str, env: Env) {
        let log = Throttle::default();
        let mut cpu = CpuSample::take(&env);
        loop {
            if cpu.taken_at.elapsed() >= CPU_SAMPLE_INTERVAL {
                cpu = CpuSample::take(&env);
            }
            let due = env.timer_clock.next_poll(CHECK_INTERVAL);
            sleep_until(due).await;
            let delay = due.elapsed();
            if delay < STALL_MIN {
                continue;
            }
            self.record(executor, delay);
            if log.is_due(LOG_INTERVAL) {
                let cpu_percent = CpuSample::take(&env).percent_since(&cpu);
                tracing::warn!(
                    executor,
                    at_least_ms = cluster::forward::millis(delay),
                    cpu_percent,
                    "this node stalled; check for overload, CPU starvation, swapping or a paused machine"
                );
            }
        }
    }

    fn record(&self, executor: &'static str, delay: Duration) {
        let mut by_executor = self.0.lock();
        let totals = by_executor.entry(executor).or_default();
        totals.count += 1;
        totals.duration += delay;
    }

    /// Returns the stalls of each executor.
    pub(crate) fn totals(&self) -> BTreeMap<&'static str, StallTotals> {
        self.0.lock().clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_late_timer_counts_as_a_stall() {
        let stalls = Stalls::default();
        let on_both = |totals: StallTotals| BTreeMap::from([("edge", totals), ("raft", totals)]);
        stalls.spawn_monitors(&platform::memory::env(1), &CancellationToken::new());
        tokio::time::sleep(Duration::from_millis(10_100)).await;
        assert_eq!(stalls.totals(), on_both(StallTotals::default()));

        tokio::time::advance(Duration::from_millis(500)).await;
        tokio::time::sleep(Duration::from_secs(10)).await;
        let once = StallTotals { count: 1, duration: Duration::from_millis(400) };
        assert_eq!(stalls.totals(), on_both(once));
    }
}
