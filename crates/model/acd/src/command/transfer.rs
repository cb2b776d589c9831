//! Commands that transfer, assign or requeue a conversation.
//!
//! A command that targets an agent is refused if waiting for that agent would not help. See
//! `decide::transfer` and `decide::supervisor` for the rules.

use super::Actor;
use types::ids::{AgentId, Body, CellId, ConversationId, QueueId, RequestId, StaffId};

/// The destination of a transfer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TransferTarget {
    /// A specific agent.
    Agent(AgentTarget),
    /// Another queue. The conversation keeps its accumulated wait time.
    Queue(QueueId),
}

/// The agent that a transfer or assignment targets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AgentTarget {
    /// The ID of the agent. Unless `wait` is set, the command is refused if the agent is at
    /// capacity, not ready or lost.
    pub agent: AgentId,
    /// Whether the conversation waits in the agent's personal queue until they are available.
    pub wait: bool,
    /// The agent's cell, if the agent is remote. That cell has confirmed that the agent can take
    /// the conversation.
    pub cell: Option<CellId>,
}

impl AgentTarget {
    /// Creates a target for an agent in the conversation's own cell.
    pub fn new(agent: AgentId, wait: bool) -> Self {
        Self {
            agent,
            wait,
            cell: None,
        }
    }

    /// Returns true if the agent belongs to a cell other than `here`.
    pub fn is_remote(&self, here: CellId) -> bool {
        self.cell.is_some_and(|cell| cell != here)
    }
}

/// The command that transfers a conversation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transfer {
    /// The ID of the conversation.
    pub conversation: ConversationId,
    /// The idempotency key of the request.
    pub request_id: RequestId,
    /// The party that transfers the conversation.
    pub by: Actor,
    /// The destination of the transfer.
    pub target: TransferTarget,
    /// An internal note for the receiving agent.
    pub note: Option<Body>,
}

/// The command that takes a conversation from its agent and returns it to its queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Requeue {
    /// The ID of the conversation.
    pub conversation: ConversationId,
    /// The idempotency key of the request.
    pub request_id: RequestId,
    /// The supervisor who requeues the conversation.
    pub supervisor: StaffId,
    /// The reason to record, at most 1 KiB.
    pub reason: String,
}

/// The command that directs a waiting conversation to a specific agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Assign {
    /// The ID of the conversation.
    pub conversation: ConversationId,
    /// The idempotency key of the request.
    pub request_id: RequestId,
    /// The supervisor who assigns the conversation.
    pub supervisor: StaffId,
    /// The agent to assign the conversation to.
    pub to: AgentTarget,
    /// The reason to record, at most 1 KiB.
    pub reason: String,
}
