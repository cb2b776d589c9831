//! Supervises the archive's background tasks, which must run as long as the node does.
//!
//! A task that panics is restarted after a delay. It loses its in-memory state and resumes from the
//! cell states and the disk. The tasks are in `writer`, `eviction`, `anti_entropy` and
//! `maintenance`.

use std::future::Future;
use std::time::Duration;

use platform::{Executor, supervise};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// Delay before restarting a task that panicked, because the cause may still be present.
const RESTART_DELAY: Duration = Duration::from_secs(5);

/// Spawns the task that `make_task` creates, and restarts it after each panic until `stop` fires.
pub(super) fn spawn_supervised<B, F>(
    executor: &Executor,
    stop: CancellationToken,
    name: &'static str,
    make_task: B,
) where
    B: Fn() -> F + Clone + Send + 'static,
    F: Future<Output = ()> + Send + 'static,
{
    let (next, restart) = (executor.clone(), make_task.clone());
    let task = async move {
        let task = make_task();
        task.await;
    };
    supervise(executor, name, task, move || restart_after_delay(next, name, stop, restart))
        .detach();
}

fn restart_after_delay<B, F>(
    executor: Executor,
    name: &'static str,
    stop: CancellationToken,
    make_task: B,
) where
    B: Fn() -> F + Clone + Send + 'static,
    F: Future<Output = ()> + Send + 'static,
{
    let next = executor.clone();
    let delayed = async move {
        if stop.run_until_cancelled(sleep(RESTART_DELAY)).await.is_some() && !stop.is_cancelled() {
            spawn_supervised(&next, stop, name, make_task);
        }
    };
    executor.spawn(name, delayed).detach();
}

#[cfg(test)]
mod tests {
    use tokio::sync::mpsc;
    use tokio::time::{Instant, timeout};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn panicking_task_restarts_after_a_delay_until_stopped() {
        let (executor, stop) =
            (platform::memory::env(1).edge, CancellationToken::new().drop_guard());
        let (began, mut begins) = mpsc::channel(1);
        spawn_supervised(&executor, stop.token().clone(), "broken", move || {
            let began = began.clone();
            async move {
                began.send(()).await.expect("the receiver should be open");
                panic!("deliberate test panic");
            }
        });
        let start = Instant::now();
        for time in 0..3 {
            assert_eq!(begins.recv().await, Some(()));
            assert_eq!(start.elapsed().as_secs(), time * RESTART_DELAY.as_secs());
        }
        stop.token().cancel();
        let ended = timeout(RESTART_DELAY * 2, begins.recv()).await;
        assert_eq!(ended, Ok(None), "the task must not restart after the stop");
    }
}
