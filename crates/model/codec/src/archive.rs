//! Serialization of archived conversations.
//!
//! Invariant: every replica encodes a sealed conversation to the same bytes, even across adjacent
//! releases. Corrupt input returns an error and never panics. Archive files and indexes are in the
//! `storage` crate, and the `acd` crate decides when a conversation is sealed.

use acd::conversation::Conversation;
use mutants::mutant;
use prost::Message;
use proto_internal::store::v1 as pb;

use crate::error::{CodecError, check_format};
use crate::ids::required;
use crate::snapshot::{conversation_from_wire, conversation_to_wire};

/// The current format version of an archived conversation, which this release writes.
pub const ARCHIVE_FORMAT: u32 = 1;

/// Encodes a sealed (ended and immutable) conversation for a node's on-disk archive.
pub fn encode(conversation: &Conversation) -> Vec<u8> {
    let mut encoded = conversation_to_wire::conversation(conversation);
    if mutant!(ArchiveLosesLastItem) {
        encoded.items.pop();
    }
    let stored = pb::ArchivedConversation { format: ARCHIVE_FORMAT, conversation: Some(encoded) };
    stored.encode_to_vec()
}

/// Decodes an archived conversation.
///
/// # Errors
/// Fails if the bytes are not a valid archived conversation or use a newer format.
pub fn decode(bytes: &[u8]) -> Result<Conversation, CodecError> {
    let stored = pb::ArchivedConversation::decode(bytes)?;
    check_format(stored.format, ARCHIVE_FORMAT)?;
    let encoded = required(stored.conversation.as_ref(), "conversation")?;
    conversation_from_wire::conversation(encoded)
}
