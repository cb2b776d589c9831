//! Copies supervisors' queue pauses to a new cell before it starts running.
//!
//! From the moment it runs, a new cell pauses the queues that are paused in the existing cells, and
//! none that were resumed there in the meantime. The API edge pauses a queue across existing cells.
//! Pauses set in the routing configuration are not copied, because each cell adopts those itself.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use proto_api::v1::{
    ErrorReason, ListQueuesRequest, PauseQueueRequest, QueueOverride, ResumeQueueRequest,
};
use tokio::time::timeout;
use types::ids::CellId;

use super::reconcile::{Reconciler, SYSTEM_AUTHOR};

/// Timeout for a cell to list its queues. A cell that times out is skipped if another cell
/// responded.
const LIST_QUEUES_TIMEOUT: Duration = Duration::from_secs(2);
/// The reason recorded when undoing a copied pause because supervisors have since resumed the
/// queue.
const RESUME_REASON: &str = "the queue was resumed in all other cells";

/// Queues that supervisors have paused, by name, with the supervisor and the reason.
type PausedQueues = BTreeMap<String, QueueOverride>;

impl Reconciler {
    /// Pauses the queues in a new cell that are paused in the other cells. An interrupted attempt
    /// keeps its progress.
    pub(super) async fn copy_queue_pauses(&self, new: CellId) -> Result<(), String> {
        let mut ours = BTreeSet::new();
        loop {
            let elsewhere = self.paused_in_running_cells(new).await?;
            if elsewhere.is_empty() && ours.is_empty() {
                return Ok(());
            }
            let here = self.paused_in(new).await;
            let here = here.ok_or("the new cell did not report its paused queues")?;
            let actions = pause_actions(&elsewhere, &here, &mut ours);
            if actions.is_empty() {
                return Ok(());
            }
            // Run concurrently, because each action costs a round trip and a commit.
            let pending = actions.into_iter().map(|action| self.apply_pause_action(new, action));
            for outcome in join_all(pending).await {
                outcome?;
            }
            // Check again. A supervisor may have resumed a queue after the other cells were queried
            // but before it was paused here.
        }
    }

    async fn apply_pause_action(&self, new: CellId, action: PauseAction) -> Result<(), String> {
        let request_id = self.env.random.uuid();
        let result = match action {
            PauseAction::Pause(queue, queue_override) => {
                let request = PauseQueueRequest {
                    queue,
                    request_id,
                    supervisor: queue_override.supervisor,
                    reason: queue_override.reason,
                };
                self.cells.call_leader(new, request).await.map(drop)
            }
            PauseAction::Resume(queue) => {
                let request = ResumeQueueRequest {
                    queue,
                    request_id,
                    supervisor: SYSTEM_AUTHOR.to_owned(),
                    reason: RESUME_REASON.to_owned(),
                };
                self.cells.call_leader(new, request).await.map(drop)
            }
        };
        match result {
            Ok(()) => Ok(()),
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
    async fn paused_in_running_cells(&self, new: CellId) -> Result<PausedQueues, String> {
        let state = self.proposer.state().latest();
        let others = state.cells.iter();
        let others = others.filter(|(id, cell)| cell.running && **id != new);
        let requests = others.map(|(id, cell)| async move {
            match self.paused_in(*id).await {
                Some(paused) => Ok(paused),
                None => {
                    Err(self.cells.reachable_voters(cell).await.len() * 2 > cell.voters().count())
                }
            }
        });
        let result = join_all(requests).await;
        // A cell that lost its quorum may never respond and must not block the new cell. A cell
        // that is only electing a leader will respond, so retry.
        if !result.iter().any(Result::is_ok) && result.contains(&Err(true)) {
            return Err("no running cell reported its paused queues".to_owned());
        }
        let config = state.routing_configs.last().map(|stored| &stored.config);
        let is_configured = |queue: &str| {
            let mut known = config.into_iter().flat_map(|config| config.queues.keys());
            known.any(|known| known.as_str() == queue)
        };
        let mut all = PausedQueues::new();
        for (queue, queue_override) in result.into_iter().flatten().flatten() {
            if is_configured(&queue) {
                all.entry(queue).or_insert(queue_override);
            }
        }
        Ok(all)
    }

    /// Returns the queues that supervisors have paused in a cell, or `None` if it does not respond
    /// in time.
    async fn paused_in(&self, cell: CellId) -> Option<PausedQueues> {
        let request = ListQueuesRequest::default();
        let result = timeout(LIST_QUEUES_TIMEOUT, self.cells.call_leader(cell, request)).await;
        let Ok(Ok(listed)) = result else {
            return None;
        };
        let queues = listed.queues.into_iter();
        let paused = queues.filter_map(|view| {
            let queue_override =
                view.supervisor_override.filter(|queue_override| queue_override.paused)?;
            Some((view.queue, queue_override))
        });
        Some(paused.collect())
    }
}

/// A pause or resume to apply to the new cell.
#[derive(Debug, PartialEq)]
enum PauseAction {
    Pause(String, QueueOverride),
    Resume(String),
}

/// Computes the actions that make a new cell's queue pauses match those of the other cells.
///
/// A queue that is paused only in the new cell is resumed only if its pause was copied there by
/// this module, as tracked in `ours`. Any other such pause is a supervisor's request that has not
/// reached the other cells yet.
fn pause_actions(
    elsewhere: &PausedQueues,
    here: &PausedQueues,
    ours: &mut BTreeSet<String>,
) -> Vec<PauseAction> {
    let missing = elsewhere.iter();
    let missing = missing.filter(|(queue, _)| !here.contains_key(*queue));
    ours.extend(missing.clone().map(|(queue, _)| queue.clone()));
    let is_stale = |queue: &&String| here.contains_key(*queue) && !elsewhere.contains_key(*queue);
    let stale = ours.iter().filter(is_stale).cloned().map(PauseAction::Resume);
    let pauses = missing
        .map(|(queue, queue_override)| PauseAction::Pause(queue.clone(), queue_override.clone()));
    pauses.chain(stale).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn paused(queues: &[&str]) -> PausedQueues {
        let by_sam = QueueOverride {
            paused: true,
            supervisor: "sam".to_owned(),
            ..QueueOverride::default()
        };
        let queues = queues.iter().map(|queue| (*queue).to_owned());
        queues.map(|queue| (queue, by_sam.clone())).collect()
    }

    fn pause(queue: &str) -> PauseAction {
        let (queue, queue_override) = paused(&[queue]).pop_first().unwrap();
        PauseAction::Pause(queue, queue_override)
    }

    #[test]
    fn only_missing_pauses_are_copied_to_a_new_cell() {
        let mut ours = BTreeSet::new();
        let result = pause_actions(&paused(&["a", "b", "c"]), &paused(&["b"]), &mut ours);
        assert_eq!(result, [pause("a"), pause("c")]);
        let after = paused(&["a", "b", "c"]);
        assert_eq!(pause_actions(&after, &after, &mut ours), []);
    }

    #[test]
    fn copied_pause_is_undone_if_the_queue_was_resumed_elsewhere() {
        let mut ours = BTreeSet::new();
        pause_actions(&paused(&["a", "b"]), &paused(&[]), &mut ours);
        let here = paused(&["a", "b", "new"]);
        let result = pause_actions(&paused(&["b"]), &here, &mut ours);
        assert_eq!(result, [PauseAction::Resume("a".to_owned())]);
    }
}
