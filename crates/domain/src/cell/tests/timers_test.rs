//! Tests for conversation timers: first reply, customer idle, hold, abandonment and agent
//! preference.

use super::support::*;
use crate::cell::command::*;
use crate::cell::conversation::{Ending, Phase};
use crate::cell::event::{Event, Warning};
use crate::cell::reply::Done;
use crate::cell::transcript::HoldReason;
use crate::ids::ConversationId;
use crate::plan::OnAgentLost;

fn warned(floor: &Floor, warning: Warning) -> bool {
    floor
        .last
        .iter()
        .any(|event| matches!(event, Event::Warned { warning: found, .. } if *found == warning))
}

#[test]
fn missing_first_reply_warns_after_60_s_and_requeues_after_120_s() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    let id = floor.active("zoe");
    let aged_from = floor.conversation(id).aged_from;
    floor.wait_ms(60_000);
    assert!(warned(&floor, Warning::FirstReply));
    floor.not_ready("ana");
    floor.wait_ms(59_999);
    assert!(matches!(floor.phase(id), Phase::Active(_)));
    floor.wait_ms(1);
    assert!(matches!(floor.phase(id), Phase::Queued(_)));
    assert_eq!(
        floor.conversation(id).aged_from,
        aged_from,
        "the conversation keeps its queue position"
    );
    floor.ready("ana");
    assert_eq!(
        floor.offered_to(id).as_deref(),
        Some("ana"),
        "the same agent can get the conversation again"
    );
}

#[test]
fn timely_first_reply_prevents_requeue() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    let id = floor.active("zoe");
    floor.agent_says(id, "hello");
    floor.customer_says(id, "hello");
    floor.wait_ms(500_000);
    assert!(matches!(floor.phase(id), Phase::Active(_)));
}

#[test]
fn idle_customer_triggers_warning_after_3_minutes_and_hold_after_10() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    let id = floor.active("zoe");
    floor.agent_says(id, "are you there?");
    floor.wait_ms(180_000);
    assert!(warned(&floor, Warning::CustomerSilent));
    floor.wait_ms(419_999);
    assert!(matches!(floor.phase(id), Phase::Active(_)));
    floor.wait_ms(1);
    assert!(
        matches!(floor.phase(id), Phase::OnHold(hold) if hold.reason == HoldReason::CustomerSilent)
    );
    assert_eq!(floor.used("ana"), 0);
}

#[test]
fn customer_message_resets_idle_timer() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    let id = floor.active("zoe");
    floor.agent_says(id, "a");
    floor.wait_ms(170_000);
    floor.customer_says(id, "b");
    floor.agent_says(id, "c");
    floor.wait_ms(179_999);
    assert!(!warned(&floor, Warning::CustomerSilent));
    floor.wait_ms(1);
    assert!(warned(&floor, Warning::CustomerSilent));
}

#[test]
fn a_conversation_on_hold_for_a_day_is_closed() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    let id = floor.active("zoe");
    floor.hold(id).unwrap();
    floor.wait_ms(86_399_999);
    assert!(matches!(floor.phase(id), Phase::OnHold(_)));
    floor.wait_ms(1);
    assert!(matches!(floor.phase(id), Phase::Closed(closed) if closed.how == Ending::HoldOver));
}

#[test]
fn disconnected_customer_abandons_after_channel_timeout() {
    for (account, our_fault, after_ms) in [
        ("web", false, 120_000),
        ("app", false, 600_000),
        ("web", true, 600_000),
    ] {
        let mut floor = Floor::new();
        let id = floor.open_on("zoe", account);
        floor.gone(id, our_fault);
        floor.wait_ms(after_ms - 1);
        assert!(matches!(floor.phase(id), Phase::Queued(_)), "{account}");
        floor.wait_ms(1);
        assert!(
            matches!(floor.phase(id), Phase::Closed(closed) if matches!(closed.how, Ending::Abandoned { .. }))
        );
    }
}

#[test]
fn customer_who_reconnects_in_time_does_not_abandon() {
    let mut floor = Floor::new();
    let id = floor.open("zoe");
    floor.gone(id, false);
    floor.wait_ms(119_000);
    let back = CustomerPresence {
        conversation: id,
        attached: true,
        our_fault: false,
    };
    floor.ask(Command::CustomerPresence(back)).unwrap();
    floor.wait_ms(600_000);
    assert!(matches!(floor.phase(id), Phase::Queued(_)));
}

#[test]
fn outage_grace_period_counts_from_last_report() {
    let mut floor = Floor::new();
    let id = floor.open("zoe");
    floor.gone(id, true);
    floor.wait_ms(500_000);
    floor.gone(id, true);
    floor.wait_ms(599_999);
    assert!(matches!(floor.phase(id), Phase::Queued(_)));
    floor.wait_ms(1);
    assert!(matches!(floor.phase(id), Phase::Closed(_)));
}

#[test]
fn waiting_alone_never_ends_a_conversation() {
    let mut floor = Floor::new();
    let id = floor.open("zoe");
    floor.attach(id);
    floor.wait_ms(30 * 86_400_000);
    assert!(matches!(floor.phase(id), Phase::Queued(_)));
}

#[test]
fn agent_preference_expires_and_others_get_offers() {
    let mut floor = Floor::with(|plan| plan.agents.get_mut(&agent("ana")).unwrap().capacity = 25);
    floor.log_in("ana");
    let held = floor.active("zoe");
    floor.hold(held).unwrap();
    floor.active("yan");
    floor.log_in("ben");
    floor.customer_says(held, "back");
    floor.wait_ms(29_999);
    assert!(floor.offered_to(held).is_none());
    floor.wait_ms(1);
    assert_eq!(floor.offered_to(held).as_deref(), Some("ben"));
}

#[test]
fn tick_fires_at_most_256_deadlines_in_order_and_reports_more_due() {
    let mut floor = Floor::new();
    let ids: Vec<_> = (0..300).map(|n| floor.open(&format!("c{n}"))).collect();
    for id in &ids {
        floor.index += 1;
        let presence = CustomerPresence {
            conversation: *id,
            attached: false,
            our_fault: false,
        };
        let entry = Entry {
            at: crate::ids::CellTime(floor.at),
            wall_ms: 0,
            command: Command::CustomerPresence(presence),
        };
        floor
            .cell
            .apply(crate::ids::LogIndex(floor.index), &entry)
            .reply
            .unwrap();
    }
    floor.at += 120_000;
    let Ok(Done::Ticked(ticked)) = floor.ask(Command::tick()) else {
        panic!("expected a tick result")
    };
    assert_eq!((ticked.fired, ticked.more_due), (256, true));
    assert!(matches!(floor.phase(ids[255]), Phase::Closed(_)));
    assert!(matches!(floor.phase(ids[256]), Phase::Queued(_)));
    let Ok(Done::Ticked(ticked)) = floor.ask(Command::tick()) else {
        panic!("expected a tick result")
    };
    assert_eq!((ticked.fired, ticked.more_due), (44, false));
}

#[test]
fn customer_idle_time_counts_from_last_agent_message() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    let id = floor.active("zoe");
    floor.agent_says(id, "one moment");
    floor.wait_ms(590_000);
    floor.agent_says(id, "here it is");
    floor.wait_ms(599_999);
    assert!(matches!(floor.phase(id), Phase::Active(_)));
    floor.wait_ms(1);
    assert!(matches!(floor.phase(id), Phase::OnHold(_)));
}

#[test]
fn resume_after_idle_hold_resets_idle_timer() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    let id = floor.active("zoe");
    floor.agent_says(id, "are you there?");
    floor.wait_ms(600_000);
    assert!(matches!(floor.phase(id), Phase::OnHold(_)));
    floor.resume(id).unwrap();
    floor.wait_ms(599_999);
    assert!(matches!(floor.phase(id), Phase::Active(_)));
    floor.wait_ms(1);
    assert!(matches!(floor.phase(id), Phase::OnHold(_)));
    floor.customer_says(id, "back");
    assert!(
        matches!(floor.phase(id), Phase::Active(active) if active.awaiting_customer.is_none()),
        "the customer sent the last message"
    );
}

#[test]
fn never_connected_customer_abandons_ten_minutes_after_last_action() {
    let mut floor = Floor::new();
    let silent = floor.open("zoe");
    let writes = floor.open("yan");
    let attaches = floor.open("xia");
    floor.wait_ms(300_000);
    floor.customer_says(writes, "still here");
    floor.attach(attaches);
    let here = [silent, writes, attaches].map(|id| floor.conversation(id).believed_here());
    assert_eq!(here, [false, false, true]);
    floor.wait_ms(299_999);
    assert!(floor.conversation(silent).is_waiting());
    floor.wait_ms(1);
    let abandoned = Ending::Abandoned { short: false };
    assert!(matches!(floor.phase(silent), Phase::Closed(closed) if closed.how == abandoned));
    let totals = floor.state().totals(&queue("sales"));
    assert_eq!(
        (totals.abandon_wait_ms, totals.abandoned_in),
        (600_000, 0),
        "the full wait counts because no disconnect was reported"
    );
    assert!(floor.conversation(writes).is_waiting());
    floor.wait_ms(300_000);
    assert!(matches!(floor.phase(writes), Phase::Closed(_)));
    floor.wait_ms(86_400_000);
    assert!(
        floor.conversation(attaches).is_waiting(),
        "a connected customer waits indefinitely"
    );
    floor.gone(attaches, false);
    assert!(!floor.conversation(attaches).believed_here());
    floor.wait_ms(120_000);
    assert!(matches!(floor.phase(attaches), Phase::Closed(_)));
}

/// Puts the conversation on hold and resumes it, in the way that `cause` selects.
fn hold_and_return(floor: &mut Floor, id: ConversationId, cause: HoldReason) {
    match cause {
        HoldReason::AgentLost => {
            floor.lease("ana", LeaseState::Lost).unwrap();
            floor.wait_ms(60_000);
            assert!(matches!(floor.phase(id), Phase::OnHold(_)));
            floor.lease("ana", LeaseState::Alive).unwrap();
        }
        HoldReason::ByAgent => {
            floor.hold(id).unwrap();
            floor.resume(id).unwrap();
        }
        HoldReason::CustomerSilent => {
            floor.hold(id).unwrap();
            floor.customer_says(id, "well?");
        }
    }
    assert!(matches!(floor.phase(id), Phase::Active(_)), "{cause:?}");
}

#[test]
fn first_reply_is_still_due_after_hold() {
    let causes = [
        HoldReason::ByAgent,
        HoldReason::AgentLost,
        HoldReason::CustomerSilent,
    ];
    for cause in causes {
        for replied in [false, true] {
            let mut floor = Floor::with(|plan| {
                let sales = plan.queues.get_mut(&queue("sales")).unwrap();
                sales.on_agent_lost = OnAgentLost::Hold;
            });
            floor.log_in("ana");
            let id = floor.active("zoe");
            if replied {
                floor.agent_says(id, "hello");
                floor.customer_says(id, "hello");
            }
            hold_and_return(&mut floor, id, cause);
            floor.not_ready("ana");
            floor.wait_ms(60_000);
            assert_eq!(
                warned(&floor, Warning::FirstReply),
                !replied,
                "{cause:?}, replied: {replied}"
            );
            floor.wait_ms(59_999);
            assert!(matches!(floor.phase(id), Phase::Active(_)));
            floor.wait_ms(1);
            assert_eq!(
                matches!(floor.phase(id), Phase::Queued(_)),
                !replied,
                "{cause:?}, replied: {replied}"
            );
        }
    }
}

#[test]
fn repeated_holds_do_not_reset_first_reply_timer() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    let id = floor.active("zoe");
    let warned = |floor: &Floor| match floor.phase(id) {
        Phase::Active(active) => active.first_reply_warned,
        other => panic!("expected an active conversation, but the phase is {other:?}"),
    };
    // Four one-hour holds, each after 25 s of activity, use up 100 s of the first-reply timeout.
    for spent_s in [25, 50, 75, 100] {
        floor.wait_ms(25_000);
        floor.hold(id).unwrap();
        floor.wait_ms(3_600_000);
        floor.resume(id).unwrap();
        assert_eq!(warned(&floor), spent_s >= 60, "after {spent_s} s");
    }
    floor.not_ready("ana");
    floor.wait_ms(19_999);
    assert!(warned(&floor));
    floor.wait_ms(1);
    assert!(matches!(floor.phase(id), Phase::Queued(_)));
}

#[test]
fn leader_change_restarts_first_reply_timer_despite_holds() {
    for held_after in [false, true] {
        let mut floor = Floor::new();
        floor.log_in("ana");
        let id = floor.active("zoe");
        floor.wait_ms(50_000);
        floor.hold(id).unwrap();
        floor.resume(id).unwrap();
        floor.wait_ms(1_000);
        floor.leader_starts(0);
        floor.not_ready("ana");
        if held_after {
            floor.wait_ms(30_000);
            floor.hold(id).unwrap();
            floor.wait_ms(500_000);
            floor.resume(id).unwrap();
            floor.wait_ms(89_999);
        } else {
            floor.wait_ms(119_999);
        }
        assert!(matches!(floor.phase(id), Phase::Active(_)), "{held_after}");
        floor.wait_ms(1);
        assert!(matches!(floor.phase(id), Phase::Queued(_)), "{held_after}");
    }
}

#[test]
fn requeue_restarts_abandon_timeout() {
    for (attached, grace_ms) in [(true, 120_000), (false, 600_000)] {
        for transferred in [true, false] {
            let mut floor = Floor::new();
            floor.log_in("ana");
            let id = floor.active("zoe");
            floor.agent_says(id, "hello");
            floor.customer_says(id, "hello");
            if attached {
                floor.gone(id, false);
            }
            floor.wait_ms(1_000_000);
            if transferred {
                floor.not_ready("ana");
                let by = floor.owner_actor(id);
                let billing = Target::Queue(queue("billing"));
                floor.transfer(id, by, billing).unwrap();
            } else {
                floor.lease("ana", LeaseState::Lost).unwrap();
            }
            floor.wait_ms(grace_ms - 1);
            assert!(
                matches!(floor.phase(id), Phase::Queued(_)),
                "attached: {attached}, transferred: {transferred}"
            );
            floor.wait_ms(1);
            assert!(matches!(floor.phase(id), Phase::Closed(_)));
        }
    }
}

#[test]
fn unanswered_offer_does_not_extend_abandon_timeout() {
    let mut floor = Floor::new();
    let id = floor.open("zoe");
    floor.gone(id, false);
    floor.wait_ms(110_000);
    floor.log_in("ana");
    assert!(floor.offered_to(id).is_some());
    floor.not_ready("ana");
    floor.wait_ms(10_000);
    assert!(matches!(floor.phase(id), Phase::Closed(_)));
}
