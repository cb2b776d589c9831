//! Answers commands and queries about archived conversations, using a copy read from an archive.
//!
//! A command gets the same reply as if the conversation were still in the state, and nothing is
//! modified. The `storage` crate finds the copy. See `archive` for when a conversation is removed
//! from the state.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use super::apply::DEFECT_RETRY_MS;
use super::command::{Command, Open};
use super::conversation::{Conversation, Phase};
use super::decide::{self, wrong_state};
use super::draft::Draft;
use super::refusal::Refusal;
use super::reply::{Done, Opened, Reply};
use super::state::State;
use super::transcript::{Author, ItemKind};
use crate::ids::{AgentId, CellTime};

impl State {
    /// Evaluates a command against an archived conversation. A retry gets its original reply, and
    /// any other command is refused.
    ///
    /// # Errors
    /// Returns the refusal that the conversation would have produced while in the state.
    pub fn answer_for_left(&self, left: &Arc<Conversation>, command: &Command) -> Reply {
        let mut alone = Self::new(self.meta.cell);
        alone.meta = self.meta.clone();
        alone.plans = self.plans.clone();
        alone.queues = self.queues.clone();
        alone.agents = self.agents.clone();
        alone.conversations.insert(left.id.index, left.clone());
        let judged = catch_unwind(AssertUnwindSafe(|| {
            let mut draft = Draft::new(&alone);
            let done = decide::decide(&mut draft, command)?;
            if draft.finish().is_empty() {
                Ok(done)
            } else {
                Err(wrong_state(left))
            }
        }));
        judged.unwrap_or_else(|_| {
            Err(Refusal::MachineDefect {
                conversation: Some(left.id),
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
pub const EARLIER_MAX: usize = 8;

/// Returns the original reply to an `Open` if the archived conversation contains its message.
///
/// # Errors
/// Returns a refusal if the request ID was used with a different message.
pub fn opened_before(left: &Conversation, open: &Open) -> Result<Option<Done>, Refusal> {
    let Some(body) = &open.body else {
        return Ok(None);
    };
    let sent = decide::recall_message(left, &open.request_id, &Author::Customer, body)?;
    Ok(sent.map(|sent| {
        Done::Opened(Opened {
            conversation: sent.conversation,
            queue: left.queue.clone(),
            sequence: Some(sent.sequence),
            existing: true,
            text: Arc::default(),
        })
    }))
}

impl Conversation {
    /// Returns the agents who owned the conversation, sent a message or added a note.
    pub fn took_part(&self) -> BTreeSet<AgentId> {
        let mut found = BTreeSet::new();
        for item in &self.items {
            match item.kind {
                ItemKind::Joined { agent, .. } => drop(found.insert(agent)),
                ItemKind::Message(message) => found.extend(agent_of(&message.author)),
                _ => {}
            }
        }
        found.extend(
            self.remarks
                .iter()
                .filter_map(|remark| agent_of(&remark.author)),
        );
        if let Phase::Closed(closed) = &self.phase {
            found.extend(closed.agent.clone());
        }
        found
    }

    /// Returns each agent's handle time in milliseconds. Time that the transcript does not account
    /// for, such as wrap-up, is attributed to the last agent.
    pub fn work_by_agent(&self) -> BTreeMap<AgentId, u64> {
        let mut work = BTreeMap::new();
        let (mut agent, mut since) = (None, None);
        for item in &self.items {
            let ends = matches!(
                item.kind,
                ItemKind::Joined { .. }
                    | ItemKind::Requeued { .. }
                    | ItemKind::Held { .. }
                    | ItemKind::TransferredToQueue { .. }
                    | ItemKind::TransferredToAgent { .. }
                    | ItemKind::Closed { .. }
            );
            if ends && let (Some(agent), Some(since)) = (&agent, since.take()) {
                *work.entry(AgentId::clone(agent)).or_default() += item.at.since_ms(since);
            }
            match item.kind {
                ItemKind::Joined { agent: joined, .. } => {
                    (agent, since) = (Some(joined), Some(item.at));
                }
                ItemKind::Resumed => since = Some(item.at),
                _ => {}
            }
        }
        let told: u64 = work.values().sum();
        let last = match &self.phase {
            Phase::Closed(closed) => closed.agent.clone(),
            phase => phase.owner().cloned(),
        };
        if let Some(last) = last.or(agent) {
            *work.entry(last).or_default() += self.handled_ms.saturating_sub(told);
        }
        work
    }

    /// Returns the leader's wall clock at the last transcript item, in Unix milliseconds. For an
    /// ended conversation, this approximates its end time.
    pub fn last_wall_ms(&self) -> u64 {
        let last = self.items.last().map(|item| item.wall_ms);
        last.unwrap_or(self.created_wall_ms)
            .max(self.created_wall_ms)
    }

    /// Returns when the conversation entered its last queue and, if an agent accepted it there, how
    /// many milliseconds it waited.
    pub fn last_line(&self) -> (CellTime, Option<u64>) {
        let (mut came, mut waited_ms) = (self.aged_from, None);
        for item in &self.items {
            match item.kind {
                ItemKind::TransferredToQueue { .. } => (came, waited_ms) = (item.at, None),
                ItemKind::Joined { .. } if waited_ms.is_none() => {
                    waited_ms = Some(item.at.since_ms(came));
                }
                _ => {}
            }
        }
        (came, waited_ms)
    }
}

fn agent_of(author: &Author) -> Option<AgentId> {
    match author {
        Author::Agent(agent) => Some(agent.clone()),
        _ => None,
    }
}
