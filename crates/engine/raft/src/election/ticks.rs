//! The async runtime for openraft: Tokio, with the ticks of all groups on a node aligned.
//!
//! By default each replica ticks at its own phase, and these wakeups dominate the CPU usage of an
//! idle process. Aligning the ticks lets one wakeup serve all groups.
//!
//! A tick that has work to do is never early and at most `TICK_INTERVAL` late. Other timers are not
//! delayed. Each node picks a random phase, so nodes that start together do not tick together.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use openraft::async_runtime::Instant as _;
use openraft::{AsyncRuntime, OptionalSend, TokioInstant, TokioRuntime};
use parking_lot::Mutex;
use platform::Random;
use tokio::sync::Notify;

/// The interval between openraft's timer ticks, which are aligned across all Raft groups on a node
/// so that they share wakeups. It is shorter than openraft's tick period, so no tick is lost.
const TICK_INTERVAL: Duration = Duration::from_millis(20);
/// How long openraft batches disk write notifications. It uses the same `sleep_until` call as for
/// ticks, but these sleeps must not be aligned because that would delay commits.
const IO_BATCH_WINDOW: Duration = Duration::from_micros(1);

tokio::task_local! {
    /// The ticker of the replica that the current task belongs to. openraft does not identify the
    /// tasks that it spawns, so each task inherits this from its parent.
    static TICKER: Ticker;
}

/// Schedules the periodic openraft timer ticks of one replica.
#[derive(Debug, Clone)]
struct Ticker {
    /// The instant from which the ticks of all replicas on this node are counted, so that they
    /// coincide.
    origin: TokioInstant,
    pause: Arc<TickPause>,
}

impl Ticker {
    /// Waits for the first aligned tick at or after `due` at which ticks are not paused.
    async fn tick(self, mut due: TokioInstant) {
        loop {
            TokioRuntime::sleep_until(aligned(due, self.origin)).await;
            let Some(until) = self.pause.until() else {
                return;
            };
            tokio::select! {
                biased;
                () = self.pause.resumed.notified() => due = TokioInstant::now(),
                () = TokioRuntime::sleep_until(aligned(until, self.origin)) => due = until,
            }
        }
    }
}

/// Pauses a follower's ticks just after it receives a heartbeat.
///
/// A follower uses ticks only to check its election timeout, so it needs none until the shortest one
/// has passed.
#[derive(Debug, Default)]
pub(crate) struct TickPause {
    until: Mutex<Option<TokioInstant>>,
    resumed: Notify,
}

impl TickPause {
    /// Pauses ticks for `duration`, starting now.
    pub(crate) fn begin(&self, duration: Duration) {
        *self.until.lock() = Some(TokioInstant::now() + duration);
    }

    /// Resumes ticks. Called when the replica becomes leader, so that no pause outlasts its term.
    pub(crate) fn end(&self) {
        if self.until.lock().take().is_some() {
            self.resumed.notify_one();
        }
    }

    /// Returns when the pause ends, or `None` if ticks are not paused.
    fn until(&self) -> Option<TokioInstant> {
        let until = *self.until.lock();
        until.filter(|until| *until > TokioInstant::now())
    }
}

/// The schedule of openraft timer ticks that all replicas on a node share, so that one wakeup
/// serves all of them.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TickSchedule {
    origin: TokioInstant,
}

impl TickSchedule {
    /// Creates a schedule that starts now, with a random phase.
    pub(crate) fn with_random_phase(random: &Random) -> Self {
        let phase = random.below(u64::try_from(TICK_INTERVAL.as_micros()).unwrap_or(0));
        let origin = TokioInstant::now() + Duration::from_micros(phase);
        Self { origin }
    }

    /// Waits for the next multiple of `interval` on this schedule, which all groups reach together.
    pub(crate) async fn next_multiple_of(self, interval: Duration) {
        let soon = TokioInstant::now() + Duration::from_millis(1);
        TokioRuntime::sleep_until(round_up(soon, self.origin, interval)).await;
    }

    /// Runs `starting` so that every task openraft spawns from it follows this schedule, except
    /// while `pause` is active.
    pub(crate) fn scope<F: Future>(
        self,
        pause: Arc<TickPause>,
        starting: F,
    ) -> impl Future<Output = F::Output> {
        let origin = self.origin;
        TICKER.scope(Ticker { origin, pause }, starting)
    }
}

/// Rounds `deadline` up to the next multiple of `TICK_INTERVAL` after `origin`.
fn aligned(deadline: TokioInstant, origin: TokioInstant) -> TokioInstant {
    round_up(deadline, origin, TICK_INTERVAL)
}

fn round_up(deadline: TokioInstant, origin: TokioInstant, interval: Duration) -> TokioInstant {
    let since = deadline.saturating_duration_since(origin);
    let over = since.as_micros() % interval.as_micros();
    let over = Duration::from_micros(u64::try_from(over).unwrap_or(0));
    if over.is_zero() { deadline } else { deadline + (interval - over) }
}

/// A Tokio runtime adapter that aligns `sleep_until`, which openraft uses for its ticks.
#[derive(Debug)]
pub struct AlignedTickRuntime(TokioRuntime);

impl AsyncRuntime for AlignedTickRuntime {
    type JoinError = <TokioRuntime as AsyncRuntime>::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::JoinHandle<T>;
    type Sleep = BoxFuture<'static, ()>;
    type Instant = TokioInstant;
    type TimeoutError = <TokioRuntime as AsyncRuntime>::TimeoutError;
    type Timeout<R, T: Future<Output = R> + OptionalSend> =
        <TokioRuntime as AsyncRuntime>::Timeout<R, T>;
    type ThreadLocalRng = <TokioRuntime as AsyncRuntime>::ThreadLocalRng;
    type Mpsc = <TokioRuntime as AsyncRuntime>::Mpsc;
    type Watch = <TokioRuntime as AsyncRuntime>::Watch;
    type Oneshot = <TokioRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        // A replica started without a `Host` gets its own schedule.
        let ticker = TICKER
            .try_with(Ticker::clone)
            .unwrap_or_else(|_| Ticker { origin: TokioInstant::now(), pause: Arc::default() });
        TokioRuntime::spawn(TICKER.scope(ticker, future))
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        Box::pin(TokioRuntime::sleep(duration))
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        let is_tick = deadline.saturating_duration_since(TokioInstant::now()) > IO_BATCH_WINDOW;
        match TICKER.try_with(Ticker::clone) {
            Ok(ticker) if is_tick => Box::pin(ticker.tick(deadline)),
            _ => Box::pin(TokioRuntime::sleep_until(deadline)),
        }
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(
        duration: Duration,
        future: F,
    ) -> Self::Timeout<R, F> {
        TokioRuntime::timeout(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        deadline: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        TokioRuntime::timeout_at(deadline, future)
    }

    fn is_panic(join_error: &Self::JoinError) -> bool {
        TokioRuntime::is_panic(join_error)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        TokioRuntime::thread_rng()
    }

    fn new(threads: usize) -> Self {
        Self(TokioRuntime::new(threads))
    }

    fn block_on<F, T>(&mut self, future: F) -> T
    where
        F: Future<Output = T>,
    {
        self.0.block_on(future)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use futures::future::join_all;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn ticks_align_within_a_node_but_not_across_nodes() {
        let begun = TokioInstant::now();
        // Returns the phase, within the tick interval, at which a tick due after `due_ms` fires.
        let tick = |schedule: TickSchedule, due_ms: u64| {
            let due = begun + Duration::from_millis(due_ms);
            schedule.scope(Arc::default(), async move {
                let ticking = AlignedTickRuntime::spawn(async move {
                    AlignedTickRuntime::sleep_until(due).await;
                    (TokioInstant::now() - begun).as_millis() % TICK_INTERVAL.as_millis()
                });
                ticking.await.unwrap()
            })
        };
        let nodes = (0..8).map(|seed| TickSchedule::with_random_phase(&Random::from_seed(seed)));
        let nodes: Vec<TickSchedule> = nodes.collect();
        let one = join_all(nodes.iter().map(|node| tick(*node, 101))).await;
        let other = join_all(nodes.iter().map(|node| tick(*node, 207))).await;
        assert_eq!(one, other);
        let phases: BTreeSet<u128> = one.into_iter().collect();
        assert!(phases.len() > 2, "{phases:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn paused_replica_does_not_tick_until_pause_ends_or_it_leads() {
        let (begun, pause) = (TokioInstant::now(), Arc::<TickPause>::default());
        let schedule = TickSchedule { origin: begun };
        let tick = |due_ms: u64| {
            let due = begun + Duration::from_millis(due_ms);
            schedule.scope(Arc::clone(&pause), async move {
                AlignedTickRuntime::sleep_until(due).await;
                begun.elapsed().as_millis()
            })
        };
        assert_eq!(tick(20).await, 20);
        pause.begin(Duration::from_millis(100));
        assert_eq!(tick(40).await, 120);
        pause.begin(Duration::from_millis(100));
        let leads = async {
            tokio::time::sleep(Duration::from_millis(30)).await;
            pause.end();
        };
        assert_eq!(tokio::join!(tick(140), leads).0, 160);
        assert_eq!(tick(180).await, 180, "a leader's ticks are not paused");
    }

    #[tokio::test(start_paused = true)]
    async fn disk_write_notifications_do_not_wait_for_a_tick() {
        for seed in 0..8 {
            let gathering = async {
                tokio::time::sleep(2 * TICK_INTERVAL).await;
                let begun = TokioInstant::now();
                AlignedTickRuntime::sleep_until(begun + IO_BATCH_WINDOW).await;
                begun.elapsed()
            };
            let schedule = TickSchedule::with_random_phase(&Random::from_seed(seed));
            let took = schedule.scope(Arc::default(), gathering).await;
            assert!(took <= Duration::from_millis(2), "{took:?}");
        }
    }

    #[test]
    fn tick_is_rounded_up_to_the_next_interval() {
        let origin = TokioInstant::now();
        let at = |micros| origin + Duration::from_micros(micros);
        assert_eq!(aligned(at(0), origin), at(0));
        assert_eq!(aligned(at(1), origin), at(20_000));
        assert_eq!(aligned(at(20_000), origin), at(20_000));
        assert_eq!(aligned(at(20_312), origin), at(40_000));
        assert_eq!(aligned(at(3_599_999_999), origin), at(3_600_000_000));
    }
}
