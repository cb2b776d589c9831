//! Tests for how a supervisor's status override interacts with the next status that an agent chose
//! for after their current work.

use super::support::*;
use crate::cell::command::*;
use crate::cell::refusal::Refusal;
use crate::cell::reply::Reply;

fn named(reason: &str) -> Intent {
    Intent::NotReady {
        reason: reason.into(),
    }
}

fn set_by_mia(floor: &mut Floor, intent: Intent) -> Reply {
    let request_id = floor.fresh();
    floor.ask(Command::SetIntent(SetIntent {
        agent: agent("ana"),
        request_id,
        session: None,
        staff: Some(staff()),
        intent,
        why: "the roster".into(),
    }))
}

fn choose_next(floor: &mut Floor, intent: Intent) {
    let set = floor.intent_command("ana", intent);
    floor.ask(Command::SetNextStatus(set)).unwrap();
}

/// Returns ana's current status, her next status, and whether a supervisor override is active.
fn chosen(floor: &Floor) -> (Intent, Option<Intent>, bool) {
    let found = floor.state().agent(&agent("ana")).unwrap();
    (
        found.intent.clone(),
        found.next.clone(),
        found.set_by.is_some(),
    )
}

/// Returns a cell in which ana has an active conversation and lunch as her next status.
fn before_lunch() -> (Floor, crate::ids::ConversationId) {
    let mut floor = Floor::new();
    floor.log_in("ana");
    let id = floor.active("zoe");
    choose_next(&mut floor, named("lunch"));
    (floor, id)
}

fn refused() -> Reply {
    Err(Refusal::NotAllowed {
        actor: "supervisor",
        act: "make an agent ready who has chosen not to be",
    })
}

#[test]
fn supervisor_cannot_set_ready_when_next_status_is_not_ready() {
    let (mut floor, id) = before_lunch();
    assert_eq!(set_by_mia(&mut floor, Intent::Ready), refused());
    assert_eq!(chosen(&floor), (Intent::Ready, Some(named("lunch")), false));
    floor.close_by(id, supervisor()).unwrap();
    floor.finish(id).unwrap();
    assert_eq!(
        chosen(&floor).0,
        named("lunch"),
        "the agent's next status took effect"
    );
}

#[test]
fn reverted_override_restores_next_status() {
    let (mut floor, id) = before_lunch();
    set_by_mia(&mut floor, named("tea")).unwrap();
    assert_eq!(chosen(&floor), (named("tea"), None, true));
    // Override a second time. The agent's choice must survive that too.
    set_by_mia(&mut floor, named("training")).unwrap();
    set_by_mia(&mut floor, Intent::Ready).unwrap();
    assert_eq!(chosen(&floor), (Intent::Ready, Some(named("lunch")), true));
    floor.close_by(id, supervisor()).unwrap();
    floor.finish(id).unwrap();
    assert_eq!(chosen(&floor), (named("lunch"), None, false));
}

#[test]
fn next_status_applies_beneath_override_when_work_ends() {
    let (mut floor, id) = before_lunch();
    set_by_mia(&mut floor, named("tea")).unwrap();
    floor.close_by(id, supervisor()).unwrap();
    floor.finish(id).unwrap();
    assert_eq!(chosen(&floor), (named("tea"), None, true));
    assert_eq!(set_by_mia(&mut floor, Intent::Ready), refused());
    let id = floor.open("yan");
    assert_eq!(floor.offered_to(id), None);
}

#[test]
fn latest_agent_choice_during_override_wins() {
    let (mut floor, id) = before_lunch();
    set_by_mia(&mut floor, named("tea")).unwrap();
    choose_next(&mut floor, named("home"));
    set_by_mia(&mut floor, named("training")).unwrap();
    floor.close_by(id, supervisor()).unwrap();
    floor.finish(id).unwrap();
    assert_eq!(set_by_mia(&mut floor, Intent::Ready), refused());
    let found = floor.state().agent(&agent("ana")).unwrap();
    assert_eq!(found.set_by.as_ref().unwrap().chosen, named("home"));
}
