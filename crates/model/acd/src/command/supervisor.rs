//! The commands with which a supervisor changes the agent that a conversation waits for.

use types::ids::{ConversationId, RequestId, StaffId};

use super::AgentTarget;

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
