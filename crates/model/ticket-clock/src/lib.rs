//! What a ticket's clock tells the reports and what-if analysis.
//!
//! Invariant: the ticket decides every deadline and every result. A consumer stores these values,
//! and needs neither targets nor opening hours. A later value replaces an earlier one, which is how
//! a result is retracted.

use records::Event;
use serde::{Deserialize, Serialize};

/// A length of time, measured in two ways.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Elapsed {
    /// All of the time.
    pub calendar_ms: u64,
    /// The time that counts against a target: within the opening hours, and without pauses.
    pub business_ms: u64,
}

/// Where a customer's wait for a reply stands.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum WaitState {
    /// The customer waits, and the clock runs.
    #[default]
    Waiting,
    /// The ticket was set to wait for the customer without a person's reply.
    Paused,
    /// A person has replied.
    Answered,
    /// The ticket was resolved without a person's reply.
    Dropped,
    /// The wait counts nowhere, because it is spam or has become part of another wait.
    Retracted,
}

/// A customer's wait for a person's reply, outside live chats and calls.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplyWait {
    /// Identifies the wait within its ticket, from 1. Any other field can change later.
    pub number: u32,
    /// True if staff had not replied in the ticket before.
    pub is_first: bool,
    /// Where it stands.
    pub state: WaitState,
    /// When it began, in Unix milliseconds. A merge can move this before the ticket's creation.
    pub since_wall_ms: u64,
    /// The target, in business time.
    pub target_ms: u64,
    /// The deadline in Unix milliseconds. 0 if the clock has stopped before it.
    pub due_wall_ms: u64,
    /// True if the ticket has recorded a breach.
    pub is_breached: bool,
    /// When it was answered or dropped, in Unix milliseconds. Otherwise 0.
    pub ended_wall_ms: u64,
    /// How long it had lasted by then.
    pub waited: Elapsed,
    /// The agent who has answered, or else the user or the API key. May be empty.
    pub replier: String,
    /// The conversation in which it began. May be empty.
    pub conversation_id: String,
}

impl ReplyWait {
    /// Returns whether the target was met, or `None` if the wait has no result.
    pub fn is_met(&self) -> Option<bool> {
        match self.state {
            WaitState::Retracted => None,
            _ if self.is_breached => Some(false),
            WaitState::Answered => Some(true),
            WaitState::Waiting | WaitState::Paused | WaitState::Dropped => None,
        }
    }
}

/// A ticket's clock after an edit.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TicketClock {
    /// The other waits that the edit has changed, and then the current or latest one. A wait that is
    /// not listed keeps its result, and is not running.
    pub waits: Vec<ReplyWait>,
    /// When the ticket was resolved or merged, in Unix milliseconds. 0 while it is active.
    pub resolved_wall_ms: u64,
    /// The time to its resolution. Absent while it is active, and for a live chat, an import, spam
    /// and a request that no person has answered.
    pub resolution: Option<Elapsed>,
    /// False once any target was missed, and true if it was resolved within all of them.
    pub met_sla: Option<bool>,
    /// True if the edit has retracted the latest resolution, together with its reply.
    pub undoes_resolution: bool,
}

impl TicketClock {
    /// The kind of the event. Its other facts are those that all events of a ticket have.
    pub const EVENT: &str = "report.ticket_clock";
    const FACT: &str = "clock";

    /// Returns the fact that carries the clock in its event.
    pub fn to_fact(&self) -> (String, String) {
        (Self::FACT.to_owned(), serde_json::json!(self).to_string())
    }

    /// Reads the clock from an event of the kind [`Self::EVENT`].
    ///
    /// # Errors
    /// Returns an error if the event has no valid clock.
    pub fn from_event(event: &Event) -> Result<Self, serde_json::Error> {
        let fact = event.data.iter().find(|fact| fact.0 == Self::FACT);
        serde_json::from_str(fact.map_or("", |fact| fact.1.as_str()))
    }
}
