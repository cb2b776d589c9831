//! Tests for queue-wide overflow, which applies overflow steps to every conversation waiting in a
//! queue.

use std::collections::BTreeMap;

use super::support::*;
use crate::cell::command::{Command, LeaseState, WidenQueue};
use crate::cell::crew::Crew;
use crate::ids::{AccountId, PlanVersion};
use crate::plan::{Early, Pool, Requirement, Residency, Widening};

/// Returns a cell whose sales queue overflows to the reserve pool after five minutes. Cem is in
/// that pool.
fn floor() -> Floor {
    let pools = |pools: &[Pool]| vec![Requirement::Pools(pools.iter().copied().collect())];
    Floor::with(|plan| {
        plan.agents.get_mut(&agent("cem")).unwrap().pool = Pool::Reserve;
        let sales = plan.queues.get_mut(&queue("sales")).unwrap();
        sales.requires = pools(&[Pool::Floor]);
        sales.widen = vec![Widening {
            after_ms: 300_000,
            early: Early::default(),
            requires: pools(&[Pool::Floor, Pool::Reserve]),
        }];
    })
}

fn widen(floor: &mut Floor, plan: u64, steps: u8) {
    let widened = WidenQueue {
        queue: queue("sales"),
        plan: PlanVersion(plan),
        steps,
        within: Residency::default(),
    };
    floor.ask(Command::WidenQueue(widened)).unwrap();
}

#[test]
fn queue_overflow_applies_to_waiting_and_new_conversations() {
    let mut floor = floor();
    floor.log_in("cem");
    let waits = floor.open("zoe");
    assert_eq!(floor.offered_to(waits), None);
    widen(&mut floor, 1, 1);
    assert_eq!(floor.offered_to(waits).as_deref(), Some("cem"));
    let comes = floor.open("max");
    assert_eq!(floor.offered_to(comes).as_deref(), Some("cem"));
    assert!(!floor.state().is_behind_widening(&queue("sales")));
}

#[test]
fn overflow_for_one_residency_does_not_affect_others() {
    let mut floor = floor();
    let within = Residency::at([site("fra")].into());
    let mut content = (**floor.state().plan().unwrap()).clone();
    let web = content.accounts.get_mut(&AccountId::new("web").unwrap());
    web.unwrap().residency = within.clone();
    floor.adopt(2, content);
    floor.log_in("cem");
    let (bound, other) = (floor.open("zoe"), floor.open_on("max", "app"));
    let bounds = floor.state().bounds_in_line(&queue("sales"));
    assert_eq!(bounds, BTreeMap::from([(&within, 0)]));
    let widened = WidenQueue {
        queue: queue("sales"),
        plan: PlanVersion(2),
        steps: 1,
        within,
    };
    floor.ask(Command::WidenQueue(widened)).unwrap();
    assert_eq!(floor.offered_to(bound).as_deref(), Some("cem"));
    assert_eq!(floor.offered_to(other), None);
    assert_eq!(floor.state().queue(&queue("sales")).unwrap().widened, 0);
}

#[test]
fn ending_queue_overflow_affects_only_new_conversations() {
    let mut floor = floor();
    let waits = floor.open("zoe");
    widen(&mut floor, 1, 1);
    widen(&mut floor, 1, 0);
    let comes = floor.open("max");
    floor.log_in("cem");
    assert_eq!(floor.offered_to(waits).as_deref(), Some("cem"));
    assert_eq!(floor.offered_to(comes), None);
    floor.wait_ms(300_000);
    assert_eq!(floor.conversation(comes).widened, 1);
}

#[test]
fn overflow_is_ignored_for_other_config_version_and_reset_by_new_config() {
    let mut floor = floor();
    widen(&mut floor, 2, 1);
    assert_eq!(floor.state().queue(&queue("sales")).unwrap().widened, 0);
    widen(&mut floor, 1, 9);
    assert_eq!(
        floor.state().queue(&queue("sales")).unwrap().widened,
        1,
        "overflow is capped at the last step"
    );
    let content = (**floor.state().plan().unwrap()).clone();
    floor.adopt(2, content);
    assert_eq!(floor.state().queue(&queue("sales")).unwrap().widened, 0);
}

#[test]
fn cell_load_reports_first_staffed_overflow_step() {
    let mut floor = floor();
    let from = |floor: &Floor| {
        let (queue, channel) = (queue("sales"), channel("web"));
        let kind = (&queue, &channel, 0, Residency::ANYWHERE);
        let room = floor.state().room_for(kind, floor.cell.now());
        (room.staffed_from, room.served_from)
    };
    assert_eq!(from(&floor), (None, None));
    floor.log_in("cem");
    assert_eq!(from(&floor), (Some(1), Some(1)));
    floor.log_in("ana");
    assert_eq!(from(&floor), (Some(0), Some(0)));
    floor.not_ready("ana");
    assert_eq!(from(&floor), (Some(0), Some(1)), "a not-ready agent is staffed but does not serve");
}

#[test]
fn queue_staffing_includes_agents_of_last_overflow_step() {
    let mut floor = floor();
    let crew = |floor: &Floor| floor.queue_view("sales").crew;
    assert_eq!(crew(&floor), Crew::default());
    for name in ["ana", "ben", "cem"] {
        floor.log_in(name);
    }
    assert_eq!(
        crew(&floor).ready,
        3,
        "the reserve agent counts although overflow takes five minutes"
    );
    floor.not_ready("ana");
    floor.not_ready("ben");
    floor.lease("cem", LeaseState::Suspect).unwrap();
    let nobody = Crew {
        not_ready: 2,
        silent: 1,
        ..Crew::default()
    };
    assert_eq!(crew(&floor), nobody);
}
