//! Commands and inputs for customers who cannot be served while they are connected.

use std::fmt;

use types::ids::{ConversationId, QueueId, RequestId};

/// Identifies a queue that is outside its opening hours.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutOfHours {
    /// The closed queue.
    pub queue: QueueId,
    /// When the queue next opens, in Unix milliseconds, or 0 if it does not open within a year.
    pub opens_wall_ms: u64,
    /// That time in the customer's time zone. Only set for an asynchronous conversation.
    pub opens_local: Option<String>,
}

impl OutOfHours {
    /// Replaces `{opens}` in a queue's closed text with the next opening time, or with `-` if that
    /// is unknown.
    pub fn insert_opening_time(text: &str, opens_local: Option<&str>) -> String {
        text.replace("{opens}", opens_local.unwrap_or("-"))
    }
}

/// The command that makes a conversation asynchronous.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeepWaiting {
    /// The ID of the conversation.
    pub conversation: ConversationId,
    /// The idempotency key of the request.
    pub request_id: RequestId,
}

/// The command that adds a system notice to a conversation.
#[derive(Clone, PartialEq, Eq)]
pub struct PostNotice {
    /// The ID of the conversation.
    pub conversation: ConversationId,
    /// The idempotency key of the request.
    pub request_id: RequestId,
    /// The text shown to the customer, at most [`Self::TEXT_BYTES_MAX`] bytes.
    pub text: String,
}

impl PostNotice {
    /// Maximum length of the text, in bytes.
    pub const TEXT_BYTES_MAX: usize = types::ids::NOTICE_BYTES_MAX;
}

/// Omits the text.
impl fmt::Debug for PostNotice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PostNotice")
            .field("conversation", &self.conversation)
            .field("request_id", &self.request_id)
            .finish_non_exhaustive()
    }
}
