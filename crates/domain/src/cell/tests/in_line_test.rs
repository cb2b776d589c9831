//! Tests for remote agent requests that wait in another cell's queue.

use super::pair::*;
use super::support::*;
use crate::cell::across::{ClaimAnswer, Due, IN_LINE_HEARD_MS, IN_LINE_MAX};
use crate::cell::command::*;
use crate::ids::*;
use crate::plan::Urgency;

/// Returns a cell pair in which ana, the only agent in the west cell, is at capacity, along with
/// her conversations.
fn busy() -> (Pair, Vec<ConversationId>) {
    let mut pair = Pair::new();
    pair.west.log_in("ana");
    let record = pair.west.state().agent(&agent("ana")).unwrap();
    let capacity = record.profile.capacity;
    let mut work = Vec::new();
    while pair.west.used("ana") < capacity {
        work.push(pair.west.active(&format!("busy-{}", work.len())));
    }
    (pair, work)
}

/// Finishes one of ana's conversations so that she has capacity for another.
fn finish(pair: &mut Pair, work: &mut Vec<ConversationId>) {
    let done = work.remove(0);
    let by = pair.west.owner_actor(done);
    pair.west.close_by(done, by).unwrap();
    drop(pair.west.finish(done));
}

/// Opens a conversation in the east cell and queues a request for it in the west cell.
fn in_line(pair: &mut Pair, customer: &str) -> ConversationId {
    let id = pair.east.open(customer);
    pair.claim_or_wait(id, true).unwrap();
    pair.talk();
    id
}

fn is_asked(pair: &Pair) -> bool {
    let mut due = pair.due().into_iter();
    due.any(|message| matches!(message, Message::Due(Due::Reserve(_))))
}

/// Queues ann in the east cell and bob in the west cell, a minute apart, while ana is at capacity.
/// Then frees capacity for one of them.
fn both_wait(ann_first: bool) -> (Pair, ConversationId, ConversationId) {
    let (mut pair, mut work) = busy();
    let early = ann_first.then(|| pair.east.open("ann"));
    pair.east.at += 60_000 * u64::from(ann_first);
    let bob = pair.west.open("bob");
    pair.west.at += 60_000 * u64::from(!ann_first);
    let ann = early.unwrap_or_else(|| pair.east.open("ann"));
    pair.claim_or_wait(ann, true).unwrap();
    pair.talk();
    assert!(is_asked(&pair), "a queued request is sent again");
    finish(&mut pair, &mut work);
    pair.talk();
    (pair, ann, bob)
}

#[test]
fn longest_waiting_conversation_is_next_across_cells() {
    let (pair, ann, bob) = both_wait(false);
    assert_eq!(pair.east.offered_to(ann), None);
    assert_eq!(pair.west.offered_to(bob).as_deref(), Some("ana"));
    let (pair, ann, bob) = both_wait(true);
    assert_eq!(pair.east.offered_to(ann).as_deref(), Some("ana"));
    assert_eq!(pair.west.offered_to(bob), None);
}

#[test]
fn locally_served_conversation_leaves_remote_queue() {
    let (mut pair, mut work) = busy();
    let id = in_line(&mut pair, "ann");
    pair.east.log_in("ben");
    assert_eq!(pair.east.offered_to(id).as_deref(), Some("ben"));
    pair.talk();
    let before = pair.west.used("ana");
    finish(&mut pair, &mut work);
    assert!(
        pair.west.used("ana") < before,
        "no request is waiting for ana anymore"
    );
    assert!(pair.is_settled());
}

#[test]
fn queued_request_is_resent_after_config_change() {
    let (mut pair, mut work) = busy();
    let id = in_line(&mut pair, "ann");
    pair.west.adopt(2, plan());
    let before = pair.west.used("ana");
    finish(&mut pair, &mut work);
    assert!(pair.west.used("ana") < before, "the new configuration dropped the queued request");
    pair.talk();
    assert_eq!(pair.east.offered_to(id).as_deref(), Some("ana"));
}

#[test]
fn transfer_to_another_queue_cancels_queued_request() {
    let (mut pair, mut work) = busy();
    let id = in_line(&mut pair, "ann");
    let to = Target::Queue(queue("billing"));
    pair.east.transfer(id, supervisor(), to).unwrap();
    let before = pair.west.used("ana");
    // Even if the west cell reserves an agent before it learns of the transfer, no offer is made.
    finish(&mut pair, &mut work);
    pair.talk();
    assert_eq!(pair.east.offered_to(id), None);
    assert!(pair.west.used("ana") < before);
    assert!(pair.is_settled());
}

#[test]
fn request_is_not_queued_if_no_agent_can_become_available() {
    for leave in [
        (|west| west.not_ready("ana")) as fn(&mut Floor),
        |west| drop(west.lease("ana", LeaseState::Lost)),
        |west| drop(west.lease("ana", LeaseState::Gone)),
    ] {
        let (mut pair, _) = busy();
        in_line(&mut pair, "ann");
        assert!(is_asked(&pair));
        leave(&mut pair.west);
        pair.talk();
        assert!(!is_asked(&pair), "the request ends so that other cells can be tried");
        in_line(&mut pair, "bob");
        assert!(!is_asked(&pair));
    }
}

#[test]
fn no_reservation_is_made_for_unrefreshed_request() {
    for (silent_ms, gets) in [(IN_LINE_HEARD_MS, true), (IN_LINE_HEARD_MS + 1, false)] {
        let (mut pair, mut work) = busy();
        in_line(&mut pair, "ann");
        let before = pair.west.used("ana");
        pair.west.at += silent_ms;
        finish(&mut pair, &mut work);
        assert_eq!(pair.west.used("ana") == before, gets);
    }
}

#[test]
fn refreshed_request_keeps_queue_position() {
    let (mut pair, mut work) = busy();
    let [ann, bob] = ["ann", "bob"].map(|customer| in_line(&mut pair, customer));
    pair.west.at += IN_LINE_HEARD_MS;
    pair.talk();
    pair.west.at += IN_LINE_HEARD_MS;
    finish(&mut pair, &mut work);
    pair.talk();
    assert_eq!(pair.east.offered_to(ann).as_deref(), Some("ana"));
    assert_eq!(pair.east.offered_to(bob), None);
}

#[test]
fn queued_request_limit_is_per_queue() {
    let (mut pair, _) = busy();
    for n in 0..=IN_LINE_MAX {
        in_line(&mut pair, &format!("sales-{n}"));
    }
    let standing = |pair: &Pair| {
        let slots = pair.west.state().across().slots.get(&CELL);
        slots.map_or(0, |slots| slots.in_line.len())
    };
    assert_eq!(standing(&pair), IN_LINE_MAX);
    let other = pair.east.open_in("zoe", "billing");
    pair.claim_or_wait(other, true).unwrap();
    pair.talk();
    assert_eq!(standing(&pair), IN_LINE_MAX + 1);
}

#[test]
fn emergency_evicts_last_queued_request_and_is_served_first() {
    let (mut pair, mut work) = busy();
    let names = (0..IN_LINE_MAX).map(|n| format!("sales-{n}"));
    let normal: Vec<_> = names.map(|name| in_line(&mut pair, &name)).collect();
    let mut open = pair.east.open_command("zoe");
    open.decided = Some(Box::new(Decided {
        queue: None,
        urgency: Some(Urgency::Emergency),
        boost_ms: 0,
    }));
    let urgent = pair.east.opened(open).conversation;
    pair.claim_or_wait(urgent, true).unwrap();
    pair.talk();
    // The east cell learns of the eviction when it next refreshes its requests.
    pair.talk();
    let stands = |id: &ConversationId| {
        let east = &pair.east;
        east.state().is_in_line_elsewhere(east.conversation(*id))
    };
    let left: Vec<_> = normal.iter().filter(|id| !stands(id)).collect();
    assert_eq!(left, [&normal[IN_LINE_MAX - 1]]);
    finish(&mut pair, &mut work);
    pair.talk();
    assert_eq!(pair.east.offered_to(urgent).as_deref(), Some("ana"));
}

/// Queues ann in the east cell and bob in the west cell, a minute apart. Both wait exclusively for
/// ana, who is at capacity.
fn both_wait_for_ana(ann_first: bool) -> (Pair, Vec<ConversationId>, [ConversationId; 2]) {
    let (mut pair, work) = busy();
    let early = ann_first.then(|| pair.east.open("ann"));
    pair.east.at += 60_000 * u64::from(ann_first);
    let bob = pair.west.open("bob");
    pair.west.at += 60_000 * u64::from(!ann_first);
    let ann = early.unwrap_or_else(|| pair.east.open("ann"));
    let to_ana = Target::Agent(AgentTarget::new(agent("ana"), true));
    pair.west.transfer(bob, supervisor(), to_ana).unwrap();
    let to_ana = to_guest("ana", true);
    pair.east.transfer(ann, supervisor(), to_ana).unwrap();
    pair.claim_or_wait(ann, true).unwrap();
    pair.talk();
    (pair, work, [ann, bob])
}

#[test]
fn request_for_named_remote_agent_joins_their_personal_queue() {
    for ann_first in [true, false] {
        let (mut pair, mut work, [ann, bob]) = both_wait_for_ana(ann_first);
        let other = pair.west.open("zoe");
        finish(&mut pair, &mut work);
        pair.talk();
        let offered = [pair.east.offered_to(ann), pair.west.offered_to(bob)];
        let is_offered = offered.map(|agent| agent.as_deref() == Some("ana"));
        assert_eq!(is_offered, [ann_first, !ann_first]);
        assert_eq!(pair.west.offered_to(other), None);
    }
}

#[test]
fn refreshing_queued_request_needs_no_log_entry() {
    let (pair, ..) = both_wait_for_ana(true);
    let west = pair.west.state();
    let answers = pair.due().into_iter().map(|message| match message {
        Message::Due(Due::Reserve(asked)) => west.answered_claim(&asked, west.meta().now),
        other => panic!("{other:?}"),
    });
    let answers: Vec<_> = answers.collect();
    assert_eq!(answers, [Some(ClaimAnswer::InLine)]);
}

#[test]
fn conversation_waits_for_any_agent_once_named_remote_agent_is_lost() {
    let (mut pair, _, [ann, _]) = both_wait_for_ana(true);
    pair.east.log_in("ben");
    assert_eq!(pair.east.offered_to(ann), None, "the conversation still waits for ana");
    pair.west.lease("ana", LeaseState::Lost).unwrap();
    pair.talk();
    assert_eq!(pair.east.offered_to(ann).as_deref(), Some("ben"));
}
