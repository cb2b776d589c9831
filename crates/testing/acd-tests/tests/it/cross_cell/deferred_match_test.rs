//! Tests for new conversations that skip a local agent until the router has compared cells.

use acd::command::*;
use acd::conversation::transcript::{ItemKind, NoticeKind};
use acd::state::deadlines::MATCH_DEFERRAL_MS;
use acd::testing::*;
use types::ids::ConversationId;
use types::routing_config::{Priority, RoutingConfig, StickyCondition, StickyRouting};

use crate::pair::*;

/// Returns cells in which ana is free in the east, ben in the west, and `sales` is balanced.
fn balanced_with(change: fn(&mut RoutingConfig)) -> CellPair {
    let mut pair = CellPair::with(change);
    pair.east.log_in("ana");
    pair.west.log_in("ben");
    pair.east.submit(Command::ShareQueues([queue("sales")].into())).unwrap();
    pair
}

fn match_locally(pair: &mut CellPair, conversation: ConversationId) {
    let command = Command::MatchLocally(MatchLocally { conversation, selection: None });
    pair.east.submit(Command::Batch(vec![command])).unwrap();
}

#[test]
fn only_a_balanced_queue_waits_for_the_router() {
    let mut pair = balanced_with(|_| {});
    let (balanced, other) = (pair.east.open("ann"), pair.east.open_in("bob", "billing"));
    assert_eq!(pair.east.offered_to(balanced), None);
    assert_eq!(pair.east.offered_to(other).as_deref(), Some("ana"));
    match_locally(&mut pair, balanced);
    assert_eq!(pair.east.offered_to(balanced).as_deref(), Some("ana"));
}

#[test]
fn remote_grant_ends_the_deferral_and_its_deadline() {
    let mut pair = balanced_with(|_| {});
    let id = pair.offered("ann");
    assert_eq!(pair.east.offered_to(id).as_deref(), Some("ben"));
    assert!(!pair.east.state().is_match_deferred(id));
    let next = pair.east.cell.next_deadline().unwrap();
    assert!(next.since_ms(pair.east.state().now()) > MATCH_DEFERRAL_MS);
}

#[test]
fn silent_cell_delays_a_local_offer_only_until_the_deadline() {
    let mut pair = balanced_with(|_| {});
    let id = pair.east.open("ann");
    pair.request_agent_or_queue(id, true).unwrap();
    pair.east.wait_ms(MATCH_DEFERRAL_MS - 1);
    assert_eq!(pair.east.offered_to(id), None);
    pair.east.wait_ms(1);
    assert_eq!(pair.east.offered_to(id).as_deref(), Some("ana"));
    pair.exchange();
    assert!(pair.is_quiescent());
}

#[test]
fn urgent_and_requeued_conversations_are_offered_at_once() {
    let mut pair = balanced_with(|config| {
        config.queues.get_mut(&queue("sales")).unwrap().priority = Priority::Urgent;
    });
    let urgent = pair.east.open("ann");
    assert_eq!(pair.east.offered_to(urgent).as_deref(), Some("ana"));

    let mut pair = balanced_with(|config| {
        config.queues.get_mut(&queue("sales")).unwrap().simultaneous_offers = 2;
    });
    let shared = pair.east.open("ann");
    assert_eq!(pair.east.offered_to(shared).as_deref(), Some("ana"));

    let mut pair = balanced_with(|_| {});
    let id = pair.east.open("ann");
    match_locally(&mut pair, id);
    pair.east.log_in("cem");
    pair.east.not_ready("ana");
    assert_eq!(pair.east.offered_to(id).as_deref(), Some("cem"));
}

#[test]
fn transfer_to_a_balanced_queue_waits_for_the_router() {
    let mut pair = balanced_with(|_| {});
    let id = pair.east.open_in("ann", "billing");
    pair.east.accept(id);
    pair.east.log_in("cem");
    pair.east.transfer(id, supervisor(), TransferTarget::Queue(queue("sales"))).unwrap();
    assert!(pair.east.state().is_match_deferred(id));
}

#[test]
fn unused_grant_costs_no_turn() {
    let mut pair = balanced_with(|_| {});
    let turn = |pair: &CellPair| pair.west.state().agent(&agent("ben")).unwrap().last_offer;
    let before = turn(&pair);
    let id = pair.east.open("ann");
    pair.request_agent_or_queue(id, true).unwrap();
    let request = pair.pending_messages().remove(0);
    pair.deliver(request);
    assert_ne!(turn(&pair), before);
    match_locally(&mut pair, id);
    pair.exchange();
    assert_eq!(turn(&pair), before);
}

#[test]
fn remote_last_agent_is_asked_even_if_the_queue_does_not_wait_for_them() {
    let mut pair = balanced_with(|config| {
        let sticky =
            StickyRouting { within_ms: 86_400_000, wait_ms: 0, only_if: StickyCondition::Free };
        config.queues.get_mut(&queue("sales")).unwrap().sticky = Some(sticky);
    });
    let open = Open { last_agent: Some(agent("ben")), ..pair.east.open_command("ann") };
    let id = pair.east.opened(open).conversation;
    assert_eq!(pair.east.offered_to(id), None);
    pair.request_agent(id).unwrap();
    pair.exchange();
    assert_eq!(pair.east.offered_to(id).as_deref(), Some("ben"));
}

#[test]
fn queue_that_prefers_its_site_takes_a_local_agent_at_once() {
    let mut pair = balanced_with(|config| {
        config.queues.get_mut(&queue("sales")).unwrap().local_wait_ms = 5_000;
    });
    let id = pair.east.open("ann");
    assert_eq!(pair.east.offered_to(id).as_deref(), Some("ana"));
}

#[test]
fn customer_of_a_bot_is_greeted_if_only_another_cell_has_agents() {
    let mut east = TestAcd::with(|config| {
        config.queues.get_mut(&queue("sales")).unwrap().texts.greeting = "Hello".into();
    });
    east.submit(Command::ShareQueues([queue("sales")].into())).unwrap();
    let open = Open { bot_first: true, ..east.open_command("ann") };
    let conversation = east.opened(open).conversation;
    let (request_id, owner_epoch) =
        (east.next_request_id(), east.conversation(conversation).owner_epoch);
    east.submit(Command::HandOff(HandOff { conversation, request_id, owner_epoch })).unwrap();
    let last = east.conversation(conversation).items.last().unwrap();
    assert!(matches!(last.kind, ItemKind::Notice { kind: NoticeKind::Greeting, .. }), "{last:?}");
}
