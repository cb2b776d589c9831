//! Tests for remote agents who become suspect, are lost, leave or return.
//!
//! They cover active and held conversations. A held conversation has no reservation, so the agent's
//! cell does not report on the agent unless it is polled.

use super::across_test::go_on_without;
use super::pair::{Message, Pair, WEST};
use super::support::*;
use crate::cell::across::Due;
use crate::cell::command::LeaseState;
use crate::cell::conversation::Phase;
use crate::cell::event::{Event, Warning};
use crate::ids::*;
use crate::plan::OnAgentLost;

/// Returns a cell pair in which ana in the west cell is lost and the east cell keeps her
/// conversations on hold, one for each of `customers`.
fn with_ana_lost(customers: &[&str]) -> (Pair, Vec<ConversationId>) {
    let mut pair = Pair::with(|plan| {
        for queue in plan.queues.values_mut() {
            queue.on_agent_lost = OnAgentLost::Hold;
        }
    });
    pair.west.log_in("ana");
    let held: Vec<_> = customers.iter().map(|one| pair.active(one)).collect();
    pair.west.wait_ms(600_000);
    pair.west.lease("ana", LeaseState::Lost).unwrap();
    pair.talk();
    for id in &held {
        assert!(matches!(pair.east.phase(*id), Phase::OnHold(_)));
    }
    pair.talk();
    assert_eq!(pair.west.used("ana"), 0);
    (pair, held)
}

/// Exchanges enough messages for the east cell to poll the agent, request capacity and apply the
/// reply.
fn settle(pair: &mut Pair) {
    for _ in 0..3 {
        pair.talk();
    }
    pair.know_guests();
}

#[test]
fn held_work_resumes_when_lost_remote_agent_returns() {
    let (mut pair, held) = with_ana_lost(&["ann", "bob"]);
    pair.east.customer_says(held[0], "are you there?");
    settle(&mut pair);
    assert!(
        matches!(pair.east.phase(held[0]), Phase::OnHold(_)),
        "the conversation stays on hold while ana is lost"
    );
    pair.west.lease("ana", LeaseState::Alive).unwrap();
    let asked = pair.due().remove(0);
    let told = pair.deliver(asked).unwrap();
    pair.west.lease("ana", LeaseState::Lost).unwrap();
    pair.deliver(told);
    settle(&mut pair);
    assert!(
        matches!(pair.east.phase(held[0]), Phase::OnHold(_)),
        "ana was lost again before the conversation resumed"
    );
    pair.west.lease("ana", LeaseState::Alive).unwrap();
    settle(&mut pair);
    for id in held {
        assert!(matches!(pair.east.phase(id), Phase::Active(_)));
        pair.east.agent_says(id, "here I am again");
    }
    assert_eq!(pair.west.used("ana"), 50);
    assert!(pair.is_settled());
}

#[test]
fn held_work_is_requeued_if_lost_remote_agent_is_full_or_gone() {
    let (mut pair, held) = with_ana_lost(&["ann"]);
    pair.west.lease("ana", LeaseState::Alive).unwrap();
    for customer in ["bob", "cat", "dan", "eve"] {
        let id = pair.west.open(customer);
        assert_eq!(pair.west.offered_to(id).as_deref(), Some("ana"));
    }
    settle(&mut pair);
    assert!(matches!(pair.east.phase(held[0]), Phase::Queued(_)));
    assert!(pair.is_settled());

    let (mut pair, held) = with_ana_lost(&["ann"]);
    pair.west.lease("ana", LeaseState::Gone).unwrap();
    settle(&mut pair);
    assert!(matches!(pair.east.phase(held[0]), Phase::Queued(_)));
    assert!(pair.is_settled());
}

/// Returns a conversation that ana in the west cell has put on hold. The last message is hers if
/// `answered` is true, and the customer's otherwise.
fn held_by_ana(answered: bool) -> (Pair, ConversationId) {
    let mut pair = Pair::new();
    pair.west.log_in("ana");
    let id = pair.active("ann");
    if answered {
        pair.east.agent_says(id, "please look for the number");
    }
    pair.east.hold(id).unwrap();
    settle(&mut pair);
    assert!(matches!(pair.east.phase(id), Phase::OnHold(_)));
    (pair, id)
}

#[test]
fn held_conversation_awaiting_reply_is_requeued_when_remote_agent_leaves()
 {
    let (mut pair, id) = held_by_ana(false);
    pair.west.lease("ana", LeaseState::Gone).unwrap();
    settle(&mut pair);
    pair.east.log_in("ben");
    assert_eq!(pair.east.offered_to(id).as_deref(), Some("ben"));
}

#[test]
fn held_conversation_awaiting_reply_is_requeued_when_remote_agent_is_lost() {
    let (mut pair, id) = held_by_ana(false);
    pair.west.wait_ms(600_000);
    pair.west.lease("ana", LeaseState::Lost).unwrap();
    settle(&mut pair);
    pair.east.log_in("ben");
    assert_eq!(pair.east.offered_to(id).as_deref(), Some("ben"));
}

#[test]
fn held_conversation_awaiting_customer_survives_remote_agents_new_login() {
    let (mut pair, id) = held_by_ana(true);
    assert!(pair.is_settled(), "no agent needs to be polled");
    pair.west.lease("ana", LeaseState::Gone).unwrap();
    settle(&mut pair);
    let session = pair.west.log_in("ana");
    pair.east.sessions.insert(agent("ana"), session);
    pair.east.resume(id).unwrap();
    settle(&mut pair);
    assert!(matches!(pair.east.phase(id), Phase::Active(_)));
    pair.east.agent_says(id, "have you found it?");
}

#[test]
fn per_queue_lost_timeout_applies_to_remote_agent_in_quiet_cell() {
    let mut pair = Pair::with(|plan| {
        let sales = plan.queues.get_mut(&queue("sales")).unwrap();
        sales.timers.agent_lost_ms = 15_000;
    });
    pair.west.log_in("ana");
    let soon = pair.active("ann");
    let late = pair.east.open_in("bob", "billing");
    pair.claim(late).unwrap();
    pair.talk();
    pair.east.accept(late);
    let silent_ms = pair.west.state().lost_after_ms(&agent("ana"));
    assert_eq!(silent_ms, 15_000);
    pair.west.wait_ms(silent_ms);
    pair.west.lease("ana", LeaseState::Lost).unwrap();
    pair.talk();
    assert_eq!(pair.east.owner(soon), None);
    assert_eq!(pair.east.owner(late).as_deref(), Some("ana"));
    for (quiet_ms, owner) in [(44_999, Some("ana")), (45_000, None)] {
        for message in pair.due_after(quiet_ms) {
            pair.deliver(message);
        }
        assert_eq!(pair.east.owner(late).as_deref(), owner);
    }
}

/// Delivers the pending absence reports once and returns the number of owner-lost warnings that the
/// east cell emits.
fn told_of_lost(pair: &mut Pair) -> usize {
    let mut due = pair.due();
    due.retain(|message| matches!(message, Message::Due(Due::Away(..))));
    let mut told = 0;
    for away in due {
        pair.deliver(away);
        let events = pair.east.last.iter();
        let lost = events.filter(|event| {
            matches!(
                event,
                Event::Warned {
                    warning: Warning::OwnerLost,
                    ..
                }
            )
        });
        told += lost.count();
    }
    told
}

#[test]
fn remote_owner_lost_twice_triggers_two_warnings() {
    let mut pair = Pair::with(|plan| {
        for queue in plan.queues.values_mut() {
            queue.on_agent_lost = OnAgentLost::Notify;
        }
    });
    pair.west.log_in("ana");
    let id = pair.active("ann");
    pair.east.agent_says(id, "hello");
    for _ in 0..2 {
        pair.west.wait_ms(600_000);
        pair.west.lease("ana", LeaseState::Lost).unwrap();
        assert_eq!(told_of_lost(&mut pair), 1);
        settle(&mut pair);
        assert_eq!(told_of_lost(&mut pair), 0, "the same loss must not be reported twice");
        pair.west.lease("ana", LeaseState::Alive).unwrap();
        settle(&mut pair);
        assert_eq!(pair.east.owner(id).as_deref(), Some("ana"));
        assert!(pair.is_settled(), "polling should have stopped");
    }
}

#[test]
fn returning_remote_agents_are_preferred_for_their_conversations() {
    let mut pair = Pair::new();
    pair.west.log_in("ana");
    let of_ana = pair.active("ann");
    pair.west.not_ready("ana");
    pair.west.log_in("ben");
    let of_ben = pair.active("bob");
    pair.west.ready("ana");
    pair.west.wait_ms(600_000);
    for name in ["ana", "ben"] {
        pair.west.lease(name, LeaseState::Lost).unwrap();
    }
    settle(&mut pair);
    for name in ["ana", "ben"] {
        pair.west.lease(name, LeaseState::Alive).unwrap();
    }
    for (id, name) in [(of_ben, "ben"), (of_ana, "ana")] {
        pair.claim(id).unwrap();
        pair.talk();
        assert_eq!(pair.east.offered_to(id).as_deref(), Some(name));
    }
}

#[test]
fn held_work_is_requeued_when_agents_cell_is_abandoned() {
    let (mut pair, held) = with_ana_lost(&["ann", "bob"]);
    go_on_without(&mut pair.east, WEST);
    for id in held {
        assert!(matches!(pair.east.phase(id), Phase::Queued(_)));
    }
}
