//! Tests for last-agent routing of returning customers, and for the ramp-up of agents who sign in.

use super::support::*;
use crate::cell::command::{Command, HandOff};
use crate::cell::conversation::Phase;
use crate::ids::{ConversationId, OwnerEpoch};
use crate::plan::{Sticky, StickyIf, Urgency};

/// Returns a cell in which returning customers wait up to a minute for their last agent.
fn sticky(only_if: StickyIf) -> Floor {
    Floor::with(|plan| {
        for queue in plan.queues.values_mut() {
            queue.sticky = Some(Sticky {
                within_ms: 86_400_000,
                wait_ms: 60_000,
                only_if,
            });
        }
    })
}

/// Opens a conversation for which the leader has identified the customer's last agent.
fn comes_back(floor: &mut Floor, customer: &str, served_by: &str) -> ConversationId {
    let mut open = floor.open_command(customer);
    open.served_by = Some(agent(served_by));
    floor.opened(open).conversation
}

/// Fills the agent's capacity with accepted conversations and returns them.
fn fill(floor: &mut Floor, name: &str) -> Vec<ConversationId> {
    let full = (0..4).map(|nth| {
        let id = floor.open(&format!("{name}-{nth}"));
        assert_eq!(floor.offered_to(id).as_deref(), Some(name));
        floor.accept(id);
        id
    });
    full.collect()
}

#[test]
fn returning_customer_waits_for_last_agent() {
    let mut floor = sticky(StickyIf::Ready);
    floor.log_in("ana");
    let work = fill(&mut floor, "ana");
    floor.log_in("ben");
    let back = comes_back(&mut floor, "zoe", "ana");
    let other = floor.open("max");
    assert_eq!(floor.offered_to(back), None, "ben is available, but the conversation waits for ana");
    assert_eq!(floor.offered_to(other).as_deref(), Some("ben"));
    let by = floor.owner_actor(work[0]);
    floor.close_by(work[0], by).unwrap();
    floor.finish(work[0]).unwrap();
    assert_eq!(floor.offered_to(back).as_deref(), Some("ana"));
}

#[test]
fn last_agent_wait_times_out_and_keeps_age() {
    let mut floor = sticky(StickyIf::Ready);
    floor.log_in("ana");
    fill(&mut floor, "ana");
    floor.log_in("ben");
    let back = comes_back(&mut floor, "zoe", "ana");
    let aged_from = floor.conversation(back).aged_from;
    floor.wait_ms(59_999);
    assert_eq!(floor.offered_to(back), None);
    floor.wait_ms(1);
    assert_eq!(floor.offered_to(back).as_deref(), Some("ben"));
    assert_eq!(floor.conversation(back).aged_from, aged_from);
}

#[test]
fn last_agent_wait_requires_configured_availability() {
    for (only_if, on_a_break, busy) in [
        (StickyIf::Free, false, false),
        (StickyIf::Ready, false, true),
        (StickyIf::LoggedIn, true, true),
    ] {
        let waits = |makes: fn(&mut Floor)| {
            let mut floor = sticky(only_if);
            floor.log_in("ana");
            makes(&mut floor);
            floor.log_in("ben");
            let back = comes_back(&mut floor, "zoe", "ana");
            floor.offered_to(back).is_none()
        };
        assert_eq!(
            waits(|floor| floor.not_ready("ana")),
            on_a_break,
            "{only_if:?}"
        );
        assert_eq!(waits(|floor| drop(fill(floor, "ana"))), busy, "{only_if:?}");
    }
}

#[test]
fn last_agent_routing_applies_after_bot_hand_off() {
    let mut floor = sticky(StickyIf::Ready);
    floor.log_in("ben");
    floor.log_in("ana");
    let mut open = floor.open_command("zoe");
    open.served_by = Some(agent("ana"));
    open.bot_first = true;
    let id = floor.opened(open).conversation;
    assert_eq!(*floor.phase(id), Phase::Bot);
    let hand_off = HandOff {
        conversation: id,
        request_id: floor.fresh(),
        owner_epoch: OwnerEpoch(1),
    };
    floor.ask(Command::HandOff(hand_off)).unwrap();
    assert_eq!(
        floor.offered_to(id).as_deref(),
        Some("ana"),
        "ana is preferred although ben has been idle longer"
    );
}

#[test]
fn intake_priority_survives_transfer() {
    let mut floor = Floor::with(|plan| {
        plan.intake = vec![crate::plan::IntakeRule {
            topic: Some("fraud".into()),
            urgency: Some(Urgency::Emergency),
            ..crate::plan::IntakeRule::to(queue("sales"))
        }];
    });
    let first = floor.open("max");
    let mut open = floor.open_command("zoe");
    open.topics = vec!["fraud".into()];
    let urgent = floor.opened(open).conversation;
    assert_eq!(floor.line("sales"), [urgent, first]);
    let other = floor.open_in("eve", "billing");
    let target = crate::cell::command::Target::Queue(queue("billing"));
    floor.transfer(urgent, supervisor(), target).unwrap();
    assert_eq!(floor.line("billing"), [urgent, other]);
}

/// Returns a cell that limits agents to one offer every ten seconds after they sign in.
fn ramped() -> Floor {
    Floor::with(|plan| plan.policy.ramp_ms = 10_000)
}

/// Counts the conversations in `all` that are offered to or owned by agent `name`.
fn with(floor: &Floor, name: &str, all: &[ConversationId]) -> usize {
    let has = |id: &&ConversationId| {
        let found = floor.offered_to(**id).or_else(|| floor.owner(**id));
        found.as_deref() == Some(name)
    };
    all.iter().filter(has).count()
}

#[test]
fn new_agent_ramps_up_to_load_of_others()
 {
    let mut floor = ramped();
    floor.log_in("ana");
    fill(&mut floor, "ana");
    let waiting: Vec<_> = (0..6).map(|nth| floor.open(&format!("c{nth}"))).collect();
    floor.log_in("ben");
    assert_eq!(with(&floor, "ben", &waiting), 1);
    floor.accept(waiting[0]);
    floor.wait_ms(9_999);
    assert_eq!(with(&floor, "ben", &waiting), 1);
    floor.wait_ms(1);
    assert_eq!(with(&floor, "ben", &waiting), 2);
    floor.accept(waiting[1]);
    floor.wait_ms(20_000);
    assert_eq!(with(&floor, "ben", &waiting), 4, "ben has reached ana's load");
    assert_eq!(floor.state().agent(&agent("ben")).unwrap().ramp, None);
}

#[test]
fn first_agent_to_sign_in_has_no_ramp_up() {
    let mut floor = ramped();
    let waiting: Vec<_> = (0..4).map(|nth| floor.open(&format!("c{nth}"))).collect();
    floor.log_in("ana");
    assert_eq!(with(&floor, "ana", &waiting), 4);
}
