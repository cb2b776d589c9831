//! Named executors, through which every task is spawned.
//!
//! A task's panic is logged with the executor and task names, even if the task is never awaited.
//! Tasks log within the executor's tracing span, which distinguishes nodes that share a process.
//! The `real` module builds the runtimes. Owners restart their own tasks, using `supervise` to
//! detect panics.

use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::FutureExt;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tracing::{Instrument, Span};

/// A named handle for spawning tasks on a Tokio runtime.
#[derive(Clone, Debug)]
pub struct Executor {
    name: &'static str,
    handle: Handle,
    span: Span,
}

impl Executor {
    /// Creates an executor that spawns tasks on the runtime of `handle`.
    pub fn new(name: &'static str, handle: Handle) -> Self {
        Self { name, handle, span: Span::none() }
    }

    /// Returns a copy of this executor whose tasks log within `span`. This identifies a node that
    /// shares its process with others. A single-node process needs no span and avoids the overhead.
    #[must_use]
    pub fn with_span(&self, span: Span) -> Self {
        Self { span, ..self.clone() }
    }

    /// Returns the span that this executor's tasks log within, for use by tasks that libraries
    /// spawn directly.
    pub fn span(&self) -> &Span {
        &self.span
    }

    /// Returns the executor's name.
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// Returns the underlying Tokio runtime handle, for libraries that require one.
    pub fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Spawns `future`. Dropping the returned task does not stop it.
    #[allow(clippy::disallowed_methods, reason = "all tasks are spawned through this method")]
    pub fn spawn<T, F>(&self, name: &'static str, future: F) -> Task<T>
    where
        T: Send + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        let executor = self.name;
        let guarded = AssertUnwindSafe(future).catch_unwind().map(move |ended| {
            // Discard the panic message, because it may contain customer data.
            ended.map_err(|_payload| {
                tracing::error!(lane = executor, task = name, "a task panicked");
                TaskError::Panicked
            })
        });
        Task { join: self.handle.spawn(guarded.instrument(self.span.clone())) }
    }
}

/// The reason that a task ended without a result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TaskError {
    /// The task panicked. The source location has been logged.
    #[error("the task panicked")]
    Panicked,
    /// The task was aborted, or its runtime has shut down.
    #[error("the task was aborted")]
    Aborted,
}

/// A handle to a running task. Await it for the result, or drop or [`Task::detach`] it to leave it
/// running.
#[must_use = "await the task, detach it, or bind it to a guard"]
#[derive(Debug)]
pub struct Task<T> {
    join: JoinHandle<Result<T, TaskError>>,
}

impl<T> Task<T> {
    /// Cancels the task at its next await point.
    pub fn abort(&self) {
        self.join.abort();
    }

    /// Returns true if the task has completed, panicked or been aborted.
    pub fn is_finished(&self) -> bool {
        self.join.is_finished()
    }

    /// Leaves the task running in the background.
    pub fn detach(self) {}

    /// Returns a guard that aborts the task when dropped.
    pub fn abort_on_drop(self) -> AbortOnDrop<T> {
        AbortOnDrop { task: self }
    }
}

impl<T> Future for Task<T> {
    type Output = Result<T, TaskError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.join.poll_unpin(cx).map(|joined| match joined {
            Ok(ended) => ended,
            Err(_) => Err(TaskError::Aborted),
        })
    }
}

/// Aborts its task when dropped.
#[derive(Debug)]
pub struct AbortOnDrop<T> {
    task: Task<T>,
}

impl<T> Future for AbortOnDrop<T> {
    type Output = Result<T, TaskError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.task.poll_unpin(cx)
    }
}

impl<T> Drop for AbortOnDrop<T> {
    fn drop(&mut self) {
        self.task.abort();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn test_executor() -> Executor {
        Executor::new("test", Handle::current())
    }

    #[tokio::test]
    async fn task_returns_its_result() {
        assert_eq!(test_executor().spawn("sum", async { 1 + 1 }).await, Ok(2));
    }

    #[tokio::test]
    async fn panic_is_reported_without_its_message() {
        let task = test_executor().spawn("broken", async { panic!("out of {}", "order") });
        let ended: Result<(), TaskError> = task.await;
        assert_eq!(ended, Err(TaskError::Panicked));
        assert_eq!(ended.unwrap_err().to_string(), "the task panicked");
    }

    #[tokio::test]
    async fn a_dropped_guard_aborts_its_task() {
        let (alive, ended) = tokio::sync::oneshot::channel::<()>();
        let task = test_executor().spawn("waiting", async move {
            let _alive = alive;
            std::future::pending::<()>().await;
        });
        drop(task.abort_on_drop());
        assert!(ended.await.is_err());
    }
}
