//! A thread pool for CPU-bound work, separate from the async executors.
//!
//! At most [`QUEUED_JOBS_MAX`] jobs are queued. If a job panics, the panic resumes in the task that
//! awaits it. Jobs never wait for peers or timers, and short reads of the disk have pools of their own.

use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Arc, mpsc};
use std::time::Duration;
use std::{io, thread};

use parking_lot::Mutex;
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
    jobs: mpsc::SyncSender<Job>,
    capacity: Arc<Semaphore>,
}

impl Compute {
    /// Starts a pool of `threads` threads (at least one). They exit when the last clone is dropped.
    #[allow(clippy::disallowed_methods, reason = "the pool owns its threads")]
    pub fn threads(threads: usize) -> io::Result<Self> {
        let (jobs, queue) = mpsc::sync_channel::<Job>(QUEUED_JOBS_MAX);
        let queue = Arc::new(Mutex::new(queue));
        for number in 0..threads.max(1) {
            let queue = queue.clone();
            thread::Builder::new()
                .name(format!("compute-{number}"))
                .spawn(move || worker_loop(&queue))?;
        }
        let capacity = Arc::new(Semaphore::new(QUEUED_JOBS_MAX));
        Ok(Self { pool: Some(Arc::new(Pool { jobs, capacity })), inline_delay: Duration::ZERO })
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
        // This never blocks, because the semaphore admits no more jobs than the channel can hold.
        self.jobs.send(guarded).expect("worker threads live as long as the pool");
        match result.await.expect("a job always sends a result, even if it panics") {
            Ok(value) => value,
            Err(panic) => resume_unwind(panic),
        }
    }
}

/// Lowers the calling thread's priority. Only Linux has a nice value for each thread.
fn lower_thread_priority() {
    // This fails only if the priority is already lower.
    #[cfg(target_os = "linux")]
    let _ = rustix::process::setpriority_process(Some(rustix::thread::gettid()), BACKGROUND_NICE);
}

fn worker_loop(queue: &Mutex<mpsc::Receiver<Job>>) {
    loop {
        // Blocking while holding the lock is intentional: one idle thread waits on the queue and
        // the others wait on the lock.
        let job = queue.lock().recv();
        match job {
            Ok(job) => job(),
            Err(mpsc::RecvError) => return,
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
    async fn pool_survives_a_panicking_job() {
        let compute = Compute::threads(1).unwrap();
        let job = AssertUnwindSafe(compute.run(|| panic!("bad job")));
        let ended: Result<(), _> = futures::FutureExt::catch_unwind(job).await;
        assert!(ended.is_err());
        assert_eq!(compute.run(|| 1).await, 1);
    }
}
