//! Tests for remote agent requests that wait in another cell's queue.

use acd::command::*;
use acd::cross_cell::{CrossCellMessage, Exchange, ReservationReply};
use acd::testing::*;
use types::ids::*;
use types::routing_config::Priority;

use crate::pair::*;

/// Returns a cell pair in which ana, the only agent in the west cell, is at capacity, along with
/// her conversations.
fn with_ana_at_capacity() -> (CellPair, Vec<ConversationId>) {
    let mut pair = CellPair::new();
    pair.west.log_in("ana");
    let record = pair.west.state().agent(&agent("ana")).unwrap();
    let capacity = record.profile.capacity;
    let mut work = Vec::new();
    while pair.west.used_units("ana") < capacity {
        work.push(pair.west.open_and_accept(&format!("busy-{}", work.len())));
    }
    (pair, work)
}

/// Finishes one of ana's conversations so that she has capacity for another.
fn finish(pair: &mut CellPair, work: &mut Vec<ConversationId>) {
    let done = work.remove(0);
    let by = pair.west.owner_actor(done);
    pair.west.close_by(done, by).unwrap();
    drop(pair.west.finish_wrap_up(done));
}

/// Opens a conversation in the east cell and queues a request for it in the west cell.
fn open_queued_remotely(pair: &mut CellPair, customer: &str) -> ConversationId {
    let id = pair.east.open(customer);
    pair.request_agent_or_queue(id, true).unwrap();
    pair.exchange();
    id
}

fn has_pending_request(pair: &CellPair) -> bool {
    let mut due = pair.pending_messages().into_iter();
    due.any(|message| matches!(message, PeerMessage::Outbound(CrossCellMessage::Reserve(_))))
}

/// Queues ann in the east cell and bob in the west cell, a minute apart, while ana is at capacity.
/// Then frees capacity for one of them.
fn both_wait(ann_first: bool) -> (CellPair, ConversationId, ConversationId) {
    let (mut pair, mut work) = with_ana_at_capacity();
    let early = ann_first.then(|| pair.east.open("ann"));
    pair.east.now_ms += 60_000 * u64::from(ann_first);
    let bob = pair.west.open("bob");
    pair.west.now_ms += 60_000 * u64::from(!ann_first);
    let ann = early.unwrap_or_else(|| pair.east.open("ann"));
    pair.request_agent_or_queue(ann, true).unwrap();
    pair.exchange();
    assert!(has_pending_request(&pair), "a queued request is sent again");
    finish(&mut pair, &mut work);
    pair.exchange();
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
    let (mut pair, mut work) = with_ana_at_capacity();
    let id = open_queued_remotely(&mut pair, "ann");
    pair.east.log_in("ben");
    assert_eq!(pair.east.offered_to(id).as_deref(), Some("ben"));
    pair.exchange();
    let before = pair.west.used_units("ana");
    finish(&mut pair, &mut work);
    assert!(pair.west.used_units("ana") < before, "no request is waiting for ana anymore");
    assert!(pair.is_quiescent());
}

#[test]
fn queued_request_is_resent_after_config_change() {
    let (mut pair, mut work) = with_ana_at_capacity();
    let id = open_queued_remotely(&mut pair, "ann");
    pair.west.activate_config(2, test_config());
    let before = pair.west.used_units("ana");
    finish(&mut pair, &mut work);
    assert!(
        pair.west.used_units("ana") < before,
        "the new configuration dropped the queued request"
    );
    pair.exchange();
    assert_eq!(pair.east.offered_to(id).as_deref(), Some("ana"));
}

#[test]
fn transfer_to_another_queue_cancels_queued_request() {
    let (mut pair, mut work) = with_ana_at_capacity();
    let id = open_queued_remotely(&mut pair, "ann");
    let to = TransferTarget::Queue(queue("billing"));
    pair.east.transfer(id, supervisor(), to).unwrap();
    let before = pair.west.used_units("ana");
    // Even if the west cell reserves an agent before it learns of the transfer, no offer is made.
    finish(&mut pair, &mut work);
    pair.exchange();
    assert_eq!(pair.east.offered_to(id), None);
    assert!(pair.west.used_units("ana") < before);
    assert!(pair.is_quiescent());
}

#[test]
fn queued_request_outlasts_its_agents_and_is_served_when_one_returns() {
    let (mut pair, mut work) = with_ana_at_capacity();
    let id = open_queued_remotely(&mut pair, "ann");
    pair.west.not_ready("ana");
    finish(&mut pair, &mut work);
    pair.exchange();
    pair.west.log_in("ben");
    pair.exchange();
    assert_eq!(pair.east.offered_to(id).as_deref(), Some("ben"));
}

#[test]
fn requests_of_an_unreachable_cell_get_no_agent_until_it_repeats_them() {
    let (mut pair, mut work) = with_ana_at_capacity();
    let id = open_queued_remotely(&mut pair, "ann");
    let before = pair.west.used_units("ana");
    pair.west.submit(Command::DequeueRemoteRequests(CELL)).unwrap();
    finish(&mut pair, &mut work);
    assert!(pair.west.used_units("ana") < before);
    pair.exchange();
    assert_eq!(pair.east.offered_to(id).as_deref(), Some("ana"));
}

/// Returns the east cell's pending requests as one exchange.
fn pending_exchange(pair: &CellPair) -> Exchange {
    let requests = pair.pending_messages().into_iter().filter_map(|message| match message {
        PeerMessage::Outbound(CrossCellMessage::Reserve(request)) => Some(request),
        _ => None,
    });
    Exchange { requests: requests.collect(), ..Exchange::default() }
}

#[test]
fn requests_of_one_entry_keep_their_order_and_need_no_further_entry() {
    let (mut pair, mut work) = with_ana_at_capacity();
    let waiting = ["ann", "bob", "cat"].map(|customer| pair.east.open(customer));
    for id in waiting {
        pair.request_agent_or_queue(id, true).unwrap();
    }
    let exchange = pending_exchange(&pair);
    let commands =
        |west: &TestAcd| west.state().commands_for_exchange(&exchange, CellTime(west.now_ms));
    pair.west.submit(Command::Batch(commands(&pair.west))).unwrap();
    pair.west.now_ms += 86_400_000;
    assert_eq!(commands(&pair.west), []);
    for id in waiting {
        assert_eq!(pair.east.offered_to(id), None);
        finish(&mut pair, &mut work);
        pair.exchange();
        assert_eq!(pair.east.offered_to(id).as_deref(), Some("ana"));
    }
}

#[test]
fn grant_for_a_reused_request_number_is_ignored() {
    let (mut pair, mut work) = with_ana_at_capacity();
    open_queued_remotely(&mut pair, "ann");
    let offer = pending_exchange(&pair).requests[0].offer;
    finish(&mut pair, &mut work);
    let mut exchange = Exchange::default();
    exchange.grants.extend(pair.west.state().grant(offer));
    let east = pair.east.state();
    assert_eq!(east.commands_for_exchange(&exchange, east.now()).len(), 1);
    exchange.grants[0].conversation.index.0 += 1;
    assert_eq!(east.commands_for_exchange(&exchange, east.now()), []);
}

#[test]
fn urgent_work_is_served_before_the_requests_that_were_queued_first() {
    let (mut pair, mut work) = with_ana_at_capacity();
    for n in 0..5 {
        open_queued_remotely(&mut pair, &format!("sales-{n}"));
    }
    let mut open = pair.east.open_command("zoe");
    open.hook_result = Some(Box::new(RoutingHookResult {
        queue: None,
        priority: Some(Priority::Urgent),
        boost_ms: 0,
    }));
    let urgent = pair.east.opened(open).conversation;
    pair.request_agent_or_queue(urgent, true).unwrap();
    pair.exchange();
    finish(&mut pair, &mut work);
    pair.exchange();
    assert_eq!(pair.east.offered_to(urgent).as_deref(), Some("ana"));
}

/// Queues ann in the east cell and bob in the west cell, a minute apart. Both wait exclusively for
/// ana, who is at capacity.
fn both_wait_for_ana(ann_first: bool) -> (CellPair, Vec<ConversationId>, [ConversationId; 2]) {
    let (mut pair, work) = with_ana_at_capacity();
    let early = ann_first.then(|| pair.east.open("ann"));
    pair.east.now_ms += 60_000 * u64::from(ann_first);
    let bob = pair.west.open("bob");
    pair.west.now_ms += 60_000 * u64::from(!ann_first);
    let ann = early.unwrap_or_else(|| pair.east.open("ann"));
    let to_ana = TransferTarget::Agent(AgentTarget::new(agent("ana"), true));
    pair.west.transfer(bob, supervisor(), to_ana).unwrap();
    let to_ana = to_remote_agent("ana", true);
    pair.east.transfer(ann, supervisor(), to_ana).unwrap();
    pair.request_agent_or_queue(ann, true).unwrap();
    pair.exchange();
    (pair, work, [ann, bob])
}

#[test]
fn request_for_named_remote_agent_joins_their_personal_queue() {
    for ann_first in [true, false] {
        let (mut pair, mut work, [ann, bob]) = both_wait_for_ana(ann_first);
        let other = pair.west.open("zoe");
        finish(&mut pair, &mut work);
        pair.exchange();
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
    let answers = pair.pending_messages().into_iter().map(|message| match message {
        PeerMessage::Outbound(CrossCellMessage::Reserve(request)) => {
            west.existing_reply(&request, west.meta().now)
        }
        other => panic!("{other:?}"),
    });
    let answers: Vec<_> = answers.collect();
    assert_eq!(answers, [Some(ReservationReply::Queued)]);
}

#[test]
fn conversation_waits_for_any_agent_once_named_remote_agent_is_lost() {
    let (mut pair, _, [ann, _]) = both_wait_for_ana(true);
    pair.east.log_in("ben");
    assert_eq!(pair.east.offered_to(ann), None, "the conversation still waits for ana");
    pair.west.lease("ana", LeaseState::Lost).unwrap();
    pair.exchange();
    assert_eq!(pair.east.offered_to(ann).as_deref(), Some("ben"));
}
