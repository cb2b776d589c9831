//! Tests for queue-wide overflow, which applies overflow steps to every conversation waiting in a
//! queue.

use std::collections::BTreeMap;

use acd::agent::staffing::QueueStaffing;
use acd::command::{Command, LeaseState, OverflowQueue};
use acd::testing::*;
use types::ids::{AccountId, RoutingConfigVersion};
use types::routing_config::{OverflowStep, OverflowTrigger, Pool, Requirement, Residency};

/// Returns a cell whose sales queue overflows to the reserve pool after five minutes. Cem is in
/// that pool.
fn setup() -> TestAcd {
    let pools = |pools: &[Pool]| vec![Requirement::Pools(pools.iter().copied().collect())];
    TestAcd::with(|config_version| {
        config_version.agents.get_mut(&agent("cem")).unwrap().pool = Pool::Reserve;
        let sales = config_version.queues.get_mut(&queue("sales")).unwrap();
        sales.requires = pools(&[Pool::Frontline]);
        sales.overflow = vec![OverflowStep {
            after_ms: 300_000,
            trigger: OverflowTrigger::default(),
            requires: pools(&[Pool::Frontline, Pool::Reserve]),
            callback: false,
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
    let mut acd = setup();
    acd.log_in("cem");
    let waiting = acd.open("zoe");
    assert_eq!(acd.offered_to(waiting), None);
    overflow_queue(&mut acd, 1, 1);
    assert_eq!(acd.offered_to(waiting).as_deref(), Some("cem"));
    let newcomer = acd.open("max");
    assert_eq!(acd.offered_to(newcomer).as_deref(), Some("cem"));
    assert!(!acd.state().has_pending_overflow(&queue("sales")));
}

#[test]
fn overflow_for_one_residency_does_not_affect_others() {
    let mut acd = setup();
    let within = Residency::restricted_to([site("fra")].into());
    let mut config = (**acd.state().routing_config().unwrap()).clone();
    let web = config.channel_accounts.get_mut(&AccountId::new("web").unwrap());
    web.unwrap().residency = within.clone();
    acd.activate_config(2, config);
    acd.log_in("cem");
    let (restricted, other) = (acd.open("zoe"), acd.open_on("max", "app"));
    let residencies = acd.state().waiting_residencies(&queue("sales"));
    assert_eq!(residencies, BTreeMap::from([(&within, 0)]));
    let overflow = OverflowQueue {
        queue: queue("sales"),
        config_version: RoutingConfigVersion(2),
        steps: 1,
        within,
    };
    acd.submit(Command::OverflowQueue(overflow)).unwrap();
    assert_eq!(acd.offered_to(restricted).as_deref(), Some("cem"));
    assert_eq!(acd.offered_to(other), None);
    assert_eq!(acd.state().queue(&queue("sales")).unwrap().overflow_steps, 0);
}

#[test]
fn ending_queue_overflow_affects_only_new_conversations() {
    let mut acd = setup();
    let waiting = acd.open("zoe");
    overflow_queue(&mut acd, 1, 1);
    overflow_queue(&mut acd, 1, 0);
    let newcomer = acd.open("max");
    acd.log_in("cem");
    assert_eq!(acd.offered_to(waiting).as_deref(), Some("cem"));
    assert_eq!(acd.offered_to(newcomer), None);
    acd.wait_ms(300_000);
    assert_eq!(acd.conversation(newcomer).overflow_steps, 1);
}

#[test]
fn overflow_is_ignored_for_other_config_version_and_reset_by_new_config() {
    let mut acd = setup();
    overflow_queue(&mut acd, 2, 1);
    assert_eq!(acd.state().queue(&queue("sales")).unwrap().overflow_steps, 0);
    overflow_queue(&mut acd, 1, 9);
    assert_eq!(
        acd.state().queue(&queue("sales")).unwrap().overflow_steps,
        1,
        "overflow is capped at the last step"
    );
    let config = (**acd.state().routing_config().unwrap()).clone();
    acd.activate_config(2, config);
    assert_eq!(acd.state().queue(&queue("sales")).unwrap().overflow_steps, 0);
}

#[test]
fn cell_load_reports_first_staffed_overflow_step() {
    let mut acd = setup();
    let from = |acd: &TestAcd| {
        let (queue, channel) = (queue("sales"), channel("web"));
        let kind = acd::KindOfWork {
            queue: &queue,
            channel: &channel,
            overflow_steps: 0,
            residency: Residency::ANYWHERE,
        };
        let load = acd.state().cell_load_for(kind, acd.cell.now());
        (load.staffed_from, acd.state().served_from(&queue, Residency::ANYWHERE))
    };
    assert_eq!(from(&acd), (None, None));
    acd.log_in("cem");
    assert_eq!(from(&acd), (Some(1), Some(1)));
    acd.log_in("ana");
    assert_eq!(from(&acd), (Some(0), Some(0)));
    acd.not_ready("ana");
    assert_eq!(from(&acd), (Some(0), Some(1)), "a not-ready agent is staffed but does not serve");
}

#[test]
fn queue_staffing_includes_agents_of_last_overflow_step() {
    let mut acd = setup();
    let staffing = |acd: &TestAcd| acd.queue_view("sales").staffing;
    assert_eq!(staffing(&acd), QueueStaffing::default());
    for name in ["ana", "ben", "cem"] {
        acd.log_in(name);
    }
    assert_eq!(
        staffing(&acd).ready,
        3,
        "the reserve agent counts although overflow takes five minutes"
    );
    acd.not_ready("ana");
    acd.not_ready("ben");
    acd.lease("cem", LeaseState::Suspect).unwrap();
    let none_ready = QueueStaffing { not_ready: 2, unreachable: 1, ..QueueStaffing::default() };
    assert_eq!(staffing(&acd), none_ready);
}
