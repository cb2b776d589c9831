//! Commands for cross-cell routing.
//!
//! Only leaders propose these commands, and all of them are idempotent. See `cell::cross_cell` for
//! the protocol.

use std::sync::Arc;

use super::LeaseState;
use crate::cell_selection::CellSelection;
use crate::cross_cell::{RemoteAgentCriteria, ReservationOutcome, ReservationReply};
use types::ids::{AgentId, CellId, ConversationId, OfferId, Session};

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
    /// Every request from that cell to this one with a lower number has been released.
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

/// A presence report for a remote agent who is reserved for conversations of this cell or has some
/// on hold.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoteAgentPresence {
    /// The ID of the agent.
    pub agent: AgentId,
    /// The session for which the reservations were made. The agent may have a newer session by now.
    pub session: Session,
    /// The IDs of the affected remote agent requests. Conversations on hold have none.
    pub offers: Vec<OfferId>,
    /// The agent's lease state. `Gone` means that the agent signed out or started a new session,
    /// and `Alive` that they are present.
    pub state: LeaseState,
    /// How long the agent has been silent, in milliseconds, excluding the grace time granted after
    /// leader changes.
    pub silent_ms: u64,
    /// Whether an outage on our side (no connection to the client's edge) caused the silence. If
    /// so, it is not counted against the agent.
    pub our_fault: bool,
    /// Whether the agent is gone because their shift ended.
    pub off_shift: bool,
}
