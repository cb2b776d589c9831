//! Caches an agent's eligibility across equivalent waiting conversations.
//!
//! The cached result equals the result for each conversation individually. It does not cover
//! per-conversation agent exclusions. The caller supplies the eligibility check.

use std::collections::BTreeMap;

use super::plain;
use crate::cell::conversation::Conversation;
use crate::ids::{AccountId, ChannelId, PlanVersion, QueueId};

/// The fields that determine an agent's eligibility for a conversation that waits for any agent.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Kind<'s> {
    widened: u8,
    classed_by: PlanVersion,
    queue: &'s QueueId,
    account: &'s AccountId,
    channel: &'s ChannelId,
}

impl<'s> Kind<'s> {
    /// Returns `None` if the conversation cannot be cached because it waits for a specific agent or
    /// has its own requirements.
    fn of(found: &'s Conversation) -> Option<Self> {
        let is_like_others = found.let_in.is_none() && plain::kept_for(found).is_none();
        is_like_others.then_some(Self {
            widened: found.widened,
            classed_by: found.classed_by,
            queue: &found.queue,
            account: &found.account,
            channel: &found.channel,
        })
    }
}

/// Cached eligibility results for one agent.
#[derive(Default)]
pub(super) struct Alike<'s> {
    known: BTreeMap<Kind<'s>, bool>,
}

impl<'s> Alike<'s> {
    /// Returns the cached result for this kind of conversation, calling `compute` on a cache miss.
    pub(super) fn ask(&mut self, found: &'s Conversation, ask: impl FnOnce() -> bool) -> bool {
        match Kind::of(found) {
            Some(kind) => *self.known.entry(kind).or_insert_with(ask),
            None => ask(),
        }
    }
}
