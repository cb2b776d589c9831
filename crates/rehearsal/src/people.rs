//! Who takes part in a rehearsal: customers with all that they bring, agents with their hours.
//! Promise: plain data, drawn (`scenario`) or recorded; nothing in it depends on how the floor is run.
//! Not here: the floor plan that says who may serve whom.

use domain::cell::command::{Decided, Group};
use domain::ids::{AccountId, AgentId, LanguageId, QueueId, SiteId};
use domain::plan::CustomerAttribute;

/// Everybody.
#[derive(Debug, Clone, Default)]
pub struct People {
    /// Ways in which customers come.
    pub contacts: Vec<Contact>,
    /// Customers by their time.
    pub customers: Vec<Customer>,
    /// Agents.
    pub agents: Vec<Agent>,
    /// When agents begin and end, by time.
    pub duties: Vec<Duty>,
    /// What supervisors do to queues, by time for each cell.
    pub pauses: Vec<Pause>,
    /// Which agents supervisors put into other groups than the floor plan says, by time for each agent.
    pub groups: Vec<Grouped>,
    /// By customer, how the conversation goes; empty where all go the usual way.
    pub courses: Vec<Course>,
}

/// What customers have in common who come with the same question to the same place.
#[derive(Debug, Clone)]
pub struct Contact {
    /// The cell in which their conversations are born, by its place.
    pub cell: usize,
    /// The account on which they write.
    pub account: AccountId,
    /// The site whose edge takes their calls.
    pub site: SiteId,
    /// The queue that they ask for; `None` leaves it to the plan's intake table.
    pub queue: Option<QueueId>,
    /// Their language.
    pub language: Option<LanguageId>,
    /// What their client says that it is about.
    pub topics: Vec<String>,
    /// What else it says of them.
    pub attributes: Vec<CustomerAttribute>,
    /// What the company's own service says of them, or for them what has decided before.
    pub decided: Option<Decided>,
    /// Rows of the plan's intake table that their first words and their past fit, by their places from 0.
    pub fitting: Vec<u32>,
}

/// One customer. Times are those that nothing on the floor changes.
#[derive(Debug, Clone, Copy)]
pub struct Customer {
    /// When, in milliseconds from the beginning.
    pub at_ms: u64,
    /// How, by its place.
    pub contact: usize,
    /// Leaves when no agent has taken the conversation by then.
    pub patience_ms: u64,
    /// The agent who is asked takes so long to accept.
    pub accept_ms: u64,
    /// The conversation takes so long.
    pub handle_ms: u64,
    /// And the agent's work after it.
    pub wrap_up_ms: u64,
}

/// How a customer's conversation goes: what people do with it, and when. Where it tells no more, as on a floor that is run by
/// other rules, people do what is usual: whoever is asked accepts, and whoever has it ends it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Course {
    /// What agents do who are asked, in the order in which they are.
    pub answers: Vec<Answer>,
    /// What is done with it in its stretches, which come by turns: the first wait, the time with the first agent who accepts,
    /// the next wait, and so on.
    pub stretches: Vec<Vec<Act>>,
    /// A customer who runs out of patience says nothing, so that the conversation stays in line until the channel's time for
    /// those who are gone is over.
    pub leaves_silently: bool,
    /// Who served the customer the last time, where that is known.
    pub served_before: Option<ServedBefore>,
}

/// The agent who served a customer the last time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServedBefore {
    /// Who.
    pub agent: AgentId,
    /// How long that had been over when the customer came again, in milliseconds.
    pub ago_ms: u64,
}

/// What an agent does about an offer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Answer {
    /// How long after it was made.
    pub after_ms: u64,
    /// What.
    pub says: Says,
}

/// An agent's answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Says {
    /// Takes the conversation.
    Accepts,
    /// Passes it by.
    Declines,
    /// Lets the offer lapse.
    Nothing,
}

/// Something that is done in a stretch of a conversation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Act {
    /// How long after the stretch began.
    pub after_ms: u64,
    /// What.
    pub deed: Deed,
}

/// What people do with a conversation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Deed {
    /// The agent writes to the customer.
    Replies,
    /// The agent puts it on hold.
    Holds,
    /// The customer writes: a conversation on hold goes on.
    Writes,
    /// Somebody passes it on to a queue.
    ToQueue(QueueId),
    /// Somebody passes it on to an agent.
    ToAgent {
        /// Who.
        agent: AgentId,
        /// It waits for that agent where need be.
        waits: bool,
    },
    /// A supervisor takes it from whoever has it, back to its line.
    BackToLine,
    /// The agent ends it.
    Ends,
    /// The customer leaves.
    Leaves,
}

/// One agent.
#[derive(Debug, Clone)]
pub struct Agent {
    /// The name in the floor plan.
    pub name: AgentId,
    /// The agent's cell, by its place.
    pub cell: usize,
    /// The agent's site.
    pub site: SiteId,
}

/// An agent comes, pauses or goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Duty {
    /// When, in milliseconds from the beginning.
    pub at_ms: u64,
    /// Who, by place.
    pub agent: usize,
    /// What of it.
    pub turn: Turn,
}

/// A supervisor pauses a queue of one cell, or lets it go on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pause {
    /// When, in milliseconds from the beginning.
    pub at_ms: u64,
    /// The cell, by its place.
    pub cell: usize,
    /// The queue.
    pub queue: QueueId,
    /// Whether it is paused from then on.
    pub begins: bool,
}

/// A supervisor puts an agent into another group, or back into that of the floor plan.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Grouped {
    /// When, in milliseconds from the beginning.
    pub at_ms: u64,
    /// Who, by place.
    pub agent: usize,
    /// The group; one that changes nothing is that of the plan.
    pub group: Group,
}

/// What an agent does about work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Turn {
    /// Takes work; somebody who does already is seen to be there, after offers that were missed.
    Begins,
    /// Takes no more once the present work has ended, and stays logged in.
    Pauses,
    /// Takes no more from that moment on, so that what is only offered goes to others; ends the present work and stays logged
    /// in.
    Stops,
    /// Takes no more, and logs out once the present work has ended.
    Leaves,
}
