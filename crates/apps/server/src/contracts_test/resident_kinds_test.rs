//! Tests that [`RESIDENT_KINDS`] names the kinds that other crates define.

use kit::{FeedEvent, Snapshot, Transaction, Worker, WorkerBacklog};
use proto_api::v1::Refusal;
use records::{Key, RESIDENT_KINDS, Record, Records, Time, Txn};

struct Idle;

impl Worker for Idle {
    fn name(&self) -> &'static str {
        "idle"
    }

    fn handle(
        &self,
        _cell: u32,
        _records: &Snapshot,
        _entry: &FeedEvent,
        _writes: &mut Transaction,
    ) -> Result<(), Refusal> {
        Ok(())
    }
}

#[test]
fn kinds_that_routing_reads_are_resident() {
    for kind in [
        ports::requests::CONVERSATION_GRANT,
        ports::requests::shared_records::customer_records::TOMBSTONE,
        types::routing_config::QUEUE_REINFORCEMENT,
    ] {
        assert!(RESIDENT_KINDS.contains(&kind), "{kind}");
    }
}

/// The cursor's kind is private, so this looks for the kind whose corrupt record a worker notices.
#[test]
fn cursors_of_workers_are_resident() {
    let is_cursor = |kind: &str| {
        let puts = vec![Record::new(Key::new(kind, Idle.name()), vec![0xff])];
        let mut records = Records::default();
        records.write(&Txn { puts, ..Txn::default() }, Time::default(), None);
        WorkerBacklog::of(&Idle, 1, &Snapshot(records)).is_err()
    };
    assert!(RESIDENT_KINDS.into_iter().any(is_cursor));
}
