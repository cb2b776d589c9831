//! Tests for supervisor actions on a conversation that has a remote agent request in progress.
//! There must be only one offer and no leaked reservation.

use super::pair::{Message, Pair, WEST};
use super::support::*;
use crate::cell::command::*;
use crate::cell::conversation::Phase;
use crate::ids::*;
use crate::plan::*;

/// Makes `sales` require a skill that only ana has until overflow an hour later. Ben therefore gets
/// its conversations only by direct assignment.
fn trained(plan: &mut FloorPlan) {
    let sales = plan.queues.get_mut(&queue("sales")).unwrap();
    sales.requires = vec![Requirement::Skill(skill("law"), Level(1))];
    sales.widen = vec![Widening {
        after_ms: 3_600_000,
        early: Early::default(),
        requires: Vec::new(),
    }];
    let ana = plan.agents.get_mut(&agent("ana")).unwrap();
    ana.skills.insert(skill("law"), Level(1));
}

/// How far a remote agent request has progressed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Far {
    Asked,
    Given,
    Offered,
}

const ALL: [Far; 3] = [Far::Asked, Far::Given, Far::Offered];

/// Returns a conversation of the east cell whose request for ana has reached the given stage, and
/// the message that is still in flight.
fn claimed(far: Far) -> (Pair, ConversationId, Option<Message>) {
    let mut pair = Pair::with(trained);
    pair.west.log_in("ana");
    pair.east.log_in("ben");
    let id = pair.east.open("ann");
    pair.claim(id).unwrap();
    let asked = pair.due().remove(0);
    let late = match far {
        Far::Asked => Some(asked),
        Far::Given => pair.deliver(asked),
        Far::Offered => {
            let given = pair.deliver(asked).unwrap();
            pair.deliver(given);
            pair.know_guests();
            None
        }
    };
    let asked = (far == Far::Offered).then(|| "ana".to_owned());
    assert_eq!(pair.east.offered_to(id), asked);
    (pair, id, late)
}

/// Delivers the late message, then exchanges all pending messages.
fn settle(pair: &mut Pair, late: Option<Message>) {
    let answer = late.and_then(|late| pair.deliver(late));
    if let Some(answer) = answer {
        pair.deliver(answer);
    }
    for _ in 0..3 {
        pair.talk();
    }
}

#[test]
fn assigned_agent_has_only_offer_at_every_request_stage() {
    for far in ALL {
        let (mut pair, id, late) = claimed(far);
        pair.east.assign(id, "ben", false).unwrap();
        settle(&mut pair, late);
        assert_eq!(pair.east.offered_to(id).as_deref(), Some("ben"), "{far:?}");
        let used = (pair.west.used("ana"), pair.east.used("ben"));
        assert_eq!(used, (0, 25), "{far:?}");
        assert!(pair.is_settled(), "{far:?}");
    }
}

#[test]
fn supervisor_can_assign_another_agent_of_requested_cell() {
    for far in ALL {
        let (mut pair, id, late) = claimed(far);
        pair.west.log_in("cem");
        let mut act = pair.east.assign_command(id, "cem", false);
        act.to.cell = Some(WEST);
        pair.east.ask(Command::Assign(act)).unwrap();
        pair.claim(id).unwrap();
        settle(&mut pair, late);
        assert_eq!(pair.east.offered_to(id).as_deref(), Some("cem"), "{far:?}");
        let used = (pair.west.used("ana"), pair.west.used("cem"));
        assert_eq!(used, (0, 25), "{far:?}");
        assert!(pair.is_settled(), "{far:?}");
    }
}

#[test]
fn requeue_excludes_remote_agent() {
    let (mut pair, id, _) = claimed(Far::Offered);
    pair.east.requeue(id).unwrap();
    settle(&mut pair, None);
    assert_eq!(pair.west.used("ana"), 0);
    pair.claim(id).unwrap();
    settle(&mut pair, None);
    assert!(matches!(pair.east.phase(id), Phase::Queued(_)));
    assert!(pair.is_settled());
}

#[test]
fn reassigned_agent_keeps_offer_from_other_cell() {
    let (mut pair, id, _) = claimed(Far::Offered);
    let moved = SetGroup {
        agent: agent("ana"),
        request_id: pair.west.fresh(),
        staff: staff(),
        group: Group {
            pool: Some(Pool::BackOffice),
            ..Group::default()
        },
        why: String::new(),
    };
    pair.west.ask(Command::SetGroup(moved)).unwrap();
    settle(&mut pair, None);
    pair.east.accept(id);
    assert_eq!(pair.west.used("ana"), 25);
    let by = pair.east.owner_actor(id);
    pair.east.close_by(id, by).unwrap();
    pair.east.finish(id).unwrap();
    settle(&mut pair, None);
    assert_eq!(pair.west.used("ana"), 0);
    assert!(pair.is_settled());
}
