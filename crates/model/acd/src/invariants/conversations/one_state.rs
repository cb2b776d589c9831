//! Invariant: a conversation is in exactly one state and at most one queue.
//!
//! It has no more open offers than its queue's simultaneous offer limit, and at most one per agent.
//! It is counted once, and it is its customer's only open conversation.

use std::collections::{BTreeMap, BTreeSet};

use types::ids::{AgentId, LogIndex, QueueId};
use types::routing_config::{QueueConfig, Strategy, StrategyWeights};

use crate::conversation::Conversation;
use crate::cross_cell::QueuedRemoteRequest;
use crate::event::{Event, OfferMade};
use crate::invariants::framework::{
    AppliedEntry, CheckResult, FullState, Invariant, ViolationSubject, violated,
};
use crate::invariants::shadow::ShadowState;
use crate::invariants::{InvariantKind, reference};
use crate::matching::routing_classes::ClassKey;
use crate::state::State;
use crate::state::indexes::QueueSortKey;

#[derive(Default)]
pub(crate) struct OneState;

impl Invariant for OneState {
    fn check_state(&self, whole: &FullState<'_>) -> CheckResult {
        check_counts(whole.state)?;
        check_queues(whole.state)
    }

    fn check_transition(&self, before: &FullState<'_>, after: &FullState<'_>) -> CheckResult {
        let (was, is) = (before.state.meta.conversations, after.state.meta.conversations);
        let lost =
            before.state.conversations().filter(|old| after.state.conversation(old.id).is_none());
        // Each new conversation must increment the count once, and each removed one must decrement
        // it once.
        let left = lost.count() as u64;
        let new = after
            .state
            .conversations()
            .filter(|found| before.state.conversation(found.id).is_none());
        if was + new.count() as u64 == is + left { Ok(()) } else { counts_differ() }
    }

    fn on_event(
        &mut self,
        known: &ShadowState,
        at: &AppliedEntry<'_>,
        event: &Event,
    ) -> CheckResult {
        match event {
            Event::OfferMade(made) => check_offer(known, at.state, made),
            _ => Ok(()),
        }
    }
}

/// Checks that an offered conversation exists and has no other open offers, except simultaneous
/// offers to other agents within the queue's limit.
fn check_offer(known: &ShadowState, state: &State, made: &OfferMade) -> CheckResult {
    let (offer, id) = (made.offer, made.conversation);
    let what = match known.tracked(id.index) {
        None => format!("offer {offer} is for unknown conversation {id}"),
        Some(seen) => {
            let found = state.conversation(id);
            let rules = found.and_then(|found| reference::rules(state, found.pinned, found));
            let most = rules.map_or(1, |rules| usize::from(rules.simultaneous_offers));
            let is_simultaneous = seen.offered.is_some_and(|(at, _)| at == known.now);
            let mut open = seen.offers.iter();
            match open.next() {
                None => return Ok(()),
                Some((other, ..)) => {
                    let again = seen.offers.iter().any(|(_, agent, _)| *agent == made.agent);
                    if is_simultaneous && !again && seen.offers.len() < most {
                        return Ok(());
                    }
                    format!("conversation {id} got offer {offer} while offer {other} was open")
                }
            }
        }
    };
    let about = ViolationSubject::ConversationAndAgent(id, made.agent.clone());
    violated(InvariantKind::OneState, about, what)
}

fn counts_differ() -> CheckResult {
    let what = "the conversation counts do not match the records";
    violated(InvariantKind::OneState, ViolationSubject::Cell, what)
}

fn check_counts(state: &State) -> CheckResult {
    let mut open = BTreeSet::new();
    let (mut all, mut not_over) = (0, 0);
    for conversation in state.conversations() {
        all += 1;
        if conversation.phase.is_over() {
            continue;
        }
        not_over += 1;
        let id = conversation.id;
        let customer = state.customer_of(conversation);
        let named = customer.is_some_and(|record| record.open == Some(id));
        let thread = (&conversation.account, &conversation.customer, &conversation.thread);
        if !named || !open.insert(thread) {
            let what = format!("the customer of conversation {id} has another open conversation");
            return violated(InvariantKind::OneState, id, what);
        }
    }
    if state.meta.conversations == all && state.meta.open == not_over {
        Ok(())
    } else {
        counts_differ()
    }
}

/// The expected contents of all queues, computed from the records.
#[derive(Default)]
struct ExpectedQueues<'s> {
    queues: BTreeMap<&'s QueueId, Vec<LogIndex>>,
    personal: BTreeMap<&'s AgentId, Vec<LogIndex>>,
    classes: BTreeMap<ClassKey, Vec<LogIndex>>,
}

impl<'s> ExpectedQueues<'s> {
    fn from_state(state: &'s State) -> Self {
        let mut lines = Self::default();
        let all = state.conversations().map(|found| &**found);
        let mut waiting: Vec<&Conversation> =
            all.filter(|found| reference::is_queued(found)).collect();
        waiting.sort_by_key(|found| reference::queue_position(found));
        for found in waiting {
            let index = found.id.index;
            lines.queues.entry(&found.queue).or_default().push(index);
            if let Some(agent) = reference::exclusive_agent(found) {
                lines.personal.entry(agent).or_default().push(index);
            } else if !reference::is_paused_by_config(state, found.class_config_version, found)
                && !reference::is_suspended(state, found)
                && !reference::awaits_pick(state, found)
            {
                let class = lines.classes.entry(class_of(state, found));
                class.or_default().push(index);
            }
        }
        lines
    }
}

/// Compares the queue indexes with the queues and order that the conversation records imply.
fn check_queues(state: &State) -> CheckResult {
    let mut lines = ExpectedQueues::from_state(state);
    let line = |keys: &BTreeSet<QueueSortKey>| -> Vec<LogIndex> {
        keys.iter().map(|key| key.index).collect()
    };
    let differs = |line: String| {
        let what = format!("{line} has the wrong contents or order");
        violated(InvariantKind::OneState, ViolationSubject::Cell, what)
    };
    for (name, index) in &state.indexes.queues {
        if line(&index.waiting) != lines.queues.remove(name).unwrap_or_default() {
            return differs(format!("queue {name}"));
        }
    }
    // Queued requests of other cells are interleaved with local conversations.
    let remote_requests = state.cross_cell.all_queued_requests(state.meta.cell);
    let remote_requests: Vec<&QueuedRemoteRequest> =
        remote_requests.map(|(_, position)| position).collect();
    for (name, index) in &state.indexes.agents {
        let matching_requests =
            remote_requests.iter().filter(|position| position.only_agent.as_ref() == Some(name));
        let mut own = index.personal_queue.clone();
        own.retain(|key| remote_requests.iter().all(|position| position.key != *key));
        if index.personal_queue.len() - own.len() != matching_requests.count()
            || line(&own) != lines.personal.remove(name).unwrap_or_default()
        {
            return differs(format!("the personal queue of agent {name}"));
        }
    }
    for (_, class) in state.indexes.classes.iter() {
        let mut own = class.waiting.clone();
        own.retain(|key| remote_requests.iter().all(|position| position.key != *key));
        let matching_requests = remote_requests.iter().filter(|position| {
            position.only_agent.is_none() && class_of_remote_request(state, position) == class.key
        });
        if class.waiting.len() - own.len() != matching_requests.count() {
            return differs(format!("the queue of remote agent requests for {:?}", class.key));
        }
        if line(&own) != lines.classes.remove(&class.key).unwrap_or_default() {
            return differs(format!("the queue of routing class {:?}", class.key));
        }
    }
    if lines.queues.is_empty() && lines.personal.is_empty() && lines.classes.is_empty() {
        Ok(())
    } else {
        differs("a queue that is missing from the index".to_owned())
    }
}

/// Returns the routing class (the group of work with identical routing requirements) in which
/// another cell's request for an agent waits, under the active routing configuration.
fn class_of_remote_request(state: &State, position: &QueuedRemoteRequest) -> ClassKey {
    let rules = state.routing_config().and_then(|config| config.queues.get(&position.queue));
    let key = match rules {
        Some(rules) => {
            ClassKey::for_queue(&position.queue, rules, &position.channel, position.overflow_steps)
        }
        None => ClassKey::without_rules(&position.queue, &position.channel),
    };
    key.within(&position.residency)
}

fn class_of(state: &State, conversation: &Conversation) -> ClassKey {
    let rules = reference::rules(state, conversation.class_config_version, conversation);
    let bound = reference::residency(state, conversation.class_config_version, conversation);
    let is_restricted = rules.is_none_or(|rules| rules.staff.is_restricted());
    ClassKey {
        members_of: is_restricted.then(|| conversation.queue.clone()),
        requires: reference::requires(rules, conversation).to_vec(),
        channel: conversation.channel.clone(),
        strategy: rules.map_or(Strategy::LongestIdle, |rules| rules.strategy),
        weights: rules.map_or(StrategyWeights::default(), |rules| rules.weights),
        compares: rules.map_or(Vec::new(), QueueConfig::ranking_requirements),
        residency: bound.cloned().unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixtures::*;
    use types::ids::CellTime;

    #[test]
    fn detects_second_open_offer() {
        let (acd, _) = cell_with_open_offer();
        let offered = acd.last_events.iter().find(|event| matches!(event, Event::OfferMade(_)));
        let mut made = EntryFixture::no_op(&acd);
        assert_eq!(made.check_all(), Ok(()));
        made.events.extend(offered.cloned());
        let found = made.check_with(OneState);
        assert_eq!(rule_of(found), Some(InvariantKind::OneState));
    }

    #[test]
    fn detects_offer_for_unknown_conversation() {
        let (acd, ann) = cell_with_open_offer();
        let mut made = EntryFixture::no_op(&acd);
        made.events = acd.last_events.clone();
        made.events.retain(|event| matches!(event, Event::OfferMade(_)));
        made.before.conversations.remove(&ann.index);
        let found = made.check_with(OneState);
        assert_eq!(rule_of(found), Some(InvariantKind::OneState));
    }

    #[test]
    fn detects_wrong_conversation_counts() {
        let (acd, ann, _) = cell_with_busy_agent();
        let mut state = acd.state().clone();
        assert_eq!(check_state(&OneState, &state), Ok(()));
        state.meta.open += 1;
        assert_eq!(rule_of(check_state(&OneState, &state)), Some(InvariantKind::OneState));
        let mut state = acd.state().clone();
        state.conversations.remove(&ann.index);
        let found = check_transition(&OneState, acd.state(), &state);
        assert_eq!(rule_of(found), Some(InvariantKind::OneState));
    }

    #[test]
    fn detects_customer_with_two_open_conversations() {
        let (acd, ann, bob) = cell_with_busy_agent();
        let mut state = acd.state().clone();
        let customer = conversation_mut(&mut state, ann).customer.clone();
        conversation_mut(&mut state, bob).customer = customer;
        assert_eq!(rule_of(check_state(&OneState, &state)), Some(InvariantKind::OneState));
    }

    #[test]
    fn detects_queue_index_that_differs_from_records() {
        let (mut acd, _, bob) = cell_with_busy_agent();
        acd.open("cem");
        let mut state = acd.state().clone();
        conversation_mut(&mut state, bob).first_queued_at = CellTime(u64::MAX / 4);
        let found = check_state(&OneState, &state);
        assert_eq!(rule_of(found), Some(InvariantKind::OneState), "wrong order");
        let mut state = acd.state().clone();
        conversation_mut(&mut state, bob).quarantined = Some(LogIndex(1));
        let found = check_state(&OneState, &state);
        assert_eq!(
            rule_of(found),
            Some(InvariantKind::OneState),
            "a conversation that is not waiting"
        );
    }
}
