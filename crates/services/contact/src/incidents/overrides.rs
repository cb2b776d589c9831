//! Sets and removes the overrides of playbooks in the cells. Every step is idempotent.
//!
//! Invariant: undoing a step removes only what incidents did, and only once no incident needs it. A
//! pause belongs to the incidents if it has their author and their reason. A reinforcement is a
//! separate record for each incident.

use futures::future::join_all;
use kit::{CELL_WAIT_MS, Entity as _, Transaction};
use proto_api::v1::{
    ErrorReason, GetQueueRequest, PauseQueueRequest, QueueOverride, Refusal, ResumeQueueRequest,
};
use types::routing_config::QUEUE_REINFORCEMENT;

use crate::incidents::stored::{ReinforcementRecord, Step};
use crate::incidents::{Incidents, SYSTEM, model};

/// The start of the reason for a pause. The incident's ID follows.
const PAUSE_REASON: &str = "playbook of incident ";

kit::entity!(|reinforcement| ReinforcementRecord {
    kind: QUEUE_REINFORCEMENT,
    reserved: true,
    id: format!("{}/{}/{}", reinforcement.incident, reinforcement.pool, reinforcement.queue),
});

impl Step {
    pub(crate) fn is_same_override(&self, other: &Self) -> bool {
        self.queue == other.queue && self.pool == other.pool
    }

    pub(crate) fn is_pause(&self) -> bool {
        self.pool.is_empty()
    }
}

/// Executes an incident's unfinished steps. Returns those that succeeded in every cell, each with
/// its line for the timeline.
pub(crate) async fn run(service: &Incidents, incident: u64, steps: &[Step]) -> Vec<(Step, String)> {
    let pending = steps.iter().filter(|step| !step.is_done).cloned();
    let (pauses, reinforcements): (Vec<_>, Vec<_>) = pending.partition(Step::is_pause);
    let mut done = reinforce(service, incident, reinforcements).await;
    let calls = pauses.into_iter().map(|step| async move {
        let outcome = if step.is_wanted {
            pause(service, incident, &step.queue).await
        } else {
            resume(service, incident, &step).await
        };
        let outcome = match outcome {
            Err(refused) if refused.reason() == ErrorReason::QueueNotFound => "no longer exists",
            outcome => outcome.ok()?,
        };
        let line = format!("Queue {} {outcome}.", step.queue);
        Some((step, line))
    });
    done.extend(join_all(calls).await.into_iter().flatten());
    done
}

async fn reinforce(service: &Incidents, incident: u64, steps: Vec<Step>) -> Vec<(Step, String)> {
    if steps.is_empty() {
        return Vec::new();
    }
    let mut writes = Transaction::default();
    for step in &steps {
        let record =
            ReinforcementRecord { queue: step.queue.clone(), pool: step.pool.clone(), incident };
        if step.is_wanted {
            writes.put(&record);
        } else {
            writes.delete::<ReinforcementRecord>(&record.id());
        }
    }
    if !commit_in_all_cells(service, &writes).await {
        return Vec::new();
    }
    let describe = |step: Step| {
        let queue = &step.queue;
        let pool = &step.pool;
        let line = if step.is_wanted {
            format!("Queue {queue} was reinforced with the pool {pool}.")
        } else {
            format!("The reinforcement of queue {queue} with the pool {pool} has ended.")
        };
        (step, line)
    };
    steps.into_iter().map(describe).collect()
}

/// Returns true if every cell has committed the transaction or found a precondition false.
pub(crate) async fn commit_in_all_cells(service: &Incidents, writes: &Transaction) -> bool {
    let store = &service.context.store;
    store.ask_cells(|cell| store.commit(cell, writes.clone())).await.require_all().is_ok()
}

async fn pause(service: &Incidents, incident: u64, queue: &str) -> Result<&'static str, Refusal> {
    let request = PauseQueueRequest {
        queue: queue.to_owned(),
        request_id: service.context.env.random.uuid(),
        supervisor: SYSTEM.to_owned(),
        reason: format!("{PAUSE_REASON}{}", model::public_id(incident)),
    };
    let api = &service.context.api;
    match (api.call_as_system_with_deadline(&request, CELL_WAIT_MS)).await {
        Ok(_) => Ok("was paused"),
        Err(refused) if refused.reason() == ErrorReason::QueuePaused => Ok("was already paused"),
        Err(refused) => Err(refused),
    }
}

async fn resume(service: &Incidents, incident: u64, step: &Step) -> Result<&'static str, Refusal> {
    let active = model::active(&service.context.store).await?;
    let mut steps = active.iter().flat_map(|record| &record.steps);
    if steps.any(|other| other.is_wanted && other.is_same_override(step)) {
        return Ok("stays paused for another incident");
    }
    let api = &service.context.api;
    let queue = step.queue.clone();
    let request = GetQueueRequest { queue };
    let found = (api.call_as_system_with_deadline(&request, CELL_WAIT_MS)).await?;
    let is_foreign = |current: QueueOverride| {
        current.paused
            && !(current.supervisor == SYSTEM && current.reason.starts_with(PAUSE_REASON))
    };
    let current = found.queue.and_then(|view| view.supervisor_override);
    if current.is_some_and(is_foreign) {
        return Ok("stays paused, because a supervisor paused it");
    }
    let request = ResumeQueueRequest {
        queue: request.queue,
        request_id: service.context.env.random.uuid(),
        supervisor: SYSTEM.to_owned(),
        reason: format!("end of the {PAUSE_REASON}{}", model::public_id(incident)),
    };
    match (api.call_as_system_with_deadline(&request, CELL_WAIT_MS)).await {
        Ok(_) => Ok("was resumed"),
        Err(refused) if refused.reason() == ErrorReason::QueueNotPaused => Ok("was not paused"),
        Err(refused) => Err(refused),
    }
}
