//! Tests of transactions, scans and snapshots.

use std::collections::BTreeMap;

use proptest::prelude::*;

use crate::limits::{CHANGES_MAX, RECORD_BYTES_MAX};
use crate::*;

fn key(id: &str) -> Key {
    Key::new("user", id)
}

fn user(id: &str, index_keys: &[&str]) -> Record {
    let index_keys = index_keys.iter().map(|key| Box::from(*key)).collect();
    Record { index_keys, ..Record::new(key(id), vec![7; 100]) }
}

fn put(puts: impl IntoIterator<Item = Record>) -> Txn {
    Txn { puts: puts.into_iter().collect(), quota_bytes: u64::MAX, ..Txn::default() }
}

fn apply(store: &mut Records, txn: Txn) -> TxnResult {
    store.apply(&txn, Time::default())
}

fn ids(records: impl IntoIterator<Item = std::sync::Arc<Record>>) -> Vec<String> {
    records.into_iter().map(|record| record.key.id().to_owned()).collect()
}

#[test]
fn failed_precondition_changes_nothing() {
    let mut store = Records::default();
    apply(&mut store, put([user("ann", &["mail/a"])])).unwrap();
    let before = store.clone();
    let failing = [
        Precondition::Absent(key("ann")),
        Precondition::Revision(key("ann"), 2),
        Precondition::Revision(key("bob"), 0),
        Precondition::IndexKeyUnused(key("bob"), "mail/a".into()),
    ];
    for failing in failing {
        let holding = Precondition::IndexKeyUnused(key("ann"), "mail/a".into());
        let txn = Txn {
            preconditions: vec![holding, failing],
            events: vec![Event::default()],
            ..put([user("bob", &[])])
        };
        assert_eq!(apply(&mut store, txn), Err(TxnError::PreconditionFailed { index: 1 }));
        assert_eq!(store, before);
    }
}

#[test]
fn full_store_refuses_growth_but_allows_updates_and_deletes() {
    let mut store = Records::default();
    apply(&mut store, put([user("ann", &[]), user("bob", &[])])).unwrap();
    let full = |txn| Txn { quota_bytes: 1, ..txn };
    let refused = apply(&mut store, full(put([user("eve", &[])])));
    assert_eq!(refused, Err(TxnError::QuotaExceeded { limit: 1 }));
    apply(&mut store, full(put([user("ann", &[])]))).unwrap();
    apply(&mut store, full(Txn { deletes: vec![key("ann"), key("bob")], ..put([]) })).unwrap();
    assert_eq!(store.usage(), Usage::default());
}

#[test]
fn invalid_transactions_are_refused() {
    let mut store = Records::default();
    let twice = Txn { deletes: vec![key("a")], ..put([user("a", &[])]) };
    for txn in [put([user("", &[])]), put([user("a\0b", &[])]), put([user("a", &[""])]), twice] {
        assert_eq!(apply(&mut store, txn), Err(TxnError::InvalidKey));
    }
    let large = Record::new(key("a"), vec![0; RECORD_BYTES_MAX as usize]);
    assert!(matches!(apply(&mut store, put([large])), Err(TxnError::TooLarge { .. })));
}

#[test]
fn timers_and_expiries_are_ordered_by_time() {
    let mut store = Records::default();
    let timed = |key, at| Record { due_at_ms: at, expires_at_ms: at, ..Record::new(key, vec![]) };
    let records = [timed(key("a"), 9), timed(key("b"), 3), timed(Key::new("users", "c"), 5)];
    apply(&mut store, put(records.into_iter().chain([user("d", &["x"])]))).unwrap();
    assert_eq!(ids(store.timers("user")), ["b", "a"]);
    assert_eq!(ids(store.expired("user", 8)), ["b"]);
    assert_eq!(ids(store.expired("user", 9)), ["b", "a"]);
    assert_eq!(ids(store.of_kind("user")), ["a", "b", "d"]);
    apply(&mut store, put([user("b", &[])])).unwrap();
    assert_eq!(ids(store.timers("user")), ["a"]);
}

#[test]
fn reading_trimmed_events_reports_it() {
    let mut store = Records::default();
    apply(&mut store, Txn { events: vec![Event::default(); 3], ..put([]) }).unwrap();
    apply(&mut store, Txn { trim_feed_through: 1, ..put([]) }).unwrap();
    let page = |after| store.query(&Query::Events { after, limit: 1 });
    assert!(page(0).truncated && !page(1).truncated);
    assert_eq!(page(0).events[0].sequence, 2);
}

#[test]
fn redaction_removes_only_the_topic_of_the_named_events() {
    let event = |names: &[&str]| Event {
        data: names.iter().map(|name| ((*name).to_owned(), "value".to_owned())).collect(),
        ..Event::default()
    };
    let with_topic = event(&["queue", "topic"]);
    let mut store = Records::default();
    apply(&mut store, Txn { events: vec![with_topic.clone(); 3], ..put([]) }).unwrap();
    let redaction = Txn { trim_feed_through: 1, redacted_events: vec![1, 2, 2, 9], ..put([]) };
    apply(&mut store, redaction).unwrap();
    let left = Vec::from_iter(store.events_after(0).map(|entry| entry.event.clone()));
    assert_eq!(left, [event(&["queue"]), with_topic]);
    assert_eq!(store.feed_bytes(), left.iter().map(Event::bytes).sum::<u64>());
}

#[test]
fn revision_index_finds_each_record_at_its_last_write() {
    let mut store = Records::default();
    for id in ["a", "b", "c", "a"] {
        apply(&mut store, put([user(id, &[REVISION_INDEX, "z"])])).unwrap();
    }
    assert_eq!(ids(store.written_after("user", 0)), ["b", "c", "a"]);
    assert_eq!(ids(store.written_after("user", 3)), ["a"]);
}

#[test]
fn watch_reports_changed_keys_or_that_it_fell_behind() {
    let mut store = Records::default();
    apply(&mut store, put([user("a", &[])])).unwrap();
    apply(&mut store, put([user("b", &[]), Record::new(Key::new("other", "c"), vec![])])).unwrap();
    let watch = Query::Changes { kind: "user".into(), after: 1 };
    assert_eq!(store.query(&watch).changed, [key("b")]);
    assert!(!store.query(&watch).truncated);
    for _ in 0..CHANGES_MAX {
        apply(&mut store, put([user("a", &[])])).unwrap();
    }
    assert!(store.query(&watch).truncated);
}

proptest! {
    #[test]
    fn paged_scans_and_snapshots_agree_with_a_plain_map(
        writes in prop::collection::vec(("[ab]{1,3}", prop::option::of("[xy]{1,2}")), 0..40),
        (start, end) in ("[abxy\0]{0,2}", "[abxy]{0,2}"),
        (by_index, reverse, limit) in (any::<bool>(), any::<bool>(), 1..4_u32),
    ) {
        let (mut store, mut model) = (Records::default(), BTreeMap::new());
        let neighbors = ["use", "user2"].map(|kind| Record { key: Key::new(kind, "a"), ..user("a", &["x"]) });
        apply(&mut store, put(neighbors)).unwrap();
        for (id, index_key) in writes {
            let txn = match &index_key {
                Some(index_key) => put([user(&id, &[index_key])]),
                None => Txn { deletes: vec![key(&id)], ..put([]) },
            };
            let events = vec![Event::default()];
            apply(&mut store, Txn { events, ..txn }).unwrap();
            model.insert(id, index_key);
        }
        let mut restored = Records::default();
        store.parts().try_for_each(|part| restored.restore(part)).unwrap();
        prop_assert_eq!(&restored, &store);

        let live = model.into_iter().filter_map(|(id, index_key)| Some((index_key?, id)));
        let mut expected: Vec<_> = live
            .map(|(index_key, id)| (if by_index { format!("{index_key}\0{id}") } else { id.clone() }, id))
            .filter(|(position, _)| *position >= start && (end.is_empty() || *position < end))
            .collect();
        expected.sort();
        if reverse {
            expected.reverse();
        }
        let order = if by_index { Order::IndexKey } else { Order::Id };
        let mut scan = Scan { kind: "user".into(), order, start, end, reverse, limit, ..Scan::default() };
        let mut found = Vec::new();
        loop {
            let page = restored.query(&Query::Scan(scan.clone()));
            found.extend(ids(page.records));
            scan.cursor = page.next_cursor;
            if scan.cursor.is_empty() {
                break;
            }
        }
        prop_assert_eq!(found, expected.into_iter().map(|(_, id)| id).collect::<Vec<_>>());
    }
}

#[test]
fn revisions_and_events_continue_above_the_era_and_survive_a_snapshot() {
    let mut store = Records::default();
    store.append_event(crate::Event::default(), 0);
    let era = crate::Era::above(5_000_000);
    store.begin_era(era, "cluster", 0, 7);
    let sequences = Vec::from_iter(store.events_after(0).map(|event| event.sequence));
    assert_eq!(sequences, [1, era.number() + 1]);
    assert!(store.revision() > era.number());

    let mut restored = Records::default();
    store.parts().for_each(|part| restored.restore(part).unwrap());
    assert_eq!((restored.era(), &restored), (era, &store));
    assert_eq!(restored.restored_until_ms(), 7);
}
