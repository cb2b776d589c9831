//! Tests for taking, exporting and restoring snapshots.

use acd::testing::*;
use acd::{Cell, LoadError, SnapshotRecord};
use types::ids::*;

#[test]
fn snapshot_is_isolated_from_later_changes() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open_and_accept("zoe");
    let snapshot = acd.cell.freeze();
    let before: Vec<SnapshotRecord> = snapshot.records().collect();
    acd.customer_sends(id, "later");
    acd.open("yan");
    let after: Vec<SnapshotRecord> = snapshot.records().collect();
    assert!(before == after);
}

#[test]
fn snapshot_records_have_stable_order_and_restore_same_state() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    for n in 0..20 {
        acd.open(&format!("c{n}"));
    }
    let records: Vec<SnapshotRecord> = acd.cell.freeze().records().collect();
    let again: Vec<SnapshotRecord> = acd.cell.freeze().records().collect();
    assert!(records == again);
    let mut loaded = Cell::from_records(records).unwrap();
    assert!(loaded == acd.cell);
    acd::invariants::check_invariants(loaded.state()).unwrap();
    let entry = acd::command::Entry {
        at: CellTime(acd.now_ms + 30_000),
        wall_ms: 0,
        command: acd::command::Command::tick(),
        txn: None,
    };
    let index = LogIndex(acd.index + 1);
    assert_eq!(loaded.apply(index, &entry), acd.cell.apply(index, &entry));
}

#[test]
fn snapshot_without_metadata_or_config_is_rejected() {
    let acd = TestAcd::new();
    let records: Vec<SnapshotRecord> = acd.cell.freeze().records().collect();
    assert_eq!(Cell::from_records(records[1..].to_vec()), Err(LoadError::NoMeta));
    let without = records
        .iter()
        .filter(|record| !matches!(record, SnapshotRecord::RoutingConfig(_)))
        .cloned();
    assert_eq!(
        Cell::from_records(without),
        Err(LoadError::RoutingConfigMissing { version: RoutingConfigVersion(1) })
    );
    let twice = [records[0].clone(), records[0].clone()];
    assert_eq!(Cell::from_records(twice), Err(LoadError::SecondMeta));
}

#[test]
fn restored_replica_quarantines_in_same_order_as_original() {
    let mut acd = TestAcd::with(|config| {
        let law = types::routing_config::Requirement::Skill(
            skill("law"),
            types::routing_config::Level(1),
        );
        config.queues.get_mut(&queue("billing")).unwrap().requires = vec![law];
        let ana = config.agents.get_mut(&agent("ana")).unwrap();
        ana.skills.insert(skill("law"), types::routing_config::Level(1));
    });
    // The original creates the routing class of billing first, whereas a restored replica creates
    // that of sales first.
    let first = acd.open_in("first", "billing");
    acd.close_by(first, supervisor()).unwrap();
    for (customer, name) in [("a", "sales"), ("b", "billing"), ("c", "sales")] {
        let mut open = acd.open_command(customer);
        open.queue = Some(queue(name));
        open.display_name = IN_MATCHING.into();
        acd.opened(open);
    }
    let mut restored = Cell::from_records(acd.cell.freeze().records()).unwrap();
    let request_id = acd.next_request_id();
    let command = acd::command::Command::LogIn(acd::command::LogIn {
        agent: agent("ana"),
        request_id,
        device: device("desk"),
        session: None,
        status: acd::command::AgentStatus::Ready,
        site: site("fra"),
        placement: LogIndex(0),
    });
    let entry = acd::command::Entry {
        at: CellTime(acd.now_ms),
        wall_ms: 1_700_000_000_000 + acd.now_ms,
        command: command.clone(),
        txn: None,
    };
    let again = restored.apply(LogIndex(acd.index + 1), &entry);
    let original = acd.apply(command);
    let is_quarantine =
        |event: &&acd::event::Event| matches!(event, acd::event::Event::Quarantined { .. });
    assert_eq!(original.events.iter().filter(is_quarantine).count(), 3);
    assert_eq!(again, original);
    assert!(restored == acd.cell);
}
