//! Tracks customers' earlier conversations, for intake rules that depend on contact history.
//!
//! It keeps as many per customer as a leader would consider, newest first. `cell_history` decides
//! how far back to record, and `router` evaluates the rules.

use std::collections::BTreeMap;

use acd::RECENT_CONVERSATIONS_MAX;
use acd::command::Open;
use acd::conversation::Conversation;
use router::intake_rules::EarlierConversation;
use types::ids::{AccountId, ConversationId, CustomerKey};

/// Ended conversations, by customer.
#[derive(Debug, Default)]
pub(super) struct CustomerHistory(BTreeMap<(AccountId, CustomerKey), Vec<EndedConversation>>);

#[derive(Debug)]
struct EndedConversation {
    id: ConversationId,
    topics: Vec<String>,
    /// When the conversation ended, in Unix milliseconds.
    wall_ms: u64,
}

impl CustomerHistory {
    /// Records a conversation that has ended for its customer. It counts once, even though wrap-up
    /// ends later.
    pub(super) fn record(&mut self, conversation: &Conversation) {
        let customer_key = (conversation.account.clone(), conversation.customer.clone());
        let known = self.0.entry(customer_key).or_default();
        known.retain(|ended| ended.id != conversation.id);
        let ended = EndedConversation {
            id: conversation.id,
            topics: conversation.topics.iter().map(ToString::to_string).collect(),
            wall_ms: conversation.last_wall_ms(),
        };
        known.insert(0, ended);
        known.truncate(RECENT_CONVERSATIONS_MAX);
    }

    /// Returns the earlier conversations of a customer who arrives at `wall_ms` (Unix
    /// milliseconds).
    pub(super) fn earlier_conversations(
        &self,
        open: &Open,
        wall_ms: u64,
    ) -> Vec<EarlierConversation> {
        let known = self.0.get(&(open.account.clone(), open.customer.clone()));
        let earlier = known.into_iter().flatten().map(|ended| EarlierConversation {
            topics: ended.topics.clone(),
            ended_ago_ms: wall_ms.saturating_sub(ended.wall_ms),
        });
        earlier.collect()
    }
}
