//! Caches an agent's eligibility across equivalent waiting conversations.
//!
//! The cached result equals the result for each conversation individually. It does not cover
//! per-conversation agent exclusions. The caller supplies the eligibility check.

use std::collections::BTreeMap;

use types::ids::{AccountId, ChannelId, QueueId, RoutingConfigVersion};

use crate::conversation::Conversation;
use crate::invariants::reference;

/// The fields that determine an agent's eligibility for a conversation that waits for any agent.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct EligibilityKey<'s> {
    widened: u8,
    classed_by: RoutingConfigVersion,
    queue: &'s QueueId,
    account: &'s AccountId,
    channel: &'s ChannelId,
}

impl<'s> EligibilityKey<'s> {
    /// Returns `None` if the conversation cannot be cached because it waits for a specific agent or
    /// has its own requirements.
    fn of(found: &'s Conversation) -> Option<Self> {
        let is_cacheable = found.carried_requirements.is_none()
            && !found.outgoing_call
            && !found.is_withheld()
            && reference::exclusive_agent(found).is_none();
        is_cacheable.then_some(Self {
            widened: found.overflow_steps,
            classed_by: found.class_config_version,
            queue: &found.queue,
            account: &found.account,
            channel: &found.channel,
        })
    }
}

/// Cached eligibility results for one agent.
#[derive(Default)]
pub(crate) struct EligibilityCache<'s> {
    results: BTreeMap<EligibilityKey<'s>, bool>,
}

impl<'s> EligibilityCache<'s> {
    /// Returns the cached result for this kind of conversation, calling `compute` on a cache miss.
    pub(crate) fn compute(
        &mut self,
        found: &'s Conversation,
        compute: impl FnOnce() -> bool,
    ) -> bool {
        match EligibilityKey::of(found) {
            Some(kind) => *self.results.entry(kind).or_insert_with(compute),
            None => compute(),
        }
    }
}
