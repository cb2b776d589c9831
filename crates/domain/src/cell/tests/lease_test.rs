//! Tests for agent leases: agents who become suspect, are lost, return or leave.

use super::support::*;
use crate::cell::command::*;
use crate::cell::conversation::Phase;
use crate::cell::event::{Event, Warning};
use crate::cell::reply::Done;
use crate::cell::transcript::HoldReason;
use crate::ids::*;
use crate::plan::{ChannelPlan, CustomerAttribute, OnAgentLost};

fn on_lost(policy: OnAgentLost) -> Floor {
    Floor::with(|plan| plan.queues.get_mut(&queue("sales")).unwrap().on_agent_lost = policy)
}

#[test]
fn suspect_agent_loses_open_offers_and_gets_no_new_ones() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    let id = floor.open("zoe");
    floor.lease("ana", LeaseState::Suspect).unwrap();
    assert!(matches!(floor.phase(id), Phase::Queued(_)));
    assert!(
        floor
            .state()
            .agent(&agent("ana"))
            .unwrap()
            .channels
            .is_empty(),
        "a rescinded offer is not a miss"
    );
    floor.lease("ana", LeaseState::Alive).unwrap();
    assert!(floor.offered_to(id).is_some());
}

#[test]
fn a_suspect_agent_keeps_active_conversations() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    let id = floor.active("zoe");
    floor.lease("ana", LeaseState::Suspect).unwrap();
    assert_eq!(floor.owner(id).as_deref(), Some("ana"));
    floor.agent_says(id, "I am still here");
}

#[test]
fn lost_agents_conversation_is_requeued_with_age_and_notice() {
    let mut floor = on_lost(OnAgentLost::Requeue);
    floor.log_in("ana");
    let id = floor.active("zoe");
    let aged_from = floor.conversation(id).aged_from;
    floor.wait_ms(30_000);
    let late = floor.owner_actor(id);
    floor.lease("ana", LeaseState::Lost).unwrap();
    assert!(floor.last_items().iter().any(|item| matches!(
        item.kind,
        crate::cell::transcript::ItemKind::Requeued { .. }
    )));
    assert_eq!(floor.conversation(id).aged_from, aged_from);
    assert!(
        floor.try_send(id, late, "I am back").is_err(),
        "the owner epoch fences the lost agent"
    );
}

#[test]
fn lost_agent_does_not_count_as_staffed() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    let staffed = |floor: &Floor| floor.queue_view("sales").staffed;
    floor.lease("ana", LeaseState::Suspect).unwrap();
    assert_eq!(staffed(&floor), 1, "a suspect agent still counts as staffed");
    floor.lease("ana", LeaseState::Lost).unwrap();
    assert_eq!(staffed(&floor), 0);
}

#[test]
fn returning_agent_reclaims_conversation_before_another_accepts() {
    let mut floor = on_lost(OnAgentLost::Requeue);
    floor.log_in("ana");
    let id = floor.active("zoe");
    floor.lease("ana", LeaseState::Lost).unwrap();
    floor.lease("ana", LeaseState::Alive).unwrap();
    assert_eq!(floor.offered_to(id).as_deref(), Some("ana"));
    let mut floor = on_lost(OnAgentLost::Requeue);
    floor.log_in("ana");
    let id = floor.active("zoe");
    floor.log_in("ben");
    floor.lease("ana", LeaseState::Lost).unwrap();
    assert_eq!(
        floor.offered_to(id).as_deref(),
        Some("ben"),
        "the conversation does not wait for a lost agent"
    );
    floor.wait_ms(3_000);
    floor.lease("ana", LeaseState::Alive).unwrap();
    assert_eq!(floor.offered_to(id).as_deref(), Some("ana"));
    assert_eq!(floor.used("ben"), 0, "ben's capacity is freed");
    floor.lease("ana", LeaseState::Lost).unwrap();
    assert_eq!(floor.offered_to(id).as_deref(), Some("ben"));
    floor.wait_ms(3_000);
    floor.lease("ana", LeaseState::Alive).unwrap();
    assert_eq!(
        floor.offered_to(id).as_deref(),
        Some("ben"),
        "a flapping agent cannot repeatedly take offers from others"
    );
}

#[test]
fn returning_agent_does_not_reclaim_assigned_or_paused_work() {
    let lost = || {
        let mut floor = on_lost(OnAgentLost::Requeue);
        floor.log_in("ana");
        let id = floor.active("zoe");
        floor.lease("ana", LeaseState::Lost).unwrap();
        (floor, id)
    };
    let (mut floor, id) = lost();
    floor.log_in("ben");
    floor.pause("sales").unwrap();
    floor.lease("ana", LeaseState::Alive).unwrap();
    assert_eq!(floor.offered_to(id).as_deref(), Some("ben"));

    let (mut floor, id) = lost();
    floor.log_in("ben");
    floor.decline(id).unwrap();
    floor.assign(id, "ben", false).unwrap();
    // The undeclared attribute adds another routing decision after the assignment.
    let mut open = floor.open_command("zoe");
    open.attributes = vec![CustomerAttribute {
        name: "level".parse().unwrap(),
        value: "gold".into(),
    }];
    assert!(floor.opened(open).existing);
    floor.lease("ana", LeaseState::Alive).unwrap();
    assert_eq!(floor.offered_to(id).as_deref(), Some("ben"));
}

#[test]
fn hold_policy_keeps_conversation_for_lost_agent() {
    let mut floor = on_lost(OnAgentLost::Hold);
    floor.log_in("ana");
    let id = floor.active("zoe");
    floor.log_in("ben");
    floor.lease("ana", LeaseState::Lost).unwrap();
    assert!(matches!(floor.phase(id), Phase::OnHold(hold) if hold.reason == HoldReason::AgentLost));
    floor.customer_says(id, "anyone there?");
    assert!(
        matches!(floor.phase(id), Phase::OnHold(_)),
        "a customer message does not resume it while the agent is lost"
    );
    floor.lease("ana", LeaseState::Alive).unwrap();
    assert!(matches!(floor.phase(id), Phase::Active(_)));
    assert_eq!(
        (floor.owner(id).as_deref(), floor.used("ana")),
        (Some("ana"), 25)
    );
}

#[test]
fn notify_policy_warns_once_and_keeps_conversation() {
    let mut floor = on_lost(OnAgentLost::Notify);
    floor.log_in("ana");
    let id = floor.active("zoe");
    floor.agent_says(id, "hello");
    floor.customer_says(id, "hi");
    floor.lease("ana", LeaseState::Lost).unwrap();
    let told = floor.last.iter().any(|event| {
        matches!(
            event,
            Event::Warned {
                warning: Warning::OwnerLost,
                ..
            }
        )
    });
    assert!(told);
    assert!(matches!(floor.phase(id), Phase::Active(_)));
    floor.wait_ms(3_600_000);
    floor.apply(Command::tick());
    assert!(!floor.last.iter().any(|event| matches!(
        event,
        Event::Warned {
            warning: Warning::OwnerLost,
            ..
        }
    )));
}

#[test]
fn lost_timeout_is_per_queue() {
    let mut floor = Floor::with(|plan| {
        plan.queues
            .get_mut(&queue("sales"))
            .unwrap()
            .timers
            .agent_lost_ms = 60_000;
        plan.queues
            .get_mut(&queue("billing"))
            .unwrap()
            .timers
            .agent_lost_ms = 100_000;
    });
    floor.log_in("ana");
    let sales = floor.active("a");
    let billing = floor.open_in("b", "billing");
    floor.accept(billing);
    for id in [sales, billing] {
        floor.agent_says(id, "hello");
        floor.customer_says(id, "hello");
    }
    assert_eq!(floor.state().lost_after_ms(&agent("ana")), 60_000);
    floor.lease("ana", LeaseState::Suspect).unwrap();
    floor.wait_ms(45_000);
    floor.lease("ana", LeaseState::Lost).unwrap();
    assert!(
        matches!(floor.phase(sales), Phase::Queued(_)),
        "15 s + 45 s"
    );
    assert!(matches!(floor.phase(billing), Phase::Active(_)));
    floor.wait_ms(40_000);
    assert!(matches!(floor.phase(billing), Phase::Queued(_)));
}

/// Applies a lease change that the leader proposes because the agent's edge is unreachable.
fn by_our_fault(floor: &mut Floor, name: &str, state: LeaseState) {
    let lease = Lease {
        agent: agent(name),
        session: floor.session(name),
        state,
        our_fault: true,
    };
    floor.ask(Command::Lease(lease)).unwrap();
}

/// Returns a cell in which ana has one conversation in `sales`, whose lost timeout is `sales_ms`,
/// and one in `billing`, whose lost timeout is 100 s.
fn two_queues(sales_ms: u64) -> (Floor, [ConversationId; 2]) {
    let mut floor = Floor::with(|plan| {
        for (name, ms) in [("sales", sales_ms), ("billing", 100_000)] {
            let rules = plan.queues.get_mut(&queue(name)).unwrap();
            rules.timers.agent_lost_ms = ms;
        }
    });
    floor.log_in("ana");
    let sales = floor.active("a");
    let billing = floor.open_in("b", "billing");
    floor.accept(billing);
    for id in [sales, billing] {
        floor.agent_says(id, "hello");
        floor.customer_says(id, "hello");
    }
    (floor, [sales, billing])
}

#[test]
fn site_outage_loses_agent_after_15_seconds_for_every_queue() {
    let (mut floor, both) = two_queues(60_000);
    floor.wait_ms(6_000);
    by_our_fault(&mut floor, "ana", LeaseState::Suspect);
    floor.wait_ms(9_000);
    assert_eq!(both.map(|id| floor.owner(id).is_some()), [true, true]);
    by_our_fault(&mut floor, "ana", LeaseState::Lost);
    assert_eq!(both.map(|id| floor.owner(id)), [None, None]);
}

#[test]
fn early_suspicion_during_outage_does_not_shorten_lost_timeout() {
    let (mut floor, [sales, billing]) = two_queues(60_000);
    floor.wait_ms(6_000);
    by_our_fault(&mut floor, "ana", LeaseState::Suspect);
    floor.wait_ms(54_000);
    floor.lease("ana", LeaseState::Lost).unwrap();
    assert_eq!(floor.owner(sales), None);
    floor.wait_ms(39_999);
    assert_eq!(floor.owner(billing).as_deref(), Some("ana"));
    floor.wait_ms(1);
    assert_eq!(floor.owner(billing), None);
}

#[test]
fn site_outage_cuts_short_remaining_lost_timeout() {
    let (mut floor, [sales, billing]) = two_queues(15_000);
    floor.wait_ms(15_000);
    floor.lease("ana", LeaseState::Lost).unwrap();
    assert_eq!(floor.owner(sales), None);
    floor.wait_ms(5_000);
    assert_eq!(floor.owner(billing).as_deref(), Some("ana"));
    let due = |floor: &Floor| {
        let now = floor.cell.now();
        floor.state().is_lost_work_due(&agent("ana"), now)
    };
    assert!(due(&floor));
    by_our_fault(&mut floor, "ana", LeaseState::Lost);
    assert_eq!(floor.owner(billing), None);
    assert!(!due(&floor), "no further lease command is due");
}

#[test]
fn reconnecting_keeps_not_ready_status() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    floor.not_ready("ana");
    floor.lease("ana", LeaseState::Lost).unwrap();
    floor.log_in("ana");
    let found = floor.state().agent(&agent("ana")).unwrap();
    assert_eq!(found.lease, LeaseState::Alive);
    assert!(matches!(found.intent, Intent::NotReady { .. }));
}

#[test]
fn gone_agent_releases_all_work() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    let active = floor.active("a");
    let wrapping = floor.active("b");
    floor.close_by(wrapping, Actor::Customer).unwrap();
    let offered = floor.open("c");
    floor.lease("ana", LeaseState::Gone).unwrap();
    assert!(matches!(floor.phase(active), Phase::Queued(_)));
    assert!(matches!(floor.phase(wrapping), Phase::Closed(_)));
    assert!(matches!(floor.phase(offered), Phase::Queued(_)));
    assert_eq!(
        (
            floor.used("ana"),
            floor.state().agent(&agent("ana")).unwrap().session
        ),
        (0, None)
    );
}

#[test]
fn lease_for_other_session_is_ignored() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    let lease = Lease {
        agent: agent("ana"),
        session: Session(1),
        state: LeaseState::Lost,
        our_fault: false,
    };
    assert_eq!(floor.ask(Command::Lease(lease)), Ok(Done::Nothing));
    assert_eq!(
        floor.state().agent(&agent("ana")).unwrap().lease,
        LeaseState::Alive
    );
}

#[test]
fn lost_agent_keeps_work_of_queue_with_longer_timeout() {
    let mut floor = Floor::with(|plan| {
        let billing = plan.queues.get_mut(&queue("billing")).unwrap();
        billing.timers.agent_lost_ms = 15_000;
    });
    floor.log_in("ana");
    let long = floor.active("zoe");
    let short = floor.open_in("yan", "billing");
    floor.accept(short);
    floor.wait_ms(15_000);
    assert_eq!(floor.state().lost_after_ms(&agent("ana")), 15_000);
    floor.lease("ana", LeaseState::Lost).unwrap();
    floor.wait_ms(0);
    assert_eq!(floor.owner(short), None);
    assert_eq!(floor.owner(long).as_deref(), Some("ana"));
    floor.wait_ms(44_999);
    assert_eq!(floor.owner(long).as_deref(), Some("ana"));
    floor.wait_ms(1);
    assert_eq!(floor.owner(long), None);
}

#[test]
fn resuming_held_work_respects_exclusive_channels_and_count_limits() {
    type Change = fn(&mut ChannelPlan);
    let changes: [(Change, &str); 2] = [
        (|app| app.count_max = Some(1), "app"),
        (|app| app.exclusive = true, "web"),
    ];
    for (change, account) in changes {
        let content = || {
            let mut content = plan();
            let sales = content.queues.get_mut(&queue("sales")).unwrap();
            sales.on_agent_lost = OnAgentLost::Hold;
            content
        };
        let mut floor = Floor::with(|plan| *plan = content());
        floor.log_in("ana");
        let first = floor.open_on("a", "app");
        floor.accept(first);
        let second = floor.open_on("b", account);
        floor.accept(second);
        floor.wait_ms(60_000);
        floor.lease("ana", LeaseState::Lost).unwrap();
        let mut stricter = content();
        change(stricter.channels.get_mut(&channel("app")).unwrap());
        floor.adopt(2, stricter);
        floor.lease("ana", LeaseState::Alive).unwrap();
        let taken_up = [first, second].map(|id| matches!(floor.phase(id), Phase::Active(_)));
        assert_eq!(taken_up, [true, false], "conversations on app and {account}");
    }
}

#[test]
fn owner_lost_twice_triggers_two_warnings() {
    let mut floor = on_lost(OnAgentLost::Notify);
    floor.log_in("ana");
    let id = floor.active("zoe");
    floor.agent_says(id, "hello");
    for _ in 0..2 {
        floor.wait_ms(60_000);
        floor.lease("ana", LeaseState::Lost).unwrap();
        let warned = |event: &Event| {
            matches!(
                event,
                Event::Warned {
                    warning: Warning::OwnerLost,
                    ..
                }
            )
        };
        assert!(floor.last.iter().any(warned));
        floor.lease("ana", LeaseState::Alive).unwrap();
    }
}

#[test]
fn held_conversation_awaiting_reply_is_requeued_when_agent_leaves() {
    for answered in [false, true] {
        let mut floor = Floor::new();
        floor.log_in("ana");
        let held = floor.active("zoe");
        if answered {
            floor.agent_says(held, "anything else?");
        }
        floor.hold(held).unwrap();
        floor.log_in("ben");
        floor.lease("ana", LeaseState::Gone).unwrap();
        let next = floor.offered_to(held);
        assert_eq!(next.as_deref(), (!answered).then_some("ben"));
    }
}

#[test]
fn held_conversation_awaiting_reply_is_requeued_after_lost_timeout() {
    let cases = [
        (OnAgentLost::Requeue, false, Some("ben")),
        (OnAgentLost::Requeue, true, None),
        (OnAgentLost::Hold, false, None),
    ];
    for (policy, answered, next) in cases {
        let mut floor = on_lost(policy);
        floor.log_in("ana");
        let held = floor.active("zoe");
        if answered {
            floor.agent_says(held, "anything else?");
        }
        floor.hold(held).unwrap();
        floor.wait_ms(600_000);
        floor.log_in("ben");
        floor.lease("ana", LeaseState::Lost).unwrap();
        floor.wait_ms(1);
        assert_eq!(floor.offered_to(held).as_deref(), next, "{policy:?}");
    }
}

#[test]
fn held_conversation_is_requeued_after_15_seconds_of_site_outage() {
    for (policy, next) in [
        (OnAgentLost::Requeue, Some("ben")),
        (OnAgentLost::Hold, None),
    ] {
        let mut floor = on_lost(policy);
        floor.log_in("ana");
        let held = floor.active("zoe");
        floor.hold(held).unwrap();
        floor.log_in("ben");
        floor.wait_ms(15_000);
        by_our_fault(&mut floor, "ana", LeaseState::Lost);
        assert_eq!(floor.offered_to(held).as_deref(), next, "{policy:?}");
    }
}

#[test]
fn site_outage_cuts_short_lost_timeout_of_held_conversation() {
    let mut floor = Floor::with(|plan| {
        let billing = plan.queues.get_mut(&queue("billing")).unwrap();
        billing.timers.agent_lost_ms = 15_000;
    });
    floor.log_in("ana");
    let held = floor.active("zoe");
    floor.hold(held).unwrap();
    let short = floor.open_in("yan", "billing");
    floor.accept(short);
    floor.wait_ms(15_000);
    floor.lease("ana", LeaseState::Lost).unwrap();
    floor.wait_ms(5_000);
    assert!(matches!(floor.phase(held), Phase::OnHold(_)));
    let now = floor.cell.now();
    assert!(floor.state().is_lost_work_due(&agent("ana"), now));
    by_our_fault(&mut floor, "ana", LeaseState::Lost);
    assert!(matches!(floor.phase(held), Phase::Queued(_)));
}

#[test]
fn agent_who_returns_in_time_keeps_held_conversation() {
    let mut floor = Floor::with(|plan| {
        let sales = plan.queues.get_mut(&queue("sales")).unwrap();
        sales.timers.agent_lost_ms = 120_000;
        let billing = plan.queues.get_mut(&queue("billing")).unwrap();
        billing.timers.agent_lost_ms = 60_000;
    });
    floor.log_in("ana");
    let held = floor.active("zoe");
    floor.hold(held).unwrap();
    let other = floor.open_in("yan", "billing");
    floor.accept(other);
    floor.wait_ms(60_000);
    floor.lease("ana", LeaseState::Lost).unwrap();
    floor.wait_ms(59_999);
    assert!(matches!(floor.phase(held), Phase::OnHold(_)));
    floor.lease("ana", LeaseState::Alive).unwrap();
    floor.wait_ms(600_000);
    assert!(matches!(floor.phase(held), Phase::OnHold(_)));
}
