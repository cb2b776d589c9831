//! An agent's view of one assigned conversation.

use client::api::transcript_item::Content;
use client::api::{self, author};
use tokio::sync::watch;
use tokio::time::Instant;

/// What an agent's session has received about a conversation.
pub struct AssignmentState {
    /// The latest summary.
    pub summary: api::ConversationSummary,
    /// The sequence number of the customer's last message, or 0.
    pub last_question: u64,
    /// The sequence number of the last message of any other author, or 0.
    pub last_reply: u64,
    /// When the customer's last message arrived, or the assignment if there is no message.
    pub received_at: Instant,
}

impl AssignmentState {
    pub(crate) fn new(summary: api::ConversationSummary) -> Self {
        Self { summary, last_question: 0, last_reply: 0, received_at: Instant::now() }
    }

    pub(crate) fn add(&mut self, item: &api::TranscriptItem) {
        let Some(Content::Message(message)) = &item.content else { return };
        if message.author.as_ref().map(api::Author::kind) == Some(author::Kind::Customer) {
            self.last_question = item.sequence;
            self.received_at = Instant::now();
        } else {
            self.last_reply = item.sequence;
        }
    }
}

/// A conversation that is assigned to an agent. Cheap to clone.
///
/// The assignment ends when the conversation is removed from the agent, or the agent stops working.
#[derive(Clone)]
pub struct Assignment {
    /// The ID of the conversation.
    pub id: String,
    /// Whether the agent already had the conversation when they signed in.
    pub is_left_over: bool,
    pub(crate) state: watch::Receiver<AssignmentState>,
}

impl Assignment {
    /// Borrows the latest state. The agent cannot update it until the borrow is dropped.
    pub fn state(&self) -> watch::Ref<'_, AssignmentState> {
        self.state.borrow()
    }

    /// Returns the owner epoch, the fencing token that the agent's actions must carry.
    pub fn epoch(&self) -> u64 {
        self.state().summary.owner_epoch
    }

    /// Waits until `is_reached` returns true. Returns false if the assignment has ended.
    pub async fn wait_until(&mut self, is_reached: impl Fn(&AssignmentState) -> bool) -> bool {
        let was_reached = self.state.wait_for(is_reached).await.is_ok();
        was_reached && !self.has_ended()
    }

    fn has_ended(&self) -> bool {
        self.state.has_changed().is_err()
    }
}
