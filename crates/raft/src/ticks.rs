//! The async runtime for openraft: Tokio, with the ticks of all groups on a node aligned.
//!
//! By default each replica ticks about 50 times per second at its own phase, and these wakeups
//! dominate the CPU usage of an idle process. Aligning the ticks lets one wakeup serve all groups.
//!
//! A tick that has work to do is never early and at most `TICK_INTERVAL` late. Other timers are not
//! delayed. Each node picks a random phase, so nodes that start together do not tick together.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use openraft::async_runtime::Instant as _;
use openraft::{AsyncRuntime, OptionalSend, TokioInstant, TokioRuntime};
use parking_lot::Mutex;
use runtime::Random;
use tokio::sync::Notify;

/// The interval between aligned ticks. It is close to openraft's shortest tick period, so no tick
/// is lost.
const STEP: Duration = Duration::from_millis(20);
/// How long openraft batches disk write notifications. It uses the same `sleep_until` call as for
/// ticks, but these sleeps must not be aligned because that would delay commits.
const GATHERS: Duration = Duration::from_micros(1);

tokio::task_local! {
    /// The ticker of the replica that the current task belongs to. openraft does not identify the
    /// tasks that it spawns, so each task inherits this from its parent.
    static BEAT: Beat;
}

/// Schedules the ticks of one replica.
#[derive(Debug, Clone)]
struct Beat {
    /// The instant from which the node's aligned ticks are counted.
    origin: TokioInstant,
    rest: Arc<Rest>,
}

impl Beat {
    /// Waits for the first aligned tick at or after `due` at which ticks are not paused.
    async fn tick(self, mut due: TokioInstant) {
        loop {
            TokioRuntime::sleep_until(aligned(due, self.origin)).await;
            let Some(until) = self.rest.until() else {
                return;
            };
            tokio::select! {
                biased;
                () = self.rest.over.notified() => due = TokioInstant::now(),
                () = TokioRuntime::sleep_until(until) => due = until,
            }
        }
    }
}

/// Pauses a follower's ticks just after it receives a heartbeat.
///
/// A follower uses ticks only to check its election timeout, which is always longer than one
/// heartbeat interval.
#[derive(Debug, Default)]
pub(crate) struct Rest {
    until: Mutex<Option<TokioInstant>>,
    over: Notify,
}

impl Rest {
    /// Pauses ticks for `duration`, starting now.
    pub(crate) fn begin(&self, lasts: Duration) {
        *self.until.lock() = Some(TokioInstant::now() + lasts);
    }

    /// Resumes ticks. Called when the replica becomes leader, because ticks drive its heartbeats.
    pub(crate) fn end(&self) {
        if self.until.lock().take().is_some() {
            self.over.notify_one();
        }
    }

    /// Returns when the pause ends, or `None` if ticks are not paused.
    fn until(&self) -> Option<TokioInstant> {
        let until = *self.until.lock();
        until.filter(|until| *until > TokioInstant::now())
    }
}

/// The tick schedule shared by all replicas on a node.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Moments {
    origin: TokioInstant,
}

impl Moments {
    /// Creates a schedule that starts now, with a random phase.
    pub(crate) fn draw(random: &Random) -> Self {
        let phase = random.below(u64::try_from(STEP.as_micros()).unwrap_or(0));
        let origin = TokioInstant::now() + Duration::from_micros(phase);
        Self { origin }
    }

    /// Runs `starting` so that every task openraft spawns from it follows this schedule, except
    /// while `pause` is active.
    pub(crate) fn keep<F: Future>(
        self,
        rest: Arc<Rest>,
        starting: F,
    ) -> impl Future<Output = F::Output> {
        let origin = self.origin;
        BEAT.scope(Beat { origin, rest }, starting)
    }
}

/// Rounds `deadline` up to the next multiple of `TICK_INTERVAL` after `origin`.
fn aligned(deadline: TokioInstant, origin: TokioInstant) -> TokioInstant {
    let since = deadline.saturating_duration_since(origin);
    let over = since.as_micros() % STEP.as_micros();
    let over = Duration::from_micros(u64::try_from(over).unwrap_or(0));
    if over.is_zero() {
        deadline
    } else {
        deadline + (STEP - over)
    }
}

/// A Tokio runtime adapter that aligns `sleep_until`, which openraft uses for its ticks.
#[derive(Debug)]
pub struct Ticking(TokioRuntime);

impl AsyncRuntime for Ticking {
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
        let beat = BEAT.try_with(Beat::clone).unwrap_or_else(|_| Beat {
            origin: TokioInstant::now(),
            rest: Arc::default(),
        });
        TokioRuntime::spawn(BEAT.scope(beat, future))
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        Box::pin(TokioRuntime::sleep(duration))
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        let is_tick = deadline.saturating_duration_since(TokioInstant::now()) > GATHERS;
        match BEAT.try_with(Beat::clone) {
            Ok(beat) if is_tick => Box::pin(beat.tick(deadline)),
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
        let tick = |moments: Moments, due_ms: u64| {
            let due = begun + Duration::from_millis(due_ms);
            moments.keep(Arc::default(), async move {
                let ticking = Ticking::spawn(async move {
                    Ticking::sleep_until(due).await;
                    (TokioInstant::now() - begun).as_millis() % STEP.as_millis()
                });
                ticking.await.unwrap()
            })
        };
        let nodes = (0..8).map(|seed| Moments::draw(&Random::from_seed(seed)));
        let nodes: Vec<Moments> = nodes.collect();
        let one = join_all(nodes.iter().map(|node| tick(*node, 101))).await;
        let other = join_all(nodes.iter().map(|node| tick(*node, 207))).await;
        assert_eq!(one, other);
        let phases: BTreeSet<u128> = one.into_iter().collect();
        assert!(phases.len() > 2, "{phases:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn paused_replica_does_not_tick_until_pause_ends_or_it_leads() {
        let (begun, rest) = (TokioInstant::now(), Arc::<Rest>::default());
        let moments = Moments { origin: begun };
        let tick = |due_ms: u64| {
            let due = begun + Duration::from_millis(due_ms);
            moments.keep(Arc::clone(&rest), async move {
                Ticking::sleep_until(due).await;
                begun.elapsed().as_millis()
            })
        };
        assert_eq!(tick(20).await, 20);
        rest.begin(Duration::from_millis(100));
        assert_eq!(tick(40).await, 120);
        rest.begin(Duration::from_millis(100));
        let leads = async {
            tokio::time::sleep(Duration::from_millis(30)).await;
            rest.end();
        };
        assert_eq!(tokio::join!(tick(140), leads).0, 160);
        assert_eq!(tick(180).await, 180, "a leader's ticks are not paused");
    }

    #[tokio::test(start_paused = true)]
    async fn disk_write_notifications_do_not_wait_for_a_tick() {
        for seed in 0..8 {
            let gathering = async {
                tokio::time::sleep(2 * STEP).await;
                let begun = TokioInstant::now();
                Ticking::sleep_until(begun + GATHERS).await;
                begun.elapsed()
            };
            let moments = Moments::draw(&Random::from_seed(seed));
            let took = moments.keep(Arc::default(), gathering).await;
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
