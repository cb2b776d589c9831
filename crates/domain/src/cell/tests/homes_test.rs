//! Tests for bucket ownership and for migrating regions and agents between cells. A cell with
//! assigned buckets refuses to open conversations for customers of other buckets.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::support::*;
use crate::cell::command::*;
use crate::cell::homes::{BucketSet, HeldBuckets};
use crate::cell::refusal::Refusal;
use crate::cell::version::{CONTRACTS_SINCE, MOVES_SINCE};
use crate::control::buckets::Bucket;
use crate::ids::*;
use crate::plan::Pool;

/// Builds a command that assigns the buckets of these customers, on channel account `web` in region
/// `fra`.
fn buckets_of(customers: &[&str]) -> Command {
    let mut set = BucketSet::default();
    for name in customers {
        let customer = CustomerKey::new(name).unwrap();
        let web = AccountId::new("web").unwrap();
        set.add(Bucket::of(&plan().tenant, &web, &customer));
    }
    Command::HoldBuckets(Arc::new(HeldBuckets {
        regions: BTreeMap::from([(site("fra"), set)]),
        others: false,
    }))
}

fn elsewhere(floor: &mut Floor, customer: &str) -> bool {
    let open = floor.open_command(customer);
    let refused = floor.ask(Command::Open(open));
    matches!(refused, Err(Refusal::BucketElsewhere { retry_after_ms }) if retry_after_ms > 0)
}

#[test]
fn open_for_unowned_bucket_is_refused_with_retry_hint() {
    let mut floor = Floor::new();
    floor.apply(Command::RaiseVersion(MOVES_SINCE));
    floor.apply(buckets_of(&["zoe"]));
    floor.open("zoe");
    assert!(elsewhere(&mut floor, "yan"));
    floor.apply(buckets_of(&["yan"]));
    assert!(
        elsewhere(&mut floor, "yan"),
        "a later assignment for a known region is stale and must be ignored"
    );
}

fn taken(customers: &[&str], whole: bool) -> Command {
    let web = AccountId::new("web").unwrap();
    let named = |name: &&str| (web.clone(), CustomerKey::new(name).unwrap());
    Command::TakeRegion(Arc::new(TakeRegion {
        region: site("fra"),
        from: CellId(7),
        customers: customers.iter().map(named).collect(),
        whole,
    }))
}

#[test]
fn cell_that_handed_over_region_serves_only_open_conversations() {
    let mut floor = Floor::new();
    floor.apply(Command::RaiseVersion(MOVES_SINCE));
    floor.open("zoe");
    let give = || Command::GiveRegion(site("fra"));
    floor.apply(give());
    assert!(elsewhere(&mut floor, "yan"));
    let again = floor.open_command("zoe");
    assert!(floor.opened(again).existing);
    assert!(floor.apply(give()).events.is_empty());
    floor.apply(buckets_of(&["yan"]));
    assert!(
        elsewhere(&mut floor, "yan"),
        "a stale assignment must be ignored"
    );
    let parts = 0..floor.state().customer_parts();
    let busy = parts.flat_map(|part| floor.state().busy_customers(part, &site("fra")));
    let busy: Vec<String> = busy.map(|(_, customer)| customer.to_string()).collect();
    assert_eq!(busy, ["zoe"]);
}

#[test]
fn migrated_customer_can_open_once_previous_cell_clears_them() {
    let mut floor = Floor::new();
    floor.apply(Command::RaiseVersion(MOVES_SINCE));
    floor.apply(buckets_of(&[]));
    floor.apply(taken(&["zoe"], false));
    assert!(elsewhere(&mut floor, "yan"), "the list of active customers may still be incomplete");
    floor.apply(taken(&[], true));
    floor.open("yan");
    assert!(elsewhere(&mut floor, "zoe"));
    let free_in = Some(CellId(7));
    let open = Open {
        free_in,
        ..floor.open_command("zoe")
    };
    let first = floor.opened(open);
    assert!(!first.existing);
    assert!(
        floor.apply(taken(&["zoe"], false)).events.is_empty(),
        "a late batch must be ignored"
    );
    let again = floor.open_command("zoe");
    assert_eq!(floor.opened(again).conversation, first.conversation);
}

fn give(floor: &mut Floor, seat: u64) {
    let agents = vec![(agent("ana"), LogIndex(seat))];
    floor.apply(Command::GiveAgents(GiveAgents { agents }));
}

#[test]
fn agent_migrates_only_when_logged_out_and_returns_with_newer_placement() {
    let mut floor = Floor::new();
    floor.apply(Command::RaiseVersion(MOVES_SINCE));
    let session = floor.log_in("ana");
    give(&mut floor, 0);
    let record = |floor: &Floor| floor.state().agent(&agent("ana")).unwrap().clone();
    assert_eq!(record(&floor).left_seat, None, "ana is still signed in");
    let log_out = LogOut {
        agent: agent("ana"),
        request_id: floor.fresh(),
        session,
        device: None,
    };
    floor.ask(Command::LogOut(log_out)).unwrap();
    give(&mut floor, 0);
    assert_eq!(record(&floor).left_seat, Some(LogIndex(0)));
    let log_in = |floor: &mut Floor, seat| {
        let log_in = LogIn {
            agent: agent("ana"),
            request_id: floor.fresh(),
            device: DeviceId::new("desk").unwrap(),
            session: None,
            intent: Intent::Ready,
            site: site("fra"),
            seat: LogIndex(seat),
        };
        floor.ask(Command::LogIn(log_in))
    };
    let refused = log_in(&mut floor, 0).unwrap_err();
    assert!(matches!(refused, Refusal::BucketElsewhere { .. }));
    log_in(&mut floor, 9).unwrap();
}

#[test]
fn agents_of_one_contract_migrate_together() {
    let mut floor = Floor::with(|plan| {
        for name in ["ana", "ben"] {
            plan.agents.get_mut(&agent(name)).unwrap().pool = Pool::Outsourcer;
        }
        let fra = plan.sites.get_mut(&site("fra")).unwrap();
        fra.outsourced_max = Some(2);
    });
    floor.apply(Command::RaiseVersion(CONTRACTS_SINCE));
    let session = floor.log_in("ben");
    let asked = ["ana", "ben", "cem"].map(|name| (agent(name), LogIndex(0)));
    let free = |floor: &Floor| {
        let free = floor.state().may_go(&asked).into_iter();
        free.map(|(name, _)| name.to_string()).collect::<Vec<_>>()
    };
    assert_eq!(free(&floor), ["cem"], "ana shares a contract with ben, who is signed in");
    let log_out = LogOut {
        agent: agent("ben"),
        request_id: floor.fresh(),
        session,
        device: None,
    };
    floor.ask(Command::LogOut(log_out)).unwrap();
    assert_eq!(free(&floor), ["ana", "ben", "cem"]);
}

#[test]
fn cell_without_bucket_assignment_accepts_all_customers() {
    let mut floor = Floor::new();
    assert!(!elsewhere(&mut floor, "zoe"));
}

#[test]
fn assigning_owned_buckets_is_a_no_op() {
    let mut floor = Floor::new();
    floor.apply(Command::RaiseVersion(MachineVersion(2)));
    floor.apply(buckets_of(&["zoe", "yan"]));
    let before = floor.state().meta().buckets.clone();
    assert!(floor.apply(buckets_of(&["zoe"])).events.is_empty());
    assert_eq!(floor.state().meta().buckets, before);
}
