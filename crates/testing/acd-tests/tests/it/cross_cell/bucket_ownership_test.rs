//! Tests for the ownership of customer hash buckets (the partitions that decide which cell serves a
//! customer) and for migrating customers and agents between cells. A cell with assigned buckets
//! refuses to open conversations for customers of other buckets.

use std::collections::BTreeMap;
use std::sync::Arc;

use acd::command::refusal::Refusal;
use acd::command::*;
use acd::testing::*;
use types::buckets::{Bucket, BucketSet, OwnedBuckets};
use types::ids::*;
use types::routing_config::Pool;

/// Builds a command that gives the cell the hash buckets of these customers, so that it serves
/// them. They use channel account `web` of site `fra`.
fn assign_buckets(customers: &[&str]) -> Command {
    let mut set = BucketSet::default();
    for name in customers {
        let customer = CustomerKey::new(name).unwrap();
        let web = AccountId::new("web").unwrap();
        set.add(Bucket::for_customer(&test_config().tenant, &web, &customer));
    }
    Command::AssignBuckets(Arc::new(OwnedBuckets {
        regions: BTreeMap::from([(site("fra"), set)]),
        owns_unlisted_regions: false,
    }))
}

fn is_wrong_cell(acd: &mut TestAcd, customer: &str) -> bool {
    let open = acd.open_command(customer);
    let refused = acd.submit(Command::Open(open));
    matches!(refused, Err(Refusal::WrongCell { retry_after_ms }) if retry_after_ms > 0)
}

#[test]
fn open_for_unowned_bucket_is_refused_with_retry_hint() {
    let mut acd = TestAcd::new();
    acd.apply(assign_buckets(&["zoe"]));
    acd.open("zoe");
    assert!(is_wrong_cell(&mut acd, "yan"));
    acd.apply(assign_buckets(&["yan"]));
    assert!(
        is_wrong_cell(&mut acd, "yan"),
        "a later assignment for a known region is stale and must be ignored"
    );
}

fn take_region(customers: &[&str], is_last_batch: bool) -> Command {
    let web = AccountId::new("web").unwrap();
    let named = |name: &&str| CustomerThread {
        account: web.clone(),
        customer: CustomerKey::new(name).unwrap(),
        thread: None,
    };
    Command::TakeRegion(Arc::new(TakeRegion {
        region: site("fra"),
        from: CellId(7),
        customers: customers.iter().map(named).collect(),
        is_last_batch,
    }))
}

#[test]
fn cell_that_handed_over_region_serves_only_open_conversations() {
    let mut acd = TestAcd::new();
    acd.open("zoe");
    let give = || Command::GiveRegion(site("fra"));
    acd.apply(give());
    assert!(is_wrong_cell(&mut acd, "yan"));
    let again = acd.open_command("zoe");
    assert!(acd.opened(again).existing);
    assert!(acd.apply(give()).events.is_empty());
    acd.apply(assign_buckets(&["yan"]));
    assert!(is_wrong_cell(&mut acd, "yan"), "a stale assignment must be ignored");
    let shards = 0..acd.state().customer_shard_count();
    let active = shards.flat_map(|part| acd.state().active_customers(part, &site("fra")));
    let active: Vec<String> = active.map(|named| named.customer.to_string()).collect();
    assert_eq!(active, ["zoe"]);
}

#[test]
fn migrated_customer_can_open_once_previous_cell_clears_them() {
    let mut acd = TestAcd::new();
    acd.apply(assign_buckets(&[]));
    acd.apply(take_region(&["zoe"], false));
    assert!(is_wrong_cell(&mut acd, "yan"), "the list of active customers may still be incomplete");
    acd.apply(take_region(&[], true));
    acd.open("yan");
    assert!(is_wrong_cell(&mut acd, "zoe"));
    let cleared_by_cell = Some(CellId(7));
    let open = Open { cleared_by_cell, ..acd.open_command("zoe") };
    let first = acd.opened(open);
    assert!(!first.existing);
    assert!(
        acd.apply(take_region(&["zoe"], false)).events.is_empty(),
        "a late batch must be ignored"
    );
    let again = acd.open_command("zoe");
    assert_eq!(acd.opened(again).conversation, first.conversation);
}

fn give(acd: &mut TestAcd, placement: u64) {
    let agents = vec![(agent("ana"), LogIndex(placement))];
    acd.apply(Command::GiveAgents(GiveAgents { agents }));
}

#[test]
fn agent_migrates_only_when_logged_out_and_returns_with_newer_placement() {
    let mut acd = TestAcd::new();
    let session = acd.log_in("ana");
    give(&mut acd, 0);
    let record = |acd: &TestAcd| acd.state().agent(&agent("ana")).unwrap().clone();
    assert_eq!(record(&acd).departed_placement, None, "ana is still signed in");
    let log_out =
        LogOut { agent: agent("ana"), request_id: acd.next_request_id(), session, device: None };
    acd.submit(Command::LogOut(log_out)).unwrap();
    give(&mut acd, 0);
    assert_eq!(record(&acd).departed_placement, Some(LogIndex(0)));
    let log_in = |acd: &mut TestAcd, placement| {
        let log_in = LogIn {
            agent: agent("ana"),
            request_id: acd.next_request_id(),
            device: DeviceId::new("desk").unwrap(),
            session: None,
            status: AgentStatus::Ready,
            site: site("fra"),
            placement: LogIndex(placement),
        };
        acd.submit(Command::LogIn(log_in))
    };
    let refused = log_in(&mut acd, 0).unwrap_err();
    assert!(matches!(refused, Refusal::WrongCell { .. }));
    log_in(&mut acd, 9).unwrap();
}

#[test]
fn agents_of_one_contract_migrate_together() {
    let mut acd = TestAcd::with(|config| {
        for name in ["ana", "ben"] {
            config.agents.get_mut(&agent(name)).unwrap().pool = Pool::Outsourcer;
        }
        let fra = config.sites.get_mut(&site("fra")).unwrap();
        fra.outsourced_max = Some(2);
    });
    let session = acd.log_in("ben");
    let candidates = ["ana", "ben", "cem"].map(|name| (agent(name), LogIndex(0)));
    let movable = |acd: &TestAcd| {
        let movable = acd.state().movable_agents(&candidates).into_iter();
        movable.map(|(name, _)| name.to_string()).collect::<Vec<_>>()
    };
    assert_eq!(movable(&acd), ["cem"], "ana shares a contract with ben, who is signed in");
    let log_out =
        LogOut { agent: agent("ben"), request_id: acd.next_request_id(), session, device: None };
    acd.submit(Command::LogOut(log_out)).unwrap();
    assert_eq!(movable(&acd), ["ana", "ben", "cem"]);
}

#[test]
fn cell_without_bucket_assignment_accepts_all_customers() {
    let mut acd = TestAcd::new();
    assert!(!is_wrong_cell(&mut acd, "zoe"));
}

#[test]
fn assigning_owned_buckets_is_a_no_op() {
    let mut acd = TestAcd::new();
    acd.apply(assign_buckets(&["zoe", "yan"]));
    let before = acd.state().meta().buckets.clone();
    assert!(acd.apply(assign_buckets(&["zoe"])).events.is_empty());
    assert_eq!(acd.state().meta().buckets, before);
}

#[test]
fn only_the_migrated_thread_waits_for_the_previous_cell() {
    let mut acd = TestAcd::new();
    acd.apply(assign_buckets(&[]));
    acd.apply(take_region(&["zoe"], true));
    let other = Open { thread: Some("mail:1".parse().unwrap()), ..acd.open_command("zoe") };
    acd.opened(other);
    assert!(is_wrong_cell(&mut acd, "zoe"));
}
