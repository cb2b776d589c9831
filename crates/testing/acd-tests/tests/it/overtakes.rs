//! Property test helper that checks the order of offers across all queues of a cell.
//!
//! An offer is compared with every waiting conversation, in any queue, that the same agent was
//! eligible and available for at that moment. The matching algorithm itself is in `matching`.

use std::collections::BTreeMap;

use acd::conversation::{Conversation, Exclusivity, Phase};
use acd::event::{Event, OfferMade};
use acd::matching::routing_decisions::RoutingMethod;
use acd::testing::reference::{self, AgentWorkload};
use acd::{Applied, State};
use types::ids::{AgentId, ConversationId};

/// An offer that a log entry made through normal matching, not to a named agent.
struct MatchedOffer<'e> {
    offer: &'e OfferMade,
    /// The index of the offer among the entry's events.
    at: usize,
}

/// Returns the entry's matched offers in the order in which they were made.
fn offers(applied: &Applied) -> Vec<MatchedOffer<'_>> {
    let events = applied.events.iter().enumerate();
    let matched = events.filter_map(|(at, event)| match event {
        Event::OfferMade(offer) if !offer.decision.method.is_by_name() => {
            Some(MatchedOffer { offer, at })
        }
        _ => None,
    });
    matched.collect()
}

/// Returns the phase of conversation `id` just before the event at index `at`.
fn phase_before(before: &State, applied: &Applied, at: usize, id: ConversationId) -> Option<Phase> {
    let last = applied.events[..at].iter().rev().find_map(|event| match event {
        Event::PhaseChanged { conversation, phase, .. } if *conversation == id => {
            Some(phase.clone())
        }
        Event::Opened { conversation } if conversation.id == id => Some(conversation.phase.clone()),
        _ => None,
    });
    last.or_else(|| before.conversation(id).map(|found| found.phase.clone()))
}

/// Returns the agent's workload just before the `nth` offer, by removing that offer and later ones
/// from the final workload. This is valid because matching runs last in an entry and only adds
/// work.
fn work_before(
    after: &BTreeMap<AgentId, AgentWorkload>,
    offers: &[MatchedOffer<'_>],
    nth: usize,
) -> AgentWorkload {
    let agent = &offers[nth].offer.agent;
    let mut work = after.get(agent).cloned().unwrap_or_default();
    let later = offers[nth..].iter().filter(|matched| matched.offer.agent == *agent);
    work.truncate(work.len().saturating_sub(later.count()));
    work
}

/// Asserts that no offer overtook a higher-ranked waiting conversation that the agent could have
/// taken. Returns the number of comparisons across queues or channels.
pub(super) fn check_overtakes(before: &State, after: &State, applied: &Applied) -> usize {
    let offers = offers(applied);
    let mut work = reference::work(after);
    // Move this entry's offers to the end, so that truncating restores the earlier workload.
    for (name, held) in &mut work {
        let mut all = AgentWorkload::new();
        let fresh: Vec<_> = offers
            .iter()
            .filter(|matched| matched.offer.agent == *name)
            .filter_map(|matched| after.conversation(matched.offer.conversation))
            .filter_map(|found| {
                Some((found.channel.clone(), found.phase.capacity_users().next()?.1))
            })
            .collect();
        for row in held.iter() {
            all.push(row.clone());
        }
        for row in &fresh {
            let at = all
                .iter()
                .position(|found| found == row)
                .expect("the offer should be in the agent's workload");
            all.remove(at);
        }
        all.extend(fresh);
        *held = all;
    }
    let mut compared = 0;
    for nth in 0..offers.len() {
        let held = work_before(&work, &offers, nth);
        compared += check_offer(before, after, applied, &offers[nth], &held);
    }
    compared
}

/// Checks one offer against every waiting conversation. Returns how many of those compared were in
/// another queue or channel.
fn check_offer(
    before: &State,
    after: &State,
    applied: &Applied,
    matched: &MatchedOffer<'_>,
    held: &AgentWorkload,
) -> usize {
    let Some(winner) = after.conversation(matched.offer.conversation) else {
        return 0;
    };
    // A call for a specific agent goes before older calls.
    if winner.is_call() && matched.offer.decision.method == RoutingMethod::Preferred {
        return 0;
    }
    let agent = after.agent(&matched.offer.agent).unwrap();
    let mut others = 0;
    for other in after.conversations().filter(|other| other.id != winner.id) {
        // A waiting call keeps an agent from older chats.
        let offerable = other.quarantined.is_none()
            && other.is_call() == winner.is_call()
            && phase_before(before, applied, matched.at, other.id).is_some_and(
                |phase| matches!(phase, Phase::Queued(waiting) if waiting.exclusivity == Exclusivity::No),
            )
            && !paused(after, other)
            && !other
                .skipped_agents
                .iter()
                .any(|skipped| skipped.agent == agent.name);
        let rules = reference::rules(after, other.class_config_version, other);
        let requires = reference::requires(rules, other);
        let eligible = rules.is_some()
            && reference::meets_requirements(agent, requires)
            && reference::is_member(after, &agent.name, &other.queue)
            && reference::satisfies_residency(after, other.class_config_version, agent, other);
        if !offerable || !eligible || !reference::is_available(after, agent, held, &other.channel) {
            continue;
        }
        let same = other.queue == winner.queue && other.channel == winner.channel;
        others += usize::from(!same);
        check_pair(winner, other);
    }
    others
}

/// Returns true if the conversation's queue is paused by a supervisor, by the active configuration
/// or by the one that determines its agent requirements, or if the conversation has not yet been
/// restored to matching after a pause.
fn paused(state: &State, conversation: &Conversation) -> bool {
    [state.meta().config_version, conversation.class_config_version]
        .into_iter()
        .any(|version| reference::is_paused_by_config(state, version, conversation))
        || reference::is_paused_by_supervisor(state, conversation)
        || reference::is_suspended(state, conversation)
}

fn check_pair(winner: &Conversation, other: &Conversation) {
    if winner.is_behind_live_chats() != other.is_behind_live_chats() {
        assert!(other.is_behind_live_chats(), "live chat {} was overtaken by a backlog", other.id);
        return;
    }
    assert!(
        winner.priority <= other.priority,
        "{} is waiting although lower-priority {} was offered",
        other.id,
        winner.id
    );
    let older_ms = winner.first_queued_at.since_ms(other.first_queued_at);
    let (_, (winner_due_ms, _), _) = reference::queue_position(winner);
    let (_, (other_due_ms, _), _) = reference::queue_position(other);
    if winner.priority == other.priority && winner_due_ms >= other_due_ms && older_ms > 0 {
        let boost_ms = winner.boost_ms.saturating_sub(other.boost_ms);
        assert!(
            boost_ms >= older_ms,
            "{} was overtaken by {}, which is {older_ms} ms younger with only {boost_ms} ms more boost",
            other.id,
            winner.id
        );
    }
    assert!(
        reference::queue_position(winner) < reference::queue_position(other),
        "{} was offered before {}, which has an earlier queue position",
        winner.id,
        other.id
    );
}
