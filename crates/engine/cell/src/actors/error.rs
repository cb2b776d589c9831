//! Errors for actions that were refused or got no reply from the state machine.
//!
//! Every variant except `OutcomeUnknown` tells the caller definitively whether the action was
//! applied. The `api` crate converts these errors to client-facing messages.

use acd::command::refusal::Refusal;
use acd::version::CommandTooNew;
use ports::{ProposeError, ReadError};
use types::ids::ConversationId;

/// The reason that an action failed or was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CellActionError {
    /// The state machine refused the action, or the leader refused it before proposing it.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// This node is not the cell's leader. The action was not applied.
    #[error("this node is not the cell's leader")]
    NotLeader {
        /// The leader's node ID, if known.
        leader: Option<u64>,
    },
    /// The leader cannot reach a quorum. The action was not applied.
    #[error("the leader cannot reach a quorum")]
    QuorumLost,
    /// The action may or may not have been applied. Retry it with the same request ID.
    #[error("the outcome is unknown")]
    OutcomeUnknown,
    /// A concurrency or queue limit was reached. The action was not applied.
    #[error("too many requests are in flight")]
    Exhausted {
        /// Suggested delay before retrying, in milliseconds.
        retry_after_ms: u64,
    },
    /// The disks of the cell's nodes are full. The action was not applied.
    #[error("the disks are full")]
    DiskFull,
    /// The command requires a newer state machine version than the active one, and was not applied.
    /// The version is raised once every voter runs a binary that supports it.
    #[error(transparent)]
    TooNew(#[from] CommandTooNew),
    /// The conversation was archived and its record is corrupt in every archive. The action was not
    /// applied.
    #[error("conversation {conversation} is lost: its record is corrupt in every archive")]
    Lost {
        /// The ID of the lost conversation.
        conversation: ConversationId,
    },
    /// A message from the customer that the caller has not read is in the transcript, or may be in
    /// flight. The action was not applied.
    #[error("the conversation has changed since it was read")]
    Overtaken,
    /// The replica has stopped.
    #[error("the replica has stopped")]
    Stopped,
}

/// Retry delay suggested when a mailbox or the proposal queue is full, in milliseconds. It covers a
/// few commits.
pub(crate) const BACKPRESSURE_RETRY_MS: u64 = 100;

impl From<ProposeError> for CellActionError {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::NotLeader { leader } => Self::NotLeader { leader },
            ProposeError::Busy => Self::Exhausted { retry_after_ms: BACKPRESSURE_RETRY_MS },
            ProposeError::DiskFull => Self::DiskFull,
            ProposeError::TooLarge { bytes, limit } => {
                Self::Refused(Refusal::MessageTooLarge { bytes, limit })
            }
            ProposeError::OutcomeUnknown => Self::OutcomeUnknown,
            ProposeError::Stopped { .. } => Self::Stopped,
        }
    }
}

impl From<ReadError> for CellActionError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::NotLeader { leader } => Self::NotLeader { leader },
            ReadError::QuorumLost => Self::QuorumLost,
            ReadError::Stopped { .. } => Self::Stopped,
        }
    }
}
