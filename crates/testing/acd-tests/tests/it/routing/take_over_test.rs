//! Tests of a take-over by an agent who is neither ready nor skilled, in one cell and across cells.

use acd::command::refusal::Refusal;
use acd::command::*;
use acd::testing::*;
use types::ids::*;
use types::routing_config::*;

use crate::pair::{CellPair, WEST};

/// Makes `sales` require a skill that only ana has, and gives ben room for one conversation.
fn only_ana_is_skilled(config: &mut RoutingConfig) {
    let sales = config.queues.get_mut(&queue("sales")).unwrap();
    sales.requires = vec![Requirement::Skill(skill("law"), Level(1))];
    let ana = config.agents.get_mut(&agent("ana")).unwrap();
    ana.skills.insert(skill("law"), Level(1));
    config.agents.get_mut(&agent("ben")).unwrap().capacity = 25;
}

fn ben_in(cell: Option<CellId>) -> AgentTarget {
    AgentTarget { cell, take_over: true, ..AgentTarget::new(agent("ben"), false) }
}

/// Activates the same routing configuration again, which rechecks every open offer.
fn reactivate_config(acd: &mut TestAcd) {
    let mut config = test_config();
    only_ana_is_skilled(&mut config);
    acd.activate_config(2, config);
}

#[test]
fn take_over_ignores_status_and_skills_but_not_capacity() {
    let mut acd = TestAcd::with(only_ana_is_skilled);
    acd.log_in("ana");
    let (first, second) = (acd.open_and_accept("ann"), acd.open_and_accept("bob"));
    let ben = || TransferTarget::Agent(ben_in(None));
    let refused = acd.transfer(first, supervisor(), ben());
    assert!(matches!(refused, Err(Refusal::AgentNotLoggedIn { .. })));
    acd.log_in("ben");
    acd.not_ready("ben");
    acd.transfer(first, supervisor(), ben()).unwrap();
    acd.not_ready("ben");
    reactivate_config(&mut acd);
    acd.accept(first);
    assert_eq!(acd.owner(first).as_deref(), Some("ben"));
    let refused = acd.transfer(second, supervisor(), ben());
    assert!(matches!(refused, Err(Refusal::AgentAtCapacity { .. })));
}

#[test]
fn take_over_from_another_cell_ignores_status_and_skills_but_not_capacity() {
    let mut pair = CellPair::with(only_ana_is_skilled);
    pair.east.log_in("ana");
    let id = pair.east.open_and_accept("ann");
    pair.west.log_in("ben");
    pair.west.not_ready("ben");
    let ben = ben_in(Some(WEST));
    let (sales, channel) = (queue("sales"), pair.east.conversation(id).channel.clone());
    let check = |west: &TestAcd| west.state().check_may_transfer_to(&ben, &sales, &channel, false);
    check(&pair.west).unwrap();
    let target = TransferTarget::Agent(ben.clone());
    pair.east.transfer(id, supervisor(), target).unwrap();
    pair.request_agent(id).unwrap();
    pair.exchange();
    assert!(pair.is_quiescent(), "ben must not be reported as absent");
    reactivate_config(&mut pair.east);
    pair.sync_remote_sessions();
    pair.east.accept(id);
    assert_eq!(pair.east.owner(id).as_deref(), Some("ben"));
    let refused = check(&pair.west);
    assert!(matches!(refused, Err(Refusal::AgentAtCapacity { .. })));
}
