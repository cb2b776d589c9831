//! Tests that a leader change never penalizes agents or customers, and that repeated changes do not
//! extend deadlines indefinitely.

use acd::command::refusal::Refusal;
use acd::command::*;
use acd::event::{Alarm, Event};
use acd::testing::*;
use types::ids::*;

#[test]
fn cell_time_never_decreases() {
    let mut acd = TestAcd::new();
    let before = acd.cell.now();
    acd.now_ms -= 500;
    acd.open("zoe");
    assert_eq!(acd.cell.now(), before);
}

#[test]
fn leader_change_restarts_offer_timeout_and_keeps_age() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open("zoe");
    let aged_from = acd.conversation(id).first_queued_at;
    acd.wait_ms(19_000);
    acd.start_leader(800);
    let offer = acd.offer_ref(id).offer;
    acd.wait_ms(19_999);
    assert_eq!(acd.offer_ref(id).offer, offer);
    acd.wait_ms(1);
    assert_ne!(
        acd.offer_ref(id).offer,
        offer,
        "the offer expired and was made again because it did not count as missed"
    );
    assert_eq!(acd.conversation(id).first_queued_at, aged_from);
}

#[test]
fn expiry_after_leader_change_is_not_a_miss() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    acd.open("zoe");
    acd.wait_ms(1_000);
    acd.start_leader(0);
    acd.wait_ms(20_000);
    assert!(acd.state().agent(&agent("ana")).unwrap().backoffs.is_empty());
}

#[test]
fn leader_change_reschedules_deadlines_lazily() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open("zoe");
    let indexed = acd.conversation(id).deadline;
    acd.wait_ms(10_000);
    acd.start_leader(0);
    assert_eq!(acd.conversation(id).deadline, indexed);
    acd.now_ms = indexed.unwrap().0;
    acd.apply(Command::tick());
    assert!(
        acd.last_events.iter().all(|event| matches!(event, Event::DeadlineRescheduled { .. })),
        "the deadline is rescheduled instead of fired"
    );
    assert_eq!(acd.conversation(id).deadline, Some(CellTime(acd.now_ms - 10_000 + 20_000)));
}

#[test]
fn third_consecutive_leader_change_adds_only_leaderless_time() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    acd.now_ms += 60_000;
    let id = acd.open("zoe");
    let offer = acd.offer_ref(id).offer;
    acd.start_leader(0);
    acd.wait_ms(5_000);
    acd.start_leader(0);
    let full = acd.now_ms;
    acd.wait_ms(5_000);
    let third = acd.start_leader(700);
    let alarms = |events: &[Event]| {
        events
            .iter()
            .filter(|event| matches!(event, Event::Alarm(Alarm::LeaderUnstable { .. })))
            .count()
    };
    assert_eq!(alarms(&third.events), 1, "the third change raises the alarm");
    acd.wait_ms(5_000);
    let fourth = acd.start_leader(300);
    assert_eq!(alarms(&fourth.events), 0, "once");
    acd.wait_ms(full + 20_000 + 700 + 300 - acd.now_ms - 1);
    assert_eq!(acd.offer_ref(id).offer, offer);
    acd.wait_ms(1);
    assert_ne!(acd.offer_ref(id).offer, offer);
    acd.wait_ms(60_000);
    acd.start_leader(0);
    assert_eq!(acd.state().meta().leader.series, 1, "a minute without a change ends the series");
}

#[test]
fn lease_cannot_expire_within_three_heartbeats_of_leader_change() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    acd.start_leader(0);
    acd.wait_ms(14_999);
    assert_eq!(
        acd.lease("ana", LeaseState::Lost),
        Err(Refusal::LeaseTooEarly { retry_after_ms: 1 })
    );
    acd.wait_ms(1);
    acd.lease("ana", LeaseState::Lost).unwrap();
}

#[test]
fn leader_change_restarts_abandon_timeout() {
    let mut acd = TestAcd::new();
    let id = acd.open("zoe");
    acd.disconnect_customer(id, false);
    acd.wait_ms(100_000);
    acd.start_leader(5_000);
    acd.wait_ms(119_999);
    assert!(!acd.conversation(id).asynchronous);
    acd.wait_ms(1);
    assert!(acd.conversation(id).asynchronous);
}

#[test]
fn full_restart_adds_elapsed_wall_time_up_to_one_day() {
    let start = |acd: &mut TestAcd, wall_ms| {
        let started = LeaderStarted { wall_ms, without_leader_ms: 0, after_restart_of_all: true };
        let before = acd.cell.now();
        acd.apply(Command::LeaderStarted(started));
        acd.cell.now().since_ms(before)
    };
    let mut acd = TestAcd::new();
    acd.open("zoe");
    let wall_ms = acd.state().meta().wall_ms;
    assert_eq!(start(&mut acd, wall_ms - 5_000), 0, "cell time never decreases");
    assert_eq!(start(&mut acd, wall_ms + 3_600_000), 3_600_000);
    assert_eq!(start(&mut acd, wall_ms + 3_600_000 + 9 * 86_400_000), 86_400_000);
}

#[test]
fn full_restart_does_not_add_elapsed_cell_time_twice() {
    let mut acd = TestAcd::new();
    acd.open("zoe");
    let (before, wall_ms) = (acd.cell.now(), acd.state().meta().wall_ms);
    acd.now_ms += 40_000;
    acd.apply(Command::LeaderStarted(LeaderStarted {
        wall_ms: wall_ms + 3_600_000,
        without_leader_ms: 40_000,
        after_restart_of_all: true,
    }));
    assert_eq!(acd.cell.now().since_ms(before), 3_600_000);
}

#[test]
fn time_added_by_full_restart_counts_as_leaderless() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    acd.now_ms += 60_000;
    let id = acd.open("zoe");
    let offer = acd.offer_ref(id).offer;
    acd.start_leader(0);
    acd.wait_ms(5_000);
    acd.start_leader(0);
    let full = acd.cell.now();
    acd.wait_ms(5_000);
    let wall_ms = acd.state().meta().wall_ms;
    acd.now_ms += 2_000;
    acd.apply(Command::LeaderStarted(LeaderStarted {
        wall_ms: wall_ms + 30_000,
        without_leader_ms: 2_000,
        after_restart_of_all: true,
    }));
    assert_eq!(acd.state().meta().leader.series, 3);
    let due = acd.state().meta().leader.extended_deadline(full, 20_000);
    assert_eq!(due.since_ms(full), 20_000 + 30_000);
    assert_eq!(acd.offer_ref(id).offer, offer);
}

#[test]
fn leader_change_keeps_owner_epoch() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open_and_accept("zoe");
    let epoch = acd.epoch(id);
    acd.start_leader(0);
    assert_eq!(acd.epoch(id), epoch);
    acd.agent_sends(id, "still here");
}
