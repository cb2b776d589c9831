//! The type configuration for openraft.
//!
//! An entry's body is serialized once, when it is proposed. The same bytes are then written to the
//! log, sent to followers and passed to the state machine. Protobuf conversions are in `wire`, and
//! storage is in `log`.

use std::fmt;

use bytes::{Buf, Bytes};
use openraft::RaftTypeConfig;
use openraft::entry::RaftPayload;
use openraft::raft::responder::Responder;
use openraft::type_config::alias::LogIdOf;
use prost::Message;
use proto_internal::raft::v1 as pb;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use crate::erased::AnyReply;
use crate::transport::wire;

/// Identifies a leader by term and node ID, and is ordered the same way. openraft's default mode
/// allows a node with a higher ID to replace the leader within a term.
pub(crate) type LeaderId = openraft::impls::leader_id_adv::LeaderId<u64, u64>;
/// Identifies a log entry by its leader and index.
pub(crate) type LogId = openraft::LogId<LeaderId>;
/// A Raft vote.
pub(crate) type Vote = openraft::impls::Vote<LeaderId>;
/// The voters and learners of a group.
pub(crate) type Membership = openraft::Membership<u64, Member>;
/// A group's membership together with the ID of the entry that set it.
pub(crate) type StoredMembership = openraft::StoredMembership<LeaderId, u64, Member>;
/// A snapshot's last log ID and membership.
pub(crate) type SnapshotMeta = openraft::SnapshotMeta<LeaderId, u64, Member>;
/// One log entry.
pub(crate) type Entry = openraft::impls::Entry<LeaderId, Body>;

/// Describes a member of a group. Its address is kept in the `Directory`, not in the log.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Member {
    /// The node's human-readable name.
    pub name: String,
    /// The site where the node is located.
    pub site: String,
}

/// openraft's type configuration, shared by all state machine types.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Types;

impl RaftTypeConfig for Types {
    type D = Command;
    type R = Option<AnyReply>;
    type NodeId = u64;
    type Node = Member;
    type Term = u64;
    type LeaderId = LeaderId;
    type Vote = Vote;
    type Payload = Body;
    type Entry = Entry;
    type AsyncRuntime = crate::election::ticks::AlignedTickRuntime;
    type Responder<T>
        = ProposalResponder<T>
    where
        T: Send + 'static;
    type Batch<T>
        = openraft::impls::InlineBatch<T>
    where
        T: Send + 'static;
    type ErrorSource = openraft::AnyError;
}

/// A proposed log entry. Formatting it prints a command's length, never its contents.
#[derive(Clone, PartialEq)]
pub enum Command {
    /// A serialized command for the state machine.
    Machine(Bytes),
    /// An operator's instruction that all replicas skip an earlier entry.
    Skip(pb::SkipMarker),
}

impl fmt::Debug for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Machine(bytes) => write!(f, "command of {} bytes", bytes.len()),
            Self::Skip(skip) => write!(f, "skip marker for entry {}", skip.index),
        }
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// First byte of an encoded `EntryBody` that holds a command: field 1, length-delimited.
const TAG_COMMAND: u8 = 0x0a;
/// First byte of an encoded `EntryBody` that holds a membership: field 2, length-delimited.
const TAG_MEMBERSHIP: u8 = 0x12;

/// First byte of an encoded `EntryBody` that holds a skip marker (an instruction to skip an earlier
/// entry): protobuf field 3, length-delimited.
const TAG_SKIP: u8 = 0x1a;

/// The encoded `EntryBody` of a log entry. Empty for the no-op entry that a new leader appends.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Body(Bytes);

/// The error for a stored or received entry body that this version cannot decode.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("failed to decode an entry body: {reason}")]
pub(crate) struct InvalidEntryBody {
    reason: String,
}

impl Body {
    /// Validates and wraps bytes read from the log or received from a peer.
    pub(crate) fn from_encoded(bytes: Bytes) -> Result<Self, InvalidEntryBody> {
        match bytes.first() {
            None => Ok(Self(bytes)),
            Some(&TAG_COMMAND) => match decode_command(&bytes) {
                Some(_) => Ok(Self(bytes)),
                None => Err(InvalidEntryBody { reason: "truncated command".to_owned() }),
            },
            Some(&TAG_MEMBERSHIP) => match decode_membership(&bytes) {
                Ok(_) => Ok(Self(bytes)),
                Err(reason) => Err(InvalidEntryBody { reason }),
            },
            Some(&TAG_SKIP) => match decode_skip(&bytes) {
                Some(_) => Ok(Self(bytes)),
                None => Err(InvalidEntryBody { reason: "truncated skip marker".to_owned() }),
            },
            Some(tag) => Err(InvalidEntryBody { reason: format!("unknown kind {tag:#04x}") }),
        }
    }

    /// Returns the encoded bytes, as they are stored and sent.
    pub(crate) fn encoded(&self) -> &Bytes {
        &self.0
    }

    /// Returns the state machine command, if the entry contains one.
    pub(crate) fn command(&self) -> Option<&[u8]> {
        decode_command(&self.0)
    }

    /// Returns the operator's instruction to skip an earlier entry, if this entry contains one.
    pub(crate) fn skip(&self) -> Option<pb::SkipMarker> {
        decode_skip(&self.0)
    }
}

/// Returns the state machine command in an encoded entry body, if it contains one.
pub fn decode_command(bytes: &[u8]) -> Option<&[u8]> {
    let mut rest = bytes;
    if !rest.has_remaining() || rest.get_u8() != TAG_COMMAND {
        return None;
    }
    let length = prost::encoding::decode_varint(&mut rest).ok()?;
    let length = usize::try_from(length).ok()?;
    (rest.len() == length).then_some(rest)
}

/// Decodes the operator's instruction to skip an earlier entry, if the encoded entry body contains
/// one.
fn decode_skip(bytes: &Bytes) -> Option<pb::SkipMarker> {
    if bytes.first() != Some(&TAG_SKIP) {
        return None;
    }
    match pb::EntryBody::decode(bytes.clone()).ok()?.kind? {
        pb::entry_body::Kind::Skip(skip) => Some(skip),
        _ => None,
    }
}

/// Decodes the membership in an encoded entry body.
fn decode_membership(bytes: &Bytes) -> Result<Membership, String> {
    let body = pb::EntryBody::decode(bytes.clone()).map_err(|error| error.to_string())?;
    match body.kind {
        Some(pb::entry_body::Kind::Membership(membership)) => {
            wire::membership_from_proto(membership).map_err(|error| error.to_string())
        }
        _ => Err("the entry contains no membership".to_owned()),
    }
}

impl fmt::Debug for Body {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.first() {
            None => f.write_str("blank"),
            Some(&TAG_MEMBERSHIP) => f.write_str("membership"),
            Some(&TAG_SKIP) => f.write_str("skip"),
            Some(_) => write!(f, "command of {} bytes", self.0.len()),
        }
    }
}

impl fmt::Display for Body {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

impl RaftPayload for Body {
    type D = Command;
    type NodeId = u64;
    type Node = Member;

    fn blank() -> Self {
        Self::default()
    }

    fn with_normal(self, data: Command) -> Self {
        let kind = match data {
            Command::Machine(bytes) => pb::entry_body::Kind::Command(bytes),
            Command::Skip(skip) => pb::entry_body::Kind::Skip(skip),
        };
        let body = pb::EntryBody { kind: Some(kind) };
        Self(body.encode_to_vec().into())
    }

    fn with_membership(self, membership: Membership) -> Self {
        let membership = wire::membership_to_proto(&membership);
        let body = pb::EntryBody { kind: Some(pb::entry_body::Kind::Membership(membership)) };
        Self(body.encode_to_vec().into())
    }

    fn get_membership(&self) -> Option<Membership> {
        if self.0.first() != Some(&TAG_MEMBERSHIP) {
            return None;
        }
        Some(decode_membership(&self.0).expect("validated by from_encoded or with_membership"))
    }
}

/// Delivers the result of a proposal and holds its in-flight permit. The permit is released when
/// openraft finishes with the entry, even if the caller stops waiting earlier.
pub struct ProposalResponder<T> {
    sender: oneshot::Sender<T>,
    _permit: OwnedSemaphorePermit,
}

impl<T> ProposalResponder<T> {
    /// Creates a responder that holds `permit`, and the receiver for its result.
    pub(crate) fn new(permit: OwnedSemaphorePermit) -> (Self, oneshot::Receiver<T>) {
        let (sender, receiver) = oneshot::channel();
        (Self { sender, _permit: permit }, receiver)
    }
}

impl<T: Send + 'static> Responder<Types, T> for ProposalResponder<T> {
    fn on_commit(&mut self, _log_id: LogIdOf<Types>) {}

    fn on_complete(self, result: T) {
        // The caller may have stopped waiting, in which case the result is discarded.
        let _ = self.sender.send(result);
    }
}
