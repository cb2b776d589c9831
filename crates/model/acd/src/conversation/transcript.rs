//! The content of a conversation: transcript items and internal notes.
//!
//! Only a `redaction` changes an item. Items have gapless sequence numbers, and notes are
//! numbered separately. Only a restore makes either numbering jump (see `era`). `decide` controls
//! who may add them.

use std::sync::Arc;

use serde::Serialize;
use types::ids::{AgentId, Body, CellTime, QueueId, RequestId, Sequence, StaffId};

use super::ticket_routing::ANSWERED_REASON;
use crate::command::ClientInstance;

/// The party that wrote a message or performed an action. Unlike `Actor`, it carries no fencing
/// tokens.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub enum Author {
    /// The conversation's customer.
    Customer,
    /// An agent.
    Agent(AgentId),
    /// A bot.
    Bot,
    /// A supervisor or operator.
    Supervisor(StaffId),
    /// The system, acting on a deadline or a policy.
    System,
}

impl Author {
    /// Returns true for an agent or a supervisor.
    pub fn is_staff(&self) -> bool {
        matches!(self, Self::Agent(_) | Self::Supervisor(_))
    }
}

/// A message in a transcript.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Message {
    /// The ID of the message, which is the ID of the request that sent it.
    pub id: RequestId,
    /// The author of the message.
    pub author: Author,
    /// The message content.
    pub body: Body,
    /// When the message was written according to the client, in Unix milliseconds, or 0 if unknown.
    pub sent_ms: u64,
    /// The client device that sent the message.
    pub instance: Option<Box<ClientInstance>>,
}

/// The reason that a conversation returned to its queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub enum RequeueReason {
    /// The agent was unreachable for too long.
    AgentLost,
    /// The agent signed out.
    AgentLeft,
    /// The agent did not send a first reply in time.
    NoFirstReply,
    /// The customer wrote to a conversation on hold, and the agent had no free capacity.
    AgentBusy,
    /// The conversation caused a state machine panic and was frozen until a supervisor releases it.
    Quarantined,
    /// A supervisor took the conversation from its agent.
    BySupervisor,
}

/// The reason that a conversation is on hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub enum HoldReason {
    /// The agent put the conversation on hold.
    ByAgent,
    /// The customer was idle for too long.
    CustomerSilent,
    /// The conversation is waiting for its agent, who is unreachable.
    AgentLost,
}

/// The source of a notice's text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub enum NoticeKind {
    /// The queue's greeting.
    Greeting,
    /// The notice that no eligible agent is signed in.
    NoAgents,
    /// The notice that the queue is outside its opening hours.
    Closed,
    /// A notice that was added through the API.
    Posted,
}

/// The content of a transcript item. The customer may see everything except the reason for closing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub enum ItemKind {
    /// A participant sent a message.
    Message(Message),
    /// An agent accepted the conversation.
    Joined {
        /// The ID of the agent.
        agent: AgentId,
        /// The agent's name as shown to customers.
        display_name: Arc<str>,
    },
    /// The conversation returned to its queue and kept its accumulated wait time.
    Requeued {
        /// The reason for requeuing.
        reason: RequeueReason,
    },
    /// The conversation was put on hold.
    Held {
        /// Why the conversation was put on hold.
        reason: HoldReason,
    },
    /// The conversation was resumed from hold.
    Resumed,
    /// The conversation was transferred to another queue.
    TransferredToQueue {
        /// The target queue.
        queue: QueueId,
    },
    /// The conversation was transferred to another agent.
    TransferredToAgent {
        /// The target agent.
        agent: AgentId,
    },
    /// An automatic message from the routing configuration or a service.
    Notice {
        /// The kind of notice.
        kind: NoticeKind,
        /// The text shown to the customer.
        text: Arc<str>,
    },
    /// The conversation ended for the customer.
    Closed {
        /// The party that ended the conversation.
        by: Author,
        /// The reason given for closing, at most 1 KiB. Never shown to the customer.
        reason: Option<Box<str>>,
        /// The last item that the party had read, if they stated it.
        read_sequence: Option<Sequence>,
    },
}

/// One item of a transcript.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Item {
    /// The item's sequence number, starting at 1 with no gaps.
    pub sequence: Sequence,
    /// When the item was stored, in cell time.
    pub at: CellTime,
    /// When the item was stored, on the leader's wall clock in Unix milliseconds, for display.
    pub wall_ms: u64,
    /// The content of the item.
    pub kind: ItemKind,
}

impl Item {
    /// Returns the bytes that count toward the conversation's size. Texts from the routing
    /// configuration do not count.
    pub fn size_bytes(&self) -> usize {
        match &self.kind {
            ItemKind::Message(message) => message.body.size_bytes(),
            ItemKind::Notice { kind: NoticeKind::Posted, text } => text.len(),
            _ => 0,
        }
    }

    /// Returns true if this item is a message from the customer.
    pub fn is_customer_message(&self) -> bool {
        self.message().is_some_and(|message| message.author == Author::Customer)
    }

    /// Returns the staff author of a reply. A reply by mail appears only as the closing item.
    pub fn replier(&self) -> Option<&Author> {
        let author = match &self.kind {
            ItemKind::Message(message) => &message.author,
            ItemKind::Closed { by, reason, .. } if reason.as_deref() == Some(ANSWERED_REASON) => by,
            _ => return None,
        };
        author.is_staff().then_some(author)
    }

    /// Returns the message, if this item is one.
    pub fn message(&self) -> Option<&Message> {
        match &self.kind {
            ItemKind::Message(message) => Some(message),
            _ => None,
        }
    }
}

/// An internal note, which is stored separately from the transcript and never shown to customers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct RemarkItem {
    /// The note's number within the conversation, starting at 1 with no gaps.
    pub number: u64,
    /// The sequence number of the last transcript item when the note was added, or 0 if there was
    /// none.
    pub after: Sequence,
    /// When the note was stored, in cell time.
    pub at: CellTime,
    /// When the note was stored, on the leader's wall clock in Unix milliseconds.
    pub wall_ms: u64,
    /// The author of the note. Never the customer.
    pub author: Author,
    /// The note content.
    pub body: Body,
    /// The ID of the `Note` request that added the note, used to recognize retries. `None` if the
    /// note came with another action, such as a transfer.
    pub request_id: Option<RequestId>,
}
