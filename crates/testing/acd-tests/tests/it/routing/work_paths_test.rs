//! Tests that every path by which work reaches an agent applies every eligibility condition, and
//! tests for signing agents out.

use acd::agent::Shift;
use acd::command::refusal::Refusal;
use acd::command::*;
use acd::conversation::Phase;
use acd::testing::*;
use types::ids::*;
use types::routing_config::*;

use crate::pair::CellPair;

/// Makes the `sales` queue require a skill that every agent has.
fn skilled(config: &mut RoutingConfig) {
    let sales = config.queues.get_mut(&queue("sales")).unwrap();
    sales.requires = vec![Requirement::Skill(skill("law"), Level(1))];
    sales.on_agent_lost = OnAgentLost::Hold;
    sales.sticky = Some(StickyRouting {
        within_ms: 86_400_000,
        wait_ms: 10_000,
        only_if: StickyCondition::Ready,
    });
    for profile in config.agents.values_mut() {
        profile.skills.insert(skill("law"), Level(1));
    }
    config.skills.insert(skill("law"), Default::default());
}

/// A reason why Ana may not be given work from `sales`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Bar {
    NotReady,
    Removed,
    SkillRemoved,
    Reassigned,
    ShiftEnding,
}

const BARS: [Bar; 5] =
    [Bar::NotReady, Bar::Removed, Bar::SkillRemoved, Bar::Reassigned, Bar::ShiftEnding];

fn impose(acd: &mut TestAcd, bar: Bar) {
    let mut config = test_config();
    skilled(&mut config);
    match bar {
        Bar::NotReady => acd.not_ready("ana"),
        Bar::Removed => {
            config.agents.remove(&agent("ana"));
            acd.activate_config(2, config);
        }
        Bar::SkillRemoved => {
            config.agents.get_mut(&agent("ana")).unwrap().skills.clear();
            acd.activate_config(2, config);
        }
        Bar::Reassigned => {
            let action = ReassignAgent {
                agent: agent("ana"),
                request_id: acd.next_request_id(),
                supervisor: supervisor_id(),
                assignment: AgentAssignment {
                    skills: [(skill("law"), Level(0))].into(),
                    ..AgentAssignment::default()
                },
                reason: "retraining".into(),
            };
            acd.submit(Command::ReassignAgent(action)).unwrap();
        }
        Bar::ShiftEnding => {
            let ending =
                SetShift { agent: agent("ana"), shift: Shift::Ending, no_time_queues: Vec::new() };
            acd.apply(Command::SetShift(ending));
        }
    }
}

/// Returns a cell in which Ana has accepted a conversation and Ben is free.
fn ana_has_conversation() -> (TestAcd, ConversationId) {
    let mut acd = TestAcd::with(skilled);
    acd.log_in("ana");
    let id = acd.open_and_accept("zoe");
    acd.log_in("ben");
    (acd, id)
}

#[test]
fn customer_message_requeues_held_conversation_of_ineligible_agent() {
    for bar in BARS {
        let (mut acd, id) = ana_has_conversation();
        let queued_at = acd.conversation(id).first_queued_at;
        acd.hold(id).unwrap();
        impose(&mut acd, bar);
        acd.wait_ms(5_000);
        acd.customer_sends(id, "hello?");
        assert_eq!(acd.offered_to(id).as_deref(), Some("ben"), "{bar:?}");
        assert_eq!(acd.conversation(id).first_queued_at, queued_at);
    }
}

#[test]
fn reconnect_does_not_resume_work_of_ineligible_agent() {
    for bar in BARS {
        let (mut acd, id) = ana_has_conversation();
        impose(&mut acd, bar);
        acd.lease("ana", LeaseState::Lost).unwrap();
        assert!(matches!(acd.phase(id), Phase::OnHold(_)), "{bar:?}");
        acd.lease("ana", LeaseState::Alive).unwrap();
        assert_eq!(acd.offered_to(id).as_deref(), Some("ben"), "{bar:?}");
    }
}

#[test]
fn agent_resumes_own_conversation_unless_shift_is_over() {
    let (mut acd, id) = ana_has_conversation();
    acd.agent_sends(id, "one moment");
    acd.hold(id).unwrap();
    acd.not_ready("ana");
    acd.resume(id).unwrap();
    acd.hold(id).unwrap();
    acd.apply(Command::SetShift(SetShift {
        agent: agent("ana"),
        shift: Shift::Over,
        no_time_queues: Vec::new(),
    }));
    assert!(matches!(acd.resume(id), Err(Refusal::AgentNotReady { .. })));
}

#[test]
fn ineligible_agent_gets_no_transfer_assignment_or_returning_customer() {
    for bar in BARS {
        let mut acd = TestAcd::with(skilled);
        acd.log_in("ben");
        let id = acd.open_and_accept("zoe");
        acd.not_ready("ben");
        acd.log_in("ana");
        impose(&mut acd, bar);
        let to_ana = TransferTarget::Agent(AgentTarget::new(agent("ana"), false));
        assert!(acd.transfer(id, supervisor(), to_ana).is_err(), "{bar:?}");
        let mut open = acd.open_command("yan");
        open.last_agent = Some(agent("ana"));
        let returning = acd.opened(open).conversation;
        assert_eq!(acd.offered_to(returning), None, "{bar:?}");
        assert!(acd.assign(returning, "ana", false).is_err(), "{bar:?}");
    }
}

#[test]
fn personal_queue_is_released_when_agent_cannot_take_it_later() {
    for bar in BARS.into_iter().filter(|bar| *bar != Bar::NotReady) {
        let mut acd = TestAcd::with(skilled);
        let id = acd.open("zoe");
        acd.log_in("ana");
        acd.not_ready("ana");
        acd.assign(id, "ana", true).unwrap();
        acd.log_in("ben");
        impose(&mut acd, bar);
        assert_eq!(acd.offered_to(id).as_deref(), Some("ben"), "{bar:?}");
    }
}

#[test]
fn open_offer_is_rescinded_when_local_or_remote_agent_becomes_ineligible() {
    for bar in [Bar::NotReady, Bar::Removed, Bar::SkillRemoved, Bar::Reassigned] {
        let mut acd = TestAcd::with(skilled);
        acd.log_in("ana");
        let id = acd.open("zoe");
        impose(&mut acd, bar);
        assert_eq!(acd.offered_to(id), None, "local, {bar:?}");

        let mut pair = CellPair::with(skilled);
        pair.west.log_in("ana");
        let (active, offered) = (pair.active("zoe"), pair.offered("yan"));
        impose(&mut pair.west, bar);
        pair.exchange();
        assert_eq!(pair.east.offered_to(offered), None, "remote, {bar:?}");
        assert!(matches!(pair.east.phase(active), Phase::Active(_)));
    }
}

#[test]
fn customer_message_requeues_held_conversation_of_ineligible_remote_agent() {
    for bar in BARS {
        let mut pair = CellPair::with(skilled);
        pair.west.log_in("ana");
        let id = pair.active("zoe");
        pair.east.hold(id).unwrap();
        pair.exchange();
        impose(&mut pair.west, bar);
        pair.east.log_in("ben");
        pair.east.customer_sends(id, "hello?");
        pair.exchange();
        assert_eq!(pair.east.offered_to(id).as_deref(), Some("ben"), "{bar:?}");
    }
}

#[test]
fn remote_agent_who_is_not_ready_resumes_own_conversation() {
    let mut pair = CellPair::new();
    pair.west.log_in("ana");
    let id = pair.active("zoe");
    pair.east.hold(id).unwrap();
    pair.west.not_ready("ana");
    pair.east.resume(id).unwrap();
    pair.exchange();
    assert!(matches!(pair.east.phase(id), Phase::Active(_)));
}

#[test]
fn removed_agent_reconnects_only_on_a_signed_in_device() {
    let (mut acd, _) = ana_has_conversation();
    impose(&mut acd, Bar::Removed);
    let current = Some(acd.session("ana"));
    for (name, session, allowed) in
        [("phone", None, false), ("phone", current, false), ("desk", current, true)]
    {
        let log_in = LogIn {
            agent: agent("ana"),
            request_id: acd.next_request_id(),
            device: device(name),
            session,
            status: AgentStatus::Ready,
            site: site("fra"),
            placement: LogIndex(0),
        };
        assert_eq!(acd.submit(Command::LogIn(log_in)).is_ok(), allowed, "{name}");
    }
}

#[test]
fn supervisor_signs_agent_out_once() {
    let (mut acd, id) = ana_has_conversation();
    let old = acd.owner_actor(id);
    let sign_out = |request_id| {
        Command::SignOutAgent(SignOutAgent {
            agent: agent("ana"),
            request_id: rid(request_id),
            supervisor: supervisor_id(),
            reason: "left the desk".into(),
        })
    };
    acd.submit(sign_out("s1")).unwrap();
    assert_eq!(acd.offered_to(id).as_deref(), Some("ben"));
    let late = acd.try_send(id, old, "still here");
    assert!(matches!(late, Err(Refusal::StaleSession { .. })));
    let again = acd.submit(sign_out("s2"));
    assert!(matches!(again, Err(Refusal::AgentNotLoggedIn { .. })));
    acd.log_in("ana");
    acd.submit(sign_out("s1")).unwrap();
    let ana = acd.state().agent(&agent("ana")).unwrap();
    assert!(ana.takes_work(), "a retry does not end the new session");
}
