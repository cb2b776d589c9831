//! Tests for conversation timers: first reply, customer idle, hold, abandonment and agent
//! preference.

use acd::command::reply::CommandResult;
use acd::command::*;
use acd::conversation::transcript::HoldReason;
use acd::conversation::{Ending, Phase};
use acd::event::{Event, Warning};
use acd::testing::*;
use types::ids::{AccountId, ConversationId};
use types::routing_config::OnAgentLost;

fn warned(acd: &TestAcd, warning: Warning) -> bool {
    acd.last_events
        .iter()
        .any(|event| matches!(event, Event::Warned { warning: found, .. } if *found == warning))
}

#[test]
fn missing_first_reply_warns_after_60_s_and_requeues_after_120_s() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open_and_accept("zoe");
    let aged_from = acd.conversation(id).first_queued_at;
    acd.wait_ms(60_000);
    assert!(warned(&acd, Warning::FirstReply));
    acd.not_ready("ana");
    acd.wait_ms(59_999);
    assert!(matches!(acd.phase(id), Phase::Active(_)));
    acd.wait_ms(1);
    assert!(matches!(acd.phase(id), Phase::Queued(_)));
    assert_eq!(
        acd.conversation(id).first_queued_at,
        aged_from,
        "the conversation keeps its queue position"
    );
    acd.ready("ana");
    assert_eq!(
        acd.offered_to(id).as_deref(),
        Some("ana"),
        "the same agent can get the conversation again"
    );
}

#[test]
fn timely_first_reply_prevents_requeue() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open_and_accept("zoe");
    acd.agent_sends(id, "hello");
    acd.customer_sends(id, "hello");
    acd.wait_ms(500_000);
    assert!(matches!(acd.phase(id), Phase::Active(_)));
}

#[test]
fn idle_customer_triggers_warning_after_3_minutes_and_hold_after_10() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open_and_accept("zoe");
    acd.agent_sends(id, "are you there?");
    acd.wait_ms(180_000);
    assert!(warned(&acd, Warning::CustomerSilent));
    acd.wait_ms(419_999);
    assert!(matches!(acd.phase(id), Phase::Active(_)));
    acd.wait_ms(1);
    assert!(
        matches!(acd.phase(id), Phase::OnHold(hold) if hold.reason == HoldReason::CustomerSilent)
    );
    assert_eq!(acd.used_units("ana"), 0);
}

#[test]
fn customer_message_resets_idle_timer() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open_and_accept("zoe");
    acd.agent_sends(id, "a");
    acd.wait_ms(170_000);
    acd.customer_sends(id, "b");
    acd.agent_sends(id, "c");
    acd.wait_ms(179_999);
    assert!(!warned(&acd, Warning::CustomerSilent));
    acd.wait_ms(1);
    assert!(warned(&acd, Warning::CustomerSilent));
}

#[test]
fn a_conversation_on_hold_for_a_day_is_closed() {
    let mut acd = TestAcd::with(relax_first_reply);
    acd.log_in("ana");
    let id = acd.open_and_accept("zoe");
    acd.hold(id).unwrap();
    acd.wait_ms(86_399_999);
    assert!(matches!(acd.phase(id), Phase::OnHold(_)));
    acd.wait_ms(1);
    assert!(matches!(acd.phase(id), Phase::Closed(closed) if closed.how == Ending::HoldTimedOut));
}

/// Opens a conversation without a message. A timer abandons no other.
fn open_silently(acd: &mut TestAcd, customer: &str, account: &str) -> ConversationId {
    let account = AccountId::new(account).unwrap();
    let open = Open { body: None, account, ..acd.open_command(customer) };
    acd.opened(open).conversation
}

#[test]
fn disconnected_customer_abandons_after_channel_timeout() {
    for (account, our_fault, after_ms) in
        [("web", false, 120_000), ("app", false, 600_000), ("web", true, 600_000)]
    {
        let mut acd = TestAcd::new();
        let id = open_silently(&mut acd, "zoe", account);
        acd.disconnect_customer(id, our_fault);
        acd.wait_ms(after_ms - 1);
        assert!(matches!(acd.phase(id), Phase::Queued(_)), "{account}");
        acd.wait_ms(1);
        assert!(
            matches!(acd.phase(id), Phase::Closed(closed) if matches!(closed.how, Ending::Abandoned { .. }))
        );
    }
}

#[test]
fn customer_who_reconnects_in_time_does_not_abandon() {
    let mut acd = TestAcd::new();
    let id = open_silently(&mut acd, "zoe", "web");
    acd.disconnect_customer(id, false);
    acd.wait_ms(119_000);
    let back = CustomerPresence { conversation: id, attached: true, our_fault: false };
    acd.submit(Command::CustomerPresence(back)).unwrap();
    acd.wait_ms(600_000);
    assert!(matches!(acd.phase(id), Phase::Queued(_)));
}

#[test]
fn outage_grace_period_counts_from_last_report() {
    let mut acd = TestAcd::new();
    let id = open_silently(&mut acd, "zoe", "web");
    acd.disconnect_customer(id, true);
    acd.wait_ms(500_000);
    acd.disconnect_customer(id, true);
    acd.wait_ms(599_999);
    assert!(matches!(acd.phase(id), Phase::Queued(_)));
    acd.wait_ms(1);
    assert!(matches!(acd.phase(id), Phase::Closed(_)));
}

#[test]
fn waiting_alone_never_ends_a_conversation() {
    let mut acd = TestAcd::new();
    let id = acd.open("zoe");
    acd.connect_customer(id);
    acd.wait_ms(30 * 86_400_000);
    assert!(matches!(acd.phase(id), Phase::Queued(_)));
}

#[test]
fn agent_preference_expires_and_others_get_offers() {
    let mut acd =
        TestAcd::with(|config| config.agents.get_mut(&agent("ana")).unwrap().capacity = 25);
    acd.log_in("ana");
    let held = acd.open_and_accept("zoe");
    acd.hold(held).unwrap();
    acd.open_and_accept("yan");
    acd.log_in("ben");
    acd.customer_sends(held, "back");
    acd.wait_ms(29_999);
    assert!(acd.offered_to(held).is_none());
    acd.wait_ms(1);
    assert_eq!(acd.offered_to(held).as_deref(), Some("ben"));
}

#[test]
fn tick_fires_at_most_256_deadlines_in_order_and_reports_more_due() {
    let mut acd = TestAcd::new();
    let ids: Vec<_> = (0..300).map(|n| open_silently(&mut acd, &format!("c{n}"), "web")).collect();
    for id in &ids {
        acd.index += 1;
        let presence = CustomerPresence { conversation: *id, attached: false, our_fault: false };
        let entry = Entry {
            at: types::ids::CellTime(acd.now_ms),
            wall_ms: 0,
            command: Command::CustomerPresence(presence),
            txn: None,
        };
        acd.cell.apply(types::ids::LogIndex(acd.index), &entry).reply.unwrap();
    }
    acd.now_ms += 120_000;
    let Ok(CommandResult::Ticked(ticked)) = acd.submit(Command::tick()) else {
        panic!("expected a tick result")
    };
    assert_eq!((ticked.fired, ticked.more_due), (256, true));
    assert!(matches!(acd.phase(ids[255]), Phase::Closed(_)));
    assert!(matches!(acd.phase(ids[256]), Phase::Queued(_)));
    let Ok(CommandResult::Ticked(ticked)) = acd.submit(Command::tick()) else {
        panic!("expected a tick result")
    };
    assert_eq!((ticked.fired, ticked.more_due), (44, false));
}

#[test]
fn customer_idle_time_counts_from_last_agent_message() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open_and_accept("zoe");
    acd.agent_sends(id, "one moment");
    acd.wait_ms(590_000);
    acd.agent_sends(id, "here it is");
    acd.wait_ms(599_999);
    assert!(matches!(acd.phase(id), Phase::Active(_)));
    acd.wait_ms(1);
    assert!(matches!(acd.phase(id), Phase::OnHold(_)));
}

#[test]
fn resume_after_idle_hold_resets_idle_timer() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open_and_accept("zoe");
    acd.agent_sends(id, "are you there?");
    acd.wait_ms(600_000);
    assert!(matches!(acd.phase(id), Phase::OnHold(_)));
    acd.resume(id).unwrap();
    acd.wait_ms(599_999);
    assert!(matches!(acd.phase(id), Phase::Active(_)));
    acd.wait_ms(1);
    assert!(matches!(acd.phase(id), Phase::OnHold(_)));
    acd.customer_sends(id, "back");
    assert!(
        matches!(acd.phase(id), Phase::Active(active) if active.awaiting_customer.is_none()),
        "the customer sent the last message"
    );
}

#[test]
fn never_connected_customer_abandons_ten_minutes_after_last_action() {
    let mut acd = TestAcd::new();
    let silent = open_silently(&mut acd, "zoe", "web");
    let writes = acd.open("yan");
    let attaches = open_silently(&mut acd, "xia", "web");
    acd.wait_ms(300_000);
    acd.customer_sends(writes, "still here");
    acd.connect_customer(attaches);
    let connected =
        [silent, writes, attaches].map(|id| acd.conversation(id).is_customer_connected());
    assert_eq!(connected, [false, false, true]);
    acd.wait_ms(299_999);
    assert!(acd.conversation(silent).is_waiting());
    acd.wait_ms(1);
    let abandoned = Ending::Abandoned { short: false };
    assert!(matches!(acd.phase(silent), Phase::Closed(closed) if closed.how == abandoned));
    let totals = acd.state().totals(&queue("sales"));
    assert_eq!(
        (totals.abandon_wait_ms, totals.abandoned_in),
        (600_000, 0),
        "the full wait counts because no disconnect was reported"
    );
    assert!(!acd.conversation(writes).asynchronous);
    acd.wait_ms(300_000);
    assert!(acd.conversation(writes).asynchronous);
    acd.wait_ms(86_400_000);
    assert!(acd.conversation(attaches).is_waiting(), "a connected customer waits indefinitely");
    acd.disconnect_customer(attaches, false);
    assert!(!acd.conversation(attaches).is_customer_connected());
    acd.wait_ms(120_000);
    assert!(matches!(acd.phase(attaches), Phase::Closed(_)));
}

/// Puts the conversation on hold and resumes it, in the way that `cause` selects.
fn hold_and_resume(acd: &mut TestAcd, id: ConversationId, cause: HoldReason) {
    match cause {
        HoldReason::AgentLost => {
            acd.lease("ana", LeaseState::Lost).unwrap();
            acd.wait_ms(60_000);
            assert!(matches!(acd.phase(id), Phase::OnHold(_)));
            acd.lease("ana", LeaseState::Alive).unwrap();
        }
        HoldReason::ByAgent => {
            acd.hold(id).unwrap();
            acd.resume(id).unwrap();
        }
        HoldReason::CustomerSilent => {
            acd.hold(id).unwrap();
            acd.customer_sends(id, "well?");
        }
    }
    assert!(matches!(acd.phase(id), Phase::Active(_)), "{cause:?}");
}

#[test]
fn first_reply_is_still_due_after_hold() {
    let causes = [HoldReason::ByAgent, HoldReason::AgentLost, HoldReason::CustomerSilent];
    for cause in causes {
        for replied in [false, true] {
            let mut acd = TestAcd::with(|config| {
                let sales = config.queues.get_mut(&queue("sales")).unwrap();
                sales.on_agent_lost = OnAgentLost::Hold;
            });
            acd.log_in("ana");
            let id = acd.open_and_accept("zoe");
            if replied {
                acd.agent_sends(id, "hello");
                acd.customer_sends(id, "hello");
            }
            hold_and_resume(&mut acd, id, cause);
            acd.not_ready("ana");
            acd.wait_ms(60_000);
            assert_eq!(
                warned(&acd, Warning::FirstReply),
                !replied,
                "{cause:?}, replied: {replied}"
            );
            acd.wait_ms(59_999);
            assert!(matches!(acd.phase(id), Phase::Active(_)));
            acd.wait_ms(1);
            assert_eq!(
                matches!(acd.phase(id), Phase::Queued(_)),
                !replied,
                "{cause:?}, replied: {replied}"
            );
        }
    }
}

#[test]
fn first_reply_timer_keeps_running_on_hold() {
    for replied in [false, true] {
        let mut acd = TestAcd::new();
        acd.log_in("ana");
        let id = acd.open_and_accept("zoe");
        if replied {
            acd.agent_sends(id, "one moment");
        }
        acd.wait_ms(10_000);
        acd.hold(id).unwrap();
        acd.not_ready("ana");
        acd.wait_ms(50_000);
        assert_eq!(warned(&acd, Warning::FirstReply), !replied);
        acd.wait_ms(59_999);
        assert!(matches!(acd.phase(id), Phase::OnHold(_)));
        acd.wait_ms(1);
        assert_eq!(matches!(acd.phase(id), Phase::Queued(_)), !replied);
    }
}

#[test]
fn repeated_holds_do_not_reset_first_reply_timer() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open_and_accept("zoe");
    let warned = |acd: &TestAcd| match acd.phase(id) {
        Phase::Active(active) => active.first_reply_warned,
        other => panic!("expected an active conversation, but the phase is {other:?}"),
    };
    // Four holds of 15 s, each after 10 s of activity, use up 100 s of the first-reply timeout.
    for spent_s in [25, 50, 75, 100] {
        acd.wait_ms(10_000);
        acd.hold(id).unwrap();
        acd.wait_ms(15_000);
        acd.resume(id).unwrap();
        assert_eq!(warned(&acd), spent_s >= 60, "after {spent_s} s");
    }
    acd.not_ready("ana");
    acd.wait_ms(19_999);
    assert!(warned(&acd));
    acd.wait_ms(1);
    assert!(matches!(acd.phase(id), Phase::Queued(_)));
}

#[test]
fn leader_change_restarts_first_reply_timer_despite_holds() {
    for stored_after in [false, true] {
        let mut acd = TestAcd::new();
        acd.log_in("ana");
        let id = acd.open_and_accept("zoe");
        acd.wait_ms(50_000);
        acd.hold(id).unwrap();
        acd.resume(id).unwrap();
        acd.wait_ms(1_000);
        acd.start_leader(0);
        acd.not_ready("ana");
        if stored_after {
            acd.wait_ms(30_000);
            acd.hold(id).unwrap();
            acd.wait_ms(50_000);
            acd.resume(id).unwrap();
            acd.wait_ms(39_999);
        } else {
            acd.wait_ms(119_999);
        }
        assert!(matches!(acd.phase(id), Phase::Active(_)), "{stored_after}");
        acd.wait_ms(1);
        assert!(matches!(acd.phase(id), Phase::Queued(_)), "{stored_after}");
    }
}

#[test]
fn requeue_restarts_abandon_timeout() {
    for (attached, grace_ms) in [(true, 120_000), (false, 600_000)] {
        for transferred in [true, false] {
            let mut acd = TestAcd::new();
            acd.log_in("ana");
            let id = acd.open_and_accept("zoe");
            acd.agent_sends(id, "hello");
            acd.customer_sends(id, "hello");
            if attached {
                acd.disconnect_customer(id, false);
            }
            acd.wait_ms(1_000_000);
            if transferred {
                acd.not_ready("ana");
                let by = acd.owner_actor(id);
                let billing = TransferTarget::Queue(queue("billing"));
                acd.transfer(id, by, billing).unwrap();
            } else {
                acd.lease("ana", LeaseState::Lost).unwrap();
            }
            acd.wait_ms(grace_ms - 1);
            assert!(
                matches!(acd.phase(id), Phase::Queued(_)) && !acd.conversation(id).asynchronous,
                "attached: {attached}, transferred: {transferred}"
            );
            acd.wait_ms(1);
            assert!(acd.conversation(id).asynchronous);
        }
    }
}

#[test]
fn unanswered_offer_does_not_extend_abandon_timeout() {
    let mut acd = TestAcd::new();
    let id = open_silently(&mut acd, "zoe", "web");
    acd.disconnect_customer(id, false);
    acd.wait_ms(110_000);
    acd.log_in("ana");
    assert!(acd.offered_to(id).is_some());
    acd.not_ready("ana");
    acd.wait_ms(10_000);
    assert!(matches!(acd.phase(id), Phase::Closed(_)));
}
