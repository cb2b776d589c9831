//! Invariant: a newer conversation can overtake an older one only by the difference between their
//! boosts.

use super::Rule;
use super::alike::Alike;
use super::frame::{About, At, Found, Invariant, broken};
use super::known::Known;
use super::plain::{self, Work};
use crate::cell::agent::Agent;
use crate::cell::conversation::Conversation;
use crate::cell::event::Event;
use crate::cell::receipts::Found as HowFound;
use crate::cell::state::State;
use crate::ids::AgentId;

#[derive(Default)]
pub(super) struct OvertakesBounded;

impl Invariant for OvertakesBounded {
    fn event(&mut self, known: &Known, at: &At<'_>, event: &Event) -> Found {
        let Event::OfferMade(made) = event else {
            return Ok(());
        };
        if made.receipt.found == HowFound::Named {
            return Ok(());
        }
        let held = known.held(&made.agent);
        match at.state.conversation(made.conversation) {
            Some(winner) => check(known, at.state, (winner, &made.agent), &held),
            None => Ok(()),
        }
    }
}

/// Checks that no conversation with an earlier queue position could have been offered to this
/// agent.
fn check(
    known: &Known,
    state: &State,
    (winner, name): (&Conversation, &AgentId),
    held: &Work,
) -> Found {
    let Some(agent) = state.agents.get(name) else {
        return Ok(());
    };
    let won = plain::place(winner);
    let mut alike = Alike::default();
    for (_, _, index) in known.line.range(..won) {
        let Some(other) = state.conversations.get(index) else {
            continue;
        };
        let passed = other.passed_over.iter().any(|passed| passed.agent == *name);
        if other.id != winner.id
            && !passed
            && alike.ask(other, || could_have(state, (agent, held), other))
        {
            let what = format!(
                "conversation {} was offered to agent {name} before {}, which has an earlier queue position",
                winner.id, other.id
            );
            let about = About::Both(winner.id, name.clone());
            return broken(Rule::OvertakesBounded, about, what);
        }
    }
    Ok(())
}

/// Returns true if an agent with the given work could take a waiting conversation, ignoring
/// exclusions after a decline.
fn could_have(state: &State, (agent, held): (&Agent, &Work), other: &Conversation) -> bool {
    let rules = plain::rules(state, other.classed_by, other);
    rules.is_some()
        && !is_paused(state, other)
        && plain::has_time(agent, other)
        && plain::may_serve(agent, plain::requires(rules, other))
        && plain::resides(state, other.classed_by, (agent, other))
        && plain::is_free(state, agent, held, &other.channel)
}

/// Returns true if the conversation's queue is paused by a supervisor, by the active routing
/// configuration, or by the version under which the conversation was classified.
fn is_paused(state: &State, found: &Conversation) -> bool {
    plain::is_stopped(state, found)
        || [state.meta.plan, found.classed_by]
            .into_iter()
            .any(|version| plain::is_paused(state, version, found))
}

#[cfg(test)]
mod tests {
    use super::super::made::*;
    use super::*;
    use crate::cell::tests::support::{Floor, agent, queue};
    use crate::ids::ConversationId;
    use crate::plan::Requirement;

    #[test]
    fn detects_overtake_beyond_boost() {
        let mut floor = Floor::new();
        let ann = floor.open("ann");
        floor.at += 1_000;
        let bob = floor.open("bob");
        let before = floor.state().clone();
        floor.log_in("ana");
        // Ana was offered both conversations, Ann's first. The reverse order is an overtake.
        let mut events = floor.last.clone();
        let made_at = |events: &[Event], id: ConversationId| {
            let made = events.iter().position(
                |event| matches!(event, Event::OfferMade(made) if made.conversation == id),
            );
            made.expect("ana should have an offer")
        };
        let (first, second) = (made_at(&events, ann), made_at(&events, bob));
        assert!(first < second);
        let mut made = Made::of(&floor);
        made.before = before;
        made.events.clone_from(&events);
        assert_eq!(made.judged(), Ok(()));
        let tail = events.split_off(first);
        let (one, other) = tail.split_at(second - first);
        made.events = [&events[..], other, one].concat();
        assert_eq!(made.breaks(), Rule::OvertakesBounded);
    }

    #[test]
    fn cached_eligibility_matches_uncached() {
        let mut floor = Floor::with(|plan| {
            let billing = plan.queues.get_mut(&queue("billing")).unwrap();
            billing.requires = vec![Requirement::Tier(1)];
            for (person, tier) in plan.agents.values_mut().zip(1..) {
                person.capacity = 25;
                person.tier = tier;
            }
        });
        floor.log_in("ana");
        floor.log_in("ben");
        let queues = ["sales", "billing"].into_iter().cycle();
        let open = |(number, name): (u32, &str)| floor.open_in(&format!("c{number}"), name);
        let ids: Vec<ConversationId> = (0..10).zip(queues).map(open).collect();
        let mut state = floor.state().clone();
        let nothing: &[Requirement] = &[];
        record(&mut state, ids[9]).let_in = Some(nothing.into());
        let (held, mut told) = (Work::new(), Vec::new());
        for name in ["ana", "ben", "cem"] {
            let (person, mut alike) = (&state.agents[&agent(name)], Alike::default());
            for found in state.conversations() {
                let alone = could_have(&state, (person, &held), found);
                let of_kind = alike.ask(found, || could_have(&state, (person, &held), found));
                assert_eq!(of_kind, alone, "{name} and {}", found.id);
                told.push((name, found.id, alone));
            }
        }
        // Ben's tier is not eligible for billing, except for the conversation that kept looser
        // requirements from an earlier configuration.
        assert!(told.contains(&("ben", ids[6], true)), "{told:?}");
        assert!(told.contains(&("ben", ids[7], false)), "{told:?}");
        assert!(told.contains(&("ben", ids[9], true)), "{told:?}");
    }
}
