//! Page tokens for the listings in `lists` and `archive`.
//!
//! A token encodes a sort key rather than an offset, so rows that are added or removed between
//! requests do not shift other rows. A row's sort key must never change, or the row could cross the
//! cursor and be repeated or missed.

use ports::ArchiveCursor;
use ports::requests::errors::invalid_page_token;
use ports::requests::limits;
use proto_api::rpc::encode;
use proto_api::v1::{ConversationSummary, Refusal};

/// The sort key of a conversation in a listing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct PageCursor {
    /// When the conversation was opened, or in a listing of ended conversations, when it ended.
    pub time: u64,
    /// The Raft log index in the conversation's ID, which breaks ties.
    pub index: u64,
}

impl PageCursor {
    /// Returns the page token that resumes after this key.
    pub fn token(self) -> String {
        format!("{:x}.{:x}", self.time, self.index)
    }

    /// Parses a page token. Returns `None` for an empty token, which requests the first page.
    ///
    /// # Errors
    ///
    /// Returns `FIELD_INVALID` if the token is malformed.
    pub fn parse(token: &str) -> Result<Option<Self>, Refusal> {
        if token.is_empty() {
            return Ok(None);
        }
        let mut numbers = token.splitn(2, '.').map(|part| u64::from_str_radix(part, 16));
        let mut next = || numbers.next().and_then(Result::ok).ok_or_else(invalid_page_token);
        Ok(Some(Self { time: next()?, index: next()? }))
    }
}

impl From<PageCursor> for ArchiveCursor {
    fn from(cursor: PageCursor) -> Self {
        Self { closed_ms: cursor.time, conversation: cursor.index }
    }
}

/// Ends a page once its rows exceed [`limits::LIST_PAGE_BYTES`]. Returns the remaining rows and the
/// token for the next page, which is `next` if no row was removed.
pub(crate) fn limit_page_bytes(
    mut rows: Vec<ConversationSummary>,
    next: String,
) -> (Vec<ConversationSummary>, String) {
    let mut bytes = 0;
    let last = rows.iter().position(|row| {
        bytes += encode(row).len();
        bytes > limits::LIST_PAGE_BYTES
    });
    match last.filter(|last| last + 1 < rows.len()) {
        Some(last) => {
            rows.truncate(last + 1);
            let next = rows[last].cursor.clone();
            (rows, next)
        }
        None => (rows, next),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_of_large_rows_ends_early_and_resumes_after_its_last_row() {
        let row = |n: u32| ConversationSummary {
            rating_comment: "x".repeat(4_096),
            cursor: n.to_string(),
            ..ConversationSummary::default()
        };
        let (rows, next) = limit_page_bytes((0..1_000).map(row).collect(), String::new());
        assert!(rows.len() <= limits::LIST_PAGE_BYTES / 4_096);
        assert_eq!(next, rows[rows.len() - 1].cursor);
    }

    #[test]
    fn token_round_trips_and_malformed_tokens_are_refused() {
        let cursor = PageCursor { time: u64::MAX, index: 17 };
        assert_eq!(PageCursor::parse(&cursor.token()), Ok(Some(cursor)));
        assert_eq!(PageCursor::parse(""), Ok(None));
        for token in ["1", "1.", "x.y", "1.2.3"] {
            assert!(PageCursor::parse(token).is_err(), "{token}");
        }
    }
}
