//! The command with which an agent takes a conversation without an offer.

use types::ids::{AgentId, CellId, ConversationId, RequestId, Session};

/// The command that gives a conversation to the agent who asks for it.
///
/// The result is `CommandResult::Owned`, or `CommandResult::Nothing` if the agent's own cell must
/// first reserve their capacity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pick {
    /// The ID of the conversation.
    pub conversation: ConversationId,
    /// The idempotency key of the request.
    pub request_id: RequestId,
    /// The ID of the agent.
    pub agent: AgentId,
    /// The agent's session, or `None` for their current one.
    pub session: Option<Session>,
    /// The agent's cell, if the agent is remote. That cell has checked their session and skills.
    pub cell: Option<CellId>,
}
