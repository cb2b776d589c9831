//! Supervises the archive's background tasks, which must run as long as the node does.
//!
//! A task that panics is restarted after a delay. It loses its in-memory state and resumes from the
//! cell states and the disk. The tasks are in `writer`, `eviction`, `anti_entropy` and
//! `maintenance`.

use std::future::Future;
use std::time::Duration;

use runtime::{Lane, Stop, supervise};
use tokio::time::sleep;

/// Delay before restarting a task that panicked, because the cause may still be present.
const AGAIN: Duration = Duration::from_secs(5);

/// Spawns the task that `make_task` creates, and restarts it after each panic until `stop` fires.
pub(super) fn tend<B, F>(lane: &Lane, stop: Stop, name: &'static str, begin: B)
where
    B: Fn() -> F + Clone + Send + 'static,
    F: Future<Output = ()> + Send + 'static,
{
    let (next, anew) = (lane.clone(), (stop, begin.clone()));
    let task = async move {
        let task = begin();
        task.await;
    };
    supervise(lane, name, task, move || begin_anew(next, name, anew)).detach();
}

fn begin_anew<B, F>(lane: Lane, name: &'static str, (stop, begin): (Stop, B))
where
    B: Fn() -> F + Clone + Send + 'static,
    F: Future<Output = ()> + Send + 'static,
{
    let next = lane.clone();
    let pausing = async move {
        if stop.unless(sleep(AGAIN)).await.is_some() {
            tend(&next, stop, name, begin);
        }
    };
    lane.spawn(name, pausing).detach();
}

#[cfg(test)]
mod tests {
    use runtime::StopSource;
    use tokio::sync::mpsc;
    use tokio::time::{Instant, timeout};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn panicking_task_restarts_after_a_delay_until_stopped() {
        let (lane, stop) = (runtime::memory::env(1).edge, StopSource::new());
        let (began, mut begins) = mpsc::channel(1);
        tend(&lane, stop.token(), "broken", move || {
            let began = began.clone();
            async move {
                began.send(()).await.expect("the receiver should be open");
                panic!("deliberate test panic");
            }
        });
        let start = Instant::now();
        for time in 0..3 {
            assert_eq!(begins.recv().await, Some(()));
            assert_eq!(start.elapsed().as_secs(), time * AGAIN.as_secs());
        }
        stop.stop();
        let ended = timeout(AGAIN * 2, begins.recv()).await;
        assert_eq!(ended, Ok(None), "the task must not restart after the stop");
    }
}
