//! Tests for agent presence leases: agents whose clients go silent briefly (suspect) or for long
//! (lost), and who return or leave.

use acd::command::reply::CommandResult;
use acd::command::*;
use acd::conversation::Phase;
use acd::conversation::transcript::HoldReason;
use acd::event::{Event, Warning};
use acd::testing::*;
use types::ids::*;
use types::routing_config::{ChannelConfig, CustomerAttribute, OnAgentLost};

fn with_lost_policy(policy: OnAgentLost) -> TestAcd {
    TestAcd::with(|config| config.queues.get_mut(&queue("sales")).unwrap().on_agent_lost = policy)
}

#[test]
fn suspect_agent_loses_open_offers_and_gets_no_new_ones() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open("zoe");
    acd.lease("ana", LeaseState::Suspect).unwrap();
    assert!(matches!(acd.phase(id), Phase::Queued(_)));
    assert!(
        acd.state().agent(&agent("ana")).unwrap().backoffs.is_empty(),
        "a rescinded offer is not a miss"
    );
    acd.lease("ana", LeaseState::Alive).unwrap();
    assert!(acd.offered_to(id).is_some());
}

#[test]
fn a_suspect_agent_keeps_active_conversations() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open_and_accept("zoe");
    acd.lease("ana", LeaseState::Suspect).unwrap();
    assert_eq!(acd.owner(id).as_deref(), Some("ana"));
    acd.agent_sends(id, "I am still here");
}

#[test]
fn lost_agents_conversation_is_requeued_with_age_and_notice() {
    let mut acd = with_lost_policy(OnAgentLost::Requeue);
    acd.log_in("ana");
    let id = acd.open_and_accept("zoe");
    let aged_from = acd.conversation(id).first_queued_at;
    acd.wait_ms(30_000);
    let late = acd.owner_actor(id);
    acd.lease("ana", LeaseState::Lost).unwrap();
    assert!(
        acd.last_items().iter().any(|item| matches!(
            item.kind,
            acd::conversation::transcript::ItemKind::Requeued { .. }
        ))
    );
    assert_eq!(acd.conversation(id).first_queued_at, aged_from);
    assert!(acd.try_send(id, late, "I am back").is_err(), "the owner epoch fences the lost agent");
}

#[test]
fn lost_agent_does_not_count_as_staffed() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let staffed = |acd: &TestAcd| acd.queue_view("sales").staffed;
    acd.lease("ana", LeaseState::Suspect).unwrap();
    assert_eq!(staffed(&acd), 1, "a suspect agent still counts as staffed");
    acd.lease("ana", LeaseState::Lost).unwrap();
    assert_eq!(staffed(&acd), 0);
}

#[test]
fn returning_agent_reclaims_conversation_before_another_accepts() {
    let mut acd = with_lost_policy(OnAgentLost::Requeue);
    acd.log_in("ana");
    let id = acd.open_and_accept("zoe");
    acd.lease("ana", LeaseState::Lost).unwrap();
    acd.lease("ana", LeaseState::Alive).unwrap();
    assert_eq!(acd.offered_to(id).as_deref(), Some("ana"));
    let mut acd = with_lost_policy(OnAgentLost::Requeue);
    acd.log_in("ana");
    let id = acd.open_and_accept("zoe");
    acd.log_in("ben");
    acd.lease("ana", LeaseState::Lost).unwrap();
    assert_eq!(
        acd.offered_to(id).as_deref(),
        Some("ben"),
        "the conversation does not wait for a lost agent"
    );
    acd.wait_ms(3_000);
    acd.lease("ana", LeaseState::Alive).unwrap();
    assert_eq!(acd.offered_to(id).as_deref(), Some("ana"));
    assert_eq!(acd.used_units("ben"), 0, "ben's capacity is freed");
    acd.lease("ana", LeaseState::Lost).unwrap();
    assert_eq!(acd.offered_to(id).as_deref(), Some("ben"));
    acd.wait_ms(3_000);
    acd.lease("ana", LeaseState::Alive).unwrap();
    assert_eq!(
        acd.offered_to(id).as_deref(),
        Some("ben"),
        "a flapping agent cannot repeatedly take offers from others"
    );
}

#[test]
fn returning_agent_does_not_reclaim_assigned_or_paused_work() {
    let lost = || {
        let mut acd = with_lost_policy(OnAgentLost::Requeue);
        acd.log_in("ana");
        let id = acd.open_and_accept("zoe");
        acd.lease("ana", LeaseState::Lost).unwrap();
        (acd, id)
    };
    let (mut acd, id) = lost();
    acd.log_in("ben");
    acd.pause("sales").unwrap();
    acd.lease("ana", LeaseState::Alive).unwrap();
    assert_eq!(acd.offered_to(id).as_deref(), Some("ben"));

    let (mut acd, id) = lost();
    acd.log_in("ben");
    acd.decline(id).unwrap();
    acd.assign(id, "ben", false).unwrap();
    // The undeclared attribute adds another routing decision after the assignment.
    let mut open = acd.open_command("zoe");
    open.attributes =
        vec![CustomerAttribute { name: "level".parse().unwrap(), value: "gold".into() }];
    assert!(acd.opened(open).existing);
    acd.lease("ana", LeaseState::Alive).unwrap();
    assert_eq!(acd.offered_to(id).as_deref(), Some("ben"));
}

#[test]
fn hold_policy_keeps_conversation_for_lost_agent() {
    let mut acd = with_lost_policy(OnAgentLost::Hold);
    acd.log_in("ana");
    let id = acd.open_and_accept("zoe");
    acd.log_in("ben");
    acd.lease("ana", LeaseState::Lost).unwrap();
    assert!(matches!(acd.phase(id), Phase::OnHold(hold) if hold.reason == HoldReason::AgentLost));
    acd.customer_sends(id, "anyone there?");
    assert!(
        matches!(acd.phase(id), Phase::OnHold(_)),
        "a customer message does not resume it while the agent is lost"
    );
    acd.lease("ana", LeaseState::Alive).unwrap();
    assert!(matches!(acd.phase(id), Phase::Active(_)));
    assert_eq!((acd.owner(id).as_deref(), acd.used_units("ana")), (Some("ana"), 25));
}

#[test]
fn notify_policy_warns_once_and_keeps_conversation() {
    let mut acd = with_lost_policy(OnAgentLost::Notify);
    acd.log_in("ana");
    let id = acd.open_and_accept("zoe");
    acd.agent_sends(id, "hello");
    acd.customer_sends(id, "hi");
    acd.lease("ana", LeaseState::Lost).unwrap();
    let warned = acd
        .last_events
        .iter()
        .any(|event| matches!(event, Event::Warned { warning: Warning::OwnerLost, .. }));
    assert!(warned);
    assert!(matches!(acd.phase(id), Phase::Active(_)));
    acd.wait_ms(3_600_000);
    acd.apply(Command::tick());
    assert!(
        !acd.last_events
            .iter()
            .any(|event| matches!(event, Event::Warned { warning: Warning::OwnerLost, .. }))
    );
}

#[test]
fn lost_timeout_is_per_queue() {
    let mut acd = TestAcd::with(|config| {
        config.queues.get_mut(&queue("sales")).unwrap().timers.agent_lost_ms = 60_000;
        config.queues.get_mut(&queue("billing")).unwrap().timers.agent_lost_ms = 100_000;
    });
    acd.log_in("ana");
    let sales = acd.open_and_accept("a");
    let billing = acd.open_in("b", "billing");
    acd.accept(billing);
    for id in [sales, billing] {
        acd.agent_sends(id, "hello");
        acd.customer_sends(id, "hello");
    }
    assert_eq!(acd.state().lost_after_ms(&agent("ana")), 60_000);
    acd.lease("ana", LeaseState::Suspect).unwrap();
    acd.wait_ms(45_000);
    acd.lease("ana", LeaseState::Lost).unwrap();
    assert!(matches!(acd.phase(sales), Phase::Queued(_)), "15 s + 45 s");
    assert!(matches!(acd.phase(billing), Phase::Active(_)));
    acd.wait_ms(40_000);
    assert!(matches!(acd.phase(billing), Phase::Queued(_)));
}

/// Applies a change to an agent's presence lease that the leader proposes because the agent's edge
/// is unreachable.
fn lease_during_outage(acd: &mut TestAcd, name: &str, state: LeaseState) {
    let lease = Lease { agent: agent(name), session: acd.session(name), state, our_fault: true };
    acd.submit(Command::Lease(lease)).unwrap();
}

/// Returns a cell in which agent ana has one conversation in `sales` and one in `billing`. The
/// queues tolerate an unresponsive agent for `sales_ms` and 100 s, respectively.
fn two_queues(sales_ms: u64) -> (TestAcd, [ConversationId; 2]) {
    let mut acd = TestAcd::with(|config| {
        for (name, ms) in [("sales", sales_ms), ("billing", 100_000)] {
            let rules = config.queues.get_mut(&queue(name)).unwrap();
            rules.timers.agent_lost_ms = ms;
        }
    });
    acd.log_in("ana");
    let sales = acd.open_and_accept("a");
    let billing = acd.open_in("b", "billing");
    acd.accept(billing);
    for id in [sales, billing] {
        acd.agent_sends(id, "hello");
        acd.customer_sends(id, "hello");
    }
    (acd, [sales, billing])
}

#[test]
fn site_outage_loses_agent_after_15_seconds_for_every_queue() {
    let (mut acd, both) = two_queues(60_000);
    acd.wait_ms(6_000);
    lease_during_outage(&mut acd, "ana", LeaseState::Suspect);
    acd.wait_ms(9_000);
    assert_eq!(both.map(|id| acd.owner(id).is_some()), [true, true]);
    lease_during_outage(&mut acd, "ana", LeaseState::Lost);
    assert_eq!(both.map(|id| acd.owner(id)), [None, None]);
}

#[test]
fn early_suspicion_during_outage_does_not_shorten_lost_timeout() {
    let (mut acd, [sales, billing]) = two_queues(60_000);
    acd.wait_ms(6_000);
    lease_during_outage(&mut acd, "ana", LeaseState::Suspect);
    acd.wait_ms(54_000);
    acd.lease("ana", LeaseState::Lost).unwrap();
    assert_eq!(acd.owner(sales), None);
    acd.wait_ms(39_999);
    assert_eq!(acd.owner(billing).as_deref(), Some("ana"));
    acd.wait_ms(1);
    assert_eq!(acd.owner(billing), None);
}

#[test]
fn site_outage_cuts_short_remaining_lost_timeout() {
    let (mut acd, [sales, billing]) = two_queues(15_000);
    acd.wait_ms(15_000);
    acd.lease("ana", LeaseState::Lost).unwrap();
    assert_eq!(acd.owner(sales), None);
    acd.wait_ms(5_000);
    assert_eq!(acd.owner(billing).as_deref(), Some("ana"));
    let due = |acd: &TestAcd| {
        let now = acd.cell.now();
        acd.state().is_lost_work_due(&agent("ana"), now)
    };
    assert!(due(&acd));
    lease_during_outage(&mut acd, "ana", LeaseState::Lost);
    assert_eq!(acd.owner(billing), None);
    assert!(!due(&acd), "no further lease command is due");
}

#[test]
fn reconnecting_keeps_not_ready_status() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    acd.not_ready("ana");
    acd.lease("ana", LeaseState::Lost).unwrap();
    acd.log_in("ana");
    let found = acd.state().agent(&agent("ana")).unwrap();
    assert_eq!(found.lease, LeaseState::Alive);
    assert!(matches!(found.status, AgentStatus::NotReady { .. }));
}

#[test]
fn gone_agent_releases_all_work() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let active = acd.open_and_accept("a");
    let wrapping = acd.open_and_accept("b");
    acd.close_by(wrapping, Actor::Customer).unwrap();
    let offered = acd.open("c");
    acd.lease("ana", LeaseState::Gone).unwrap();
    assert!(matches!(acd.phase(active), Phase::Queued(_)));
    assert!(matches!(acd.phase(wrapping), Phase::Closed(_)));
    assert!(matches!(acd.phase(offered), Phase::Queued(_)));
    assert_eq!(
        (acd.used_units("ana"), acd.state().agent(&agent("ana")).unwrap().session),
        (0, None)
    );
}

#[test]
fn lease_for_other_session_is_ignored() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let lease = Lease {
        agent: agent("ana"),
        session: Session(1),
        state: LeaseState::Lost,
        our_fault: false,
    };
    assert_eq!(acd.submit(Command::Lease(lease)), Ok(CommandResult::Nothing));
    assert_eq!(acd.state().agent(&agent("ana")).unwrap().lease, LeaseState::Alive);
}

#[test]
fn lost_agent_keeps_work_of_queue_with_longer_timeout() {
    let mut acd = TestAcd::with(|config| {
        let billing = config.queues.get_mut(&queue("billing")).unwrap();
        billing.timers.agent_lost_ms = 15_000;
    });
    acd.log_in("ana");
    let long = acd.open_and_accept("zoe");
    let short = acd.open_in("yan", "billing");
    acd.accept(short);
    acd.wait_ms(15_000);
    assert_eq!(acd.state().lost_after_ms(&agent("ana")), 15_000);
    acd.lease("ana", LeaseState::Lost).unwrap();
    acd.wait_ms(0);
    assert_eq!(acd.owner(short), None);
    assert_eq!(acd.owner(long).as_deref(), Some("ana"));
    acd.wait_ms(44_999);
    assert_eq!(acd.owner(long).as_deref(), Some("ana"));
    acd.wait_ms(1);
    assert_eq!(acd.owner(long), None);
}

#[test]
fn resuming_held_work_respects_exclusive_channels_and_count_limits() {
    type Change = fn(&mut ChannelConfig);
    let changes: [(Change, &str); 2] =
        [(|app| app.count_max = Some(1), "app"), (|app| app.exclusive = true, "web")];
    for (change, account) in changes {
        let config = || {
            let mut config = test_config();
            let sales = config.queues.get_mut(&queue("sales")).unwrap();
            sales.on_agent_lost = OnAgentLost::Hold;
            config
        };
        let mut acd = TestAcd::with(|routing_config| *routing_config = config());
        acd.log_in("ana");
        let first = acd.open_on("a", "app");
        acd.accept(first);
        let second = acd.open_on("b", account);
        acd.accept(second);
        acd.wait_ms(60_000);
        acd.lease("ana", LeaseState::Lost).unwrap();
        let mut stricter = config();
        change(stricter.channels.get_mut(&channel("app")).unwrap());
        acd.activate_config(2, stricter);
        acd.lease("ana", LeaseState::Alive).unwrap();
        let resumed = [first, second].map(|id| matches!(acd.phase(id), Phase::Active(_)));
        assert_eq!(resumed, [true, false], "conversations on app and {account}");
    }
}

#[test]
fn owner_lost_twice_triggers_two_warnings() {
    let mut acd = with_lost_policy(OnAgentLost::Notify);
    acd.log_in("ana");
    let id = acd.open_and_accept("zoe");
    acd.agent_sends(id, "hello");
    for _ in 0..2 {
        acd.wait_ms(60_000);
        acd.lease("ana", LeaseState::Lost).unwrap();
        let warned =
            |event: &Event| matches!(event, Event::Warned { warning: Warning::OwnerLost, .. });
        assert!(acd.last_events.iter().any(warned));
        acd.lease("ana", LeaseState::Alive).unwrap();
    }
}

#[test]
fn held_conversation_awaiting_reply_is_requeued_when_agent_leaves() {
    for answered in [false, true] {
        let mut acd = TestAcd::new();
        acd.log_in("ana");
        let held = acd.open_and_accept("zoe");
        if answered {
            acd.agent_sends(held, "anything else?");
        }
        acd.hold(held).unwrap();
        acd.log_in("ben");
        acd.lease("ana", LeaseState::Gone).unwrap();
        let next = acd.offered_to(held);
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
        let mut acd = TestAcd::with(|config| {
            relax_first_reply(config);
            let sales = config.queues.get_mut(&queue("sales")).unwrap();
            sales.on_agent_lost = policy;
        });
        acd.log_in("ana");
        let held = acd.open_and_accept("zoe");
        if answered {
            acd.agent_sends(held, "anything else?");
        }
        acd.hold(held).unwrap();
        acd.wait_ms(600_000);
        acd.log_in("ben");
        acd.lease("ana", LeaseState::Lost).unwrap();
        acd.wait_ms(1);
        assert_eq!(acd.offered_to(held).as_deref(), next, "{policy:?}");
    }
}

#[test]
fn held_conversation_is_requeued_after_15_seconds_of_site_outage() {
    for (policy, next) in [(OnAgentLost::Requeue, Some("ben")), (OnAgentLost::Hold, None)] {
        let mut acd = with_lost_policy(policy);
        acd.log_in("ana");
        let held = acd.open_and_accept("zoe");
        acd.hold(held).unwrap();
        acd.log_in("ben");
        acd.wait_ms(15_000);
        lease_during_outage(&mut acd, "ana", LeaseState::Lost);
        assert_eq!(acd.offered_to(held).as_deref(), next, "{policy:?}");
    }
}

#[test]
fn site_outage_cuts_short_lost_timeout_of_held_conversation() {
    let mut acd = TestAcd::with(|config| {
        let billing = config.queues.get_mut(&queue("billing")).unwrap();
        billing.timers.agent_lost_ms = 15_000;
    });
    acd.log_in("ana");
    let held = acd.open_and_accept("zoe");
    acd.hold(held).unwrap();
    let short = acd.open_in("yan", "billing");
    acd.accept(short);
    acd.wait_ms(15_000);
    acd.lease("ana", LeaseState::Lost).unwrap();
    acd.wait_ms(5_000);
    assert!(matches!(acd.phase(held), Phase::OnHold(_)));
    let now = acd.cell.now();
    assert!(acd.state().is_lost_work_due(&agent("ana"), now));
    lease_during_outage(&mut acd, "ana", LeaseState::Lost);
    assert!(matches!(acd.phase(held), Phase::Queued(_)));
}

#[test]
fn agent_who_returns_in_time_keeps_held_conversation() {
    let mut acd = TestAcd::with(|config| {
        relax_first_reply(config);
        let sales = config.queues.get_mut(&queue("sales")).unwrap();
        sales.timers.agent_lost_ms = 120_000;
        let billing = config.queues.get_mut(&queue("billing")).unwrap();
        billing.timers.agent_lost_ms = 60_000;
    });
    acd.log_in("ana");
    let held = acd.open_and_accept("zoe");
    acd.hold(held).unwrap();
    let other = acd.open_in("yan", "billing");
    acd.accept(other);
    acd.wait_ms(60_000);
    acd.lease("ana", LeaseState::Lost).unwrap();
    acd.wait_ms(59_999);
    assert!(matches!(acd.phase(held), Phase::OnHold(_)));
    acd.lease("ana", LeaseState::Alive).unwrap();
    acd.wait_ms(600_000);
    assert!(matches!(acd.phase(held), Phase::OnHold(_)));
}
