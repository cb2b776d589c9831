//! Tests for temporary reassignment of an agent's team, pool and skills by a supervisor.

use super::pair::{Pair, to_guest};
use super::support::*;
use crate::cell::command::*;
use crate::cell::refusal::Refusal;
use crate::cell::reply::Reply;
use crate::plan::{FloorPlan, Level, Pool, Requirement};

/// Makes the billing queue require the refunds skill, which no agent has.
fn billing_for_refunds(plan: &mut FloorPlan) {
    plan.skills.insert(skill("refunds"), "Refunds".into());
    let billing = plan.queues.get_mut(&queue("billing")).unwrap();
    billing.requires = vec![Requirement::Skill(skill("refunds"), Level(2))];
    plan.agents.get_mut(&agent("cem")).unwrap().team = "money".into();
}

/// Returns a cell configured by `billing_for_refunds`, with ana signed in.
fn floor() -> Floor {
    let mut floor = Floor::with(billing_for_refunds);
    floor.log_in("ana");
    floor
}

fn refunds(level: u8) -> Group {
    Group {
        team: "money".into(),
        pool: Some(Pool::BackOffice),
        skills: [(skill("refunds"), Level(level))].into(),
    }
}

fn put(floor: &mut Floor, name: &str, group: Group) -> Reply {
    let request_id = floor.fresh();
    floor.ask(Command::SetGroup(SetGroup {
        agent: agent(name),
        request_id,
        staff: staff(),
        group,
        why: "a long queue".into(),
    }))
}

/// Returns ana's effective team, pool and number of skills.
fn known_by(floor: &Floor) -> (String, Pool, usize) {
    let ana = floor.state().agent(&agent("ana")).unwrap();
    let profile = &ana.profile;
    (profile.team.clone(), profile.pool, profile.skills.len())
}

fn as_planned() -> (String, Pool, usize) {
    (String::new(), Pool::Floor, 0)
}

#[test]
fn reassignment_applies_immediately_and_ends_at_logout() {
    let mut floor = floor();
    let id = floor.open_in("max", "billing");
    assert_eq!(floor.offered_to(id), None);
    put(&mut floor, "ana", refunds(2)).unwrap();
    assert_eq!(floor.offered_to(id).as_deref(), Some("ana"));
    assert_eq!(known_by(&floor), ("money".into(), Pool::BackOffice, 1));
    let log_out = LogOut {
        agent: agent("ana"),
        request_id: floor.fresh(),
        session: floor.session("ana"),
        device: None,
    };
    floor.ask(Command::LogOut(log_out)).unwrap();
    floor.log_in("ana");
    assert_eq!(known_by(&floor), as_planned());
    assert_eq!(floor.offered_to(id), None, "ana no longer has the refunds skill");
}

#[test]
fn reassigned_agent_can_receive_cross_cell_transfers() {
    let mut pair = Pair::with(billing_for_refunds);
    pair.west.log_in("ana");
    put(&mut pair.west, "ana", refunds(2)).unwrap();
    let id = pair.east.open_in("max", "billing");
    let to_ana = to_guest("ana", false);
    pair.east.transfer(id, supervisor(), to_ana).unwrap();
    pair.claim(id).unwrap();
    pair.talk();
    assert_eq!(pair.east.offered_to(id).as_deref(), Some("ana"));
}

#[test]
fn empty_assignment_or_new_config_clears_reassignment() {
    let mut floor = floor();
    put(&mut floor, "ana", refunds(2)).unwrap();
    put(&mut floor, "ana", Group::default()).unwrap();
    assert_eq!(known_by(&floor), as_planned());
    put(&mut floor, "ana", refunds(2)).unwrap();
    let next = FloorPlan::clone(floor.state().plan().unwrap());
    floor.adopt(2, next);
    assert_eq!(known_by(&floor), as_planned());
    let id = floor.open_in("max", "billing");
    assert_eq!(floor.offered_to(id), None);
}

#[test]
fn agent_cannot_be_reassigned_into_or_out_of_outsourcer_pool() {
    let mut floor = Floor::with(|plan| {
        let ana = plan.agents.get_mut(&agent("ana")).unwrap();
        ana.pool = Pool::Outsourcer;
        plan.agents.get_mut(&agent("cem")).unwrap().team = "night".into();
    });
    floor.log_in("ana");
    floor.log_in("ben");
    for (name, pool) in [("ana", Pool::Floor), ("ben", Pool::Outsourcer)] {
        let group = Group {
            pool: Some(pool),
            ..Group::default()
        };
        let refused = put(&mut floor, name, group);
        assert!(
            matches!(refused, Err(Refusal::NotAllowed { .. })),
            "{name}: {refused:?}"
        );
    }
    let night = Group {
        team: "night".into(),
        ..Group::default()
    };
    put(&mut floor, "ana", night).unwrap();
    assert_eq!(known_by(&floor), ("night".into(), Pool::Outsourcer, 0));
}

#[test]
fn reassignment_refuses_signed_out_agent_and_unknown_skill_or_team() {
    let mut floor = floor();
    let away = Refusal::AgentNotLoggedIn {
        agent: agent("ben"),
    };
    assert_eq!(put(&mut floor, "ben", refunds(2)), Err(away));
    let unknown = Group {
        skills: [(skill("refnuds"), Level(2))].into(),
        ..Group::default()
    };
    let refused = put(&mut floor, "ana", unknown).unwrap_err();
    assert_eq!(
        refused.to_string(),
        "the routing configuration has no skill \"refnuds\"; did you mean \"refunds\"?"
    );
    let mistyped = Group {
        team: "mony".into(),
        ..Group::default()
    };
    let refused = put(&mut floor, "ana", mistyped).unwrap_err();
    assert_eq!(
        refused.to_string(),
        "the routing configuration has no team \"mony\"; did you mean \"money\"?"
    );
    assert_eq!(known_by(&floor), as_planned());
}

#[test]
fn second_reassignment_merges_with_first() {
    let mut floor = floor();
    put(&mut floor, "ana", refunds(2)).unwrap();
    let back_to_the_floor = Group {
        pool: Some(Pool::Floor),
        ..Group::default()
    };
    put(&mut floor, "ana", back_to_the_floor).unwrap();
    assert_eq!(known_by(&floor), ("money".into(), Pool::Floor, 1));
    put(&mut floor, "ana", Group::default()).unwrap();
    assert_eq!(known_by(&floor), as_planned());
}
