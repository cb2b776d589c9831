//! The command that applies overflow steps to a whole queue.
//!
//! The command is idempotent, and the `router` crate decides when to propose it. See `deadlines`
//! for overflow that is triggered by a single conversation's wait.

use types::ids::{QueueId, RoutingConfigVersion};
use types::routing_config::Residency;

/// The command that applies overflow steps to a queue's current and future conversations, or to a
/// subset of those waiting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OverflowQueue {
    /// The ID of the queue.
    pub queue: QueueId,
    /// The routing configuration version that defines the steps. The command has no effect if
    /// another version is active.
    pub config_version: RoutingConfigVersion,
    /// The number of steps to apply. With 0, overflow depends only on each conversation's wait.
    /// Agents who are already eligible for a waiting conversation stay eligible.
    pub steps: u8,
    /// Limits the command to waiting conversations that may be served only at these sites. If
    /// unrestricted, the command applies to all conversations.
    pub within: Residency,
}
