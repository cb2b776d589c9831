//! Builds the refusals that originate in the node itself, such as no leader, no disk space or no
//! route.
//!
//! Each refusal indicates whether the request may have been executed, and has a retry hint if it
//! can be retried with the same request ID. Refusals from the state machines are converted in the
//! `api` crate and the `control` module.

use api::errors::RefusalExt;
use proto_api::v1::{ErrorReason, Refusal};

pub(crate) use api::errors::{disks_full, exhausted, field_invalid, internal, outcome_unknown};

/// Retry hint, in milliseconds, while the cluster is forming.
const RETRY_FORMING_MS: u64 = 500;
/// The metadata key for the leader in a `NOT_LEADER` refusal. The value is a node ID between nodes,
/// and a node name for clients.
const LEADER_KEY: &str = "leader";

/// Builds a refusal with a hint to retry after `retry_after_ms`, using the same request ID.
pub(crate) fn refusal(
    reason: ErrorReason,
    message: impl Into<String>,
    retry_after_ms: u64,
) -> Refusal {
    api::errors::refusal(reason, message).retry(retry_after_ms)
}

/// Builds the refusal for a request sent to a non-leader. The request was definitely not executed.
pub(crate) fn not_leader(leader: Option<u64>) -> Refusal {
    let leader = leader.map(|node| node.to_string());
    api::errors::not_leader(leader.as_deref())
}

/// Returns the leader's node ID from a `NOT_LEADER` refusal.
pub(crate) fn leader_of(refused: &Refusal) -> Option<u64> {
    refused.metadata.get(LEADER_KEY)?.parse().ok()
}

/// Replaces the leader's ID in a refusal with its name, or removes it if the name is unknown.
pub(crate) fn with_leader_name(mut refused: Refusal, name: Option<String>) -> Refusal {
    match name {
        Some(name) => refused.metadata.insert(LEADER_KEY.to_owned(), name),
        None => refused.metadata.remove(LEADER_KEY),
    };
    refused
}

/// Builds the refusal for a read that timed out.
pub(crate) fn read_timed_out() -> Refusal {
    let message = "no response before the deadline";
    refusal(ErrorReason::QuorumLost, message, RETRY_FORMING_MS)
}

/// Builds the refusal for a conversation ID that refers to a nonexistent cell, for example because
/// of a typo.
pub(crate) fn no_such_cell(group: u32) -> Refusal {
    let message = format!("invalid conversation ID: this cluster has no cell c{group}");
    api::errors::refusal(ErrorReason::ConversationNotFound, message)
}

/// Builds the refusal for a conversation whose cell was abandoned.
pub(crate) fn cell_abandoned(name: &str) -> Refusal {
    let message =
        format!("this conversation is permanently lost because its cell, {name}, was abandoned");
    api::errors::refusal(ErrorReason::ConversationLost, message)
}

/// Builds the refusal for a group that does not exist yet. The request was definitely not executed.
pub(crate) fn forming(group: &str) -> Refusal {
    refusal(
        ErrorReason::ClusterForming,
        format!("{group} is still forming; retry shortly"),
        RETRY_FORMING_MS,
    )
}
