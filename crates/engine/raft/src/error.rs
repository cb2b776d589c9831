//! Errors from starting a group and changing its membership.
//!
//! Each variant indicates whether the operation may still take effect. Proposal and read errors are
//! in `ports`.

use storage::{GroupId, SnapshotError};

/// An error starting a group.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The log or the snapshot could not be read.
    #[error("failed to start {group}: {reason}")]
    Storage {
        /// The group that failed to start.
        group: GroupId,
        /// A description of the storage failure.
        reason: String,
    },
    /// The snapshot or its table is damaged.
    #[error("failed to start {group}: {damage}")]
    Damaged {
        /// The group that failed to start.
        group: GroupId,
        /// The damaged file.
        damage: SnapshotError,
    },
}

/// An error changing a group's membership.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MembershipError {
    /// The group has already been initialized.
    #[error("the group is already initialized")]
    AlreadyInitialized,
    /// This node is not the group's leader.
    #[error("this node is not the group's leader")]
    NotLeader {
        /// The leader's node ID, if known.
        leader: Option<u64>,
    },
    /// Another membership change is in progress.
    #[error("another membership change is in progress")]
    InProgress,
    /// The requested change is invalid.
    #[error("the membership change was rejected: {reason}")]
    Refused {
        /// Why the change is invalid.
        reason: String,
    },
    /// The change may still take effect.
    #[error("the outcome is unknown")]
    OutcomeUnknown,
    /// The replica has stopped.
    #[error("the replica has stopped: {reason}")]
    Stopped {
        /// Why the replica stopped.
        reason: String,
    },
}
