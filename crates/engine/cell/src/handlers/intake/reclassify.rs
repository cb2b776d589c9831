//! Chooses the queue again for a conversation that was opened without a message, once its first
//! message arrives.
//!
//! The conversation is routed as if the message had come with the `Open` request. This runs in the
//! background and never delays a message. If the leader changes first, it runs again when the
//! customer reconnects or sends another message.
//!
//! It uses `classify`, `routing_hook` and `last_agent`. The ACD decides what happens to the queue
//! position.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use acd::command::{Classify, Command, Open};
use acd::conversation::Conversation;
use acd::conversation::transcript::Item;
use types::ids::{ConversationId, Sequence};

use crate::handlers::LeaderHandler;

/// Upper bound on the time to choose a queue from a first message, in milliseconds. The steps
/// involved, calling the external routing service and reading the archive, have shorter timeouts.
const CLASSIFY_TIMEOUT_MS: u64 = 5_000;

/// A customer stream's flag that its conversation's first message leaves the queue unchanged. That
/// result is not logged, so every later message would otherwise compute it again.
#[derive(Clone, Default)]
pub(crate) struct QueueConfirmed(Arc<AtomicBool>);

impl LeaderHandler {
    /// Starts a background task that routes the conversation by its first message, if that is still
    /// pending.
    ///
    /// `stored` is the sequence number of the message that was just committed. A later message
    /// starts the task again only if the first attempt has timed out, and never once the task has set
    /// `confirmed`.
    pub(crate) fn spawn_reclassify(
        &self,
        id: ConversationId,
        stored: Option<Sequence>,
        confirmed: Option<&QueueConfirmed>,
    ) {
        if confirmed.is_some_and(|confirmed| confirmed.0.load(Ordering::Relaxed)) {
            return;
        }
        let opening = self.handle.view().with(|cell, _| {
            let state = cell.state();
            let found = state.conversation(id)?;
            let first_message = found.unclassified_first_message()?;
            let is_later = stored.is_some_and(|stored| stored != first_message.sequence);
            let in_progress =
                is_later && state.now().since_ms(first_message.at) < CLASSIFY_TIMEOUT_MS;
            equivalent_open(found, &first_message).filter(|_| !in_progress)
        });
        let Some(open) = opening else {
            return;
        };
        let (leader, confirmed) = (self.clone(), confirmed.cloned().unwrap_or_default());
        let task = async move { leader.reclassify(id, open, confirmed).await };
        self.handle.env().edge.spawn("sorting", task).detach();
    }

    async fn reclassify(
        &self,
        conversation: ConversationId,
        mut open: Open,
        confirmed: QueueConfirmed,
    ) {
        open.intake_matches = self.classify(&open).await;
        open.hook_result = self.call_routing_hook(&open).await;
        open.closed = self.out_of_hours(&open, "");
        let moves = self.handle.view().with(|cell, _| {
            let state = cell.state();
            let found = state.conversation(conversation);
            found.is_some_and(|found| state.would_reroute(found, &open))
        });
        // If no rule or hook depends on the message, there is no need to log that it was
        // classified.
        if !moves && open.intake_matches.is_none() && self.hook.is_none() {
            confirmed.0.store(true, Ordering::Relaxed);
            return;
        }
        if moves && !self.admit_move(&open) {
            return;
        }
        if moves && open.closed.is_none() {
            open.last_agent = self.last_agent(&open).await;
        }
        open.body = None;
        let open = Box::new(open);
        let reclassify = Command::Classify(Classify { conversation, open });
        // On failure, this runs again when the customer sends another message or reconnects.
        if let Err(error) = self.handle.execute(reclassify).await {
            let reason = crate::requests::action_error(&error).reason().as_str_name();
            tracing::info!(%conversation, reason, "failed to classify a conversation");
        }
    }
}

/// Builds the `Open` command that the customer would have sent with this first message.
fn equivalent_open(found: &Conversation, first_message: &Item) -> Option<Open> {
    let message = first_message.message()?;
    let opening = Open::new(
        message.id.clone(),
        found.account.clone(),
        found.customer.clone(),
        found.site.clone(),
    );
    Some(Open {
        thread: found.thread.clone(),
        display_name: found.display_name.to_string(),
        language: found.language.clone(),
        topics: found.topics.iter().map(ToString::to_string).collect(),
        attributes: found.attributes.to_vec(),
        body: Some(message.body.clone()),
        previous: found.previous,
        ..opening
    })
}
