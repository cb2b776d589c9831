//! Tests that no path gives a queue's conversations to an agent who is not a member.

use acd::command::refusal::Refusal;
use acd::command::*;
use acd::testing::*;
use types::routing_config::*;

use crate::pair::{CellPair, WEST};

/// Gives `sales` to the team `hr`, of which only ana is part.
fn only_ana_is_a_member(config: &mut RoutingConfig) {
    config.queues.get_mut(&queue("sales")).unwrap().staff.teams.insert("hr".to_owned());
    config.agents.get_mut(&agent("ana")).unwrap().team = "hr".to_owned();
}

fn restricted() -> RoutingConfig {
    let mut config = test_config();
    only_ana_is_a_member(&mut config);
    config
}

#[test]
fn neither_overflow_nor_removing_the_queue_admits_others() {
    let mut acd = TestAcd::with(|config| {
        only_ana_is_a_member(config);
        let sales = config.queues.get_mut(&queue("sales")).unwrap();
        sales.requires = vec![Requirement::Skill(skill("law"), Level(5))];
        sales.overflow = vec![OverflowStep {
            after_ms: 1_000,
            trigger: OverflowTrigger::default(),
            requires: Vec::new(),
            callback: false,
        }];
    });
    acd.log_in("ben");
    let id = acd.open("max");
    acd.wait_ms(2_000);
    assert_eq!(acd.offered_to(id), None);
    assert_eq!(acd.state().staffed_from(&queue("sales"), Residency::ANYWHERE), None);

    let mut config = restricted();
    config.queues.remove(&queue("sales"));
    acd.activate_config(2, config);
    assert_eq!(acd.offered_to(id), None);
    acd.log_in("ana");
    assert_eq!(acd.offered_to(id).as_deref(), Some("ana"));
}

#[test]
fn former_member_loses_offered_active_and_held_conversations() {
    let mut acd = TestAcd::new();
    acd.log_in("ben");
    let held = acd.open_and_accept("max");
    acd.hold(held).unwrap();
    let active = acd.open_and_accept("zoe");
    let offered = acd.open("tom");
    acd.activate_config(2, restricted());
    assert_eq!(acd.queued_ids("sales"), [held, active, offered]);
}

#[test]
fn new_member_is_offered_what_already_waits() {
    let mut acd = TestAcd::with(only_ana_is_a_member);
    acd.log_in("ben");
    let id = acd.open("max");
    let mut config = restricted();
    config.queues.get_mut(&queue("sales")).unwrap().staff.members.insert("ben".to_owned());
    acd.activate_config(2, config);
    assert_eq!(acd.offered_to(id).as_deref(), Some("ben"));
}

#[test]
fn transfers_and_take_overs_need_membership_in_every_cell() {
    let mut pair = CellPair::with(only_ana_is_a_member);
    pair.east.log_in("ana");
    pair.east.log_in("ben");
    let id = pair.east.open_and_accept("max");
    for cell in [None, Some(WEST)] {
        for take_over in [false, true] {
            let ben = AgentTarget { cell, take_over, ..AgentTarget::new(agent("ben"), false) };
            let refused = pair.east.transfer(id, supervisor(), TransferTarget::Agent(ben));
            assert!(matches!(refused, Err(Refusal::AgentNotSkilled { .. })), "{refused:?}");
        }
    }
}
