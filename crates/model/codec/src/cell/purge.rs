//! Protobuf conversions for the command that removes erased customers.
//!
//! The same message is used in the log and in the call to the cell's leader. The command is
//! documented in the `acd` crate.

use acd::purge::{ArchiveRewrite, Purge, RewrittenRange};
use proto_internal::store::v1 as pb;
use types::ids::LogIndex;

use crate::error::CodecError;
use crate::ids::{digest, digest_to_wire};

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
        }),
    }
}

/// Decodes the command.
///
/// # Errors
/// Fails if a digest has the wrong length.
pub fn purge(stored: &pb::Purge) -> Result<Purge, CodecError> {
    Ok(Purge {
        conversations: stored.conversations.iter().copied().map(LogIndex).collect(),
        customers: stored.customers.clone(),
        rewrite: stored.rewrite.as_ref().map(rewrite).transpose()?,
    })
}

fn rewrite(stored: &pb::ArchiveRewrite) -> Result<ArchiveRewrite, CodecError> {
    Ok(ArchiveRewrite {
        number: stored.number,
        ranges: stored.ranges.iter().map(rewritten_range).collect::<Result<_, _>>()?,
        erased: stored.erased.iter().copied().map(LogIndex).collect(),
    })
}

fn rewritten_range(stored: &pb::RewrittenRange) -> Result<RewrittenRange, CodecError> {
    Ok(RewrittenRange {
        upto: LogIndex(stored.upto),
        count: stored.count,
        digest: digest(&stored.digest, "purge.rewrite.ranges.digest")?,
    })
}
