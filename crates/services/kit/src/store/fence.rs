//! Stops the writes of a job that has completed, in every group.
//!
//! A deposed leader can still run a timer, and its transactions can arrive late. A precondition on the
//! job's own record protects only that record's group. A fence protects all groups, and also covers
//! the services that the job calls, which know nothing of it.
//!
//! Invariant: once [`Fence::close`] has returned, no transaction from within [`Fence::guard`] commits.

use futures::future::try_join_all;
use ports::requests::errors::refusal;
use proto_api::v1::{ErrorReason, Refusal};
use records::{Key, Precondition};

use crate::{DAY_MS, Entity as _, ServiceContext, Transaction};

/// How long a fence stays closed. A deposed leader stops its timers within seconds of running time.
const CLOSED_MS: u64 = 30 * DAY_MS;

tokio::task_local! {
    /// The record whose existence stops the transactions of the current future.
    static GUARDED_BY: Key;
}

/// Exists in every group once a fence is closed.
#[derive(Clone, PartialEq, prost::Message)]
struct ClosedFence {
    #[prost(string, tag = "1")]
    id: String,
    #[prost(uint64, tag = "2")]
    expires_wall_ms: u64,
}

crate::entity!(|closed| ClosedFence {
    kind: "closed_fence",
    reserved: true,
    id: closed.id.clone(),
    expires_at_ms: closed.expires_wall_ms,
});

/// The fence of one job.
pub struct Fence<'a> {
    context: &'a ServiceContext,
    id: String,
}

impl<'a> Fence<'a> {
    /// Returns the fence of a job. No other job may ever have the same `job_id`.
    pub fn new(context: &'a ServiceContext, job_id: &str) -> Self {
        // A backup can have an unfinished job in one group, and its closed fence in another. The
        // restored cluster has a new ID, and so can finish the job.
        Self { context, id: format!("{}/{job_id}", context.cluster_id) }
    }

    /// Runs `work`, whose commits to the [`Store`](crate::Store) fail with `CONFLICT` once the fence
    /// is closed. This does not extend to tasks that it spawns, or to commands for the engine.
    pub fn guard<F: Future>(&self, work: F) -> impl Future<Output = F::Output> {
        GUARDED_BY.scope(Key::new(ClosedFence::KIND, &self.id), work)
    }

    /// Closes the fence in every group. This is idempotent.
    ///
    /// # Errors
    /// Returns a failure to reach a group's leader.
    pub async fn close(&self) -> Result<(), Refusal> {
        let store = &self.context.store;
        let expires_wall_ms = self.context.now_ms() + CLOSED_MS;
        let mut writes = Transaction::default();
        writes.put(&ClosedFence { id: self.id.clone(), expires_wall_ms }).use_reserve();
        let commits = store.groups().into_iter().map(|group| store.commit(group, writes.clone()));
        try_join_all(commits).await.map(drop)
    }
}

/// Returns the precondition for the transactions of the current future, if a fence guards it.
pub(crate) fn precondition() -> Option<Precondition> {
    GUARDED_BY.try_with(|key| Precondition::Absent(key.clone())).ok()
}

/// Returns the refusal of a transaction whose fence is closed.
pub(crate) fn closed() -> Refusal {
    refusal(ErrorReason::Conflict, "another node has completed this job")
}
