//! Routes events from the agent sessions to the dialogue that they concern.
//!
//! A dialogue receives only the events of its own conversation, and one agent's events arrive in
//! order. Events for a finished dialogue are dropped. `agents` produces the events, and `player`
//! consumes them.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use platform::mailbox;
use tokio::time::Instant;

/// Capacity of the channel that carries agent events to one dialogue. The dialogue drains it
/// whenever it waits, and even a conversation of the maximum 2,000 transcript items fits.
const EVENT_CHANNEL_CAPACITY: usize = 2_048;

/// An event that an agent's session observed for one conversation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplayAgentEvent {
    /// The index of the agent.
    pub agent_index: usize,
    /// When the session observed the event.
    pub at: Instant,
    /// The kind of event and its data.
    pub kind: ReplayAgentEventKind,
}

/// The kinds of agent events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReplayAgentEventKind {
    /// The server confirmed that the agent accepted the offer.
    Accepted {
        /// The owner epoch: the conversation's fencing token, which the agent's actions must carry.
        epoch: u64,
    },
    /// The conversation is assigned to the agent, and the session has its transcript up to
    /// `last_sequence`.
    Assigned {
        /// The owner epoch: the conversation's fencing token, which the agent's actions must carry.
        epoch: u64,
        /// The sequence number of the last item that the session has.
        last_sequence: u64,
    },
    /// The session received a new transcript item.
    Item {
        /// The item's sequence number.
        sequence: u64,
    },
    /// The conversation is no longer assigned to the agent.
    Unassigned,
}

/// The event channels of the running dialogues, by customer key.
#[derive(Default)]
pub struct AgentEventRouter {
    senders: Mutex<BTreeMap<String, mailbox::Sender<ReplayAgentEvent>>>,
}

impl AgentEventRouter {
    /// Registers `customer` and returns the receiver for events of the conversation that it will
    /// open.
    pub fn register(&self, customer: &str) -> mailbox::Receiver<ReplayAgentEvent> {
        let (sender, events) = mailbox::bounded("replay agent events", EVENT_CHANNEL_CAPACITY);
        self.senders().insert(customer.to_owned(), sender);
        events
    }

    /// Unregisters `customer` after its dialogue has finished.
    pub fn unregister(&self, customer: &str) {
        self.senders().remove(customer);
    }

    /// Returns true if a dialogue is registered for `customer`.
    pub fn is_registered(&self, customer: &str) -> bool {
        self.senders().contains_key(customer)
    }

    /// Sends an event to the customer's dialogue, or drops it if the dialogue has finished.
    pub async fn send(&self, customer: &str, events: ReplayAgentEvent) {
        let sender = self.senders().get(customer).cloned();
        if let Some(sender) = sender {
            // The send fails only if the dialogue finished after the lookup.
            sender.send(events).await.ok();
        }
    }

    fn senders(&self) -> MutexGuard<'_, BTreeMap<String, mailbox::Sender<ReplayAgentEvent>>> {
        self.senders.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
