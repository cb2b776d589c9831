//! Tests for agent sessions, devices, status and idle time.

use acd::command::refusal::Refusal;
use acd::command::reply::{CommandResult, LoggedIn};
use acd::command::*;
use acd::testing::*;
use types::ids::*;

fn log_in(
    acd: &mut TestAcd,
    device_name: &str,
    session: Option<Session>,
) -> Result<CommandResult, Refusal> {
    let request_id = acd.next_request_id();
    acd.submit(Command::LogIn(LogIn {
        agent: agent("ana"),
        request_id,
        device: device(device_name),
        session,
        status: AgentStatus::Ready,
        site: site("fra"),
        placement: LogIndex(0),
    }))
}

#[test]
fn session_id_is_log_index_of_login() {
    let mut acd = TestAcd::new();
    let session = acd.log_in("ana");
    assert_eq!(session, Session(acd.index));
}

#[test]
fn second_device_joins_session_and_keeps_status() {
    let mut acd = TestAcd::new();
    let session = acd.log_in("ana");
    acd.not_ready("ana");
    let joined = log_in(&mut acd, "phone", None);
    assert_eq!(joined, Ok(CommandResult::LoggedIn(LoggedIn { session, resumed: true })));
    let found = acd.state().agent(&agent("ana")).unwrap();
    assert_eq!(found.devices, [device("desk"), device("phone")]);
    assert!(matches!(found.status, AgentStatus::NotReady { .. }));
}

#[test]
fn login_with_stale_session_is_refused() {
    let mut acd = TestAcd::new();
    let old = acd.log_in("ana");
    let request_id = acd.next_request_id();
    acd.submit(Command::LogOut(LogOut {
        agent: agent("ana"),
        request_id,
        session: old,
        device: None,
    }))
    .unwrap();
    let none = log_in(&mut acd, "desk", Some(old));
    assert_eq!(
        none,
        Err(Refusal::StaleSession { agent: agent("ana"), session: old, current: Session(0) })
    );
    let current = acd.log_in("ana");
    let refused = log_in(&mut acd, "desk", Some(old));
    assert_eq!(refused, Err(Refusal::StaleSession { agent: agent("ana"), session: old, current }));
}

#[test]
fn logging_out_one_of_three_devices_keeps_session() {
    let mut acd = TestAcd::new();
    let session = acd.log_in("ana");
    for name in ["phone", "tablet"] {
        log_in(&mut acd, name, Some(session)).unwrap();
    }
    let id = acd.open_and_accept("zoe");
    let request_id = acd.next_request_id();
    let leave = LogOut { agent: agent("ana"), request_id, session, device: Some(device("desk")) };
    acd.submit(Command::LogOut(leave)).unwrap();
    let found = acd.state().agent(&agent("ana")).unwrap();
    assert_eq!((found.session, found.status.clone()), (Some(session), AgentStatus::Ready));
    acd.agent_sends(id, "from my phone");
}

#[test]
fn actions_of_stale_session_are_refused() {
    let mut acd = TestAcd::new();
    let old = acd.log_in("ana");
    let request_id = acd.next_request_id();
    acd.submit(Command::LogOut(LogOut {
        agent: agent("ana"),
        request_id,
        session: old,
        device: None,
    }))
    .unwrap();
    acd.log_in("ana");
    let mut set = acd.status_command("ana", AgentStatus::Ready);
    set.session = Some(old);
    assert!(matches!(acd.submit(Command::SetStatus(set)), Err(Refusal::StaleSession { .. })));
    let id = acd.open_and_accept("zoe");
    let stale = Actor::Agent { agent: agent("ana"), session: old, owner_epoch: acd.epoch(id) };
    assert!(matches!(acd.try_send(id, stale, "hi"), Err(Refusal::StaleSession { .. })));
}

#[test]
fn going_not_ready_rescinds_offer_without_a_miss() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open("zoe");
    acd.not_ready("ana");
    assert!(acd.offered_to(id).is_none());
    assert!(acd.state().agent(&agent("ana")).unwrap().backoffs.is_empty());
}

#[test]
fn supervisor_status_change_does_not_clear_backoff() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    acd.open("zoe");
    acd.wait_ms(20_000);
    let mut set = acd.status_command("ana", AgentStatus::Ready);
    (set.session, set.supervisor) = (None, Some(supervisor_id()));
    acd.submit(Command::SetStatus(set)).unwrap();
    assert_eq!(acd.state().agent(&agent("ana")).unwrap().backoffs.len(), 1);
}

#[test]
fn reconnects_add_no_idempotency_records() {
    let mut acd = TestAcd::new();
    let session = acd.log_in("ana");
    for _ in 0..200 {
        let resumed = log_in(&mut acd, "desk", Some(session));
        assert_eq!(resumed, Ok(CommandResult::LoggedIn(LoggedIn { session, resumed: true })));
    }
    let rows = &acd.state().agent(&agent("ana")).unwrap().requests;
    assert_eq!(rows.len(), 1, "only the first login is recorded");
}

#[test]
fn choosing_current_status_cancels_next_status() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open_and_accept("zoe");
    let lunch = AgentStatus::NotReady { reason: "lunch".into() };
    for status in [lunch.clone(), AgentStatus::Ready] {
        let set = acd.status_command("ana", status);
        acd.submit(Command::SetNextStatus(set)).unwrap();
    }
    let found = acd.state().agent(&agent("ana")).unwrap();
    assert_eq!((&found.status, &found.next_status), (&AgentStatus::Ready, &None));
    let later = acd.status_command("ana", lunch.clone());
    acd.submit(Command::SetNextStatus(later)).unwrap();
    let found = acd.state().agent(&agent("ana")).unwrap();
    assert_eq!((&found.status, &found.next_status), (&AgentStatus::Ready, &Some(lunch)));
    assert!(acd.offered_to(id).is_none());
}

fn idle_since(acd: &TestAcd) -> u64 {
    acd.state().agent(&agent("ana")).unwrap().idle_since.0
}

#[test]
fn later_login_does_not_reset_idle_time() {
    let mut acd = TestAcd::new();
    let session = acd.log_in("ana");
    let first = acd.now_ms;
    assert_eq!(idle_since(&acd), first);
    acd.wait_ms(60_000);
    let request_id = acd.next_request_id();
    let leave = LogOut { agent: agent("ana"), request_id, session, device: None };
    acd.submit(Command::LogOut(leave)).unwrap();
    acd.wait_ms(60_000);
    acd.log_in("ana");
    assert_eq!(idle_since(&acd), first);
}

#[test]
fn hold_timeout_does_not_reset_idle_time() {
    let mut acd = TestAcd::with(relax_first_reply);
    acd.log_in("ana");
    let held = acd.open_and_accept("zoe");
    acd.hold(held).unwrap();
    acd.wait_ms(3_600_000);
    let id = acd.open_and_accept("yan");
    acd.close_by(id, supervisor()).unwrap();
    acd.finish_wrap_up(id).unwrap();
    let handled_at = acd.now_ms;
    acd.wait_ms(86_400_000);
    assert!(acd.conversation(held).phase.is_over());
    assert_eq!(idle_since(&acd), handled_at);
}

#[test]
fn closing_held_conversation_resets_idle_time_only_if_agent_closes() {
    // Each case gives the closing party, whether the agent had replied, and the expected start of
    // idle time: the login, the hold or the close.
    const LOGIN: u64 = 0;
    const HOLD: u64 = 60_000;
    const END: u64 = 360_000;
    for (by, replied, expected) in [
        (Some(Actor::Customer), false, LOGIN),
        (Some(supervisor()), false, LOGIN),
        (Some(Actor::Customer), true, HOLD),
        (Some(supervisor()), true, HOLD),
        (None, false, END),
        (None, true, END),
    ] {
        let mut acd = TestAcd::with(relax_first_reply);
        acd.log_in("ana");
        let began = acd.now_ms;
        let id = acd.open_and_accept("zoe");
        if replied {
            acd.agent_sends(id, "let me see");
        }
        acd.wait_ms(60_000);
        acd.hold(id).unwrap();
        acd.wait_ms(300_000);
        let closing = by.clone().unwrap_or_else(|| acd.owner_actor(id));
        acd.close_by(id, closing).unwrap();
        if by.is_none() {
            acd.finish_wrap_up(id).unwrap();
        }
        let found = idle_since(&acd) - began;
        assert_eq!(found, expected, "{by:?}, replied: {replied}");
    }
}

#[test]
fn customer_closing_held_conversation_keeps_idle_time() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let held = acd.open_and_accept("zoe");
    acd.agent_sends(held, "let me see");
    acd.hold(held).unwrap();
    acd.wait_ms(60_000);
    let id = acd.open_and_accept("yan");
    acd.close_by(id, supervisor()).unwrap();
    acd.finish_wrap_up(id).unwrap();
    let handled_at = acd.now_ms;
    acd.wait_ms(60_000);
    acd.close_by(held, Actor::Customer).unwrap();
    assert_eq!(idle_since(&acd), handled_at);
}

#[test]
fn hold_time_is_not_handle_time() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open_and_accept("zoe");
    acd.agent_sends(id, "let me see");
    acd.wait_ms(40_000);
    acd.hold(id).unwrap();
    acd.wait_ms(300_000);
    let by = acd.owner_actor(id);
    acd.close_by(id, by).unwrap();
    acd.finish_wrap_up(id).unwrap();
    let ana = acd.state().agent(&agent("ana")).unwrap();
    assert_eq!((ana.handled, ana.worked_ms), (1, 40_000));
}
