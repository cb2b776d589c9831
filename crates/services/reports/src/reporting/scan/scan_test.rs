//! Tests that a scan reads only the records of its period.

use kit::{DAY_MS, Entity, HOUR_MS};
use records::{Key, Record, Records, Time, Txn};

use crate::reporting::facts::{Entry, Series};
use crate::reporting::stored::{CellRows, CellScan, Fact, FactBlock, Output, Presence, StatusDay};

pub(crate) fn record<E: Entity>(entity: &E) -> Record {
    Record {
        index_keys: entity.index_keys().into_iter().map(Box::from).collect(),
        expires_at_ms: entity.expires_at_ms(),
        ..Record::new(Key::new(E::KIND, &entity.id()), entity.encode_to_vec())
    }
}

/// Makes a record fail any scan that reads it.
fn unreadable(record: Record) -> Record {
    Record { value: vec![0xff].into(), ..record }
}

/// Returns a block with one offered conversation on each of these days.
fn block(first_number: u64, days: &[u64]) -> Record {
    let entries = Vec::from_iter((first_number..).zip(days).map(|(number, day)| Entry {
        fact: Fact { number, opened_wall_ms: day * DAY_MS, is_offered: true, ..Fact::default() },
        ..Entry::default()
    }));
    record(&FactBlock::pack(Series::Conversations.block_id(first_number), &entries, 0))
}

/// Returns a day on which an agent's status changes at 01:00.
fn status(agent: &str, day: u32, presence: Presence) -> Record {
    let mut changes = StatusDay { agent: agent.to_owned(), day, ..StatusDay::default() };
    changes.push(HOUR_MS, presence);
    record(&changes)
}

/// Scans the days 100 to 102.
fn scan(output: Output, puts: Vec<Record>) -> CellRows {
    let mut records = Records::default();
    records.write(&Txn { puts, ..Txn::default() }, Time::default(), None);
    let scan = CellScan {
        output: output.into(),
        edges: vec![100 * DAY_MS, 103 * DAY_MS],
        slots: vec![0],
        measure: "offered".to_owned(),
        limit: 10,
        ..CellScan::default()
    };
    scan.run(&records, 1_000 * DAY_MS).unwrap()
}

#[test]
fn each_block_of_the_period_is_read_once_and_no_other() {
    let mut blocks = vec![
        unreadable(block(0, &[99])),
        block(5, &[5, 103]),
        block(10, &[99, 100, 101, 102, 103]),
        unreadable(block(20, &[103, 104])),
    ];
    // These need more than one page.
    blocks.extend((100..1_600).map(|number| block(number, &[101])));
    assert_eq!(scan(Output::Facts, blocks).total, 1_503);
}

#[test]
fn status_continues_from_the_last_day_before_the_period() {
    let days = vec![
        unreadable(status("ann", 10, Presence::NotReady)),
        status("ann", 20, Presence::Ready),
        status("ann", 101, Presence::Unspecified),
        unreadable(status("ann", 103, Presence::Ready)),
        status("ann-2", 99, Presence::Unspecified),
        status("ann/2", 102, Presence::NotReady),
    ];
    let rows = scan(Output::Statuses, days).rows;
    let periods = Vec::from_iter(rows.iter().map(|row| (&*row.key, row.position..row.numbers[0])));
    let expected = [
        ("ann", 100 * DAY_MS..101 * DAY_MS + HOUR_MS),
        ("ann/2", 102 * DAY_MS + HOUR_MS..103 * DAY_MS),
    ];
    assert_eq!(periods, expected);
}
