//! Tests for supervisor actions on a conversation that has a remote agent request in progress.
//! There must be only one offer and no leaked reservation.

use acd::command::*;
use acd::conversation::Phase;
use acd::testing::*;
use types::ids::*;
use types::routing_config::*;

use crate::pair::{CellPair, PeerMessage, WEST};

/// Makes `sales` require a skill that only ana has until overflow an hour later. Ben therefore gets
/// its conversations only by direct assignment.
fn require_law_skill(config: &mut RoutingConfig) {
    let sales = config.queues.get_mut(&queue("sales")).unwrap();
    sales.requires = vec![Requirement::Skill(skill("law"), Level(1))];
    sales.overflow = vec![OverflowStep {
        after_ms: 3_600_000,
        trigger: OverflowTrigger::default(),
        requires: Vec::new(),
        callback: false,
    }];
    let ana = config.agents.get_mut(&agent("ana")).unwrap();
    ana.skills.insert(skill("law"), Level(1));
}

/// How far a remote agent request has progressed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RequestProgress {
    Requested,
    Reserved,
    Offered,
}

const ALL: [RequestProgress; 3] =
    [RequestProgress::Requested, RequestProgress::Reserved, RequestProgress::Offered];

/// Returns a conversation of the east cell whose request for ana has reached the given stage, and
/// the message that is still in flight.
fn with_request_at(progress: RequestProgress) -> (CellPair, ConversationId, Option<PeerMessage>) {
    let mut pair = CellPair::with(require_law_skill);
    pair.west.log_in("ana");
    pair.east.log_in("ben");
    let id = pair.east.open("ann");
    pair.request_agent(id).unwrap();
    let request = pair.pending_messages().remove(0);
    let late = match progress {
        RequestProgress::Requested => Some(request),
        RequestProgress::Reserved => pair.deliver(request),
        RequestProgress::Offered => {
            let reply = pair.deliver(request).unwrap();
            pair.deliver(reply);
            pair.sync_remote_sessions();
            None
        }
    };
    let request = (progress == RequestProgress::Offered).then(|| "ana".to_owned());
    assert_eq!(pair.east.offered_to(id), request);
    (pair, id, late)
}

/// Delivers the late message, then exchanges all pending messages.
fn converge(pair: &mut CellPair, late: Option<PeerMessage>) {
    let answer = late.and_then(|late| pair.deliver(late));
    if let Some(answer) = answer {
        pair.deliver(answer);
    }
    for _ in 0..3 {
        pair.exchange();
    }
}

#[test]
fn assigned_agent_has_only_offer_at_every_request_stage() {
    for progress in ALL {
        let (mut pair, id, late) = with_request_at(progress);
        pair.east.assign(id, "ben", false).unwrap();
        converge(&mut pair, late);
        assert_eq!(pair.east.offered_to(id).as_deref(), Some("ben"), "{progress:?}");
        let used = (pair.west.used_units("ana"), pair.east.used_units("ben"));
        assert_eq!(used, (0, 25), "{progress:?}");
        assert!(pair.is_quiescent(), "{progress:?}");
    }
}

#[test]
fn supervisor_can_assign_another_agent_of_requested_cell() {
    for progress in ALL {
        let (mut pair, id, late) = with_request_at(progress);
        pair.west.log_in("cem");
        let mut action = pair.east.assign_command(id, "cem", false);
        action.to.cell = Some(WEST);
        pair.east.submit(Command::Assign(action)).unwrap();
        pair.request_agent(id).unwrap();
        converge(&mut pair, late);
        assert_eq!(pair.east.offered_to(id).as_deref(), Some("cem"), "{progress:?}");
        let used = (pair.west.used_units("ana"), pair.west.used_units("cem"));
        assert_eq!(used, (0, 25), "{progress:?}");
        assert!(pair.is_quiescent(), "{progress:?}");
    }
}

#[test]
fn supervisor_can_assign_excluded_remote_agent() {
    let (mut pair, id, _) = with_request_at(RequestProgress::Offered);
    pair.east.requeue(id).unwrap();
    converge(&mut pair, None);
    let mut action = pair.east.assign_command(id, "ana", false);
    action.to.cell = Some(WEST);
    pair.east.submit(Command::Assign(action)).unwrap();
    pair.request_agent(id).unwrap();
    converge(&mut pair, None);
    assert_eq!(pair.east.offered_to(id).as_deref(), Some("ana"));
}

#[test]
fn requeue_excludes_remote_agent() {
    let (mut pair, id, _) = with_request_at(RequestProgress::Offered);
    pair.east.requeue(id).unwrap();
    converge(&mut pair, None);
    assert_eq!(pair.west.used_units("ana"), 0);
    pair.request_agent(id).unwrap();
    converge(&mut pair, None);
    assert!(matches!(pair.east.phase(id), Phase::Queued(_)));
    assert!(pair.is_quiescent());
}

#[test]
fn reassigned_agent_keeps_offer_from_other_cell() {
    let (mut pair, id, _) = with_request_at(RequestProgress::Offered);
    let reassign = ReassignAgent {
        agent: agent("ana"),
        request_id: pair.west.next_request_id(),
        supervisor: supervisor_id(),
        assignment: AgentAssignment { pool: Some(Pool::BackOffice), ..AgentAssignment::default() },
        reason: String::new(),
    };
    pair.west.submit(Command::ReassignAgent(reassign)).unwrap();
    converge(&mut pair, None);
    pair.east.accept(id);
    assert_eq!(pair.west.used_units("ana"), 25);
    let by = pair.east.owner_actor(id);
    pair.east.close_by(id, by).unwrap();
    pair.east.finish_wrap_up(id).unwrap();
    converge(&mut pair, None);
    assert_eq!(pair.west.used_units("ana"), 0);
    assert!(pair.is_quiescent());
}
