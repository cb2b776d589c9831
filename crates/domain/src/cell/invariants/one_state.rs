//! Invariant: a conversation is in exactly one state and at most one queue.
//!
//! It has no more open offers than its queue's simultaneous offer limit, and at most one per agent.
//! It is counted once, and it is its customer's only open conversation.

use std::collections::{BTreeMap, BTreeSet};

use super::Rule;
use super::frame::{About, At, Found, Invariant, Whole, broken};
use super::known::Known;
use super::plain;
use crate::cell::across::InLine;
use crate::cell::classes::ClassKey;
use crate::cell::conversation::Conversation;
use crate::cell::derived::LineKey;
use crate::cell::event::{Event, OfferMade};
use crate::cell::state::State;
use crate::ids::{AgentId, LogIndex, QueueId};
use crate::plan::{QueuePlan, Strategy, Weights};

#[derive(Default)]
pub(super) struct OneState;

impl Invariant for OneState {
    fn whole(&self, whole: &Whole<'_>) -> Found {
        check_counts(whole.state)?;
        check_lines(whole.state)
    }

    fn step(&self, before: &Whole<'_>, after: &Whole<'_>) -> Found {
        let (was, is) = (
            before.state.meta.conversations,
            after.state.meta.conversations,
        );
        let lost = before
            .state
            .conversations()
            .filter(|old| after.state.conversation(old.id).is_none());
        // Each new conversation must increment the count once, and each removed one must decrement
        // it once.
        let left = lost.count() as u64;
        let new = after
            .state
            .conversations()
            .filter(|found| before.state.conversation(found.id).is_none());
        match was + new.count() as u64 == is + left {
            true => Ok(()),
            false => counts_differ(),
        }
    }

    fn event(&mut self, known: &Known, at: &At<'_>, event: &Event) -> Found {
        match event {
            Event::OfferMade(made) => check_offer(known, at.state, made),
            _ => Ok(()),
        }
    }
}

/// Checks that an offered conversation exists and has no other open offers, except simultaneous
/// offers to other agents within the queue's limit.
fn check_offer(known: &Known, state: &State, made: &OfferMade) -> Found {
    let (offer, id) = (made.offer, made.conversation);
    let what = match known.seen(id.index) {
        None => format!("offer {offer} is for unknown conversation {id}"),
        Some(seen) => {
            let found = state.conversation(id);
            let rules = found.and_then(|found| plain::rules(state, found.pinned, found));
            let most = rules.map_or(1, |rules| usize::from(rules.offer_to));
            let at_once = seen.offered.is_some_and(|(at, _)| at == known.now);
            let mut open = seen.offers.iter();
            match open.next() {
                None => return Ok(()),
                Some((other, ..)) => {
                    let again = seen.offers.iter().any(|(_, agent, _)| *agent == made.agent);
                    if at_once && !again && seen.offers.len() < most {
                        return Ok(());
                    }
                    format!("conversation {id} got offer {offer} while offer {other} was open")
                }
            }
        }
    };
    let about = About::Both(id, made.agent.clone());
    broken(Rule::OneState, about, what)
}

fn counts_differ() -> Found {
    let what = "the conversation counts do not match the records";
    broken(Rule::OneState, About::Cell, what)
}

fn check_counts(state: &State) -> Found {
    let mut open = BTreeSet::new();
    let (mut all, mut not_over) = (0, 0);
    for conversation in state.conversations() {
        all += 1;
        if conversation.phase.is_over() {
            continue;
        }
        not_over += 1;
        let id = conversation.id;
        let customer = state.customer(&conversation.account, &conversation.customer);
        let named = customer.is_some_and(|record| record.open == Some(id));
        if !named || !open.insert((conversation.account.clone(), conversation.customer.clone())) {
            let what = format!("the customer of conversation {id} has another open conversation");
            return broken(Rule::OneState, id, what);
        }
    }
    match state.meta.conversations == all && state.meta.open == not_over {
        true => Ok(()),
        false => counts_differ(),
    }
}

/// The expected contents of all queues, computed from the records.
#[derive(Default)]
struct Lines<'s> {
    queues: BTreeMap<&'s QueueId, Vec<LogIndex>>,
    own: BTreeMap<&'s AgentId, Vec<LogIndex>>,
    classes: BTreeMap<ClassKey, Vec<LogIndex>>,
}

impl<'s> Lines<'s> {
    fn of(state: &'s State) -> Self {
        let mut lines = Self::default();
        let all = state.conversations().map(|found| &**found);
        let mut waiting: Vec<&Conversation> = all.filter(|found| plain::waits(found)).collect();
        waiting.sort_by_key(|found| plain::place(found));
        for found in waiting {
            let index = found.id.index;
            lines.queues.entry(&found.queue).or_default().push(index);
            if let Some(agent) = plain::kept_for(found) {
                lines.own.entry(agent).or_default().push(index);
            } else if !plain::is_paused(state, found.classed_by, found)
                && !plain::stands_aside(state, found)
            {
                let class = lines.classes.entry(class_of(state, found));
                class.or_default().push(index);
            }
        }
        lines
    }
}

/// Compares the queue indexes with the queues and order that the conversation records imply.
fn check_lines(state: &State) -> Found {
    let mut lines = Lines::of(state);
    let line =
        |keys: &BTreeSet<LineKey>| -> Vec<LogIndex> { keys.iter().map(|key| key.index).collect() };
    let differs = |line: String| {
        let what = format!("{line} has the wrong contents or order");
        broken(Rule::OneState, About::Cell, what)
    };
    for (name, index) in &state.derived.queues {
        if line(&index.line) != lines.queues.remove(name).unwrap_or_default() {
            return differs(format!("queue {name}"));
        }
    }
    // Queued requests of other cells are interleaved with local conversations.
    let guests = state.across.all_in_line(state.meta.cell);
    let guests: Vec<&InLine> = guests.map(|(_, place)| place).collect();
    for (name, index) in &state.derived.agents {
        let theirs = guests
            .iter()
            .filter(|place| place.only.as_ref() == Some(name));
        let mut own = index.own_line.clone();
        own.retain(|key| guests.iter().all(|place| place.key != *key));
        if index.own_line.len() - own.len() != theirs.count()
            || line(&own) != lines.own.remove(name).unwrap_or_default()
        {
            return differs(format!("the personal queue of agent {name}"));
        }
    }
    for (_, class) in state.derived.classes.iter() {
        let mut own = class.line.clone();
        own.retain(|key| guests.iter().all(|place| place.key != *key));
        let theirs = guests
            .iter()
            .filter(|place| place.only.is_none() && stands_in(state, place) == class.key);
        if class.line.len() - own.len() != theirs.count() {
            return differs(format!("the queue of remote agent requests for {:?}", class.key));
        }
        if line(&own) != lines.classes.remove(&class.key).unwrap_or_default() {
            return differs(format!("the queue of routing class {:?}", class.key));
        }
    }
    match lines.queues.is_empty() && lines.own.is_empty() && lines.classes.is_empty() {
        true => Ok(()),
        false => differs("a queue that is missing from the index".to_owned()),
    }
}

/// Returns the routing class in which another cell's request waits, under the active routing
/// configuration.
fn stands_in(state: &State, place: &InLine) -> ClassKey {
    let rules = state.plan().and_then(|plan| plan.queues.get(&place.queue));
    let key = match rules {
        Some(rules) => ClassKey::of(rules, &place.channel, place.widened),
        None => ClassKey::without_rules(&place.channel),
    };
    key.within(&place.residency)
}

fn class_of(state: &State, conversation: &Conversation) -> ClassKey {
    let rules = plain::rules(state, conversation.classed_by, conversation);
    let bound = plain::bound(state, conversation.classed_by, conversation);
    ClassKey {
        requires: plain::requires(rules, conversation).to_vec(),
        channel: conversation.channel.clone(),
        strategy: rules.map_or(Strategy::LongestIdle, |rules| rules.strategy),
        weights: rules.map_or(Weights::default(), |rules| rules.weights),
        compares: rules.map_or(Vec::new(), QueuePlan::compares),
        residency: bound.cloned().unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use super::super::made::*;
    use super::*;
    use crate::ids::CellTime;

    #[test]
    fn detects_second_open_offer() {
        let (floor, _) = asked();
        let offered = floor
            .last
            .iter()
            .find(|event| matches!(event, Event::OfferMade(_)));
        let mut made = Made::of(&floor);
        assert_eq!(made.judged(), Ok(()));
        made.events.extend(offered.cloned());
        let found = made.judged_by(OneState);
        assert_eq!(rule_of(found), Some(Rule::OneState));
    }

    #[test]
    fn detects_offer_for_unknown_conversation() {
        let (floor, ann) = asked();
        let mut made = Made::of(&floor);
        made.events = floor.last.clone();
        made.events
            .retain(|event| matches!(event, Event::OfferMade(_)));
        made.before.conversations.remove(&ann.index);
        let found = made.judged_by(OneState);
        assert_eq!(rule_of(found), Some(Rule::OneState));
    }

    #[test]
    fn detects_wrong_conversation_counts() {
        let (floor, ann, _) = busy();
        let mut state = floor.state().clone();
        assert_eq!(whole(&OneState, &state), Ok(()));
        state.meta.open += 1;
        assert_eq!(rule_of(whole(&OneState, &state)), Some(Rule::OneState));
        let mut state = floor.state().clone();
        state.conversations.remove(&ann.index);
        let found = step(&OneState, floor.state(), &state);
        assert_eq!(rule_of(found), Some(Rule::OneState));
    }

    #[test]
    fn detects_customer_with_two_open_conversations() {
        let (floor, ann, bob) = busy();
        let mut state = floor.state().clone();
        let customer = record(&mut state, ann).customer.clone();
        record(&mut state, bob).customer = customer;
        assert_eq!(rule_of(whole(&OneState, &state)), Some(Rule::OneState));
    }

    #[test]
    fn detects_queue_index_that_differs_from_records() {
        let (mut floor, _, bob) = busy();
        floor.open("cem");
        let mut state = floor.state().clone();
        record(&mut state, bob).aged_from = CellTime(u64::MAX / 4);
        let found = whole(&OneState, &state);
        assert_eq!(rule_of(found), Some(Rule::OneState), "wrong order");
        let mut state = floor.state().clone();
        record(&mut state, bob).quarantined = Some(LogIndex(1));
        let found = whole(&OneState, &state);
        assert_eq!(
            rule_of(found),
            Some(Rule::OneState),
            "a conversation that is not waiting"
        );
    }
}
