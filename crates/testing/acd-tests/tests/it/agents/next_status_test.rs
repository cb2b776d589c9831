//! Tests for how a supervisor's status override interacts with the next status that an agent chose
//! for after their current work.

use acd::command::refusal::Refusal;
use acd::command::reply::Reply;
use acd::command::*;
use acd::testing::*;

fn not_ready_for(reason: &str) -> AgentStatus {
    AgentStatus::NotReady { reason: reason.into() }
}

fn override_status(acd: &mut TestAcd, status: AgentStatus) -> Reply {
    let request_id = acd.next_request_id();
    acd.submit(Command::SetStatus(SetStatus {
        agent: agent("ana"),
        request_id,
        session: None,
        supervisor: Some(supervisor_id()),
        status,
        reason: "the roster".into(),
    }))
}

fn choose_next(acd: &mut TestAcd, status: AgentStatus) {
    let set = acd.status_command("ana", status);
    acd.submit(Command::SetNextStatus(set)).unwrap();
}

/// Returns ana's current status, her next status, and whether a supervisor override is active.
fn status_of_ana(acd: &TestAcd) -> (AgentStatus, Option<AgentStatus>, bool) {
    let found = acd.state().agent(&agent("ana")).unwrap();
    (found.status.clone(), found.next_status.clone(), found.status_override.is_some())
}

/// Returns a cell in which ana has an active conversation and lunch as her next status.
fn before_lunch() -> (TestAcd, types::ids::ConversationId) {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open_and_accept("zoe");
    choose_next(&mut acd, not_ready_for("lunch"));
    (acd, id)
}

fn refused() -> Reply {
    Err(Refusal::NotAllowed {
        actor: "supervisor",
        action: "override a not-ready status that the agent set",
    })
}

#[test]
fn supervisor_cannot_set_ready_when_next_status_is_not_ready() {
    let (mut acd, id) = before_lunch();
    assert_eq!(override_status(&mut acd, AgentStatus::Ready), refused());
    assert_eq!(status_of_ana(&acd), (AgentStatus::Ready, Some(not_ready_for("lunch")), false));
    acd.close_by(id, supervisor()).unwrap();
    acd.finish_wrap_up(id).unwrap();
    assert_eq!(
        status_of_ana(&acd).0,
        not_ready_for("lunch"),
        "the agent's next status took effect"
    );
}

#[test]
fn reverted_override_restores_next_status() {
    let (mut acd, id) = before_lunch();
    override_status(&mut acd, not_ready_for("tea")).unwrap();
    assert_eq!(status_of_ana(&acd), (not_ready_for("tea"), None, true));
    // Override a second time. The agent's choice must survive that too.
    override_status(&mut acd, not_ready_for("training")).unwrap();
    override_status(&mut acd, AgentStatus::Ready).unwrap();
    assert_eq!(status_of_ana(&acd), (AgentStatus::Ready, Some(not_ready_for("lunch")), true));
    acd.close_by(id, supervisor()).unwrap();
    acd.finish_wrap_up(id).unwrap();
    assert_eq!(status_of_ana(&acd), (not_ready_for("lunch"), None, false));
}

#[test]
fn next_status_applies_beneath_override_when_work_ends() {
    let (mut acd, id) = before_lunch();
    override_status(&mut acd, not_ready_for("tea")).unwrap();
    acd.close_by(id, supervisor()).unwrap();
    acd.finish_wrap_up(id).unwrap();
    assert_eq!(status_of_ana(&acd), (not_ready_for("tea"), None, true));
    assert_eq!(override_status(&mut acd, AgentStatus::Ready), refused());
    let id = acd.open("yan");
    assert_eq!(acd.offered_to(id), None);
}

#[test]
fn latest_agent_choice_during_override_wins() {
    let (mut acd, id) = before_lunch();
    override_status(&mut acd, not_ready_for("tea")).unwrap();
    choose_next(&mut acd, not_ready_for("home"));
    override_status(&mut acd, not_ready_for("training")).unwrap();
    acd.close_by(id, supervisor()).unwrap();
    acd.finish_wrap_up(id).unwrap();
    assert_eq!(override_status(&mut acd, AgentStatus::Ready), refused());
    let found = acd.state().agent(&agent("ana")).unwrap();
    assert_eq!(found.status_override.as_ref().unwrap().chosen, not_ready_for("home"));
}
