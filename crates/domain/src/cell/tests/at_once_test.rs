//! Tests for simultaneous offers. The first agent to accept gets the conversation, and the others
//! are not charged with a missed offer.

use super::support::*;
use crate::cell::command::*;
use crate::cell::conversation::Phase;
use crate::cell::refusal::Refusal;
use crate::ids::*;

/// Returns a cell whose queues offer to `offer_to` agents simultaneously. Each agent has capacity
/// for one conversation.
fn asking(offer_to: u8) -> Floor {
    Floor::with(|plan| {
        for agent in plan.agents.values_mut() {
            agent.capacity = 25;
        }
        for queue in plan.queues.values_mut() {
            queue.offer_to = offer_to;
        }
    })
}

fn asked(floor: &Floor, id: ConversationId) -> Vec<String> {
    match floor.phase(id) {
        Phase::Offered(offered) => offered.to.iter().map(|to| to.agent.to_string()).collect(),
        _ => Vec::new(),
    }
}

/// Builds the accept command for the offer made to agent `name`.
fn accept_by(floor: &mut Floor, id: ConversationId, name: &str) -> Accept {
    let all = floor.offer_refs(id);
    let offer = all.into_iter().find(|offer| offer.agent == agent(name));
    Accept {
        offer: offer.expect("asked"),
        ..floor.accept_command(id)
    }
}

#[test]
fn first_accept_wins_and_frees_others_without_a_miss() {
    let mut floor = asking(2);
    for name in ["ana", "ben", "cem"] {
        floor.log_in(name);
        floor.at += 1;
    }
    let id = floor.open("zoe");
    assert_eq!(asked(&floor, id), ["ana", "ben"], "the longest-idle agents come first");
    let used = |floor: &Floor| ["ana", "ben", "cem"].map(|name| floor.used(name));
    assert_eq!(used(&floor), [25, 25, 0]);
    let (late, first) = (
        accept_by(&mut floor, id, "ana"),
        accept_by(&mut floor, id, "ben"),
    );
    floor.ask(Command::Accept(first)).unwrap();
    assert_eq!(floor.owner(id).as_deref(), Some("ben"));
    assert_eq!(used(&floor), [0, 25, 0]);
    floor.at += 300;
    let refused = floor.ask(Command::Accept(late.clone()));
    assert_eq!(
        refused,
        Err(Refusal::OfferEnded {
            offer: late.offer.offer,
            outcome: "rescinded",
            by: Some(agent("ben")),
            late_ms: 300
        })
    );
    let next = floor.open("yan");
    assert_eq!(asked(&floor, next), ["ana", "cem"], "ana is not backing off");
}

#[test]
fn decline_or_not_ready_leaves_other_offers_open() {
    let mut floor = asking(3);
    for name in ["ana", "ben", "cem"] {
        floor.log_in(name);
        floor.at += 1;
    }
    let id = floor.open("zoe");
    floor.decline(id).unwrap();
    assert_eq!(asked(&floor, id), ["ben", "cem"]);
    floor.not_ready("ben");
    assert_eq!(asked(&floor, id), ["cem"]);
    floor.decline(id).unwrap();
    assert_eq!(floor.line("sales"), [id], "the conversation returns to its queue");
    assert_eq!(floor.used("ana"), 0);
}

#[test]
fn expiry_counts_as_miss_for_every_offered_agent() {
    let mut floor = asking(2);
    for name in ["ana", "ben"] {
        floor.log_in(name);
    }
    let id = floor.open("zoe");
    floor.wait_ms(20_000);
    assert_eq!(floor.line("sales"), [id]);
    let state = floor.state();
    let misses = ["ana", "ben"].map(|name| {
        let channels = &state.agent(&agent(name)).unwrap().channels;
        channels.iter().map(|pause| pause.misses).sum::<u32>()
    });
    assert_eq!(misses, [1, 1]);
}

#[test]
fn extra_offers_do_not_take_agents_from_other_waiting_work() {
    let mut floor = asking(3);
    let [ann, bob] = ["ann", "bob"].map(|name| {
        floor.at += 1;
        floor.open(name)
    });
    let act = floor.queue_act("sales", "");
    floor.ask(Command::PauseQueue(act)).unwrap();
    for name in ["ana", "ben", "cem"] {
        floor.log_in(name);
        floor.at += 1;
    }
    let act = floor.queue_act("sales", "");
    floor.ask(Command::ResumeQueue(act)).unwrap();
    assert_eq!(asked(&floor, ann), ["ana", "ben"], "one agent is left for bob");
    assert_eq!(asked(&floor, bob), ["cem"]);
}

#[test]
fn removing_agents_from_config_rescinds_all_their_offers() {
    for kept in [vec!["cem"], vec![]] {
        let mut floor = asking(3);
        for name in ["ana", "ben", "cem"] {
            floor.log_in(name);
            floor.at += 1;
        }
        let id = floor.open("zoe");
        assert_eq!(asked(&floor, id).len(), 3);
        let mut smaller = plan();
        smaller
            .agents
            .retain(|name, _| kept.iter().any(|kept| agent(kept) == *name));
        floor.adopt(2, smaller);
        assert_eq!(asked(&floor, id), kept);
        assert_eq!(floor.used("ana") + floor.used("ben"), 0);
    }
}
