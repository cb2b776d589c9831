//! Tests for temporary reassignment of an agent's team, pool and skills by a supervisor.

use acd::command::refusal::Refusal;
use acd::command::reply::Reply;
use acd::command::*;
use acd::testing::*;
use types::routing_config::{Level, Pool, Requirement, RoutingConfig};

use crate::pair::{CellPair, to_remote_agent};

/// Makes the billing queue require the refunds skill, which no agent has.
fn billing_for_refunds(config: &mut RoutingConfig) {
    config.skills.insert(skill("refunds"), "Refunds".into());
    let billing = config.queues.get_mut(&queue("billing")).unwrap();
    billing.requires = vec![Requirement::Skill(skill("refunds"), Level(2))];
    config.agents.get_mut(&agent("cem")).unwrap().team = "money".into();
}

/// Returns a cell configured by `billing_for_refunds`, with ana signed in.
fn setup() -> TestAcd {
    let mut acd = TestAcd::with(billing_for_refunds);
    acd.log_in("ana");
    acd
}

fn refunds(level: u8) -> AgentAssignment {
    AgentAssignment {
        team: "money".into(),
        pool: Some(Pool::BackOffice),
        skills: [(skill("refunds"), Level(level))].into(),
    }
}

fn reassign(acd: &mut TestAcd, name: &str, assignment: AgentAssignment) -> Reply {
    let request_id = acd.next_request_id();
    acd.submit(Command::ReassignAgent(ReassignAgent {
        agent: agent(name),
        request_id,
        supervisor: supervisor_id(),
        assignment,
        reason: "a long queue".into(),
    }))
}

/// Returns ana's effective team, pool and number of skills.
fn effective_profile(acd: &TestAcd) -> (String, Pool, usize) {
    let ana = acd.state().agent(&agent("ana")).unwrap();
    let profile = &ana.profile;
    (profile.team.clone(), profile.pool, profile.skills.len())
}

fn configured_profile() -> (String, Pool, usize) {
    (String::new(), Pool::Frontline, 0)
}

#[test]
fn reassignment_applies_immediately_and_ends_at_logout() {
    let mut acd = setup();
    let id = acd.open_in("max", "billing");
    assert_eq!(acd.offered_to(id), None);
    reassign(&mut acd, "ana", refunds(2)).unwrap();
    assert_eq!(acd.offered_to(id).as_deref(), Some("ana"));
    assert_eq!(effective_profile(&acd), ("money".into(), Pool::BackOffice, 1));
    let log_out = LogOut {
        agent: agent("ana"),
        request_id: acd.next_request_id(),
        session: acd.session("ana"),
        device: None,
    };
    acd.submit(Command::LogOut(log_out)).unwrap();
    acd.log_in("ana");
    assert_eq!(effective_profile(&acd), configured_profile());
    assert_eq!(acd.offered_to(id), None, "ana no longer has the refunds skill");
}

#[test]
fn reassigned_agent_can_receive_cross_cell_transfers() {
    let mut pair = CellPair::with(billing_for_refunds);
    pair.west.log_in("ana");
    reassign(&mut pair.west, "ana", refunds(2)).unwrap();
    let id = pair.east.open_in("max", "billing");
    let to_ana = to_remote_agent("ana", false);
    pair.east.transfer(id, supervisor(), to_ana).unwrap();
    pair.request_agent(id).unwrap();
    pair.exchange();
    assert_eq!(pair.east.offered_to(id).as_deref(), Some("ana"));
}

#[test]
fn empty_assignment_or_changed_profile_clears_reassignment() {
    let mut acd = setup();
    reassign(&mut acd, "ana", refunds(2)).unwrap();
    reassign(&mut acd, "ana", AgentAssignment::default()).unwrap();
    assert_eq!(effective_profile(&acd), configured_profile());
    reassign(&mut acd, "ana", refunds(2)).unwrap();
    let mut next = RoutingConfig::clone(acd.state().routing_config().unwrap());
    next.agents.get_mut(&agent("ana")).unwrap().display_name = "Anna".into();
    acd.activate_config(2, next);
    assert_eq!(effective_profile(&acd), configured_profile());
    let id = acd.open_in("max", "billing");
    assert_eq!(acd.offered_to(id), None);
}

#[test]
fn reassignment_survives_a_config_that_keeps_its_agent_and_skills() {
    let mut acd = setup();
    reassign(&mut acd, "ana", refunds(2)).unwrap();
    let first = acd.open_in("max", "billing");
    let mut next = RoutingConfig::clone(acd.state().routing_config().unwrap());
    next.agents.get_mut(&agent("ben")).unwrap().team = "night".into();
    acd.activate_config(2, next.clone());
    let second = acd.open_in("zoe", "billing");
    assert!(acd.offered_to(first).is_some() && acd.offered_to(second).is_some());
    assert_eq!(effective_profile(&acd), ("money".into(), Pool::BackOffice, 1));
    next.skills.remove(&skill("refunds"));
    next.queues.get_mut(&queue("billing")).unwrap().requires.clear();
    acd.activate_config(3, next);
    assert_eq!(effective_profile(&acd), configured_profile());
}

#[test]
fn agent_cannot_be_reassigned_into_or_out_of_outsourcer_pool() {
    let mut acd = TestAcd::with(|config| {
        let ana = config.agents.get_mut(&agent("ana")).unwrap();
        ana.pool = Pool::Outsourcer;
        config.agents.get_mut(&agent("cem")).unwrap().team = "night".into();
    });
    acd.log_in("ana");
    acd.log_in("ben");
    for (name, pool) in [("ana", Pool::Frontline), ("ben", Pool::Outsourcer)] {
        let assignment = AgentAssignment { pool: Some(pool), ..AgentAssignment::default() };
        let refused = reassign(&mut acd, name, assignment);
        assert!(matches!(refused, Err(Refusal::NotAllowed { .. })), "{name}: {refused:?}");
    }
    let night = AgentAssignment { team: "night".into(), ..AgentAssignment::default() };
    reassign(&mut acd, "ana", night).unwrap();
    assert_eq!(effective_profile(&acd), ("night".into(), Pool::Outsourcer, 0));
}

#[test]
fn reassignment_refuses_signed_out_agent_and_unknown_skill_or_team() {
    let mut acd = setup();
    let not_logged_in = Refusal::AgentNotLoggedIn { agent: agent("ben") };
    assert_eq!(reassign(&mut acd, "ben", refunds(2)), Err(not_logged_in));
    let unknown = AgentAssignment {
        skills: [(skill("refnuds"), Level(2))].into(),
        ..AgentAssignment::default()
    };
    let refused = reassign(&mut acd, "ana", unknown).unwrap_err();
    assert_eq!(
        refused.to_string(),
        "the routing configuration has no skill \"refnuds\"; did you mean \"refunds\"?"
    );
    let mistyped = AgentAssignment { team: "mony".into(), ..AgentAssignment::default() };
    let refused = reassign(&mut acd, "ana", mistyped).unwrap_err();
    assert_eq!(
        refused.to_string(),
        "the routing configuration has no team \"mony\"; did you mean \"money\"?"
    );
    assert_eq!(effective_profile(&acd), configured_profile());
}

#[test]
fn second_reassignment_merges_with_first() {
    let mut acd = setup();
    reassign(&mut acd, "ana", refunds(2)).unwrap();
    let original_pool =
        AgentAssignment { pool: Some(Pool::Frontline), ..AgentAssignment::default() };
    reassign(&mut acd, "ana", original_pool).unwrap();
    assert_eq!(effective_profile(&acd), ("money".into(), Pool::Frontline, 1));
    reassign(&mut acd, "ana", AgentAssignment::default()).unwrap();
    assert_eq!(effective_profile(&acd), configured_profile());
}

#[test]
fn removed_agent_cannot_be_reassigned() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let mut reduced = test_config();
    reduced.agents.remove(&agent("ana"));
    acd.activate_config(2, reduced);
    let refused = reassign(&mut acd, "ana", AgentAssignment::default());
    assert_eq!(refused, Err(Refusal::AgentNotFound { agent: agent("ana") }));
}
