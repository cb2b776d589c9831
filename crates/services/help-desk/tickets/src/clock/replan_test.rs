//! Tests that a change of the configuration reads only the tickets that it can affect.

use std::time::Duration;

use kit::{DAY_MS, StaffUser};
use proto_api::v1::Role;
use service_testkit::{SAMPLE_ROUTING, parse_routing};
use types::ids::AgentId;

use crate::clock::basis::{Affected, Basis, Terms};
use crate::clock::replan::PASS_INTERVAL;
use crate::fixture_test::{FELIX, FOREIGN_QUEUE, Fixture, GRACE, LARGE_BACKLOG};
use crate::rules::rules_test::{rule, tagging};
use crate::v1::{RuleTrigger, SetAbsenceRequest};
use crate::views::node_test::members;

/// Returns how many more reads a change causes with a large backlog than with a small one.
async fn reads_of_backlog(change: impl AsyncFn(&Fixture)) -> usize {
    let mut reads = Vec::new();
    for count in [1, LARGE_BACKLOG] {
        let fixture = Fixture::start();
        fixture.set_queue_staff(FOREIGN_QUEUE, members(&[GRACE]));
        fixture.add_backlog(count).await;

        let before = fixture.memory.groups[1].quorum_reads();
        change(&fixture).await;
        tokio::time::sleep(PASS_INTERVAL + Duration::from_secs(5)).await;
        reads.push(fixture.memory.groups[1].quorum_reads() - before);
    }
    reads[1].abs_diff(reads[0])
}

#[tokio::test(start_paused = true)]
async fn idle_cell_does_not_read_the_backlog() {
    assert_eq!(reads_of_backlog(async |_: &Fixture| {}).await, 0);
}

#[tokio::test(start_paused = true)]
async fn new_member_of_a_queue_does_not_read_the_backlog() {
    let change = async |fixture: &Fixture| {
        fixture.edit_routing(|routing| {
            let profile = routing.agents[&AgentId::new(FELIX).unwrap()].clone();
            routing.agents.insert(AgentId::new("nina").unwrap(), profile);
        });
        fixture.set_queue_staff(FOREIGN_QUEUE, members(&[GRACE, "nina"]));
    };
    assert_eq!(reads_of_backlog(change).await, 0);
}

#[tokio::test(start_paused = true)]
async fn absence_does_not_read_the_backlog() {
    let change = async |fixture: &Fixture| {
        let away_until_wall_ms = fixture.context.now_ms() + DAY_MS;
        let away = SetAbsenceRequest { away_until_wall_ms, ..Default::default() };
        fixture.call(GRACE, away).await.unwrap();
    };
    assert_eq!(reads_of_backlog(change).await, 0);
}

#[tokio::test(start_paused = true)]
async fn rule_without_a_time_does_not_read_the_backlog() {
    let change = async |fixture: &Fixture| {
        let tagged = rule("Tag", RuleTrigger::Created, &[], tagging("new"));
        fixture.set_rules(vec![tagged]).await.unwrap();
    };
    assert_eq!(reads_of_backlog(change).await, 0);
}

#[tokio::test(start_paused = true)]
async fn new_opening_hours_read_the_backlog() {
    let change = async |fixture: &Fixture| fixture.edit_routing(|routing| routing.hours.clear());
    assert!(reads_of_backlog(change).await > 0);
}

#[test]
fn change_of_a_user_or_of_their_agent_affects_only_their_tickets() {
    let basis = |team: &str, staff: &[StaffUser]| {
        let mut routing = parse_routing(SAMPLE_ROUTING);
        team.clone_into(&mut routing.agents.get_mut(&AgentId::new(GRACE).unwrap()).unwrap().team);
        let terms = Terms::new(Some(&routing), Default::default(), Vec::new(), true);
        Basis::new(terms, Some(&routing), staff, &[])
    };
    let staff = [StaffUser {
        name: "grace".to_owned(),
        display_name: "Grace".to_owned(),
        role: Role::Agent,
        agent: GRACE.to_owned(),
        email: String::new(),
    }];
    let of = |name: &str| Affected::AssignedTo(name.to_owned());

    assert_eq!(basis("blue", &staff).changes_since(&basis("blue", &[])), [of("grace")]);
    assert_eq!(basis("blue", &[]).changes_since(&basis("blue", &staff)), [of("grace")]);
    let moved = basis("green", &staff).changes_since(&basis("blue", &staff));
    assert_eq!(moved, [of("grace"), of(GRACE)]);
}
