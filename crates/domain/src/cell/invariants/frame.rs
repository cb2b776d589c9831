//! The `Invariant` trait, its inputs, and the type that reports a violation.
//!
//! An invariant modifies only its own tracking state. A violation identifies the rule and the
//! affected objects. Each invariant has its own file, and `checker` runs them in order.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::Rule;
use super::known::Known;
use super::plain::{self, Work};
use crate::cell::Applied;
use crate::cell::command::Entry;
use crate::cell::conversation::Conversation;
use crate::cell::event::{Event, Subject};
use crate::cell::state::State;
use crate::ids::{AgentId, ConversationId, LogIndex, QueueId};

/// The object that a violation concerns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum About {
    /// The cell as a whole.
    Cell,
    /// A conversation.
    Conversation(ConversationId),
    /// An agent.
    Agent(AgentId),
    /// A conversation and an agent.
    Both(ConversationId, AgentId),
    /// A queue.
    Queue(QueueId),
}

impl From<ConversationId> for About {
    fn from(id: ConversationId) -> Self {
        Self::Conversation(id)
    }
}

impl From<&AgentId> for About {
    fn from(name: &AgentId) -> Self {
        Self::Agent(name.clone())
    }
}

impl From<&QueueId> for About {
    fn from(name: &QueueId) -> Self {
        Self::Queue(name.clone())
    }
}

impl fmt::Display for About {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cell => f.write_str("the cell"),
            Self::Conversation(id) => write!(f, "conversation {id}"),
            Self::Agent(name) => write!(f, "agent {name}"),
            Self::Both(id, name) => write!(f, "conversation {id} and agent {name}"),
            Self::Queue(name) => write!(f, "queue {name}"),
        }
    }
}

/// A violation of an invariant.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{what}")]
pub struct Violation {
    /// The invariant that was violated.
    pub rule: Rule,
    /// The object that the violation concerns.
    pub about: About,
    /// A description of what was observed.
    pub what: String,
}

/// The result of checking an invariant.
pub(super) type Found = Result<(), Violation>;

/// Returns an error that reports a violation of `rule`.
pub(super) fn broken(rule: Rule, about: impl Into<About>, what: impl Into<String>) -> Found {
    Err(Violation {
        rule,
        about: about.into(),
        what: what.into(),
    })
}

/// An applied log entry, with its outcome and the resulting state.
pub(super) struct At<'s> {
    /// The state after the entry was applied.
    pub(super) state: &'s State,
    /// The log entry.
    pub(super) entry: &'s Entry,
    /// The reply and events that the entry produced.
    pub(super) applied: &'s Applied,
}

/// A complete state, prepared for a full check.
pub(super) struct Whole<'s> {
    /// The cell state.
    pub(super) state: &'s State,
    /// The capacity that each agent has in use, computed from the records.
    pub(super) work: BTreeMap<AgentId, Work>,
}

impl<'s> Whole<'s> {
    pub(super) fn of(state: &'s State) -> Self {
        let work = plain::work(state);
        Self { state, work }
    }
}

/// The conversations and agents that an entry affected.
#[derive(Default)]
pub(super) struct Touched<'e> {
    /// The log indexes of the affected conversations.
    pub(super) conversations: BTreeSet<LogIndex>,
    /// The agents who may have become available.
    pub(super) freed: BTreeSet<&'e AgentId>,
}

impl<'e> Touched<'e> {
    /// Collects the conversations and agents that these events affect.
    pub(super) fn by(events: &'e [Event]) -> Self {
        let mut touched = Self::default();
        events.iter().for_each(|event| touched.note(event));
        touched
    }

    fn note(&mut self, event: &'e Event) {
        let id = match event {
            Event::Opened { conversation } | Event::Described { conversation } => {
                Some(conversation.id)
            }
            Event::ItemAdded { conversation, .. }
            | Event::OwnerChanged { conversation, .. }
            | Event::QueueEntered { conversation, .. }
            | Event::PassesLapsed { conversation, .. }
            | Event::PassedOver { conversation, .. }
            | Event::CustomerPresence { conversation, .. }
            | Event::Released { conversation }
            | Event::Quarantined { conversation, .. } => Some(*conversation),
            Event::PhaseChanged { conversation, .. } => Some(*conversation),
            Event::DeadlinePutBack {
                subject: Subject::Conversation(index),
            } => {
                self.conversations.insert(*index);
                None
            }
            Event::OfferEnded {
                conversation,
                agent,
                ..
            } => {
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
    fn whole(&self, _: &Whole<'_>) -> Found {
        Ok(())
    }

    /// Checks the conditions that relate a state to any later state.
    fn step(&self, _before: &Whole<'_>, _after: &Whole<'_>) -> Found {
        Ok(())
    }

    /// Called first for each applied entry. The shadow state does not include the entry yet.
    fn begins(&mut self, _: &Known, _: &At<'_>) -> Found {
        Ok(())
    }

    /// Called for each event of the entry. The shadow state includes the preceding events.
    fn event(&mut self, _: &Known, _: &At<'_>, _: &Event) -> Found {
        Ok(())
    }

    /// Called with the new record of each affected conversation. The shadow state still has the old
    /// values, except for the queue position, capacity units and offers, which reflect all of the
    /// entry's events.
    fn touched(&mut self, _: &Known, _: &At<'_>, _is: &Conversation) -> Found {
        Ok(())
    }

    /// Called last for each entry, after the shadow state has been fully updated.
    fn ends(&mut self, _: &Known, _: &At<'_>, _: &Touched<'_>) -> Found {
        Ok(())
    }

    /// Drops tracking data for conversations that are no longer in the state.
    fn prune(&mut self, _: &State) {}
}
