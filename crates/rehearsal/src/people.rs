//! The input of a simulation: customers and their behavior, and agents and their schedules.
//!
//! A workload is plain data, either generated (`scenario`) or recorded (`recording`), and does not
//! depend on how work is routed. Agent eligibility is defined by the routing configuration.

use domain::cell::command::{Decided, Group};
use domain::ids::{AccountId, AgentId, LanguageId, QueueId, SiteId};
use domain::plan::CustomerAttribute;

/// All customers, agents and supervisor actions of a simulation.
#[derive(Debug, Clone, Default)]
pub struct People {
    /// The distinct contact profiles that customers arrive with.
    pub contacts: Vec<Contact>,
    /// The customers, in order of arrival.
    pub customers: Vec<Customer>,
    /// The agents.
    pub agents: Vec<Agent>,
    /// Agent duty changes, in time order.
    pub duties: Vec<Duty>,
    /// Queue pauses and resumptions by supervisors, in time order within each cell.
    pub pauses: Vec<Pause>,
    /// Agent reassignments by supervisors, in time order for each agent.
    pub groups: Vec<Grouped>,
    /// The conversation script of each customer. Empty if all customers use the default behavior.
    pub courses: Vec<Course>,
}

/// The routing inputs shared by customers who contact the same account about the same subject.
#[derive(Debug, Clone)]
pub struct Contact {
    /// The index of the cell in which their conversations are created.
    pub cell: usize,
    /// The channel account that they contact.
    pub account: AccountId,
    /// The site whose edge receives their requests.
    pub site: SiteId,
    /// The requested queue. If `None`, the intake rules select one.
    pub queue: Option<QueueId>,
    /// The customers' language.
    pub language: Option<LanguageId>,
    /// The topics supplied by their client.
    pub topics: Vec<String>,
    /// The customer attributes supplied by their client.
    pub attributes: Vec<CustomerAttribute>,
    /// The decision of the company's routing hook or, in a replay, the recorded result of the
    /// intake rules.
    pub decided: Option<Decided>,
    /// The zero-based indexes of the intake rules that match their first message and contact
    /// history.
    pub fitting: Vec<u32>,
}

/// One customer. The durations are inputs that routing does not affect.
#[derive(Debug, Clone, Copy)]
pub struct Customer {
    /// The arrival time, in milliseconds since the start of the run.
    pub at_ms: u64,
    /// The index of the customer's contact profile.
    pub contact: usize,
    /// How long the customer waits for an agent before abandoning, in milliseconds.
    pub patience_ms: u64,
    /// How long an agent takes to accept the offer, in milliseconds.
    pub accept_ms: u64,
    /// How long the conversation lasts, in milliseconds.
    pub handle_ms: u64,
    /// How long the agent's wrap-up lasts, in milliseconds.
    pub wrap_up_ms: u64,
}

/// The actions that participants take in one conversation, and their timing.
///
/// Where the script ends, as it may under a different routing configuration, the defaults apply: an
/// agent accepts the offer and later closes the conversation.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Course {
    /// The agents' responses to successive offers.
    pub answers: Vec<Answer>,
    /// The actions in each segment. Segments alternate between waiting and being handled: the first
    /// wait, the time with the first agent, the next wait, and so on.
    pub stretches: Vec<Vec<Act>>,
    /// Whether the customer abandons without closing the conversation, which then stays queued
    /// until the channel's abandon timeout.
    pub leaves_silently: bool,
    /// The agent who last served this customer, if known.
    pub served_before: Option<ServedBefore>,
}

/// The agent who last served a returning customer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServedBefore {
    /// The agent's name.
    pub agent: AgentId,
    /// The time between the end of that conversation and the customer's return, in milliseconds.
    pub ago_ms: u64,
}

/// An agent's scripted response to an offer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Answer {
    /// The delay after the offer, in milliseconds.
    pub after_ms: u64,
    /// How the agent responds.
    pub says: Says,
}

/// The ways in which an agent can respond to an offer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Says {
    /// The agent accepts the offer.
    Accepts,
    /// The agent declines the offer.
    Declines,
    /// The agent lets the offer expire (RONA).
    Nothing,
}

/// A scripted action within one segment of a conversation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Act {
    /// The delay after the start of the segment, in milliseconds.
    pub after_ms: u64,
    /// The action to perform.
    pub deed: Deed,
}

/// The actions that participants can perform on a conversation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Deed {
    /// The agent replies to the customer.
    Replies,
    /// The agent puts the conversation on hold.
    Holds,
    /// The customer sends a message, which resumes a conversation that is on hold.
    Writes,
    /// The conversation is transferred to a queue.
    ToQueue(QueueId),
    /// The conversation is transferred to an agent.
    ToAgent {
        /// The target agent.
        agent: AgentId,
        /// Whether the conversation waits if that agent is unavailable.
        waits: bool,
    },
    /// A supervisor takes the conversation from its agent and requeues it.
    BackToLine,
    /// The agent closes the conversation.
    Ends,
    /// The customer leaves.
    Leaves,
}

/// A simulated agent.
#[derive(Debug, Clone)]
pub struct Agent {
    /// The agent's name in the routing configuration.
    pub name: AgentId,
    /// The index of the agent's cell.
    pub cell: usize,
    /// The agent's site.
    pub site: SiteId,
}

/// An agent going on duty, pausing or logging out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Duty {
    /// The time of the change, in milliseconds since the start of the run.
    pub at_ms: u64,
    /// The index of the agent.
    pub agent: usize,
    /// The kind of change.
    pub turn: Turn,
}

/// A supervisor pausing or resuming a queue in one cell.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pause {
    /// The time of the change, in milliseconds since the start of the run.
    pub at_ms: u64,
    /// The index of the cell.
    pub cell: usize,
    /// The affected queue.
    pub queue: QueueId,
    /// True to pause the queue, false to resume it.
    pub begins: bool,
}

/// A supervisor overriding an agent's assignment, or restoring the configured one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Grouped {
    /// The time of the change, in milliseconds since the start of the run.
    pub at_ms: u64,
    /// The index of the agent.
    pub agent: usize,
    /// The new assignment. An empty one restores the routing configuration's assignment.
    pub group: Group,
}

/// The kinds of change to an agent's availability.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Turn {
    /// The agent becomes ready. For an agent who is already ready, this signals their return after
    /// missed offers.
    Begins,
    /// The agent becomes not ready once their current work ends, and stays logged in.
    Pauses,
    /// The agent becomes not ready immediately, so open offers go to other agents. They finish
    /// their current work and stay logged in.
    Stops,
    /// The agent takes no new work and logs out once their current work ends.
    Leaves,
}
