//! Tests for simultaneous offers. The first agent to accept gets the conversation, and the others
//! are not charged with a missed offer.

use acd::command::refusal::Refusal;
use acd::command::*;
use acd::conversation::Phase;
use acd::testing::*;
use types::ids::*;

/// Returns a cell whose queues offer to `simultaneous_offers` agents simultaneously. Each agent has capacity
/// for one conversation.
fn with_simultaneous_offers(simultaneous_offers: u8) -> TestAcd {
    TestAcd::with(|config| {
        for agent in config.agents.values_mut() {
            agent.capacity = 25;
        }
        for queue in config.queues.values_mut() {
            queue.simultaneous_offers = simultaneous_offers;
        }
    })
}

fn offered_agents(acd: &TestAcd, id: ConversationId) -> Vec<String> {
    match acd.phase(id) {
        Phase::Offered(offered) => offered.to.iter().map(|to| to.agent.to_string()).collect(),
        _ => Vec::new(),
    }
}

/// Builds the accept command for the offer made to agent `name`.
fn accept_by(acd: &mut TestAcd, id: ConversationId, name: &str) -> Accept {
    let all = acd.offer_refs(id);
    let offer = all.into_iter().find(|offer| offer.agent == agent(name));
    Accept { offer: offer.expect("asked"), ..acd.accept_command(id) }
}

#[test]
fn first_accept_wins_and_frees_others_without_a_miss() {
    let mut acd = with_simultaneous_offers(2);
    for name in ["ana", "ben", "cem"] {
        acd.log_in(name);
        acd.now_ms += 1;
    }
    let id = acd.open("zoe");
    assert_eq!(offered_agents(&acd, id), ["ana", "ben"], "the longest-idle agents come first");
    let used = |acd: &TestAcd| ["ana", "ben", "cem"].map(|name| acd.used_units(name));
    assert_eq!(used(&acd), [25, 25, 0]);
    let (late, first) = (accept_by(&mut acd, id, "ana"), accept_by(&mut acd, id, "ben"));
    acd.submit(Command::Accept(first)).unwrap();
    assert_eq!(acd.owner(id).as_deref(), Some("ben"));
    assert_eq!(used(&acd), [0, 25, 0]);
    acd.now_ms += 300;
    let refused = acd.submit(Command::Accept(late.clone()));
    assert_eq!(
        refused,
        Err(Refusal::OfferEnded {
            offer: late.offer.offer,
            outcome: "rescinded",
            by: Some(agent("ben")),
            late_ms: 300
        })
    );
    let next = acd.open("yan");
    assert_eq!(offered_agents(&acd, next), ["ana", "cem"], "ana is not backing off");
}

#[test]
fn decline_or_not_ready_leaves_other_offers_open() {
    let mut acd = with_simultaneous_offers(3);
    for name in ["ana", "ben", "cem"] {
        acd.log_in(name);
        acd.now_ms += 1;
    }
    let id = acd.open("zoe");
    acd.decline(id).unwrap();
    assert_eq!(offered_agents(&acd, id), ["ben", "cem"]);
    acd.not_ready("ben");
    assert_eq!(offered_agents(&acd, id), ["cem"]);
    acd.decline(id).unwrap();
    assert_eq!(acd.queued_ids("sales"), [id], "the conversation returns to its queue");
    assert_eq!(acd.used_units("ana"), 0);
}

#[test]
fn expiry_counts_as_miss_for_every_offered_agent() {
    let mut acd = with_simultaneous_offers(2);
    for name in ["ana", "ben"] {
        acd.log_in(name);
    }
    let id = acd.open("zoe");
    acd.wait_ms(20_000);
    assert_eq!(acd.queued_ids("sales"), [id]);
    let state = acd.state();
    let misses = ["ana", "ben"].map(|name| {
        let channels = &state.agent(&agent(name)).unwrap().backoffs;
        channels.iter().map(|backoff| backoff.misses).sum::<u32>()
    });
    assert_eq!(misses, [1, 1]);
}

#[test]
fn extra_offers_do_not_take_agents_from_other_waiting_work() {
    let mut acd = with_simultaneous_offers(3);
    let [ann, bob] = ["ann", "bob"].map(|name| {
        acd.now_ms += 1;
        acd.open(name)
    });
    let action = acd.queue_action("sales", "");
    acd.submit(Command::PauseQueue(action)).unwrap();
    for name in ["ana", "ben", "cem"] {
        acd.log_in(name);
        acd.now_ms += 1;
    }
    let action = acd.queue_action("sales", "");
    acd.submit(Command::ResumeQueue(action)).unwrap();
    assert_eq!(offered_agents(&acd, ann), ["ana", "ben"], "one agent is left for bob");
    assert_eq!(offered_agents(&acd, bob), ["cem"]);
}

#[test]
fn removing_agents_from_config_rescinds_all_their_offers() {
    for kept in [vec!["cem"], vec![]] {
        let mut acd = with_simultaneous_offers(3);
        for name in ["ana", "ben", "cem"] {
            acd.log_in(name);
            acd.now_ms += 1;
        }
        let id = acd.open("zoe");
        assert_eq!(offered_agents(&acd, id).len(), 3);
        let mut smaller = test_config();
        smaller.agents.retain(|name, _| kept.iter().any(|kept| agent(kept) == *name));
        acd.activate_config(2, smaller);
        assert_eq!(offered_agents(&acd, id), kept);
        assert_eq!(acd.used_units("ana") + acd.used_units("ben"), 0);
    }
}
