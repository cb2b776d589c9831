//! Converts between openraft's types and the protobuf messages exchanged by replicas.
//!
//! Incoming messages are validated before openraft sees them. A missing required field is an error
//! and is never replaced by a default. Streams and calls are in `transport`, and storage is in
//! `log`.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use openraft::entry::RaftEntry;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, StreamAppendError, StreamAppendResult,
    VoteRequest, VoteResponse,
};
use openraft::raft::{TransferLeaderError, TransferLeaderRequest};
use proto_internal::raft::v1 as pb;

use crate::types::{
    Body, Entry, LeaderId, LogId, Member, Membership, SnapshotMeta, StoredMembership, Types, Vote,
};

/// The error for a malformed message from a peer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid Raft message: {what}")]
pub struct BadMessage {
    what: String,
}

impl BadMessage {
    pub(crate) fn new(what: impl Into<String>) -> Self {
        Self { what: what.into() }
    }
}

pub(crate) fn log_id_to_proto(id: &LogId) -> pb::LogId {
    pb::LogId { term: id.leader_id.term, leader_node: id.leader_id.node_id, index: id.index }
}

pub(crate) fn log_id_from_proto(id: pb::LogId) -> LogId {
    log_id(id.term, id.leader_node, id.index)
}

/// Builds a log ID from its term, leader node ID and index.
pub(crate) fn log_id(term: u64, leader_node: u64, index: u64) -> LogId {
    LogId::new(LeaderId { term, node_id: leader_node }, index)
}

/// Converts a vote to its protobuf form, which is used on disk and on the network.
pub fn vote_to_proto(vote: &Vote) -> pb::Vote {
    pb::Vote { term: vote.leader_id.term, node: vote.leader_id.node_id, committed: vote.committed }
}

/// Converts a vote from its protobuf form.
pub fn vote_from_proto(vote: pb::Vote) -> Vote {
    Vote { leader_id: LeaderId { term: vote.term, node_id: vote.node }, committed: vote.committed }
}

fn required_vote(vote: Option<pb::Vote>) -> Result<Vote, BadMessage> {
    vote.map(vote_from_proto).ok_or_else(|| BadMessage::new("missing vote"))
}

pub(crate) fn membership_to_proto(membership: &Membership) -> pb::Membership {
    pb::Membership {
        configs: membership
            .get_joint_config()
            .iter()
            .map(|voters| pb::VoterSet { nodes: voters.iter().copied().collect() })
            .collect(),
        members: membership
            .nodes()
            .map(|(node, member)| pb::Member {
                node: *node,
                name: member.name.clone(),
                site: member.site.clone(),
            })
            .collect(),
    }
}

pub(crate) fn membership_from_proto(membership: pb::Membership) -> Result<Membership, BadMessage> {
    let configs: Vec<BTreeSet<u64>> =
        membership.configs.into_iter().map(|set| set.nodes.into_iter().collect()).collect();
    let members: BTreeMap<u64, Member> = membership
        .members
        .into_iter()
        .map(|member| (member.node, Member { name: member.name, site: member.site }))
        .collect();
    if configs.is_empty() && members.is_empty() {
        return Ok(Membership::default());
    }
    Membership::new(configs, members).map_err(|error| BadMessage::new(error.to_string()))
}

/// Converts snapshot metadata to its protobuf form. The field for the log's running hash is left
/// empty, because that value comes from the log.
pub fn meta_to_proto(meta: &SnapshotMeta) -> pb::SnapshotMeta {
    pb::SnapshotMeta {
        last_log_id: meta.last_log_id.as_ref().map(log_id_to_proto),
        membership_log_id: meta.last_membership.log_id().as_ref().map(log_id_to_proto),
        membership: Some(membership_to_proto(meta.last_membership.membership())),
        chain: Bytes::new(),
    }
}

/// Converts snapshot metadata from its protobuf form.
///
/// # Errors
/// Fails if the membership is missing or invalid.
pub fn meta_from_proto(meta: pb::SnapshotMeta) -> Result<SnapshotMeta, BadMessage> {
    let membership = meta.membership.ok_or_else(|| BadMessage::new("missing membership"))?;
    let last_log_id = meta.last_log_id.map(log_id_from_proto);
    next_index(last_log_id.as_ref())?;
    Ok(SnapshotMeta {
        last_log_id,
        last_membership: StoredMembership::new(
            meta.membership_log_id.map(log_id_from_proto),
            membership_from_proto(membership)?,
        ),
    })
}

fn entry_to_proto(entry: &Entry) -> pb::Entry {
    pb::Entry {
        log_id: Some(log_id_to_proto(&entry.log_id)),
        body: entry.payload.encoded().clone(),
    }
}

fn entry_from_proto(entry: pb::Entry) -> Result<Entry, BadMessage> {
    let id = entry.log_id.ok_or_else(|| BadMessage::new("entry has no log ID"))?;
    // The body is a slice of a receive buffer that all groups share. The log's cache can hold a
    // quiet group's entry for weeks, and would keep that whole buffer allocated.
    let encoded = Bytes::copy_from_slice(&entry.body);
    let body = Body::from_encoded(encoded).map_err(|error| BadMessage::new(error.to_string()))?;
    Ok(Entry::new(log_id_from_proto(id), body))
}

/// Returns the index after `last`, or an error if it would overflow.
fn next_index(last: Option<&LogId>) -> Result<u64, BadMessage> {
    let next = last.map_or(Some(0), |last| last.index.checked_add(1));
    next.ok_or_else(|| BadMessage::new("log index overflow"))
}

/// Converts an append request to its protobuf form.
pub fn append_to_proto(call: &AppendEntriesRequest<Types>) -> pb::AppendRequest {
    pb::AppendRequest {
        vote: Some(vote_to_proto(&call.vote)),
        prev_log_id: call.prev_log_id.as_ref().map(log_id_to_proto),
        leader_commit: call.leader_commit.as_ref().map(log_id_to_proto),
        entries: call.entries.iter().map(entry_to_proto).collect(),
        without_quorum: false,
    }
}

/// Converts an append request from its protobuf form, validating each entry.
///
/// # Errors
/// Fails if a field is missing, an entry cannot be decoded, or the indexes are not contiguous.
pub fn append_from_proto(
    call: pb::AppendRequest,
) -> Result<AppendEntriesRequest<Types>, BadMessage> {
    let entries: Vec<Entry> =
        call.entries.into_iter().map(entry_from_proto).collect::<Result<_, _>>()?;
    let prev_log_id = call.prev_log_id.map(log_id_from_proto);
    let mut next = next_index(prev_log_id.as_ref())?;
    for entry in &entries {
        if entry.log_id.index != next {
            return Err(BadMessage::new("entries are not contiguous"));
        }
        next = next_index(Some(&entry.log_id))?;
    }
    Ok(AppendEntriesRequest {
        vote: required_vote(call.vote)?,
        prev_log_id,
        leader_commit: call.leader_commit.map(log_id_from_proto),
        entries,
    })
}

/// Converts an append response to its protobuf form.
pub fn append_response_to_proto(response: &StreamAppendResult<Types>) -> pb::AppendResponse {
    use pb::append_response::Outcome;
    let outcome = match response {
        Ok(matched) => {
            Outcome::Matched(pb::AppendMatched { log_id: matched.as_ref().map(log_id_to_proto) })
        }
        Err(StreamAppendError::Conflict(id)) => Outcome::Conflict(log_id_to_proto(id)),
        Err(StreamAppendError::HigherVote(vote)) => Outcome::HigherVote(vote_to_proto(vote)),
    };
    pb::AppendResponse {
        outcome: Some(outcome),
        committed: None,
        disk_stalled: false,
        disk_full: false,
    }
}

/// Converts an append response from its protobuf form.
///
/// # Errors
/// Fails if the outcome is missing.
pub fn append_response_from_proto(
    response: pb::AppendResponse,
) -> Result<StreamAppendResult<Types>, BadMessage> {
    use pb::append_response::Outcome;
    match response.outcome {
        Some(Outcome::Matched(matched)) => Ok(Ok(matched.log_id.map(log_id_from_proto))),
        Some(Outcome::Conflict(id)) => Ok(Err(StreamAppendError::Conflict(log_id_from_proto(id)))),
        Some(Outcome::HigherVote(vote)) => {
            Ok(Err(StreamAppendError::HigherVote(vote_from_proto(vote))))
        }
        None => Err(BadMessage::new("append response has no outcome")),
    }
}

/// Converts a streaming append result to openraft's unary response type.
pub(crate) fn unary_append_response(
    response: StreamAppendResult<Types>,
) -> AppendEntriesResponse<Types> {
    match response {
        Ok(matched) => AppendEntriesResponse::PartialSuccess(matched),
        Err(StreamAppendError::Conflict(_)) => AppendEntriesResponse::Conflict,
        Err(StreamAppendError::HigherVote(vote)) => AppendEntriesResponse::HigherVote(vote),
    }
}

/// Converts a vote request to its protobuf form.
pub fn vote_request_to_proto(call: &VoteRequest<Types>) -> pb::VoteRequest {
    pb::VoteRequest {
        vote: Some(vote_to_proto(&call.vote)),
        last_log_id: call.last_log_id.as_ref().map(log_id_to_proto),
        leadership_transfer: call.leadership_transfer,
    }
}

/// Converts a vote request from its protobuf form.
///
/// # Errors
/// Fails if the vote is missing.
pub fn vote_request_from_proto(call: pb::VoteRequest) -> Result<VoteRequest<Types>, BadMessage> {
    Ok(VoteRequest {
        vote: required_vote(call.vote)?,
        last_log_id: call.last_log_id.map(log_id_from_proto),
        leadership_transfer: call.leadership_transfer,
    })
}

/// Converts a vote response to its protobuf form.
pub fn vote_response_to_proto(response: &VoteResponse<Types>) -> pb::VoteResponse {
    pb::VoteResponse {
        vote: Some(vote_to_proto(&response.vote)),
        granted: response.vote_granted,
        last_log_id: response.last_log_id.as_ref().map(log_id_to_proto),
    }
}

/// Converts a vote response from its protobuf form.
///
/// # Errors
/// Fails if the vote is missing.
pub fn vote_response_from_proto(
    response: pb::VoteResponse,
) -> Result<VoteResponse<Types>, BadMessage> {
    Ok(VoteResponse {
        vote: required_vote(response.vote)?,
        vote_granted: response.granted,
        last_log_id: response.last_log_id.map(log_id_from_proto),
    })
}

/// Converts a leadership transfer request to its protobuf form.
pub fn transfer_to_proto(call: &TransferLeaderRequest<Types>) -> pb::TransferLeaderRequest {
    pb::TransferLeaderRequest {
        from_leader: Some(vote_to_proto(call.from_leader())),
        to_node: *call.to_node_id(),
        last_log_id: call.last_log_id().map(log_id_to_proto),
    }
}

/// Converts a leadership transfer request from its protobuf form.
///
/// # Errors
/// Fails if the current leader's vote is missing.
pub fn transfer_from_proto(
    call: pb::TransferLeaderRequest,
) -> Result<TransferLeaderRequest<Types>, BadMessage> {
    Ok(TransferLeaderRequest::new(
        required_vote(call.from_leader)?,
        call.to_node,
        call.last_log_id.map(log_id_from_proto),
    ))
}

/// Converts a leadership transfer response to its protobuf form.
pub fn transfer_response_to_proto(
    response: &Result<(), TransferLeaderError<Types>>,
) -> pb::TransferLeaderResponse {
    use pb::transfer_leader_response::Refusal;
    let refusal = match response {
        Ok(()) => None,
        Err(TransferLeaderError::VoteChanged { expected, actual }) => {
            Some(Refusal::VoteChanged(pb::VoteChanged {
                expected: Some(vote_to_proto(expected)),
                actual: Some(vote_to_proto(actual)),
            }))
        }
        Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
            Some(Refusal::LogBehind(pb::LogBehind {
                expected: expected.as_ref().map(log_id_to_proto),
                actual: actual.as_ref().map(log_id_to_proto),
            }))
        }
    };
    pb::TransferLeaderResponse { refusal }
}

/// Converts a leadership transfer response from its protobuf form.
///
/// # Errors
/// Fails if a `VoteChanged` refusal is missing a vote.
pub fn transfer_response_from_proto(
    response: pb::TransferLeaderResponse,
) -> Result<Result<(), TransferLeaderError<Types>>, BadMessage> {
    use pb::transfer_leader_response::Refusal;
    Ok(match response.refusal {
        None => Ok(()),
        Some(Refusal::VoteChanged(changed)) => Err(TransferLeaderError::VoteChanged {
            expected: required_vote(changed.expected)?,
            actual: required_vote(changed.actual)?,
        }),
        Some(Refusal::LogBehind(behind)) => Err(TransferLeaderError::LogNotFlushed {
            expected: behind.expected.map(log_id_from_proto),
            actual: behind.actual.map(log_id_from_proto),
        }),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(index: u64) -> Option<pb::LogId> {
        Some(log_id_to_proto(&log_id(1, 1, index)))
    }

    fn append(prev: u64, indexes: &[u64]) -> Result<(), BadMessage> {
        let entry = |index: &u64| pb::Entry { log_id: id(*index), body: Bytes::new() };
        let call = pb::AppendRequest {
            vote: Some(pb::Vote::default()),
            prev_log_id: id(prev),
            leader_commit: None,
            entries: indexes.iter().map(entry).collect(),
            without_quorum: false,
        };
        append_from_proto(call).map(drop)
    }

    #[test]
    fn append_that_would_overflow_the_index_is_rejected() {
        assert_eq!(append(u64::MAX - 2, &[u64::MAX - 1]), Ok(()));
        for (prev, entries) in [(u64::MAX, &[][..]), (u64::MAX, &[0]), (u64::MAX - 1, &[u64::MAX])]
        {
            assert!(append(prev, entries).is_err(), "{entries:?} after {prev}");
        }
    }

    #[test]
    fn received_entry_releases_the_receive_buffer() {
        let buffer = Bytes::from(b"\x0a\x04tick, and the entries of other groups".to_vec());
        let received = pb::Entry { log_id: id(1), body: buffer.slice(..6) };
        let entry = entry_from_proto(received).unwrap();
        assert!(buffer.is_unique());
        assert_eq!(entry.payload.command(), Some(&b"tick"[..]));
    }

    #[test]
    fn append_with_a_gap_is_rejected() {
        assert_eq!(append(6, &[7, 8]), Ok(()));
        assert_eq!(append(6, &[7, 9]), Err(BadMessage::new("entries are not contiguous")));
        assert_eq!(append(6, &[6]), Err(BadMessage::new("entries are not contiguous")));
    }

    #[test]
    fn snapshot_at_the_maximum_index_is_rejected() {
        let meta = |index| pb::SnapshotMeta {
            last_log_id: id(index),
            membership: Some(pb::Membership::default()),
            ..pb::SnapshotMeta::default()
        };
        assert!(meta_from_proto(meta(u64::MAX - 1)).is_ok());
        assert!(meta_from_proto(meta(u64::MAX)).is_err());
    }
}
