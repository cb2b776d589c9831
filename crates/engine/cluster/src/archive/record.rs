//! Converts a sealed conversation into an archive record.
//!
//! Every indexed value is derived from the record's own bytes, so a copy fetched from a peer gets
//! the same index entries. Serialization is in the `codec` crate.

use acd::conversation::redaction::Redaction;
use acd::conversation::{Conversation, Phase};
use bytes::Bytes;
use cell::actors::archive_key;
use storage::archive::{ArchiveRecord, Hash16, blob_hash};

/// Builds the archive record of a conversation. Returns `None` if the conversation is not sealed
/// (ended and immutable).
pub(super) fn record(conversation: &Conversation, blob: Bytes) -> Option<ArchiveRecord> {
    let Phase::Closed(closed) = &conversation.phase else {
        return None;
    };
    let agents = conversation.participants();
    Some(ArchiveRecord {
        cell: conversation.id.cell.0,
        sealed: closed.sealed?.0,
        conversation: conversation.id.index.0,
        customer: archive_key(&conversation.account, &conversation.customer),
        agents: agents.iter().take(storage::archive::AGENTS_MAX).map(ToString::to_string).collect(),
        opened_wall_ms: conversation.created_wall_ms,
        closed_wall_ms: conversation.last_wall_ms(),
        blob,
    })
}

/// Returns the hash of a conversation's archive record, which is the same on every replica.
pub(super) fn record_hash(conversation: &Conversation) -> Hash16 {
    blob_hash(&codec::archive::encode(conversation))
}

/// Decodes an archive record received from a peer. Returns `None` if the bytes are not a sealed
/// (ended and immutable) conversation.
pub(super) fn decode_record(blob: Bytes) -> Option<ArchiveRecord> {
    let conversation = codec::archive::decode(&blob).ok()?;
    record(&conversation, blob)
}

/// Returns a record after those of `redactions` that concern it, or `None` if they change nothing.
pub(super) fn redacted(stored: &ArchiveRecord, redactions: &[Redaction]) -> Option<ArchiveRecord> {
    let own = redactions.iter().filter(|one| one.conversation.0 == stored.conversation);
    let mut own = own.peekable();
    own.peek()?;
    let mut conversation = codec::archive::decode(&stored.blob).ok()?;
    let mut is_changed = false;
    for redaction in own {
        is_changed |= redaction.apply(&mut conversation);
    }
    let blob = is_changed.then(|| codec::archive::encode(&conversation))?;
    record(&conversation, blob.into())
}
