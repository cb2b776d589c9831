//! Tests that an injected panic quarantines (freezes) one conversation and affects nothing else.

use acd::command::refusal::Refusal;
use acd::command::*;
use acd::conversation::Phase;
use acd::event::{Alarm, Event};
use acd::state::queue_stats::OfferOutcome;
use acd::testing::*;
use types::ids::*;

fn open_named(acd: &mut TestAcd, customer: &str, name: &str) -> ConversationId {
    let mut open = acd.open_command(customer);
    open.display_name = name.into();
    acd.opened(open).conversation
}

#[test]
fn panic_in_decide_quarantines_only_its_conversation() {
    let mut acd = TestAcd::new();
    let faulty = acd.open("a");
    let healthy = acd.open("b");
    let epoch = acd.epoch(faulty);
    let refused = acd.try_send(faulty, Actor::Customer, IN_DECIDE);
    let index = LogIndex(acd.index);
    assert_eq!(
        refused,
        Err(Refusal::MachineDefect { conversation: Some(faulty), index, retry_after_ms: 30_000 })
    );
    assert_eq!(acd.conversation(faulty).quarantined, Some(index));
    assert!(acd.epoch(faulty) > epoch);
    acd.log_in("ana");
    assert!(acd.offered_to(faulty).is_none());
    assert!(acd.offered_to(healthy).is_some());
    let refused = acd.try_send(faulty, Actor::Customer, "hello?");
    assert!(matches!(refused, Err(Refusal::MachineDefect { .. })));
    assert_eq!(acd.texts(faulty), ["hello"], "the transcript is preserved");
}

#[test]
fn panic_in_matching_quarantines_candidate_and_serves_next() {
    let mut acd = TestAcd::new();
    let faulty = open_named(&mut acd, "a", IN_MATCHING);
    let healthy = acd.open("b");
    acd.log_in("ana");
    assert!(acd.conversation(faulty).quarantined.is_some());
    assert_eq!(acd.offered_to(healthy).as_deref(), Some("ana"));
}

#[test]
fn panic_in_deadline_removes_it_and_fires_next() {
    let mut acd = TestAcd::new();
    let faulty = open_named(&mut acd, "a", IN_DEADLINE);
    let healthy = acd.open("b");
    acd.disconnect_customer(faulty, false);
    acd.disconnect_customer(healthy, false);
    acd.wait_ms(120_000);
    let found = acd.conversation(faulty);
    assert!(found.quarantined.is_some() && found.deadline.is_none());
    assert!(acd.conversation(healthy).asynchronous);
}

#[test]
fn quarantine_frees_agent_capacity() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open_and_accept("a");
    acd.try_send(id, Actor::Customer, IN_DECIDE).unwrap_err();
    assert_eq!((acd.used_units("ana"), acd.owner(id)), (0, None));
}

#[test]
fn panic_without_conversation_fails_only_that_command() {
    let mut acd = TestAcd::new();
    let mut open = acd.open_command("a");
    open.display_name = IN_DECIDE.into();
    let refused = acd.submit(Command::Open(open));
    assert!(matches!(refused, Err(Refusal::MachineDefect { conversation: None, .. })));
    assert!(acd.last_events.contains(&Event::Alarm(Alarm::Defect { index: LogIndex(acd.index) })));
    acd.open("b");
}

#[test]
fn supervisor_can_unquarantine_to_old_position_or_close() {
    let mut acd = TestAcd::new();
    let faulty = acd.open("a");
    acd.now_ms += 1_000;
    let younger = acd.open("b");
    acd.try_send(faulty, Actor::Customer, IN_DECIDE).unwrap_err();
    assert_eq!(acd.queued_ids("sales"), [younger]);
    let request_id = acd.next_request_id();
    let unquarantine = Unquarantine {
        conversation: faulty,
        request_id,
        supervisor: supervisor_id(),
        reason: String::new(),
    };
    acd.submit(Command::Unquarantine(unquarantine)).unwrap();
    assert_eq!(acd.queued_ids("sales"), [faulty, younger]);
    acd.try_send(faulty, Actor::Customer, IN_DECIDE).unwrap_err();
    assert!(acd.close_by(faulty, Actor::Customer).is_err());
    acd.close_by(faulty, supervisor()).unwrap();
    assert!(matches!(acd.phase(faulty), Phase::Closed(_)));
    let next = acd.open("a");
    assert_ne!(next, faulty);
}

/// Injects a panic so that the conversation is quarantined (frozen). The resulting events are in
/// the test cell's `last_events`.
fn quarantine(acd: &mut TestAcd, id: ConversationId) {
    acd.try_send(id, Actor::Customer, IN_DECIDE).unwrap_err();
    assert!(acd.conversation(id).quarantined.is_some());
}

fn next_is_lunch(acd: &mut TestAcd) {
    let lunch = AgentStatus::NotReady { reason: "lunch".into() };
    let set = acd.status_command("ana", lunch);
    acd.submit(Command::SetNextStatus(set)).unwrap();
}

/// Returns true if the last entry reported that the conversation lost its owner.
fn owner_notified(acd: &TestAcd, id: ConversationId) -> bool {
    acd.last_events.iter().any(|event| {
        matches!(event, Event::OwnerChanged { conversation, before: Some(_), owner: None, owner_epoch }
            if *conversation == id && *owner_epoch == acd.epoch(id))
    })
}

fn at_lunch(acd: &TestAcd) -> bool {
    acd.state().agent(&agent("ana")).unwrap().status != AgentStatus::Ready
}

#[test]
fn quarantine_rescinds_reports_and_counts_open_offer() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open("a");
    let offer = acd.offer_ref(id).offer;
    next_is_lunch(&mut acd);
    quarantine(&mut acd, id);
    let reported = acd.last_events.iter().any(|event| {
        matches!(event, Event::OfferEnded { offer: ended, outcome: OfferOutcome::Rescinded, .. }
            if *ended == offer)
    });
    assert!(reported);
    assert_eq!(acd.state().totals(&queue("sales")).offers_rescinded, 1);
    assert_eq!(acd.used_units("ana"), 0);
    assert!(at_lunch(&acd), "the next status takes effect");
}

#[test]
fn quarantine_notifies_owner_and_counts_handle_time() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open_and_accept("a");
    next_is_lunch(&mut acd);
    acd.wait_ms(5_000);
    quarantine(&mut acd, id);
    assert!(owner_notified(&acd, id));
    assert_eq!(acd.state().totals(&queue("sales")).handle_ms, 5_000);
    assert_eq!(acd.used_units("ana"), 0);
    assert!(at_lunch(&acd), "the next status takes effect");
}

#[test]
fn quarantine_on_hold_notifies_owner() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open_and_accept("a");
    acd.hold(id).unwrap();
    quarantine(&mut acd, id);
    assert!(owner_notified(&acd, id));
    assert_eq!((acd.used_units("ana"), acd.owner(id)), (0, None));
}

#[test]
fn quarantine_ends_and_counts_wrap_up() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open_and_accept("a");
    acd.close_by(id, Actor::Customer).unwrap();
    assert!(matches!(acd.phase(id), Phase::WrapUp(_)));
    next_is_lunch(&mut acd);
    quarantine(&mut acd, id);
    assert!(owner_notified(&acd, id));
    assert!(matches!(acd.phase(id), Phase::Closed(_)));
    assert_eq!(acd.state().totals(&queue("sales")).handled, 1);
    assert_eq!(acd.used_units("ana"), 0);
    assert!(at_lunch(&acd), "the next status takes effect");
}

#[test]
fn quarantine_fences_the_bot() {
    let mut acd = TestAcd::new();
    let mut open = acd.open_command("a");
    open.bot_first = true;
    let id = acd.opened(open).conversation;
    let owner_epoch = acd.epoch(id);
    quarantine(&mut acd, id);
    assert!(acd.epoch(id) > owner_epoch);
    let refused = acd.try_send(id, Actor::Bot { owner_epoch }, "hello");
    assert!(matches!(refused, Err(Refusal::MachineDefect { .. })));
}

#[test]
fn unquarantine_restarts_abandon_timeout() {
    let mut acd = TestAcd::new();
    let id = acd.open("a");
    acd.try_send(id, Actor::Customer, IN_DECIDE).unwrap_err();
    acd.disconnect_customer(id, false);
    acd.wait_ms(1_000_000);
    let unquarantine = Unquarantine {
        conversation: id,
        request_id: acd.next_request_id(),
        supervisor: supervisor_id(),
        reason: String::new(),
    };
    acd.submit(Command::Unquarantine(unquarantine)).unwrap();
    acd.wait_ms(119_999);
    assert!(!acd.conversation(id).asynchronous);
    acd.wait_ms(1);
    assert!(acd.conversation(id).asynchronous);
}
