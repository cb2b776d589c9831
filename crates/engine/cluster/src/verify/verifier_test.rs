//! Tests that feed individual entries to the verifier.

use std::sync::Arc;

use acd::Cell;
use acd::command::{Command, Entry, LeaderStarted};
use acd::state::checkpoint::{ChainHashes, Digest};
use bytes::Bytes;
use codec::cell::HashChainApplier;
use prost::Message as _;
use proto_internal::raft::v1::EntryBody;
use proto_internal::raft::v1::entry_body::Kind;
use storage::{ChainHash, LogRecord};
use types::ids::{CellId, CellTime, LogIndex};

use super::rules;
use super::verifier::Verifier;

const LOG: ChainHash = ChainHash([7; 16]);

fn entry(at: u64, command: Command) -> Entry {
    Entry { at: CellTime(at), wall_ms: at, command, txn: None }
}

fn record(index: u64, command: Command) -> LogRecord {
    let encoded = codec::cell::encode_entry(&entry(index, command));
    let body = EntryBody { kind: Some(Kind::Command(encoded.into())) };
    LogRecord { term: 1, leader_node: 1, index, payload: Bytes::from(body.encode_to_vec()) }
}

/// Returns a snapshot at index 1 and the state machine's running hash at that point.
fn snapshot() -> (Cell, Digest) {
    let mut cell = Cell::new(CellId(1));
    let first = entry(1, Command::MatchMore);
    HashChainApplier::default().apply(&mut cell, LogIndex(1), &first);
    let machine = cell.state().meta().chain;
    (cell, machine)
}

fn checkpoint_record(machine: Digest) -> LogRecord {
    let mark = ChainHashes { index: LogIndex(1), log: Digest(LOG.0), machine };
    record(2, Command::Checkpoint(mark))
}

#[test]
fn checkpoint_at_the_snapshot_index_is_compared_with_the_snapshot() {
    let (cell, machine) = snapshot();
    let mut verifier =
        Verifier::cell(CellId(1), Some((cell.clone(), 1, Some(LOG))), Arc::default());
    verifier.replay(&checkpoint_record(machine), LOG).unwrap();
    assert_eq!(verifier.stats.checkpoints, 1);
    let mut verifier = Verifier::cell(CellId(1), Some((cell, 1, Some(LOG))), Arc::default());
    let violation = verifier.replay(&checkpoint_record(Digest([9; 16])), LOG).unwrap_err();
    assert_eq!(violation.index, 2);
    assert_eq!(violation.rule, rules::MACHINE_CHAIN);
}

#[test]
fn checkpoint_at_an_unknown_index_is_not_counted() {
    let (cell, _) = snapshot();
    let mut verifier = Verifier::cell(CellId(1), Some((cell, 1, None)), Arc::default());
    verifier.replay(&checkpoint_record(Digest([9; 16])), LOG).unwrap();
    assert_eq!(verifier.stats.checkpoints, 0);
}

#[test]
fn term_without_a_leader_start_is_a_violation() {
    let of_term = |index, term, command| LogRecord { term, ..record(index, command) };
    let start = |wall_ms| {
        Command::LeaderStarted(LeaderStarted {
            wall_ms,
            without_leader_ms: 0,
            after_restart_of_all: false,
        })
    };
    let mut verifier = Verifier::cell(CellId(1), None, Arc::default());
    verifier.replay(&of_term(0, 1, start(1)), LOG).unwrap();
    verifier.replay(&of_term(1, 1, Command::MatchMore), LOG).unwrap();
    verifier.replay(&of_term(2, 2, start(2)), LOG).unwrap();
    verifier.replay(&of_term(3, 2, Command::MatchMore), LOG).unwrap();
    let violation = verifier.replay(&of_term(4, 3, Command::MatchMore), LOG);
    assert_eq!(violation.unwrap_err().rule, rules::BARRIER);
}
