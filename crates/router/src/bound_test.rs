//! Tests routing for customers with data residency restrictions.

use domain::cell::Room;
use domain::cell::command::Intent;
use domain::ids::{AccountId, SiteId};
use domain::plan::{Early, Residency, Widening};

use super::step::{Act, Came};
use super::step_test::Floor;

/// Anna is eligible for ann's queue but works at a site that may not serve ann. Grace works at an
/// allowed site and becomes eligible after one overflow step.
#[test]
fn overflow_starts_immediately_when_residency_excludes_all_staffed_agents() {
    let within = Residency::at([SiteId::new("iad").unwrap()].into());
    let mut plan = wire::floor::parse(wire::floor::SAMPLE).unwrap();
    let account = AccountId::new("web-de").unwrap();
    plan.accounts.get_mut(&account).unwrap().residency = within.clone();
    for queue in plan.queues.values_mut() {
        queue.widen = vec![Widening {
            after_ms: 600_000,
            early: Early::default(),
            requires: Vec::new(),
        }];
    }
    let mut floor = Floor::of(plan);
    floor.log_in("anna-becker", Intent::Ready);
    floor.log_in("grace-miller", Intent::Ready);
    floor.open("ann");
    let mut widened = Vec::new();
    for _ in 0..2 {
        for act in floor.look() {
            let came = match &act {
                Act::AskIdle(_, kinds) => Came::Idle(vec![Room::default(); kinds.len()]),
                Act::Widen(act) => {
                    widened.push((act.steps, act.within.clone()));
                    Came::Done
                }
                _ => Came::Done,
            };
            floor.came(act, came);
        }
        floor.at_ms += 250;
    }
    assert_eq!(widened, [(1, within)]);
}
