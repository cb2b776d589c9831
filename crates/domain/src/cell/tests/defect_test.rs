//! Tests that an injected panic quarantines one conversation and affects nothing else.

use super::support::*;
use crate::cell::Cell;
use crate::cell::capacity::FreeKey;
use crate::cell::classes::ClassKey;
use crate::cell::command::*;
use crate::cell::conversation::Phase;
use crate::cell::defects;
use crate::cell::event::{Alarm, Event};
use crate::cell::floor::OfferOutcome;
use crate::cell::free::Free;
use crate::cell::refusal::Refusal;
use crate::cell::reply::Done;
use crate::ids::*;

fn named(floor: &mut Floor, customer: &str, name: &str) -> ConversationId {
    let mut open = floor.open_command(customer);
    open.display_name = name.into();
    floor.opened(open).conversation
}

#[test]
fn panic_in_decide_quarantines_only_its_conversation() {
    let mut floor = Floor::new();
    let sick = floor.open("a");
    let well = floor.open("b");
    let epoch = floor.epoch(sick);
    let refused = floor.try_send(sick, Actor::Customer, defects::IN_DECIDE);
    let index = LogIndex(floor.index);
    assert_eq!(
        refused,
        Err(Refusal::MachineDefect {
            conversation: Some(sick),
            index,
            retry_after_ms: 30_000
        })
    );
    assert_eq!(floor.conversation(sick).quarantined, Some(index));
    assert!(floor.epoch(sick) > epoch);
    floor.log_in("ana");
    assert!(floor.offered_to(sick).is_none());
    assert!(floor.offered_to(well).is_some());
    let refused = floor.try_send(sick, Actor::Customer, "hello?");
    assert!(matches!(refused, Err(Refusal::MachineDefect { .. })));
    assert_eq!(floor.texts(sick), ["hello"], "the transcript is preserved");
}

#[test]
fn panic_in_matching_quarantines_candidate_and_serves_next() {
    let mut floor = Floor::new();
    let sick = named(&mut floor, "a", defects::IN_MATCHING);
    let well = floor.open("b");
    floor.log_in("ana");
    assert!(floor.conversation(sick).quarantined.is_some());
    assert_eq!(floor.offered_to(well).as_deref(), Some("ana"));
}

#[test]
fn corrupt_available_agent_index_quarantines_candidate_without_taking_capacity() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    floor.not_ready("ana");
    let id = floor.open("a");
    let mut state = floor.state().clone();
    let view = state.agent_view(&agent("ana")).unwrap();
    let key = FreeKey::new(
        &ClassKey::without_rules(&channel("web")),
        view.agent,
        &view.load,
    );
    let free = Free {
        key,
        room: 1,
        contract: None,
        price: None,
    };
    let classes: Vec<_> = state
        .derived
        .classes
        .iter()
        .map(|(class, _)| class)
        .collect();
    for class in classes {
        let classes = &mut state.derived.classes;
        classes.stand(class, &agent("ana"), Some(free.clone()));
    }
    floor.cell = Cell::from_state(state);
    let entry = Entry {
        at: CellTime(floor.at),
        wall_ms: 0,
        command: Command::MatchMore,
    };
    let applied = floor.cell.apply(LogIndex(floor.index + 1), &entry);
    assert_eq!(applied.reply, Ok(Done::Nothing));
    assert!(floor.conversation(id).quarantined.is_some());
    assert_eq!((floor.offered_to(id), floor.used("ana")), (None, 0));
}

#[test]
fn panic_in_deadline_removes_it_and_fires_next() {
    let mut floor = Floor::new();
    let sick = named(&mut floor, "a", defects::IN_DEADLINE);
    let well = floor.open("b");
    floor.gone(sick, false);
    floor.gone(well, false);
    floor.wait_ms(120_000);
    let found = floor.conversation(sick);
    assert!(found.quarantined.is_some() && found.deadline.is_none());
    assert!(matches!(floor.phase(well), Phase::Closed(_)));
}

#[test]
fn quarantine_frees_agent_capacity() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    let id = floor.active("a");
    floor
        .try_send(id, Actor::Customer, defects::IN_DECIDE)
        .unwrap_err();
    assert_eq!((floor.used("ana"), floor.owner(id)), (0, None));
}

#[test]
fn panic_without_conversation_fails_only_that_command() {
    let mut floor = Floor::new();
    let mut open = floor.open_command("a");
    open.display_name = defects::IN_DECIDE.into();
    let refused = floor.ask(Command::Open(open));
    assert!(matches!(
        refused,
        Err(Refusal::MachineDefect {
            conversation: None,
            ..
        })
    ));
    assert!(floor.last.contains(&Event::Alarm(Alarm::Defect {
        index: LogIndex(floor.index)
    })));
    floor.open("b");
}

#[test]
fn supervisor_can_unquarantine_to_old_position_or_close() {
    let mut floor = Floor::new();
    let sick = floor.open("a");
    floor.at += 1_000;
    let younger = floor.open("b");
    floor
        .try_send(sick, Actor::Customer, defects::IN_DECIDE)
        .unwrap_err();
    assert_eq!(floor.line("sales"), [younger]);
    let request_id = floor.fresh();
    let release = Release {
        conversation: sick,
        request_id,
        staff: staff(),
        reason: String::new(),
    };
    floor.ask(Command::Release(release)).unwrap();
    assert_eq!(floor.line("sales"), [sick, younger]);
    floor
        .try_send(sick, Actor::Customer, defects::IN_DECIDE)
        .unwrap_err();
    assert!(floor.close_by(sick, Actor::Customer).is_err());
    floor.close_by(sick, supervisor()).unwrap();
    assert!(matches!(floor.phase(sick), Phase::Closed(_)));
    let next = floor.open("a");
    assert_ne!(next, sick);
}

/// Quarantines a conversation by injecting a panic. The resulting events are in the test cell's
/// `last_events`.
fn broken(floor: &mut Floor, id: ConversationId) {
    floor
        .try_send(id, Actor::Customer, defects::IN_DECIDE)
        .unwrap_err();
    assert!(floor.conversation(id).quarantined.is_some());
}

fn next_is_lunch(floor: &mut Floor) {
    let lunch = Intent::NotReady {
        reason: "lunch".into(),
    };
    let set = floor.intent_command("ana", lunch);
    floor.ask(Command::SetNextStatus(set)).unwrap();
}

/// Returns true if the last entry reported that the conversation lost its owner.
fn owner_told(floor: &Floor, id: ConversationId) -> bool {
    floor.last.iter().any(|event| {
        matches!(event, Event::OwnerChanged { conversation, before: Some(_), owner: None, owner_epoch }
            if *conversation == id && *owner_epoch == floor.epoch(id))
    })
}

fn at_lunch(floor: &Floor) -> bool {
    floor.state().agent(&agent("ana")).unwrap().intent != Intent::Ready
}

#[test]
fn quarantine_rescinds_reports_and_counts_open_offer() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    let id = floor.open("a");
    let offer = floor.offer_ref(id).offer;
    next_is_lunch(&mut floor);
    broken(&mut floor, id);
    let told = floor.last.iter().any(|event| {
        matches!(event, Event::OfferEnded { offer: ended, outcome: OfferOutcome::Rescinded, .. }
            if *ended == offer)
    });
    assert!(told);
    assert_eq!(floor.state().totals(&queue("sales")).offers_rescinded, 1);
    assert_eq!(floor.used("ana"), 0);
    assert!(at_lunch(&floor), "the next status takes effect");
}

#[test]
fn quarantine_notifies_owner_and_counts_handle_time() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    let id = floor.active("a");
    next_is_lunch(&mut floor);
    floor.wait_ms(5_000);
    broken(&mut floor, id);
    assert!(owner_told(&floor, id));
    assert_eq!(floor.state().totals(&queue("sales")).handle_ms, 5_000);
    assert_eq!(floor.used("ana"), 0);
    assert!(at_lunch(&floor), "the next status takes effect");
}

#[test]
fn quarantine_on_hold_notifies_owner() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    let id = floor.active("a");
    floor.hold(id).unwrap();
    broken(&mut floor, id);
    assert!(owner_told(&floor, id));
    assert_eq!((floor.used("ana"), floor.owner(id)), (0, None));
}

#[test]
fn quarantine_ends_and_counts_wrap_up() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    let id = floor.active("a");
    floor.close_by(id, Actor::Customer).unwrap();
    assert!(matches!(floor.phase(id), Phase::WrapUp(_)));
    next_is_lunch(&mut floor);
    broken(&mut floor, id);
    assert!(owner_told(&floor, id));
    assert!(matches!(floor.phase(id), Phase::Closed(_)));
    assert_eq!(floor.state().totals(&queue("sales")).handled, 1);
    assert_eq!(floor.used("ana"), 0);
    assert!(at_lunch(&floor), "the next status takes effect");
}

#[test]
fn quarantine_fences_the_bot() {
    let mut floor = Floor::new();
    let mut open = floor.open_command("a");
    open.bot_first = true;
    let id = floor.opened(open).conversation;
    let owner_epoch = floor.epoch(id);
    broken(&mut floor, id);
    assert!(floor.epoch(id) > owner_epoch);
    let refused = floor.try_send(id, Actor::Bot { owner_epoch }, "hello");
    assert!(matches!(refused, Err(Refusal::MachineDefect { .. })));
}

#[test]
fn unquarantine_restarts_abandon_timeout() {
    let mut floor = Floor::new();
    let id = floor.open("a");
    floor
        .try_send(id, Actor::Customer, defects::IN_DECIDE)
        .unwrap_err();
    floor.gone(id, false);
    floor.wait_ms(1_000_000);
    let release = Release {
        conversation: id,
        request_id: floor.fresh(),
        staff: staff(),
        reason: String::new(),
    };
    floor.ask(Command::Release(release)).unwrap();
    floor.wait_ms(119_999);
    assert!(floor.conversation(id).is_waiting());
    floor.wait_ms(1);
    assert!(floor.conversation(id).phase.is_over());
}
