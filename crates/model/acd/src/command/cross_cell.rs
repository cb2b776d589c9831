//! The commands with which cells share their agents.

use std::sync::Arc;

use types::ids::{CellId, ConversationId, OfferId};

use crate::cross_cell::{RemoteAgentCriteria, ReservationOutcome, ReservationReply};
use crate::matching::cell_selection::CellSelection;

/// The command that starts a remote agent request for a waiting conversation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestRemoteAgent {
    /// The ID of the waiting conversation.
    pub conversation: ConversationId,
    /// The cell to request an agent from.
    pub agent_cell: CellId,
    /// Whether the request waits in that cell's queue if no agent is available. Otherwise it is
    /// refused.
    pub queued: bool,
    /// Why that cell was selected, or `None` if the conversation waits for a specific agent of that
    /// cell.
    pub selection: Option<Arc<CellSelection>>,
}

/// The command that records the other cell's reply to a remote agent request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoteRequestAnswered {
    /// The ID of the remote agent request.
    pub offer: OfferId,
    /// The reply from the agent's cell.
    pub reply: ReservationReply,
}

/// The command that reserves a local agent for another cell.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reserve {
    /// The ID of the remote agent request. A repeated request gets the same reply.
    pub offer: OfferId,
    /// Every request for an agent that the requesting cell has sent to this one with a number lower
    /// than this has been released.
    pub released_below: u64,
    /// The criteria that the agent must meet.
    pub criteria: RemoteAgentCriteria,
}

/// The command that releases another cell's reservation on a local agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReleaseReservation {
    /// The ID of the remote agent request.
    pub offer: OfferId,
    /// How the reservation ended.
    pub outcome: ReservationOutcome,
}

/// The command that lets a conversation whose match is deferred take a local agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MatchLocally {
    /// The ID of the waiting conversation.
    pub conversation: ConversationId,
    /// The cells that were compared, for the routing decision.
    pub selection: Option<Arc<CellSelection>>,
}
