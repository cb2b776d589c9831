//! Tests that inconsistent replica observations are detected.

use acd::command::{self, Command, Open};
use bytes::Bytes;
use prost::Message as _;
use proto_internal::raft::v1::EntryBody;
use proto_internal::raft::v1::entry_body::Kind;
use types::ids::{RequestId, RoutingConfigVersion};
use types::routing_config::VersionedRoutingConfig;

use super::*;
use crate::invariants::fixtures::log_in;

fn record(index: u64, term: u64, payload: &'static [u8]) -> LogRecord {
    LogRecord { term, leader_node: term, index, payload: Bytes::from_static(payload) }
}

/// Builds the log of a cell that adopts the sample routing configuration and then applies
/// `commands`, one per second.
fn log_of(commands: Vec<Command>) -> Vec<LogRecord> {
    let config = VersionedRoutingConfig {
        version: RoutingConfigVersion(1),
        config: Arc::new(codec::routing_toml::parse(codec::routing_toml::SAMPLE).unwrap()),
    };
    let commands = std::iter::once(Command::ActivateRoutingConfig(config)).chain(commands);
    let records = (1..).zip(commands).map(|(index, command)| {
        let entry = command::Entry {
            at: types::ids::CellTime(1_000 * index),
            wall_ms: 0,
            command,
            txn: None,
        };
        let body =
            EntryBody { kind: Some(Kind::Command(codec::cell::encode_entry(&entry).into())) };
        LogRecord { payload: body.encode_to_vec().into(), ..record(index, 1, b"") }
    });
    std::iter::once(record(0, 1, b"")).chain(records).collect()
}

fn open(customer: &str) -> Command {
    Command::Open(Open::new(
        RequestId::new(customer).unwrap(),
        "web-us".parse().unwrap(),
        customer.parse().unwrap(),
        "iad".parse().unwrap(),
    ))
}

#[test]
fn detects_two_leaders_in_one_term() {
    let mut groups = GroupChecker::default();
    let [first, other] = [0, 1].map(|node| Incarnation { node, number: 3 });
    assert_eq!(groups.record_leader(first, 1, 5), Ok(()));
    assert_eq!(groups.record_leader(first, 1, 5), Ok(()));
    assert_eq!(groups.record_leader(other, 2, 5), Ok(()), "another group");
    let found = groups.record_leader(other, 1, 5).unwrap_err();
    assert_eq!(found.rule, "election safety");
    assert_eq!(groups.elections(), 2);
}

#[test]
fn detects_different_entry_at_applied_index() {
    let mut groups = GroupChecker::default();
    for index in 0..3 {
        assert_eq!(groups.record_applied(0, 1, &record(index, 1, b""), None), Ok(true));
        assert_eq!(groups.record_applied(1, 1, &record(index, 1, b""), None), Ok(false));
    }
    let other_term = groups.record_applied(2, 1, &record(1, 2, b""), None).unwrap_err();
    assert_eq!(other_term.rule, "committed entries are immutable");
    let other_content = groups.record_applied(2, 1, &record(2, 1, b"x"), None).unwrap_err();
    assert_eq!(other_content.rule, "committed entries are immutable");
    let gap = groups.record_applied(2, 1, &record(4, 1, b""), None).unwrap_err();
    assert_eq!(gap.rule, "the log has no gap");
}

#[test]
fn detects_leader_with_incomplete_log() {
    let mut groups = GroupChecker::default();
    for index in 0..3 {
        groups.record_applied(0, 1, &record(index, 1, b""), None).unwrap();
    }
    assert_eq!(groups.check_elected(1, 1, 2, 2), Ok(()));
    let found = groups.check_elected(2, 1, 3, 1).unwrap_err();
    assert_eq!(found.rule, "leader completeness");
}

#[test]
fn detects_lost_entries_except_after_power_cut_or_departure() {
    let mut groups = GroupChecker::default();
    assert_eq!(groups.check_durability(0, 1, 7, 9), Ok(()));
    assert_eq!(groups.check_durability(0, 2, 0, 3), Ok(()), "another group");
    assert_eq!(groups.check_durability(0, 1, 2, 7), Ok(()));
    let found = groups.check_durability(0, 1, 2, 6).unwrap_err();
    assert_eq!(found.rule, "applied entries survive a restart");
    groups.record_power_loss(0);
    assert_eq!(groups.check_durability(0, 1, 2, 6), Ok(()));
    groups.record_departure(0, 2);
    assert!(groups.check_durability(0, 1, 0, 0).is_err(), "it has left another cell");
    groups.record_departure(0, 1);
    assert_eq!(groups.check_durability(0, 1, 0, 0), Ok(()));
}

#[test]
fn detects_different_state_with_same_hash() {
    let mut groups = GroupChecker::default();
    groups.record_applied(0, 1, &record(0, 1, b""), None).unwrap();
    let same = groups.cells().next().unwrap().1.clone();
    assert_eq!(groups.check_full_state(0, 1, &same, 0), Ok(true));
    assert_eq!(groups.check_full_state(0, 1, &same, 5), Ok(false), "not comparable");
    let mut other = same.clone();
    other.set_chain(acd::state::checkpoint::Digest([3; 16]));
    let found = groups.check_full_state(0, 1, &other, 0).unwrap_err();
    assert_eq!(found.rule, "replica state matches log replay");
}

#[test]
fn detects_wrong_control_state() {
    let mut groups = GroupChecker::default();
    let mut shown = ControlState::default();
    assert_eq!(groups.check_control_state(0, &shown), Ok(false), "no entry has been replayed");
    groups.record_applied(0, 0, &record(0, 1, b""), None).unwrap();
    assert_eq!(groups.check_control_state(0, &shown), Ok(true));
    shown.wall_ms = 7;
    let found = groups.check_control_state(0, &shown).unwrap_err();
    assert_eq!(found.rule, "replica state matches log replay");
    shown.applied.0 = 1;
    assert_eq!(groups.check_control_state(0, &shown), Ok(false), "not comparable");
}

#[test]
fn detects_wrong_state_hash() {
    let mut groups = GroupChecker::default();
    groups.record_applied(0, 1, &record(0, 1, b""), None).unwrap();
    let expected = groups.cells().next().unwrap().1.state().meta().chain.0;
    assert_eq!(groups.check_state_hash(0, 1, 0, expected), Ok(()));
    assert_eq!(groups.check_state_hash(0, 1, 7, [9; 16]), Ok(()), "not comparable");
    let found = groups.check_state_hash(0, 1, 0, [9; 16]).unwrap_err();
    assert_eq!(found.rule, "replica state matches log replay");
}

#[test]
fn detects_wrong_chain_when_first_node_reported_none() {
    let mut groups = GroupChecker::default();
    let first = record(0, 1, b"");
    let expected = ChainHash::default().next(1, 0, b"");
    assert_eq!(groups.record_applied(0, 1, &first, None), Ok(true));
    assert_eq!(groups.record_applied(1, 1, &first, Some(expected)), Ok(false));
    let other = groups.record_applied(2, 1, &first, Some(ChainHash([2; 16])));
    assert_eq!(other.unwrap_err().rule, "log matching");
    let second = groups.record_applied(0, 1, &record(1, 1, b""), Some(expected));
    assert_eq!(
        second.unwrap_err().rule,
        "log matching",
        "the first report of an entry is checked too"
    );
}

#[test]
fn detects_stats_that_differ_from_state() {
    let mut groups = GroupChecker::default();
    groups.record_applied(0, 1, &record(0, 1, b""), None).unwrap();
    assert_eq!(groups.check_stats(AppliedIndexes::new(), 0, CellStats::default()), Ok(()));
    let mut other = CellStats::default();
    other.agents.insert("ana".to_owned(), (25, 75));
    let found = groups.check_stats(AppliedIndexes::new(), 0, other).unwrap_err();
    assert_eq!(found.rule, "reported statistics match the cell state");
}

#[test]
fn stats_are_recorded_per_entry_and_shared_when_unchanged() {
    let mut groups = GroupChecker::default();
    let (mut shown, mut kept) = (Vec::new(), Vec::new());
    let commands = vec![open("ann"), log_in("grace-miller"), open("joe"), Command::tick()];
    for record in log_of(commands) {
        assert_eq!(groups.record_applied(0, 1, &record, None), Ok(true));
        let known = &groups.groups[&1];
        let state = known.verifier.state().unwrap().state();
        shown.push((record.index, stats_of(state)));
        kept.extend(known.stats_history.last().cloned());
    }
    for (index, stats) in shown {
        assert_eq!(groups.check_stats(AppliedIndexes::new(), index, stats), Ok(()));
    }
    let [.., before, opened, ticked] = &kept[..] else {
        panic!("expected at least three stats values, got {}", kept.len());
    };
    assert_ne!(before, opened);
    assert!(Arc::ptr_eq(opened, ticked));
}

#[test]
fn next_sweep_detects_agent_in_second_cell() {
    let mut groups = GroupChecker::default();
    let both = log_of(vec![log_in("grace-miller")]);
    let (login, before) = both.split_last().unwrap();
    for record in &both {
        assert_eq!(groups.record_applied(0, 1, record, None), Ok(true));
    }
    for record in before {
        assert_eq!(groups.record_applied(0, 2, record, None), Ok(true));
    }
    assert_eq!(groups.sweep(), Ok(()));
    assert_eq!(groups.sweep(), Ok(()), "nothing was applied since");
    assert_eq!(groups.record_applied(0, 2, login, None), Ok(true));
    assert_eq!(groups.sweep().unwrap_err().rule, single_cell::RULE);
}
