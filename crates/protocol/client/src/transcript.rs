//! Complete transcripts, and the limits and checks for reading them page by page.

use proto_api::v1 as api;

use crate::error::{CallError, CallErrorKind};

/// Number of transcript items requested per page.
pub(crate) const PAGE_ITEMS: u32 = 500;
/// Maximum number of pages to read. The largest conversation takes about 50, so more than this
/// indicates a server bug.
pub(crate) const PAGES_MAX: usize = 128;

/// The complete transcript of a conversation, as staff see it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Transcript {
    /// The state of the conversation when the last page was read.
    pub conversation: api::ConversationSummary,
    /// All items, in order.
    pub items: Vec<api::TranscriptItem>,
    /// All internal notes.
    pub notes: Vec<api::InternalNote>,
}

/// The complete transcript of a conversation, as its customer sees it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct CustomerTranscript {
    /// The state of the conversation when the last page was read.
    pub conversation: api::CustomerConversationSummary,
    /// All items, in order.
    pub items: Vec<api::CustomerTranscriptItem>,
}

/// After a restore, the next item of an existing conversation is numbered 1 plus a multiple of this.
const ERA_STEP: u64 = 100_000;

/// Returns true if no item lies between the sequence numbers `last` and `next`.
pub(crate) fn follows(last: u64, next: u64) -> bool {
    next > last && (next - last == 1 || next % ERA_STEP == 1)
}

/// Checks that the sequence numbers of a page of conversation `id` directly follow `after`.
pub(crate) fn check_no_gap(
    id: &str,
    after: u64,
    sequences: impl Iterator<Item = u64>,
) -> Result<(), CallError> {
    let mut last = after;
    for sequence in sequences {
        if !follows(last, sequence) {
            let message = format!("the transcript of {id} has a gap before item {sequence}");
            return Err(CallError::local(CallErrorKind::Internal, message));
        }
        last = sequence;
    }
    Ok(())
}

/// Returns the error for a transcript that does not end within [`PAGES_MAX`] pages.
pub(crate) fn too_many_pages(id: &str) -> CallError {
    let message = format!("the transcript of {id} exceeds the limit of {PAGES_MAX} pages");
    CallError::local(CallErrorKind::Internal, message)
}
