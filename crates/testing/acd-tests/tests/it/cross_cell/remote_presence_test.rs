//! Tests for remote agents who become suspect, are lost, leave or return.
//!
//! They cover active and held conversations. A held conversation has no reservation, so the agent's
//! cell does not report on the agent unless it is polled.

use acd::command::LeaseState;
use acd::conversation::Phase;
use acd::cross_cell::CrossCellMessage;
use acd::event::{Event, Warning};
use acd::testing::*;
use types::ids::*;
use types::routing_config::OnAgentLost;

use super::cross_cell_test::abandon_cell;
use crate::pair::{CellPair, PeerMessage, WEST};

/// Returns a cell pair in which ana in the west cell is lost and the east cell keeps her
/// conversations on hold, one for each of `customers`.
fn with_ana_lost(customers: &[&str]) -> (CellPair, Vec<ConversationId>) {
    let mut pair = CellPair::with(|config| {
        for queue in config.queues.values_mut() {
            queue.on_agent_lost = OnAgentLost::Hold;
        }
    });
    pair.west.log_in("ana");
    let held: Vec<_> = customers.iter().map(|one| pair.active(one)).collect();
    pair.west.wait_ms(600_000);
    pair.west.lease("ana", LeaseState::Lost).unwrap();
    pair.exchange();
    for id in &held {
        assert!(matches!(pair.east.phase(*id), Phase::OnHold(_)));
    }
    pair.exchange();
    assert_eq!(pair.west.used_units("ana"), 0);
    (pair, held)
}

/// Exchanges enough messages for the east cell to poll the agent, request capacity and apply the
/// reply.
fn converge(pair: &mut CellPair) {
    for _ in 0..3 {
        pair.exchange();
    }
    pair.sync_remote_sessions();
}

#[test]
fn held_work_resumes_when_lost_remote_agent_returns() {
    let (mut pair, held) = with_ana_lost(&["ann", "bob"]);
    pair.east.customer_sends(held[0], "are you there?");
    converge(&mut pair);
    assert!(
        matches!(pair.east.phase(held[0]), Phase::OnHold(_)),
        "the conversation stays on hold while ana is lost"
    );
    pair.west.lease("ana", LeaseState::Alive).unwrap();
    let query = pair.pending_messages().remove(0);
    let reported = pair.deliver(query).unwrap();
    pair.west.lease("ana", LeaseState::Lost).unwrap();
    pair.deliver(reported);
    converge(&mut pair);
    assert!(
        matches!(pair.east.phase(held[0]), Phase::OnHold(_)),
        "ana was lost again before the conversation resumed"
    );
    pair.west.lease("ana", LeaseState::Alive).unwrap();
    converge(&mut pair);
    for id in held {
        assert!(matches!(pair.east.phase(id), Phase::Active(_)));
        pair.east.agent_sends(id, "here I am again");
    }
    assert_eq!(pair.west.used_units("ana"), 50);
    assert!(pair.is_quiescent());
}

#[test]
fn held_work_is_requeued_if_lost_remote_agent_is_full_or_gone() {
    let (mut pair, held) = with_ana_lost(&["ann"]);
    pair.west.lease("ana", LeaseState::Alive).unwrap();
    for customer in ["bob", "cat", "dan", "eve"] {
        let id = pair.west.open(customer);
        assert_eq!(pair.west.offered_to(id).as_deref(), Some("ana"));
    }
    converge(&mut pair);
    assert!(matches!(pair.east.phase(held[0]), Phase::Queued(_)));
    assert!(pair.is_quiescent());

    let (mut pair, held) = with_ana_lost(&["ann"]);
    pair.west.lease("ana", LeaseState::Gone).unwrap();
    converge(&mut pair);
    assert!(matches!(pair.east.phase(held[0]), Phase::Queued(_)));
    assert!(pair.is_quiescent());
}

/// Returns a conversation that ana in the west cell has put on hold. The last message is hers if
/// `answered` is true, and the customer's otherwise.
fn held_by_ana(answered: bool) -> (CellPair, ConversationId) {
    let mut pair = CellPair::with(relax_first_reply);
    pair.west.log_in("ana");
    let id = pair.active("ann");
    if answered {
        pair.east.agent_sends(id, "please look for the number");
    }
    pair.east.hold(id).unwrap();
    converge(&mut pair);
    assert!(matches!(pair.east.phase(id), Phase::OnHold(_)));
    (pair, id)
}

#[test]
fn held_conversation_awaiting_reply_is_requeued_when_remote_agent_leaves() {
    let (mut pair, id) = held_by_ana(false);
    pair.west.lease("ana", LeaseState::Gone).unwrap();
    converge(&mut pair);
    pair.east.log_in("ben");
    assert_eq!(pair.east.offered_to(id).as_deref(), Some("ben"));
}

#[test]
fn held_conversation_awaiting_reply_is_requeued_when_remote_agent_is_lost() {
    let (mut pair, id) = held_by_ana(false);
    pair.west.wait_ms(600_000);
    pair.west.lease("ana", LeaseState::Lost).unwrap();
    converge(&mut pair);
    pair.east.log_in("ben");
    assert_eq!(pair.east.offered_to(id).as_deref(), Some("ben"));
}

#[test]
fn held_conversation_awaiting_customer_survives_remote_agents_new_login() {
    let (mut pair, id) = held_by_ana(true);
    assert!(pair.is_quiescent(), "no agent needs to be polled");
    pair.west.lease("ana", LeaseState::Gone).unwrap();
    converge(&mut pair);
    let session = pair.west.log_in("ana");
    pair.east.sessions.insert(agent("ana"), session);
    pair.east.resume(id).unwrap();
    converge(&mut pair);
    assert!(matches!(pair.east.phase(id), Phase::Active(_)));
    pair.east.agent_sends(id, "have you found it?");
}

#[test]
fn per_queue_lost_timeout_applies_to_remote_agent_in_quiet_cell() {
    let mut pair = CellPair::with(|config| {
        let sales = config.queues.get_mut(&queue("sales")).unwrap();
        sales.timers.agent_lost_ms = 15_000;
    });
    pair.west.log_in("ana");
    let soon = pair.active("ann");
    let late = pair.east.open_in("bob", "billing");
    pair.request_agent(late).unwrap();
    pair.exchange();
    pair.east.accept(late);
    let silent_ms = pair.west.state().lost_after_ms(&agent("ana"));
    assert_eq!(silent_ms, 15_000);
    pair.west.wait_ms(silent_ms);
    pair.west.lease("ana", LeaseState::Lost).unwrap();
    pair.exchange();
    assert_eq!(pair.east.owner(soon), None);
    assert_eq!(pair.east.owner(late).as_deref(), Some("ana"));
    for (quiet_ms, owner) in [(44_999, Some("ana")), (45_000, None)] {
        for message in pair.pending_messages_after(quiet_ms) {
            pair.deliver(message);
        }
        assert_eq!(pair.east.owner(late).as_deref(), owner);
    }
}

/// Delivers the west cell's pending reports of absent agents once, and returns how many warnings
/// about an unreachable owner the east cell emits.
fn count_owner_lost_warnings(pair: &mut CellPair) -> usize {
    let mut due = pair.pending_messages();
    due.retain(|message| {
        matches!(message, PeerMessage::Outbound(CrossCellMessage::PresenceReport(..)))
    });
    let mut reported = 0;
    for absence in due {
        pair.deliver(absence);
        let events = pair.east.last_events.iter();
        let lost = events
            .filter(|event| matches!(event, Event::Warned { warning: Warning::OwnerLost, .. }));
        reported += lost.count();
    }
    reported
}

#[test]
fn remote_owner_lost_twice_triggers_two_warnings() {
    let mut pair = CellPair::with(|config| {
        for queue in config.queues.values_mut() {
            queue.on_agent_lost = OnAgentLost::Notify;
        }
    });
    pair.west.log_in("ana");
    let id = pair.active("ann");
    pair.east.agent_sends(id, "hello");
    for _ in 0..2 {
        pair.west.wait_ms(600_000);
        pair.west.lease("ana", LeaseState::Lost).unwrap();
        assert_eq!(count_owner_lost_warnings(&mut pair), 1);
        converge(&mut pair);
        assert_eq!(
            count_owner_lost_warnings(&mut pair),
            0,
            "the same loss must not be reported twice"
        );
        pair.west.lease("ana", LeaseState::Alive).unwrap();
        converge(&mut pair);
        assert_eq!(pair.east.owner(id).as_deref(), Some("ana"));
        assert!(pair.is_quiescent(), "polling should have stopped");
    }
}

#[test]
fn returning_remote_agents_are_preferred_for_their_conversations() {
    let mut pair = CellPair::new();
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
    converge(&mut pair);
    for name in ["ana", "ben"] {
        pair.west.lease(name, LeaseState::Alive).unwrap();
    }
    for (id, name) in [(of_ben, "ben"), (of_ana, "ana")] {
        pair.request_agent(id).unwrap();
        pair.exchange();
        assert_eq!(pair.east.offered_to(id).as_deref(), Some(name));
    }
}

#[test]
fn held_work_is_requeued_when_agents_cell_is_abandoned() {
    let (mut pair, held) = with_ana_lost(&["ann", "bob"]);
    abandon_cell(&mut pair.east, WEST);
    for id in held {
        assert!(matches!(pair.east.phase(id), Phase::Queued(_)));
    }
}
