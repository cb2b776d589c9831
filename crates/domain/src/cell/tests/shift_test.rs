//! Tests for agents whose shift is ending or over.

use super::support::*;
use crate::cell::agent::Shift;
use crate::cell::command::{AgentTarget, Command, SetShift, Target};
use crate::cell::refusal::Refusal;
use crate::cell::transcript::Author;

fn stands(floor: &mut Floor, name: &str, shift: Shift) {
    let set = SetShift {
        agent: agent(name),
        shift,
        too_long: Vec::new(),
    };
    floor.ask(Command::SetShift(set)).unwrap();
}

#[test]
fn near_shift_end_agent_only_gets_work_that_fits() {
    // Both queues have the same requirements, so their conversations share a routing class.
    let mut floor = Floor::new();
    floor.log_in("ana");
    let has_no_time_for = |floor: &mut Floor, too_long: &[&str]| {
        let set = SetShift {
            agent: agent("ana"),
            shift: Shift::On,
            too_long: too_long.iter().map(|name| queue(name)).collect(),
        };
        floor.ask(Command::SetShift(set)).unwrap();
    };
    has_no_time_for(&mut floor, &["sales"]);
    let (long, short) = (floor.open("zoe"), floor.open_in("max", "billing"));
    assert_eq!(floor.offered_to(long), None);
    assert_eq!(floor.offered_to(short).as_deref(), Some("ana"));
    has_no_time_for(&mut floor, &[]);
    assert_eq!(floor.offered_to(long).as_deref(), Some("ana"));
}

#[test]
fn ending_shift_keeps_current_work_and_gets_no_new_work() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    let owned = floor.active("zoe");
    stands(&mut floor, "ana", Shift::Ending);
    let next = floor.open("max");
    assert_eq!(floor.offered_to(next), None);
    assert_eq!(floor.owner(owned).as_deref(), Some("ana"));
    floor.agent_says(owned, "nearly done");
    stands(&mut floor, "ana", Shift::On);
    assert_eq!(floor.offered_to(next).as_deref(), Some("ana"));
}

#[test]
fn shift_end_requeues_work_with_remark_and_age() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    let owned = floor.active("zoe");
    let aged_from = floor.conversation(owned).aged_from;
    floor.log_in("ben");
    stands(&mut floor, "ana", Shift::Over);
    assert_eq!(floor.offered_to(owned).as_deref(), Some("ben"));
    assert_eq!(floor.used("ana"), 0);
    let found = floor.conversation(owned);
    assert_eq!(found.aged_from, aged_from);
    let remark = found.remarks.last().unwrap();
    assert_eq!(remark.author, Author::Machine);
    assert_eq!(
        &remark.body.bytes[..],
        b"handed over: the shift of ana is over"
    );
}

#[test]
fn shift_state_persists_across_login() {
    let mut floor = Floor::new();
    stands(&mut floor, "ana", Shift::Over);
    floor.log_in("ana");
    let waits = floor.open("zoe");
    assert_eq!(floor.offered_to(waits), None);
    assert_eq!(floor.queue_view("sales").staffed, 0);
}

#[test]
fn held_conversation_does_not_resume_with_off_shift_agent() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    let held = floor.active("zoe");
    floor.hold(held).unwrap();
    stands(&mut floor, "ana", Shift::Over);
    floor.log_in("ben");
    floor.customer_says(held, "still there?");
    assert_eq!(floor.offered_to(held).as_deref(), Some("ben"));
}

#[test]
fn transfer_to_personal_queue_of_off_shift_agent_is_refused() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    floor.log_in("ben");
    stands(&mut floor, "ben", Shift::Over);
    let owned = floor.active("zoe");
    let by = floor.owner_actor(owned);
    let to = Target::Agent(AgentTarget::new(agent("ben"), true));
    let refused = floor.transfer(owned, by, to);
    assert_eq!(
        refused,
        Err(Refusal::AgentNotReady {
            agent: agent("ben")
        })
    );
    assert_eq!(floor.owner(owned).as_deref(), Some("ana"));
}

#[test]
fn agent_with_ending_shift_does_not_count_as_staffed() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    stands(&mut floor, "ana", Shift::Ending);
    assert_eq!(floor.queue_view("sales").staffed, 0);
}

#[test]
fn personal_queue_is_released_when_shift_is_ending() {
    let mut floor = Floor::with(|plan| plan.agents.get_mut(&agent("ben")).unwrap().capacity = 25);
    floor.log_in("ben");
    floor.active("busy");
    floor.log_in("ana");
    let owned = floor.active("zoe");
    let by = floor.owner_actor(owned);
    let to = Target::Agent(AgentTarget::new(agent("ben"), true));
    floor.transfer(owned, by, to).unwrap();
    assert_eq!(floor.offered_to(owned), None, "it waits for ben");
    stands(&mut floor, "ben", Shift::Ending);
    assert_eq!(floor.offered_to(owned).as_deref(), Some("ana"));
}
