//! Tests for queue-wide overflow, which applies overflow steps to every conversation waiting in a
//! queue.

use std::collections::BTreeMap;

use super::support::*;
use crate::command::{Command, LeaseState, OverflowQueue};
use crate::staffing::QueueStaffing;
use types::ids::{AccountId, RoutingConfigVersion};
use types::routing_config::{OverflowStep, OverflowTrigger, Pool, Requirement, Residency};

/// Returns a cell whose sales queue overflows to the reserve pool after five minutes. Cem is in
/// that pool.
fn acd() -> TestAcd {
    let pools = |pools: &[Pool]| vec![Requirement::Pools(pools.iter().copied().collect())];
    TestAcd::with(|config_version| {
        config_version.agents.get_mut(&agent("cem")).unwrap().pool = Pool::Reserve;
        let sales = config_version.queues.get_mut(&queue("sales")).unwrap();
        sales.requires = pools(&[Pool::Frontline]);
        sales.overflow = vec![OverflowStep {
            after_ms: 300_000,
            trigger: OverflowTrigger::default(),
            requires: pools(&[Pool::Frontline, Pool::Reserve]),
        }];
    })
}

fn overflow_queue(acd: &mut TestAcd, config_version: u64, steps: u8) {
    let overflow = OverflowQueue {
        queue: queue("sales"),
        config_version: RoutingConfigVersion(config_version),
        steps,
        within: Residency::default(),
    };
    acd.submit(Command::OverflowQueue(overflow)).unwrap();
}

#[test]
fn queue_overflow_applies_to_waiting_and_new_conversations() {
    let mut floor = acd();
    floor.log_in("cem");
    let waiting = floor.open("zoe");
    assert_eq!(floor.offered_to(waiting), None);
    overflow_queue(&mut floor, 1, 1);
    assert_eq!(floor.offered_to(waiting).as_deref(), Some("cem"));
    let newcomer = floor.open("max");
    assert_eq!(floor.offered_to(newcomer).as_deref(), Some("cem"));
    assert!(!floor.state().has_pending_overflow(&queue("sales")));
}

#[test]
fn overflow_for_one_residency_does_not_affect_others() {
    let mut floor = acd();
    let within = Residency::restricted_to([site("fra")].into());
    let mut config = (**floor.state().routing_config().unwrap()).clone();
    let web = config
        .channel_accounts
        .get_mut(&AccountId::new("web").unwrap());
    web.unwrap().residency = within.clone();
    floor.activate_config(2, config);
    floor.log_in("cem");
    let (restricted, other) = (floor.open("zoe"), floor.open_on("max", "app"));
    let residencies = floor.state().waiting_residencies(&queue("sales"));
    assert_eq!(residencies, BTreeMap::from([(&within, 0)]));
    let overflow = OverflowQueue {
        queue: queue("sales"),
        config_version: RoutingConfigVersion(2),
        steps: 1,
        within,
    };
    floor.submit(Command::OverflowQueue(overflow)).unwrap();
    assert_eq!(floor.offered_to(restricted).as_deref(), Some("cem"));
    assert_eq!(floor.offered_to(other), None);
    assert_eq!(
        floor.state().queue(&queue("sales")).unwrap().overflow_steps,
        0
    );
}

#[test]
fn ending_queue_overflow_affects_only_new_conversations() {
    let mut floor = acd();
    let waiting = floor.open("zoe");
    overflow_queue(&mut floor, 1, 1);
    overflow_queue(&mut floor, 1, 0);
    let newcomer = floor.open("max");
    floor.log_in("cem");
    assert_eq!(floor.offered_to(waiting).as_deref(), Some("cem"));
    assert_eq!(floor.offered_to(newcomer), None);
    floor.wait_ms(300_000);
    assert_eq!(floor.conversation(newcomer).overflow_steps, 1);
}

#[test]
fn overflow_is_ignored_for_other_config_version_and_reset_by_new_config() {
    let mut floor = acd();
    overflow_queue(&mut floor, 2, 1);
    assert_eq!(
        floor.state().queue(&queue("sales")).unwrap().overflow_steps,
        0
    );
    overflow_queue(&mut floor, 1, 9);
    assert_eq!(
        floor.state().queue(&queue("sales")).unwrap().overflow_steps,
        1,
        "overflow is capped at the last step"
    );
    let config = (**floor.state().routing_config().unwrap()).clone();
    floor.activate_config(2, config);
    assert_eq!(
        floor.state().queue(&queue("sales")).unwrap().overflow_steps,
        0
    );
}

#[test]
fn cell_load_reports_first_staffed_overflow_step() {
    let mut floor = acd();
    let from = |floor: &TestAcd| {
        let (queue, channel) = (queue("sales"), channel("web"));
        let kind = (&queue, &channel, 0, Residency::ANYWHERE);
        let load = floor.state().cell_load_for(kind, floor.cell.now());
        (load.staffed_from, load.served_from)
    };
    assert_eq!(from(&floor), (None, None));
    floor.log_in("cem");
    assert_eq!(from(&floor), (Some(1), Some(1)));
    floor.log_in("ana");
    assert_eq!(from(&floor), (Some(0), Some(0)));
    floor.not_ready("ana");
    assert_eq!(
        from(&floor),
        (Some(0), Some(1)),
        "a not-ready agent is staffed but does not serve"
    );
}

#[test]
fn queue_staffing_includes_agents_of_last_overflow_step() {
    let mut floor = acd();
    let staffing = |floor: &TestAcd| floor.queue_view("sales").staffing;
    assert_eq!(staffing(&floor), QueueStaffing::default());
    for name in ["ana", "ben", "cem"] {
        floor.log_in(name);
    }
    assert_eq!(
        staffing(&floor).ready,
        3,
        "the reserve agent counts although overflow takes five minutes"
    );
    floor.not_ready("ana");
    floor.not_ready("ben");
    floor.lease("cem", LeaseState::Suspect).unwrap();
    let none_ready = QueueStaffing {
        not_ready: 2,
        unreachable: 1,
        ..QueueStaffing::default()
    };
    assert_eq!(staffing(&floor), none_ready);
}
