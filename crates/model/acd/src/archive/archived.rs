//! Answers commands and queries about archived conversations, using a copy read from an archive.
//!
//! A command gets the same reply as if the conversation were still in the state, and nothing is
//! modified. The `storage` crate finds the copy. See `archive` for when a conversation is removed
//! from the state.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use types::ids::AgentId;

use crate::apply::DEFECT_RETRY_MS;
use crate::command::refusal::Refusal;
use crate::command::reply::{CommandResult, Opened, Reply};
use crate::command::{Command, Open};
use crate::conversation::transcript::{Author, ItemKind};
use crate::conversation::{Conversation, Phase};
use crate::decide::{self, wrong_state};
use crate::event::batch::EventBatch;
use crate::state::State;

impl State {
    /// Evaluates a command against an archived conversation. A retry gets its original reply, and
    /// any other command is refused.
    ///
    /// # Errors
    /// Returns the refusal that the conversation would have produced while in the state.
    pub fn reply_for_archived(&self, archived: &Arc<Conversation>, command: &Command) -> Reply {
        let mut scratch = Self::new(self.meta.cell);
        scratch.meta = self.meta.clone();
        scratch.routing_configs = self.routing_configs.clone();
        scratch.queues = self.queues.clone();
        scratch.agents = self.agents.clone();
        scratch.conversations.insert(archived.id.index, archived.clone());
        let outcome = catch_unwind(AssertUnwindSafe(|| {
            let mut batch = EventBatch::new(&scratch);
            let done = decide::decide(&mut batch, command)?;
            if batch.finish().is_empty() { Ok(done) } else { Err(wrong_state(archived)) }
        }));
        outcome.unwrap_or_else(|_| {
            Err(Refusal::MachineDefect {
                conversation: Some(archived.id),
                index: self.meta.applied,
                retry_after_ms: DEFECT_RETRY_MS,
            })
        })
    }
}

/// Number of a customer's most recent conversations that are examined by intake rules and when
/// deduplicating a retried `Open`.
///
/// A retry reaches the archive after ten minutes at the earliest, and rarely after this many other
/// conversations.
pub const RECENT_CONVERSATIONS_MAX: usize = 8;

/// Returns the original reply to an `Open` if the archived conversation contains its message.
///
/// # Errors
/// Returns a refusal if the request ID was used with a different message.
pub fn replay_archived_open(
    archived: &Conversation,
    open: &Open,
) -> Result<Option<CommandResult>, Refusal> {
    let Some(body) = open.body.as_ref().filter(|_| archived.thread == open.thread) else {
        return Ok(None);
    };
    let sent = decide::find_sent_message(archived, &open.request_id, &Author::Customer, body)?;
    Ok(sent.map(|sent| {
        CommandResult::Opened(Opened {
            conversation: sent.conversation,
            queue: archived.queue.clone(),
            sequence: Some(sent.sequence),
            existing: true,
            text: Arc::default(),
        })
    }))
}

impl Conversation {
    /// Returns the agents who owned the conversation, sent a message or added a note.
    pub fn participants(&self) -> BTreeSet<AgentId> {
        let mut found = BTreeSet::new();
        for item in &self.items {
            match item.kind {
                ItemKind::Joined { agent, .. } => drop(found.insert(agent)),
                ItemKind::Message(message) => found.extend(agent_of(&message.author)),
                _ => {}
            }
        }
        found.extend(self.remarks.iter().filter_map(|remark| agent_of(&remark.author)));
        if let Phase::Closed(closed) = &self.phase {
            found.extend(closed.agent.clone());
        }
        found
    }

    /// Returns the leader's wall clock at the last transcript item, in Unix milliseconds. For an
    /// ended conversation, this approximates its end time.
    pub fn last_wall_ms(&self) -> u64 {
        let last = self.items.last().map(|item| item.wall_ms);
        last.unwrap_or(self.created_wall_ms).max(self.created_wall_ms)
    }
}

fn agent_of(author: &Author) -> Option<AgentId> {
    match author {
        Author::Agent(agent) => Some(agent.clone()),
        _ => None,
    }
}
