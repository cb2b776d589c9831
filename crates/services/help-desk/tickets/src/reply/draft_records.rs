//! The record of a draft, and its keys.

use std::sync::LazyLock;

use kit::DAY_MS;

use crate::model::entities::{parts_prefix, user_prefix};
use crate::stored::DraftRecord;
use crate::v1::Draft;

/// How long an empty draft, or one without a ticket, outlives its last change.
const DRAFT_MS: u64 = 30 * DAY_MS;

/// Returns the prefix of the IDs of a user's drafts in a ticket. Without a ticket, it is that of their
/// new mail.
pub fn drafts_prefix(ticket_id: &str, user: &str) -> String {
    format!("{}{user}\t", parts_prefix(ticket_id))
}

impl DraftRecord {
    /// Returns the draft's public values.
    pub fn draft(&self) -> &Draft {
        static EMPTY: LazyLock<Draft> = LazyLock::new(Draft::default);
        self.draft.as_ref().unwrap_or(&EMPTY)
    }
}

kit::entity!(|record| DraftRecord {
    kind: "ticket_draft",
    id: {
        let draft = record.draft();
        let mode = if draft.note { "note" } else { "reply" };
        format!("{}{mode}", drafts_prefix(&draft.ticket_id, &record.user))
    },
    index_keys: {
        let draft = record.draft();
        // An empty new mail is listed, because another cell can have an older one.
        let is_listed = !draft.content.is_empty() || draft.ticket_id.is_empty();
        let listed = format!("{}{:013}", user_prefix(&record.user), draft.saved_wall_ms);
        record.recipient_keys.iter().cloned().chain(is_listed.then_some(listed)).collect()
    },
    expires_at_ms: {
        let draft = record.draft();
        // Unsent text in a ticket is deleted with it.
        let is_kept = !draft.content.is_empty() && !draft.ticket_id.is_empty();
        if is_kept { 0 } else { draft.saved_wall_ms + DRAFT_MS }
    },
});
