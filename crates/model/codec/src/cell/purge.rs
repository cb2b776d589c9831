//! Protobuf conversions for the command that removes erased customers and redacted text.
//!
//! The same message is used in the log and in the call to the cell's leader. The command is
//! documented in the `acd` crate.

use acd::archive::purge::{ArchiveRewrite, Purge, RewrittenRange};
use acd::conversation::redaction::{Place, Redaction, Span};
use prost::Message as _;
use proto_internal::store::v1 as pb;
use types::ids::{LogIndex, Sequence};

use crate::error::CodecError;
use crate::ids::{digest, digest_to_wire, required};

/// Encodes the command.
pub fn purge_to_wire(purge: &Purge) -> pb::Purge {
    let range = |range: &RewrittenRange| pb::RewrittenRange {
        upto: range.upto.0,
        count: range.count,
        digest: digest_to_wire(range.digest),
    };
    pb::Purge {
        conversations: purge.conversations.iter().map(|index| index.0).collect(),
        customers: purge.customers.clone(),
        rewrite: purge.rewrite.as_ref().map(|rewrite| pb::ArchiveRewrite {
            number: rewrite.number,
            ranges: rewrite.ranges.iter().map(range).collect(),
            erased: rewrite.erased.iter().map(|index| index.0).collect(),
            redacted: rewrite.redacted.iter().map(redaction_to_wire).collect(),
        }),
        redaction: purge.redaction.as_deref().map(redaction_to_wire),
    }
}

/// Decodes the command.
///
/// # Errors
/// Fails if a digest has the wrong length, or a span has no place.
pub fn purge(stored: &pb::Purge) -> Result<Purge, CodecError> {
    Ok(Purge {
        conversations: stored.conversations.iter().copied().map(LogIndex).collect(),
        customers: stored.customers.clone(),
        rewrite: stored.rewrite.as_ref().map(rewrite).transpose()?,
        redaction: stored.redaction.as_ref().map(redaction).transpose()?.map(Into::into),
    })
}

fn rewrite(stored: &pb::ArchiveRewrite) -> Result<ArchiveRewrite, CodecError> {
    Ok(ArchiveRewrite {
        number: stored.number,
        ranges: stored.ranges.iter().map(rewritten_range).collect::<Result<_, _>>()?,
        erased: stored.erased.iter().copied().map(LogIndex).collect(),
        redacted: stored.redacted.iter().map(redaction).collect::<Result<_, _>>()?,
    })
}

fn rewritten_range(stored: &pb::RewrittenRange) -> Result<RewrittenRange, CodecError> {
    Ok(RewrittenRange {
        upto: LogIndex(stored.upto),
        count: stored.count,
        digest: digest(&stored.digest, "purge.rewrite.ranges.digest")?,
    })
}

/// Encodes a redaction as the value of its record.
pub fn encode_redaction(redaction: &Redaction) -> Vec<u8> {
    redaction_to_wire(redaction).encode_to_vec()
}

/// Decodes the value of a redaction's record.
///
/// # Errors
/// Fails if the bytes are not a redaction.
pub fn decode_redaction(bytes: &[u8]) -> Result<Redaction, CodecError> {
    redaction(&pb::Redaction::decode(bytes)?)
}

pub(crate) fn redaction_to_wire(redaction: &Redaction) -> pb::Redaction {
    let span = |span: &Span| pb::RedactedSpan {
        place: Some(match span.place {
            Place::Item(sequence) => pb::redacted_span::Place::Item(sequence.0),
            Place::Note(number) => pb::redacted_span::Place::Note(number),
            Place::Reason(index) => pb::redacted_span::Place::Reason(index.0),
        }),
        start: span.start,
        end: span.end,
    };
    pb::Redaction {
        conversation: redaction.conversation.0,
        spans: redaction.spans.iter().map(span).collect(),
        removed_files: redaction.removed_files.iter().cloned().collect(),
        unnamed_files: redaction.unnamed_files.iter().cloned().collect(),
    }
}

pub(crate) fn redaction(stored: &pb::Redaction) -> Result<Redaction, CodecError> {
    Ok(Redaction {
        conversation: LogIndex(stored.conversation),
        spans: stored.spans.iter().map(span).collect::<Result<_, _>>()?,
        removed_files: stored.removed_files.iter().cloned().collect(),
        unnamed_files: stored.unnamed_files.iter().cloned().collect(),
    })
}

fn span(stored: &pb::RedactedSpan) -> Result<Span, CodecError> {
    let place = match *required(stored.place.as_ref(), "redaction.spans.place")? {
        pb::redacted_span::Place::Item(sequence) => Place::Item(Sequence(sequence)),
        pb::redacted_span::Place::Note(number) => Place::Note(number),
        pb::redacted_span::Place::Reason(index) => Place::Reason(LogIndex(index)),
    };
    Ok(Span { place, start: stored.start, end: stored.end })
}
