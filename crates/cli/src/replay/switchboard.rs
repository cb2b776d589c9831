//! Routes events from the agent sessions to the dialogue that they concern.
//!
//! A dialogue receives only the events of its own conversation, and one agent's events arrive in
//! order. Events for a finished dialogue are dropped. `agents` produces the events, and `player`
//! consumes them.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use runtime::mailbox;
use tokio::time::Instant;

/// Capacity of a dialogue's event channel. A dialogue drains the channel whenever it waits, and a
/// full conversation of 2,000 items fits.
const NEWS_BOUND: usize = 2_048;

/// An event that an agent's session observed for one conversation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct News {
    /// The index of the agent.
    pub seat: usize,
    /// When the session observed the event.
    pub at: Instant,
    /// The kind of event and its data.
    pub what: Seen,
}

/// The kinds of agent events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Seen {
    /// The server acknowledged the agent's accept.
    Accepted {
        /// The owner epoch to use for the agent's actions.
        epoch: u64,
    },
    /// The conversation is assigned to the agent, and the session has its transcript up to
    /// `last_sequence`.
    Held {
        /// The owner epoch to use for the agent's actions.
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
    Gone,
}

/// The event channels of the running dialogues, by customer key.
#[derive(Default)]
pub struct Switchboard {
    lines: Mutex<BTreeMap<String, mailbox::Sender<News>>>,
}

impl Switchboard {
    /// Registers `customer` and returns the receiver for events of the conversation that it will
    /// open.
    pub fn listen(&self, customer: &str) -> mailbox::Receiver<News> {
        let (line, news) = mailbox::bounded("replay agent events", NEWS_BOUND);
        self.lines().insert(customer.to_owned(), line);
        news
    }

    /// Unregisters `customer` after its dialogue has finished.
    pub fn forget(&self, customer: &str) {
        self.lines().remove(customer);
    }

    /// Returns true if a dialogue is registered for `customer`.
    pub fn knows(&self, customer: &str) -> bool {
        self.lines().contains_key(customer)
    }

    /// Sends an event to the customer's dialogue, or drops it if the dialogue has finished.
    pub async fn tell(&self, customer: &str, news: News) {
        let line = self.lines().get(customer).cloned();
        if let Some(line) = line {
            // The send fails only if the dialogue finished after the lookup.
            line.send(news).await.ok();
        }
    }

    fn lines(&self) -> MutexGuard<'_, BTreeMap<String, mailbox::Sender<News>>> {
        self.lines.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
