//! Tracks customers' earlier conversations, for intake rules that depend on contact history.
//!
//! It keeps as many per customer as a leader would consider, newest first. `cell_history` decides
//! how far back to record, and the `router` crate evaluates the rules.

use std::collections::BTreeMap;

use domain::cell::EARLIER_MAX;
use domain::cell::command::Open;
use domain::cell::conversation::Conversation;
use domain::ids::{AccountId, ConversationId, CustomerKey};
use router::words::Earlier;

/// Ended conversations, by customer.
#[derive(Debug, Default)]
pub(super) struct Pasts(BTreeMap<(AccountId, CustomerKey), Vec<Ended>>);

#[derive(Debug)]
struct Ended {
    id: ConversationId,
    topics: Vec<String>,
    /// When the conversation ended, in Unix milliseconds.
    wall_ms: u64,
}

impl Pasts {
    /// Records a conversation that has ended for its customer. It counts once, even though wrap-up
    /// ends later.
    pub(super) fn note(&mut self, over: &Conversation) {
        let who = (over.account.clone(), over.customer.clone());
        let known = self.0.entry(who).or_default();
        known.retain(|ended| ended.id != over.id);
        let ended = Ended {
            id: over.id,
            topics: over.topics.iter().map(ToString::to_string).collect(),
            wall_ms: over.last_wall_ms(),
        };
        known.insert(0, ended);
        known.truncate(EARLIER_MAX);
    }

    /// Returns the earlier conversations of a customer who arrives at `wall_ms` (Unix
    /// milliseconds).
    pub(super) fn of(&self, open: &Open, wall_ms: u64) -> Vec<Earlier> {
        let known = self.0.get(&(open.account.clone(), open.customer.clone()));
        let earlier = known.into_iter().flatten().map(|ended| Earlier {
            topics: ended.topics.clone(),
            ended_ago_ms: wall_ms.saturating_sub(ended.wall_ms),
        });
        earlier.collect()
    }
}
