//! Page tokens for the listings in `lists` and `archive`.
//!
//! A token encodes a sort key rather than an offset, so rows that are added or removed between
//! requests do not shift other rows.

use proto_api::v1::Refusal;
use requests::errors::field_invalid;

/// The sort key of a conversation in a listing. Lower keys come first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct PageCursor {
    /// The primary sort key: queued conversations come before all others.
    pub group: u64,
    /// The timestamp that orders rows with the same `group` value. It is inverted where newer rows
    /// come first.
    pub time: u64,
    /// The Raft log index in the conversation's ID, which breaks ties.
    pub index: u64,
}

impl PageCursor {
    /// Returns the page token that resumes after this key.
    pub fn token(self) -> String {
        format!("{:x}.{:x}.{:x}", self.group, self.time, self.index)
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
        let bad = || {
            field_invalid(
                "page_token",
                "is not valid; pass the next_page_token of the previous response, or leave it empty",
            )
        };
        let mut numbers = token
            .splitn(3, '.')
            .map(|part| u64::from_str_radix(part, 16));
        let mut next = || numbers.next().and_then(Result::ok).ok_or_else(bad);
        Ok(Some(Self {
            group: next()?,
            time: next()?,
            index: next()?,
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_round_trips_and_malformed_tokens_are_refused() {
        let cursor = PageCursor {
            group: 1,
            time: u64::MAX,
            index: 17,
        };
        assert_eq!(PageCursor::parse(&cursor.token()), Ok(Some(cursor)));
        assert_eq!(PageCursor::parse(""), Ok(None));
        for token in ["1", "1.2", "x.y.z", "1.2.3.4"] {
            assert!(PageCursor::parse(token).is_err(), "{token}");
        }
    }
}
