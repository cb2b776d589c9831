//! Makes a change of the routing configuration say where the tickets of its removed queues go.
//!
//! The `tickets` service stores the answer before the configuration is proposed. It has no effect
//! while the queue exists, so a change that then fails moves nothing.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use ports::QueueTickets;
use ports::requests::access::visibility::queue_config;
use ports::requests::errors::{field_invalid, forming};
use ports::requests::validate;
use proto_api::v1::{ApplyRoutingConfigRequest, Refusal, ValidationError};
use tokio::sync::SetOnce;
use types::routing_config::RoutingConfig;

use super::handler::ControlHandler;

/// The `tickets` service, which starts after the control group.
pub type QueueTicketsSlot = Arc<SetOnce<Weak<dyn QueueTickets>>>;

/// Returns the successor of each queue that `edited` removes, or that the request names.
fn successors(
    active: &RoutingConfig,
    edited: &RoutingConfig,
    request: &ApplyRoutingConfigRequest,
) -> Result<BTreeMap<String, Option<String>>, Refusal> {
    let removed = active.queues.keys().filter(|id| !edited.queues.contains_key(*id));
    let mut successors = BTreeMap::from_iter(removed.map(|id| (id.to_string(), None)));

    for (from, to) in &request.move_tickets {
        validate::name("move_tickets", from)?;
        validate::name("move_tickets", to)?;
        if queue_config(edited, from).is_some() {
            let problem = format!("moves the tickets of {from}, which is not removed");
            return Err(field_invalid("move_tickets", problem));
        }
        if queue_config(edited, to).is_none() {
            let problem = format!("names {to}, which is no queue of the new configuration");
            return Err(field_invalid("move_tickets", problem));
        }
        successors.insert(from.clone(), Some(to.clone()));
    }
    Ok(successors)
}

/// Returns the error for a removed queue without a successor. `count` is `None` if it is unknown.
fn open_tickets(queue: &str, count: Option<u32>) -> ValidationError {
    let state = match count {
        Some(1) => "has 1 unresolved ticket".to_owned(),
        Some(count) => format!("has {count} unresolved tickets"),
        None => "may have unresolved tickets in a cell that does not answer".to_owned(),
    };
    let mut error = ValidationError {
        message: format!("the removed queue {queue} {state}; name a queue to move its tickets to"),
        path: vec!["queue".to_owned(), queue.to_owned()],
        ..ValidationError::default()
    };
    error.metadata.insert("reason".to_owned(), "openTickets".to_owned());
    error.metadata.extend(count.map(|count| ("count".to_owned(), count.to_string())));
    error
}

impl ControlHandler {
    /// Returns an error for each removed queue whose tickets have nowhere to go. If there is none, it
    /// stores where they go, except in a dry run.
    pub(super) async fn provide_for_tickets(
        &self,
        active: &RoutingConfig,
        edited: &RoutingConfig,
        request: &ApplyRoutingConfigRequest,
    ) -> Result<Vec<ValidationError>, Refusal> {
        let successors = successors(active, edited, request)?;
        if successors.is_empty() {
            return Ok(Vec::new());
        }
        let tickets = self.queue_tickets.get().and_then(Weak::upgrade);
        let tickets = tickets.ok_or_else(|| forming("the ticket service"))?;

        let mut errors = Vec::new();
        if successors.values().any(Option::is_none) {
            let counts = tickets.count_unresolved().await;
            for (queue, _) in successors.iter().filter(|(_, successor)| successor.is_none()) {
                let count = counts.as_ref().map(|counts| counts.get(queue).copied().unwrap_or(0));
                if count != Some(0) {
                    errors.push(open_tickets(queue, count));
                }
            }
        }

        if errors.is_empty() && !request.dry_run {
            self.proposer.confirm_reads().await?;
            tickets.set_successors(&successors).await?;
        }
        Ok(errors)
    }
}
