//! Tests for routing returning customers to their last agent, and for spacing out offers to agents
//! who have just signed in.

use acd::command::{Command, HandOff};
use acd::conversation::Phase;
use acd::testing::*;
use types::ids::{ConversationId, OwnerEpoch};
use types::routing_config::{Priority, StickyCondition, StickyRouting};

/// Returns a cell in which returning customers wait up to a minute for their last agent.
fn sticky(only_if: StickyCondition) -> TestAcd {
    TestAcd::with(|config| {
        for queue in config.queues.values_mut() {
            queue.sticky = Some(StickyRouting { within_ms: 86_400_000, wait_ms: 60_000, only_if });
        }
    })
}

/// Opens a conversation for which the leader has identified the customer's last agent.
fn open_returning(acd: &mut TestAcd, customer: &str, last_agent: &str) -> ConversationId {
    let mut open = acd.open_command(customer);
    open.last_agent = Some(agent(last_agent));
    acd.opened(open).conversation
}

/// Fills the agent's capacity with accepted conversations and returns them.
fn fill(acd: &mut TestAcd, name: &str) -> Vec<ConversationId> {
    let full = (0..4).map(|nth| {
        let id = acd.open(&format!("{name}-{nth}"));
        assert_eq!(acd.offered_to(id).as_deref(), Some(name));
        acd.accept(id);
        id
    });
    full.collect()
}

#[test]
fn returning_customer_waits_for_last_agent() {
    let mut acd = sticky(StickyCondition::Ready);
    acd.log_in("ana");
    let work = fill(&mut acd, "ana");
    acd.log_in("ben");
    let back = open_returning(&mut acd, "zoe", "ana");
    let other = acd.open("max");
    assert_eq!(acd.offered_to(back), None, "ben is available, but the conversation waits for ana");
    assert_eq!(acd.offered_to(other).as_deref(), Some("ben"));
    let by = acd.owner_actor(work[0]);
    acd.close_by(work[0], by).unwrap();
    acd.finish_wrap_up(work[0]).unwrap();
    assert_eq!(acd.offered_to(back).as_deref(), Some("ana"));
}

#[test]
fn customer_does_not_wait_for_a_last_agent_who_never_takes_their_channel() {
    let mut acd = sticky(StickyCondition::Ready);
    let mut config = (**acd.state().routing_config().unwrap()).clone();
    config.agents.get_mut(&agent("ana")).unwrap().count_max.insert(channel("web"), 0);
    acd.activate_config(2, config);
    acd.submit(Command::RaiseVersion(types::version::VERSION_11)).unwrap();
    acd.log_in("ana");
    acd.log_in("ben");

    let back = open_returning(&mut acd, "zoe", "ana");

    assert_eq!(acd.offered_to(back).as_deref(), Some("ben"));
}

#[test]
fn last_agent_wait_times_out_and_keeps_age() {
    let mut acd = sticky(StickyCondition::Ready);
    acd.log_in("ana");
    fill(&mut acd, "ana");
    acd.log_in("ben");
    let back = open_returning(&mut acd, "zoe", "ana");
    let aged_from = acd.conversation(back).first_queued_at;
    acd.wait_ms(59_999);
    assert_eq!(acd.offered_to(back), None);
    acd.wait_ms(1);
    assert_eq!(acd.offered_to(back).as_deref(), Some("ben"));
    assert_eq!(acd.conversation(back).first_queued_at, aged_from);
}

#[test]
fn last_agent_wait_requires_configured_availability() {
    for (only_if, on_a_break, busy) in [
        (StickyCondition::Free, false, false),
        (StickyCondition::Ready, false, true),
        (StickyCondition::LoggedIn, true, true),
    ] {
        let waits = |prepare: fn(&mut TestAcd)| {
            let mut acd = sticky(only_if);
            acd.log_in("ana");
            prepare(&mut acd);
            acd.log_in("ben");
            let back = open_returning(&mut acd, "zoe", "ana");
            acd.offered_to(back).is_none()
        };
        assert_eq!(waits(|acd| acd.not_ready("ana")), on_a_break, "{only_if:?}");
        assert_eq!(waits(|acd| drop(fill(acd, "ana"))), busy, "{only_if:?}");
    }
}

#[test]
fn last_agent_routing_applies_after_bot_hand_off() {
    let mut acd = sticky(StickyCondition::Ready);
    acd.log_in("ben");
    acd.log_in("ana");
    let mut open = acd.open_command("zoe");
    open.last_agent = Some(agent("ana"));
    open.bot_first = true;
    let id = acd.opened(open).conversation;
    assert_eq!(*acd.phase(id), Phase::Bot);
    let hand_off = HandOff {
        conversation: id,
        request_id: acd.next_request_id(),
        owner_epoch: OwnerEpoch(1),
        intake: None,
    };
    acd.submit(Command::HandOff(hand_off)).unwrap();
    assert_eq!(
        acd.offered_to(id).as_deref(),
        Some("ana"),
        "ana is preferred although ben has been idle longer"
    );
}

#[test]
fn intake_priority_survives_transfer() {
    let mut acd = TestAcd::with(|config| {
        config.intake = vec![types::routing_config::IntakeRule {
            topic: Some("fraud".into()),
            priority: Some(Priority::Urgent),
            ..types::routing_config::IntakeRule::catch_all(queue("sales"))
        }];
    });
    let first = acd.open("max");
    let mut open = acd.open_command("zoe");
    open.topics = vec!["fraud".into()];
    let urgent = acd.opened(open).conversation;
    assert_eq!(acd.queued_ids("sales"), [urgent, first]);
    let other = acd.open_in("eve", "billing");
    let target = acd::command::TransferTarget::Queue(queue("billing"));
    acd.transfer(urgent, supervisor(), target).unwrap();
    assert_eq!(acd.queued_ids("billing"), [urgent, other]);
}

/// Returns a cell that limits agents to one offer every ten seconds after they sign in.
fn with_ramp_up() -> TestAcd {
    TestAcd::with(|config| config.policy.login_ramp_up_ms = 10_000)
}

/// Counts the conversations in `all` that are offered to or owned by agent `name`.
fn count_assigned(acd: &TestAcd, name: &str, all: &[ConversationId]) -> usize {
    let has = |id: &&ConversationId| {
        let found = acd.offered_to(**id).or_else(|| acd.owner(**id));
        found.as_deref() == Some(name)
    };
    all.iter().filter(has).count()
}

#[test]
fn new_agent_ramps_up_to_load_of_others() {
    let mut acd = with_ramp_up();
    acd.log_in("ana");
    fill(&mut acd, "ana");
    let waiting: Vec<_> = (0..6).map(|nth| acd.open(&format!("c{nth}"))).collect();
    acd.log_in("ben");
    assert_eq!(count_assigned(&acd, "ben", &waiting), 1);
    acd.accept(waiting[0]);
    acd.wait_ms(9_999);
    assert_eq!(count_assigned(&acd, "ben", &waiting), 1);
    acd.wait_ms(1);
    assert_eq!(count_assigned(&acd, "ben", &waiting), 2);
    acd.accept(waiting[1]);
    acd.wait_ms(20_000);
    assert_eq!(count_assigned(&acd, "ben", &waiting), 4, "ben has reached ana's load");
    assert_eq!(acd.state().agent(&agent("ben")).unwrap().ramp, None);
}

#[test]
fn first_agent_to_sign_in_has_no_ramp_up() {
    let mut acd = with_ramp_up();
    let waiting: Vec<_> = (0..4).map(|nth| acd.open(&format!("c{nth}"))).collect();
    acd.log_in("ana");
    assert_eq!(count_assigned(&acd, "ana", &waiting), 4);
}
