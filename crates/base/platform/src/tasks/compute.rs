//! A thread pool for CPU-bound work, separate from the async executors.
//!
//! At most [`QUEUED_JOBS_MAX`] jobs are queued. If a job panics, the panic resumes in the task that
//! awaits it. Jobs never wait for peers or timers, and short reads of the disk have pools of their own.

use std::collections::VecDeque;
use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};

use parking_lot::{Condvar, Mutex};
use tokio::sync::{Semaphore, oneshot};

/// Maximum number of queued or running jobs per pool, enough for one snapshot and tens of small
/// jobs. Callers wait when the pool is full.
const QUEUED_JOBS_MAX: usize = 64;
/// The nice value of a background thread. It gets about a tenth of a contended core.
#[cfg(target_os = "linux")]
const BACKGROUND_NICE: i32 = 10;

type Job = Box<dyn FnOnce() + Send>;

/// Runs long computations without blocking an async executor. Cheap to clone.
#[derive(Clone)]
pub struct Compute {
    pool: Option<Arc<Pool>>,
    /// How long each inline job takes, in Tokio time.
    inline_delay: Duration,
}

struct Pool {
    queue: Arc<Mutex<Queue>>,
    capacity: Arc<Semaphore>,
}

#[derive(Default)]
struct Queue {
    jobs: VecDeque<Job>,
    /// The threads that wait for a job. The last one gets the next, because its caches are warm.
    idle: Vec<Arc<Condvar>>,
    is_closed: bool,
}

impl Compute {
    /// Starts a pool of `threads` threads (at least one). They exit when the last clone is dropped.
    #[allow(clippy::disallowed_methods, reason = "the pool owns its threads")]
    pub fn threads(threads: usize) -> io::Result<Self> {
        let pool =
            Pool { queue: Arc::default(), capacity: Arc::new(Semaphore::new(QUEUED_JOBS_MAX)) };
        for number in 0..threads.max(1) {
            let queue = pool.queue.clone();
            thread::Builder::new()
                .name(format!("compute-{number}"))
                .spawn(move || worker_loop(&queue))?;
        }
        Ok(Self { pool: Some(Arc::new(pool)), inline_delay: Duration::ZERO })
    }

    /// Creates a `Compute` that runs each job in the awaiting task. Used by tests and the
    /// simulation, which must control every thread.
    pub fn inline() -> Self {
        Self::slow_inline(Duration::ZERO)
    }

    /// Like [`Self::inline`], but each result arrives after `delay`, as on a slow machine.
    pub fn slow_inline(delay: Duration) -> Self {
        Self { pool: None, inline_delay: delay }
    }

    /// Starts another pool, whose jobs never wait for those of this one. It is inline if this one is.
    pub fn sibling(&self, threads: usize) -> io::Result<Self> {
        if self.pool.is_some() { Self::threads(threads) } else { Ok(self.clone()) }
    }

    /// Lowers the scheduling priority of a pool with one thread, and of the threads that its later
    /// jobs start. Does nothing for an inline pool, or on systems other than Linux.
    pub async fn lower_priority(&self) {
        if self.pool.is_some() {
            self.run(lower_thread_priority).await;
        }
    }

    /// Runs `job` and returns its result. If the job panics, the panic resumes in the caller. Once
    /// queued, a job runs even if its future is dropped.
    pub fn run<T, F>(&self, job: F) -> impl Future<Output = T> + Send + 'static
    where
        T: Send + 'static,
        F: FnOnce() -> T + Send + 'static,
    {
        let Self { pool, inline_delay } = self.clone();
        async move {
            match pool {
                None => {
                    let result = job();
                    if !inline_delay.is_zero() {
                        // Boxing keeps the timer out of every caller's future.
                        Box::pin(tokio::time::sleep(inline_delay)).await;
                    }
                    result
                }
                Some(pool) => pool.run(job).await,
            }
        }
    }
}

impl Pool {
    async fn run<T, F>(&self, job: F) -> T
    where
        T: Send + 'static,
        F: FnOnce() -> T + Send + 'static,
    {
        let capacity =
            self.capacity.clone().acquire_owned().await.expect("the semaphore is never closed");
        let (reply, result) = oneshot::channel();
        let guarded = Box::new(move || {
            // If the caller has stopped waiting, the result is dropped.
            let _ = reply.send(catch_unwind(AssertUnwindSafe(job)));
            drop(capacity);
        });
        self.push(guarded);
        match result.await.expect("a job always sends a result, even if it panics") {
            Ok(value) => value,
            Err(panic) => resume_unwind(panic),
        }
    }

    /// Queues a job, and wakes at most one thread.
    fn push(&self, job: Job) {
        let mut queue = self.queue.lock();
        queue.jobs.push_back(job);
        let idle = queue.idle.pop();
        drop(queue);

        if let Some(idle) = idle {
            idle.notify_one();
        }
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        let mut queue = self.queue.lock();
        queue.is_closed = true;
        for idle in queue.idle.drain(..) {
            idle.notify_one();
        }
    }
}

/// Lowers the calling thread's priority. Only Linux has a nice value for each thread.
fn lower_thread_priority() {
    // This fails only if the priority is already lower.
    #[cfg(target_os = "linux")]
    let _ = rustix::process::setpriority_process(Some(rustix::thread::gettid()), BACKGROUND_NICE);
}

fn worker_loop(queue: &Mutex<Queue>) {
    let woken = Arc::new(Condvar::new());
    loop {
        let mut queue = queue.lock();
        if let Some(job) = queue.jobs.pop_front() {
            drop(queue);
            job();
        } else if queue.is_closed {
            return;
        } else {
            // This kind of condition variable has no spurious wakeups, so a thread is listed once.
            queue.idle.push(woken.clone());
            woken.wait(&mut queue);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn pool_and_inline_compute_return_the_same_result() {
        assert_eq!(Compute::inline().run(|| 6 * 7).await, 42);
        assert_eq!(Compute::threads(2).unwrap().run(|| 6 * 7).await, 42);
    }

    #[tokio::test(start_paused = true)]
    async fn sibling_of_a_slow_compute_is_slow_too() {
        let delay = Duration::from_millis(50);
        let began = tokio::time::Instant::now();
        Compute::slow_inline(delay).sibling(1).unwrap().run(|| ()).await;
        assert_eq!(began.elapsed(), delay);
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn lower_priority_affects_the_pool_but_not_the_caller() {
        let nice = || rustix::process::getpriority_process(Some(rustix::thread::gettid())).unwrap();
        let (before, pool) = (nice(), Compute::threads(1).unwrap());
        pool.lower_priority().await;
        Compute::inline().lower_priority().await;
        assert!(pool.run(nice).await >= BACKGROUND_NICE);
        assert_eq!(nice(), before);
    }

    #[tokio::test]
    async fn jobs_that_block_get_a_thread_each() {
        let compute = Compute::threads(3).unwrap();
        let all_running = Arc::new(std::sync::Barrier::new(3));
        for _ in 0..100 {
            let jobs = [(); 3].map(|()| all_running.clone());
            let jobs = jobs.map(|barrier| compute.run(move || barrier.wait().is_leader()));
            let leaders = futures::future::join_all(jobs).await;
            assert_eq!(leaders.iter().filter(|is_leader| **is_leader).count(), 1);
        }
    }

    #[tokio::test]
    async fn pool_survives_a_panicking_job() {
        let compute = Compute::threads(1).unwrap();
        let job = AssertUnwindSafe(compute.run(|| panic!("bad job")));
        let ended: Result<(), _> = futures::FutureExt::catch_unwind(job).await;
        assert!(ended.is_err());
        assert_eq!(compute.run(|| 1).await, 1);
    }
}
