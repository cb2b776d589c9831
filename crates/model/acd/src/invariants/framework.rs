//! The `Invariant` trait, its inputs, and the type that reports a violation.
//!
//! An invariant modifies only its own tracking state. A violation identifies the rule and the
//! affected objects. Each invariant has its own file, and `checker` runs them in order.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::InvariantKind;
use super::reference::{self, AgentWorkload};
use super::shadow::ShadowState;
use crate::Applied;
use crate::command::Entry;
use crate::conversation::Conversation;
use crate::event::{DeadlineSubject, Event};
use crate::state::State;
use types::ids::{AgentId, ConversationId, LogIndex, QueueId};

/// The object that a violation concerns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ViolationSubject {
    /// The cell as a whole.
    Cell,
    /// A conversation.
    Conversation(ConversationId),
    /// An agent.
    Agent(AgentId),
    /// A conversation and an agent.
    ConversationAndAgent(ConversationId, AgentId),
    /// A queue.
    Queue(QueueId),
}

impl From<ConversationId> for ViolationSubject {
    fn from(id: ConversationId) -> Self {
        Self::Conversation(id)
    }
}

impl From<&AgentId> for ViolationSubject {
    fn from(name: &AgentId) -> Self {
        Self::Agent(name.clone())
    }
}

impl From<&QueueId> for ViolationSubject {
    fn from(name: &QueueId) -> Self {
        Self::Queue(name.clone())
    }
}

impl fmt::Display for ViolationSubject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cell => f.write_str("the cell"),
            Self::Conversation(id) => write!(f, "conversation {id}"),
            Self::Agent(name) => write!(f, "agent {name}"),
            Self::ConversationAndAgent(id, name) => write!(f, "conversation {id} and agent {name}"),
            Self::Queue(name) => write!(f, "queue {name}"),
        }
    }
}

/// A violation of an invariant.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{what}")]
pub struct InvariantViolation {
    /// The invariant that was violated.
    pub rule: InvariantKind,
    /// The object that the violation concerns.
    pub subject: ViolationSubject,
    /// A description of what was observed.
    pub what: String,
}

/// The result of checking an invariant.
pub(super) type CheckResult = Result<(), InvariantViolation>;

/// Returns an error that reports a violation of `rule`.
pub(super) fn violated(
    rule: InvariantKind,
    about: impl Into<ViolationSubject>,
    what: impl Into<String>,
) -> CheckResult {
    Err(InvariantViolation { rule, subject: about.into(), what: what.into() })
}

/// An applied log entry, with its outcome and the resulting state.
pub(super) struct AppliedEntry<'s> {
    /// The state after the entry was applied.
    pub(super) state: &'s State,
    /// The log entry.
    pub(super) entry: &'s Entry,
    /// The reply and events that the entry produced.
    pub(super) applied: &'s Applied,
}

/// A complete state, prepared for a full check.
pub(super) struct FullState<'s> {
    /// The cell state.
    pub(super) state: &'s State,
    /// The capacity that each agent has in use, computed from the records.
    pub(super) work: BTreeMap<AgentId, AgentWorkload>,
}

impl<'s> FullState<'s> {
    pub(super) fn new(state: &'s State) -> Self {
        let work = reference::work(state);
        Self { state, work }
    }
}

/// The conversations and agents that an entry affected.
#[derive(Default)]
pub(super) struct TouchedRecords<'e> {
    /// The log indexes of the affected conversations.
    pub(super) conversations: BTreeSet<LogIndex>,
    /// The agents who may have become available.
    pub(super) freed: BTreeSet<&'e AgentId>,
}

impl<'e> TouchedRecords<'e> {
    /// Collects the conversations and agents that these events affect.
    pub(super) fn from_events(events: &'e [Event]) -> Self {
        let mut touched = Self::default();
        events.iter().for_each(|event| touched.add_event(event));
        touched
    }

    fn add_event(&mut self, event: &'e Event) {
        let id = match event {
            Event::Opened { conversation } | Event::DetailsUpdated { conversation } => {
                Some(conversation.id)
            }
            Event::ItemAdded { conversation, .. }
            | Event::OwnerChanged { conversation, .. }
            | Event::QueueEntered { conversation, .. }
            | Event::MatchDeferred { conversation }
            | Event::MatchResumed { conversation, .. }
            | Event::SkipsExpired { conversation, .. }
            | Event::AgentSkipped { conversation, .. }
            | Event::CustomerPresence { conversation, .. }
            | Event::MadeAsynchronous { conversation, .. }
            | Event::RoutingUpdated { conversation, .. }
            | Event::Routed { conversation, .. }
            | Event::Unquarantined { conversation }
            | Event::Quarantined { conversation, .. } => Some(*conversation),
            Event::PhaseChanged { conversation, .. } => Some(*conversation),
            Event::DeadlineRescheduled { subject: DeadlineSubject::Conversation(index) } => {
                self.conversations.insert(*index);
                None
            }
            Event::OfferEnded { conversation, agent, .. } => {
                self.freed.insert(agent);
                Some(*conversation)
            }
            Event::AgentChanged { agent } => {
                self.freed.insert(&agent.name);
                None
            }
            _ => None,
        };
        self.conversations.extend(id.map(|id| id.index));
    }
}

/// An invariant of the cell state. Implement only the hooks that it needs.
///
/// The per-entry hooks should examine only what the entry affected. `check_state` and
/// `check_transition` may scan everything.
pub(super) trait Invariant: Send {
    /// Checks the conditions that must be true in every state.
    fn check_state(&self, _: &FullState<'_>) -> CheckResult {
        Ok(())
    }

    /// Checks the conditions that relate a state to any later state.
    fn check_transition(&self, _before: &FullState<'_>, _after: &FullState<'_>) -> CheckResult {
        Ok(())
    }

    /// Called first for each applied entry. The checker's own model of the cell (`ShadowState`)
    /// does not include the entry yet.
    fn on_entry_start(&mut self, _: &ShadowState, _: &AppliedEntry<'_>) -> CheckResult {
        Ok(())
    }

    /// Called for each event of the entry. The checker's own model of the cell (`ShadowState`)
    /// includes the preceding events.
    fn on_event(&mut self, _: &ShadowState, _: &AppliedEntry<'_>, _: &Event) -> CheckResult {
        Ok(())
    }

    /// Called with the new record of each affected conversation. The checker's own model
    /// (`ShadowState`) still has the old values, except for the queue position, capacity units and
    /// offers, which reflect all of the entry's events.
    fn on_conversation_touched(
        &mut self,
        _: &ShadowState,
        _: &AppliedEntry<'_>,
        _is: &Conversation,
    ) -> CheckResult {
        Ok(())
    }

    /// Called last for each entry, after the checker's own model of the cell (`ShadowState`) has
    /// been fully updated.
    fn on_entry_end(
        &mut self,
        _: &ShadowState,
        _: &AppliedEntry<'_>,
        _: &TouchedRecords<'_>,
    ) -> CheckResult {
        Ok(())
    }

    /// Drops tracking data for conversations that are no longer in the state.
    fn prune(&mut self, _: &State) {}
}
