//! Copies supervisors' queue pauses to a new cell before it starts running.
//!
//! From the moment it runs, a new cell pauses the queues that are paused in the existing cells, and
//! none that were resumed there in the meantime. The API edge pauses a queue across existing cells.
//! Pauses set in the routing configuration are not copied, because each cell adopts those itself.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use domain::ids::CellId;
use futures::future::join_all;
use pb::api::v1::{
    ErrorReason, ListQueuesRequest, PauseQueueRequest, QueueSteered, ResumeQueueRequest,
};
use pb::raft::v1::forward_answer::Response;
use pb::raft::v1::forward_call::Request;
use tokio::time::timeout;

use super::reconcile::{Reconciler, SYSTEM};

/// Timeout for a cell to list its queues. A cell that times out is skipped if another cell
/// responded.
const TELL_WAIT: Duration = Duration::from_secs(2);
/// The reason recorded when undoing a copied pause because supervisors have since resumed the
/// queue.
const RESUMED: &str = "the queue was resumed in all other cells";

/// Queues that supervisors have paused, by name, with the supervisor and the reason.
type Paused = BTreeMap<String, QueueSteered>;

impl Reconciler {
    /// Pauses the queues in a new cell that are paused in the other cells. An interrupted attempt
    /// keeps its progress.
    pub(super) async fn pause_as_elsewhere(&self, new: CellId) -> Result<(), String> {
        let mut ours = BTreeSet::new();
        loop {
            let elsewhere = self.paused_before(new).await?;
            if elsewhere.is_empty() && ours.is_empty() {
                return Ok(());
            }
            let here = self.paused_in(new).await;
            let here = here.ok_or("the new cell did not report its paused queues")?;
            let acts = acts(&elsewhere, &here, &mut ours);
            if acts.is_empty() {
                return Ok(());
            }
            // Run concurrently, because each action costs a round trip and a commit.
            let acting = acts.into_iter().map(|act| self.act_once(new, act));
            for acted in join_all(acting).await {
                acted?;
            }
            // Check again. A supervisor may have resumed a queue after the other cells were queried
            // but before it was paused here.
        }
    }

    async fn act_once(&self, new: CellId, act: Act) -> Result<(), String> {
        let request_id = self.env.random.uuid();
        let request = match act {
            Act::Pause(queue, steered) => Request::PauseQueue(PauseQueueRequest {
                queue,
                request_id,
                staff: steered.staff,
                reason: steered.reason,
            }),
            Act::Resume(queue) => Request::ResumeQueue(ResumeQueueRequest {
                queue,
                request_id,
                staff: SYSTEM.to_owned(),
                reason: RESUMED.to_owned(),
            }),
        };
        match self.cells.ask_leader(new, request).await {
            Ok(_) => Ok(()),
            Err(refusal) => match refusal.reason() {
                // A supervisor already made the same change.
                ErrorReason::QueuePaused | ErrorReason::QueueNotPaused => Ok(()),
                // The cell may not have adopted the routing configuration yet.
                _ => Err(refusal.message),
            },
        }
    }

    /// Returns the queues that supervisors have paused in the running cells, omitting those that
    /// are no longer in the routing configuration.
    async fn paused_before(&self, new: CellId) -> Result<Paused, String> {
        let parts = self.proposer.state().latest();
        let others = parts.cells.iter();
        let others = others.filter(|(id, cell)| cell.running && **id != new);
        let asking = others.map(|(id, cell)| async move {
            match self.paused_in(*id).await {
                Some(paused) => Ok(paused),
                None => Err(self.cells.answering(cell).await.len() * 2 > cell.voters().count()),
            }
        });
        let told = join_all(asking).await;
        // A cell that lost its quorum may never respond and must not block the new cell. A cell
        // that is only electing a leader will respond, so retry.
        if !told.iter().any(Result::is_ok) && told.contains(&Err(true)) {
            return Err("no running cell reported its paused queues".to_owned());
        }
        let plan = parts.plans.last().map(|stored| &stored.plan);
        let is_planned = |queue: &str| {
            let mut known = plan.into_iter().flat_map(|plan| plan.queues.keys());
            known.any(|known| known.as_str() == queue)
        };
        let mut all = Paused::new();
        for (queue, steered) in told.into_iter().flatten().flatten() {
            if is_planned(&queue) {
                all.entry(queue).or_insert(steered);
            }
        }
        Ok(all)
    }

    /// Returns the queues that supervisors have paused in a cell, or `None` if it does not respond
    /// in time.
    async fn paused_in(&self, cell: CellId) -> Option<Paused> {
        let asked = Request::ListQueues(ListQueuesRequest::default());
        let told = timeout(TELL_WAIT, self.cells.ask_leader(cell, asked)).await;
        let Ok(Ok(Response::ListQueues(listed))) = told else {
            return None;
        };
        let steered = listed.queues.into_iter();
        let paused = steered.filter_map(|view| {
            let steered = view.steered.filter(|steered| steered.paused)?;
            Some((view.queue, steered))
        });
        Some(paused.collect())
    }
}

/// A pause or resume to apply to the new cell.
#[derive(Debug, PartialEq)]
enum Act {
    Pause(String, QueueSteered),
    Resume(String),
}

/// Computes the actions that make a new cell's pauses match those of the other cells.
///
/// A queue that is paused only in the new cell is resumed only if this procedure paused it, as
/// tracked in `ours`. Any other such pause is a supervisor's request that has not reached the other
/// cells yet.
fn acts(elsewhere: &Paused, here: &Paused, ours: &mut BTreeSet<String>) -> Vec<Act> {
    let missing = elsewhere.iter();
    let missing = missing.filter(|(queue, _)| !here.contains_key(*queue));
    ours.extend(missing.clone().map(|(queue, _)| queue.clone()));
    let is_stale = |queue: &&String| here.contains_key(*queue) && !elsewhere.contains_key(*queue);
    let stale = ours.iter().filter(is_stale).cloned().map(Act::Resume);
    let pauses = missing.map(|(queue, steered)| Act::Pause(queue.clone(), steered.clone()));
    pauses.chain(stale).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn paused(queues: &[&str]) -> Paused {
        let by_sam = QueueSteered {
            paused: true,
            staff: "sam".to_owned(),
            ..QueueSteered::default()
        };
        let queues = queues.iter().map(|queue| (*queue).to_owned());
        queues.map(|queue| (queue, by_sam.clone())).collect()
    }

    fn pause(queue: &str) -> Act {
        let (queue, steered) = paused(&[queue]).pop_first().unwrap();
        Act::Pause(queue, steered)
    }

    #[test]
    fn only_missing_pauses_are_copied_to_a_new_cell() {
        let mut ours = BTreeSet::new();
        let told = acts(&paused(&["a", "b", "c"]), &paused(&["b"]), &mut ours);
        assert_eq!(told, [pause("a"), pause("c")]);
        let after = paused(&["a", "b", "c"]);
        assert_eq!(acts(&after, &after, &mut ours), []);
    }

    #[test]
    fn copied_pause_is_undone_if_the_queue_was_resumed_elsewhere() {
        let mut ours = BTreeSet::new();
        acts(&paused(&["a", "b"]), &paused(&[]), &mut ours);
        let here = paused(&["a", "b", "new"]);
        let told = acts(&paused(&["b"]), &here, &mut ours);
        assert_eq!(told, [Act::Resume("a".to_owned())]);
    }
}
