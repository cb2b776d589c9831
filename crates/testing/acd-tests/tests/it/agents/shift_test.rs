//! Tests for agents whose shift is ending or over.

use acd::agent::Shift;
use acd::command::refusal::Refusal;
use acd::command::{AgentTarget, Command, SetShift, TransferTarget};
use acd::conversation::transcript::Author;
use acd::testing::*;

fn set_shift(acd: &mut TestAcd, name: &str, shift: Shift) {
    let set = SetShift { agent: agent(name), shift, no_time_queues: Vec::new() };
    acd.submit(Command::SetShift(set)).unwrap();
}

#[test]
fn near_shift_end_agent_ranks_last_for_work_that_does_not_fit() {
    // Both queues have the same requirements, so their conversations share a routing class.
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let has_no_time_for = |acd: &mut TestAcd, no_time_queues: &[&str]| {
        let set = SetShift {
            agent: agent("ana"),
            shift: Shift::On,
            no_time_queues: no_time_queues.iter().map(|name| queue(name)).collect(),
        };
        acd.submit(Command::SetShift(set)).unwrap();
    };
    has_no_time_for(&mut acd, &["sales"]);
    let alone = acd.open("ann");
    assert_eq!(acd.offered_to(alone).as_deref(), Some("ana"));
    acd.log_in("ben");
    let long = ["zoe", "bob", "cat"].map(|customer| acd.open(customer));
    assert!(long.iter().all(|id| acd.offered_to(*id).as_deref() == Some("ben")));
    let short = acd.open_in("max", "billing");
    assert_eq!(acd.offered_to(short).as_deref(), Some("ana"));
}

#[test]
fn ending_shift_keeps_current_work_and_gets_no_new_work() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let owned = acd.open_and_accept("zoe");
    set_shift(&mut acd, "ana", Shift::Ending);
    let next = acd.open("max");
    assert_eq!(acd.offered_to(next), None);
    assert_eq!(acd.owner(owned).as_deref(), Some("ana"));
    acd.agent_sends(owned, "nearly done");
    set_shift(&mut acd, "ana", Shift::On);
    assert_eq!(acd.offered_to(next).as_deref(), Some("ana"));
}

#[test]
fn shift_end_requeues_work_with_remark_and_age() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let owned = acd.open_and_accept("zoe");
    let aged_from = acd.conversation(owned).first_queued_at;
    acd.log_in("ben");
    set_shift(&mut acd, "ana", Shift::Over);
    assert_eq!(acd.offered_to(owned).as_deref(), Some("ben"));
    assert_eq!(acd.used_units("ana"), 0);
    let found = acd.conversation(owned);
    assert_eq!(found.first_queued_at, aged_from);
    let remark = found.remarks.last().unwrap();
    assert_eq!(remark.author, Author::System);
    assert_eq!(&remark.body.bytes[..], b"transferred automatically: the shift of ana has ended");
}

#[test]
fn shift_state_persists_across_login() {
    let mut acd = TestAcd::new();
    set_shift(&mut acd, "ana", Shift::Over);
    acd.log_in("ana");
    let waiting = acd.open("zoe");
    assert_eq!(acd.offered_to(waiting), None);
    assert_eq!(acd.queue_view("sales").staffed, 0);
}

#[test]
fn held_conversation_does_not_resume_with_off_shift_agent() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let held = acd.open_and_accept("zoe");
    acd.hold(held).unwrap();
    set_shift(&mut acd, "ana", Shift::Over);
    acd.log_in("ben");
    acd.customer_sends(held, "still there?");
    assert_eq!(acd.offered_to(held).as_deref(), Some("ben"));
}

#[test]
fn transfer_to_personal_queue_of_off_shift_agent_is_refused() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    acd.log_in("ben");
    set_shift(&mut acd, "ben", Shift::Over);
    let owned = acd.open_and_accept("zoe");
    let by = acd.owner_actor(owned);
    let to = TransferTarget::Agent(AgentTarget::new(agent("ben"), true));
    let refused = acd.transfer(owned, by, to);
    assert_eq!(refused, Err(Refusal::AgentNotReady { agent: agent("ben") }));
    assert_eq!(acd.owner(owned).as_deref(), Some("ana"));
}

#[test]
fn agent_with_ending_shift_does_not_count_as_staffed() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    set_shift(&mut acd, "ana", Shift::Ending);
    assert_eq!(acd.queue_view("sales").staffed, 0);
}

#[test]
fn personal_queue_is_released_when_shift_is_ending() {
    let mut acd =
        TestAcd::with(|config| config.agents.get_mut(&agent("ben")).unwrap().capacity = 25);
    acd.log_in("ben");
    acd.open_and_accept("busy");
    acd.log_in("ana");
    let owned = acd.open_and_accept("zoe");
    let by = acd.owner_actor(owned);
    let to = TransferTarget::Agent(AgentTarget::new(agent("ben"), true));
    acd.transfer(owned, by, to).unwrap();
    assert_eq!(acd.offered_to(owned), None, "it waits for ben");
    set_shift(&mut acd, "ben", Shift::Ending);
    assert_eq!(acd.offered_to(owned).as_deref(), Some("ana"));
}
