//! The command that updates the state of an agent's shift.
//!
//! The command is idempotent. The `router` crate computes the state from the leader's clock and the
//! time zone database.

use crate::agent::Shift;
use types::ids::{AgentId, QueueId};

/// The command that records a change in the state of an agent's shift.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SetShift {
    /// The ID of the agent.
    pub agent: AgentId,
    /// The new state of the shift.
    pub shift: Shift,
    /// Queues whose conversations would probably not finish before the shift ends, although those
    /// of other queues would.
    pub no_time_queues: Vec<QueueId>,
}
