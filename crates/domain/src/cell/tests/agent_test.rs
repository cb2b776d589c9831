//! Tests for agent sessions, devices, status and idle time.

use super::support::*;
use crate::cell::command::*;
use crate::cell::refusal::Refusal;
use crate::cell::reply::{Done, LoggedIn};
use crate::ids::*;

fn log_in(floor: &mut Floor, device_name: &str, session: Option<Session>) -> Result<Done, Refusal> {
    let request_id = floor.fresh();
    floor.ask(Command::LogIn(LogIn {
        agent: agent("ana"),
        request_id,
        device: device(device_name),
        session,
        intent: Intent::Ready,
        site: site("fra"),
        seat: LogIndex(0),
    }))
}

#[test]
fn session_id_is_log_index_of_login() {
    let mut floor = Floor::new();
    let session = floor.log_in("ana");
    assert_eq!(session, Session(floor.index));
}

#[test]
fn second_device_joins_session_and_keeps_status() {
    let mut floor = Floor::new();
    let session = floor.log_in("ana");
    floor.not_ready("ana");
    let joined = log_in(&mut floor, "phone", None);
    assert_eq!(
        joined,
        Ok(Done::LoggedIn(LoggedIn {
            session,
            resumed: true
        }))
    );
    let found = floor.state().agent(&agent("ana")).unwrap();
    assert_eq!(found.devices, [device("desk"), device("phone")]);
    assert!(matches!(found.intent, Intent::NotReady { .. }));
}

#[test]
fn login_with_stale_session_is_refused() {
    let mut floor = Floor::new();
    let old = floor.log_in("ana");
    let request_id = floor.fresh();
    floor
        .ask(Command::LogOut(LogOut {
            agent: agent("ana"),
            request_id,
            session: old,
            device: None,
        }))
        .unwrap();
    let none = log_in(&mut floor, "desk", Some(old));
    assert_eq!(
        none,
        Err(Refusal::StaleSession {
            agent: agent("ana"),
            session: old,
            current: Session(0)
        })
    );
    let current = floor.log_in("ana");
    let refused = log_in(&mut floor, "desk", Some(old));
    assert_eq!(
        refused,
        Err(Refusal::StaleSession {
            agent: agent("ana"),
            session: old,
            current
        })
    );
}

#[test]
fn logging_out_one_of_three_devices_keeps_session() {
    let mut floor = Floor::new();
    let session = floor.log_in("ana");
    for name in ["phone", "tablet"] {
        log_in(&mut floor, name, Some(session)).unwrap();
    }
    let id = floor.active("zoe");
    let request_id = floor.fresh();
    let leave = LogOut {
        agent: agent("ana"),
        request_id,
        session,
        device: Some(device("desk")),
    };
    floor.ask(Command::LogOut(leave)).unwrap();
    let found = floor.state().agent(&agent("ana")).unwrap();
    assert_eq!(
        (found.session, found.intent.clone()),
        (Some(session), Intent::Ready)
    );
    floor.agent_says(id, "from my phone");
}

#[test]
fn actions_of_stale_session_are_refused() {
    let mut floor = Floor::new();
    let old = floor.log_in("ana");
    let request_id = floor.fresh();
    floor
        .ask(Command::LogOut(LogOut {
            agent: agent("ana"),
            request_id,
            session: old,
            device: None,
        }))
        .unwrap();
    floor.log_in("ana");
    let mut set = floor.intent_command("ana", Intent::Ready);
    set.session = Some(old);
    assert!(matches!(
        floor.ask(Command::SetIntent(set)),
        Err(Refusal::StaleSession { .. })
    ));
    let id = floor.active("zoe");
    let stale = Actor::Agent {
        agent: agent("ana"),
        session: old,
        owner_epoch: floor.epoch(id),
    };
    assert!(matches!(
        floor.try_send(id, stale, "hi"),
        Err(Refusal::StaleSession { .. })
    ));
}

#[test]
fn going_not_ready_rescinds_offer_without_a_miss() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    let id = floor.open("zoe");
    floor.not_ready("ana");
    assert!(floor.offered_to(id).is_none());
    assert!(
        floor
            .state()
            .agent(&agent("ana"))
            .unwrap()
            .channels
            .is_empty()
    );
}

#[test]
fn supervisor_status_change_does_not_clear_backoff() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    floor.open("zoe");
    floor.wait_ms(20_000);
    let mut set = floor.intent_command("ana", Intent::Ready);
    (set.session, set.staff) = (None, Some(staff()));
    floor.ask(Command::SetIntent(set)).unwrap();
    assert_eq!(
        floor.state().agent(&agent("ana")).unwrap().channels.len(),
        1
    );
}

#[test]
fn reconnects_add_no_idempotency_records() {
    let mut floor = Floor::new();
    let session = floor.log_in("ana");
    for _ in 0..200 {
        let resumed = log_in(&mut floor, "desk", Some(session));
        assert_eq!(
            resumed,
            Ok(Done::LoggedIn(LoggedIn {
                session,
                resumed: true
            }))
        );
    }
    let rows = &floor.state().agent(&agent("ana")).unwrap().requests;
    assert_eq!(rows.len(), 1, "only the first login is recorded");
}

#[test]
fn choosing_current_status_cancels_next_status() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    let id = floor.active("zoe");
    let lunch = Intent::NotReady {
        reason: "lunch".into(),
    };
    for intent in [lunch.clone(), Intent::Ready] {
        let set = floor.intent_command("ana", intent);
        floor.ask(Command::SetNextStatus(set)).unwrap();
    }
    let found = floor.state().agent(&agent("ana")).unwrap();
    assert_eq!((&found.intent, &found.next), (&Intent::Ready, &None));
    let later = floor.intent_command("ana", lunch.clone());
    floor.ask(Command::SetNextStatus(later)).unwrap();
    let found = floor.state().agent(&agent("ana")).unwrap();
    assert_eq!((&found.intent, &found.next), (&Intent::Ready, &Some(lunch)));
    assert!(floor.offered_to(id).is_none());
}

fn idle_since(floor: &Floor) -> u64 {
    floor.state().agent(&agent("ana")).unwrap().idle_since.0
}

#[test]
fn later_login_does_not_reset_idle_time() {
    let mut floor = Floor::new();
    let session = floor.log_in("ana");
    let first = floor.at;
    assert_eq!(idle_since(&floor), first);
    floor.wait_ms(60_000);
    let request_id = floor.fresh();
    let leave = LogOut {
        agent: agent("ana"),
        request_id,
        session,
        device: None,
    };
    floor.ask(Command::LogOut(leave)).unwrap();
    floor.wait_ms(60_000);
    floor.log_in("ana");
    assert_eq!(idle_since(&floor), first);
}

#[test]
fn hold_timeout_does_not_reset_idle_time() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    let held = floor.active("zoe");
    floor.hold(held).unwrap();
    floor.wait_ms(3_600_000);
    let id = floor.active("yan");
    floor.close_by(id, supervisor()).unwrap();
    floor.finish(id).unwrap();
    let handled_at = floor.at;
    floor.wait_ms(86_400_000);
    assert!(floor.conversation(held).phase.is_over());
    assert_eq!(idle_since(&floor), handled_at);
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
        let mut floor = Floor::new();
        floor.log_in("ana");
        let began = floor.at;
        let id = floor.active("zoe");
        if replied {
            floor.agent_says(id, "let me see");
        }
        floor.wait_ms(60_000);
        floor.hold(id).unwrap();
        floor.wait_ms(300_000);
        let closing = by.clone().unwrap_or_else(|| floor.owner_actor(id));
        floor.close_by(id, closing).unwrap();
        let found = idle_since(&floor) - began;
        assert_eq!(found, expected, "{by:?}, replied: {replied}");
    }
}

#[test]
fn customer_closing_held_conversation_keeps_idle_time() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    let held = floor.active("zoe");
    floor.agent_says(held, "let me see");
    floor.hold(held).unwrap();
    floor.wait_ms(60_000);
    let id = floor.active("yan");
    floor.close_by(id, supervisor()).unwrap();
    floor.finish(id).unwrap();
    let handled_at = floor.at;
    floor.wait_ms(60_000);
    floor.close_by(held, Actor::Customer).unwrap();
    assert_eq!(idle_since(&floor), handled_at);
}

#[test]
fn hold_time_is_not_handle_time() {
    let mut floor = Floor::new();
    floor.log_in("ana");
    let id = floor.active("zoe");
    floor.agent_says(id, "let me see");
    floor.wait_ms(40_000);
    floor.hold(id).unwrap();
    floor.wait_ms(300_000);
    let by = floor.owner_actor(id);
    floor.close_by(id, by).unwrap();
    let ana = floor.state().agent(&agent("ana")).unwrap();
    assert_eq!((ana.handled, ana.worked_ms), (1, 40_000));
}
