//! Tests of a store that has a table, against one that keeps everything in memory.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use proptest::prelude::*;

use crate::table::Detached;
use crate::*;

/// `cursor` is resident, and `user` is not.
const KINDS: [&str; 2] = ["cursor", "user"];

#[derive(Clone, Default)]
struct MapTable {
    revision: u64,
    rows: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl MapTable {
    fn merge(&mut self, sealed: &Sealed) {
        for (key, value) in sealed.changes() {
            match value {
                Some(value) => self.rows.insert(key.to_vec(), value),
                None => self.rows.remove(&*key),
            };
        }
        self.revision = sealed.revision().unwrap_or(self.revision);
    }
}

impl Table for MapTable {
    fn revision(&self) -> u64 {
        self.revision
    }

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, ReadError> {
        Ok(self.rows.get(key).cloned())
    }

    fn range(
        &self,
        keys: Range<&[u8]>,
        reverse: bool,
        limit: usize,
    ) -> Result<Vec<Row>, ReadError> {
        let rows = self.rows.range(keys.start.to_vec()..keys.end.to_vec());
        let rows = rows.map(|(key, value)| (key.clone(), value.clone()));
        Ok(if reverse { rows.rev().take(limit).collect() } else { rows.take(limit).collect() })
    }
}

/// The last step of a checkpoint that succeeds.
#[derive(Debug, Clone, Copy, PartialEq, PartialOrd)]
enum Progress {
    Sealed,
    SnapshotWritten,
    Merged,
    Rebased,
}

#[derive(Debug, Clone)]
enum Step {
    Apply(Box<Txn>),
    Checkpoint(Progress),
    Crash,
}

/// A store with its files and its log.
#[derive(Default)]
struct Replica {
    store: Records,
    table: MapTable,
    snapshot: Vec<Part>,
    log: Vec<Txn>,
}

impl Replica {
    fn apply(&mut self, txn: &Txn) -> TxnResult {
        self.log.push(txn.clone());
        self.store.set_nonblocking();
        let prefetched = self.store.clone().read(|store| store.prefetch(txn)).unwrap();
        self.store.set_prefetched(Some(prefetched));
        self.store.apply(txn, Time::default())
    }

    fn checkpoint(&mut self, progress: Progress) {
        if !self.store.has_table() {
            self.store.set_table(Arc::new(MapTable::default())).unwrap();
        }
        let sealed = self.store.seal();
        if progress >= Progress::SnapshotWritten {
            self.snapshot = self.store.parts().collect();
            self.log.clear();
        }
        if progress >= Progress::Merged {
            self.table.merge(&sealed);
        }
        if progress >= Progress::Rebased {
            self.store.set_table(Arc::new(self.table.clone())).unwrap();
        }
    }

    fn crash(&mut self) {
        self.store = Records::default();
        self.snapshot.iter().for_each(|part| self.store.restore(part.clone()).unwrap());
        if self.store.has_table() {
            self.store.seal();
            self.store.set_table(Arc::new(self.table.clone())).unwrap();
        }
        for txn in std::mem::take(&mut self.log) {
            drop(self.apply(&txn));
        }
    }
}

fn key() -> impl Strategy<Value = Key> {
    (prop::sample::select(&KINDS[..]), "[a-e]").prop_map(|(kind, id)| Key::new(kind, &id))
}

fn record() -> impl Strategy<Value = Record> {
    let index_key = prop::sample::select(&["x", "xy", "y", REVISION_INDEX][..]);
    let index_keys = prop::collection::vec(index_key.prop_map(Box::from), 0..3);
    (key(), any::<u8>(), index_keys, 0..3_u64, 0..3_u64).prop_map(
        |(key, value, index_keys, due_at_ms, expires_at_ms)| Record {
            index_keys: index_keys.into(),
            due_at_ms,
            expires_at_ms,
            ..Record::new(key, vec![value])
        },
    )
}

fn txn() -> impl Strategy<Value = Txn> {
    let precondition = prop_oneof![
        key().prop_map(Precondition::Absent),
        (key(), 0..9_u64).prop_map(|(key, revision)| Precondition::Revision(key, revision)),
        key().prop_map(|key| Precondition::IndexKeyUnused(key, "x".into())),
    ];
    let event = Event { data: vec![("a".into(), "b".into())], ..Event::default() };
    (
        prop::option::weighted(0.3, precondition),
        prop::collection::vec(record(), 0..3),
        prop::collection::vec(key(), 0..2),
        (0..3_usize, 0..20_u64),
    )
        .prop_map(move |(precondition, puts, deletes, (events, trim_feed_through))| Txn {
            preconditions: Vec::from_iter(precondition),
            puts,
            deletes,
            events: vec![event.clone(); events],
            trim_feed_through,
            quota_bytes: 2_500,
            ..Txn::default()
        })
}

fn step() -> impl Strategy<Value = Step> {
    use Progress::{Merged, Rebased, Sealed, SnapshotWritten};
    let progress = prop::sample::select(vec![Sealed, SnapshotWritten, Merged, Rebased, Rebased]);
    prop_oneof![
        6 => txn().prop_map(|txn| Step::Apply(Box::new(txn))),
        2 => progress.prop_map(Step::Checkpoint),
        1 => Just(Step::Crash),
    ]
}

/// Returns the result of every kind of lookup.
fn lookups(store: &Records) -> (Vec<Vec<Arc<Record>>>, Vec<QueryResult>, impl PartialEq + use<>) {
    let mut lists = Vec::new();
    let mut pages = vec![store.query(&Query::Events { after: 1, limit: 0 })];
    for kind in KINDS {
        lists.push(store.of_kind(kind).collect());
        lists.push(store.find(kind, "x").collect());
        lists.push(store.timers(kind).collect());
        lists.push(store.expired(kind, 1).collect());
        lists.push(store.written_after(kind, 3).collect());
        for (order, reverse) in
            [(Order::Id, true), (Order::IndexKey, false), (Order::IndexKey, true)]
        {
            let scan = Scan { reverse, limit: 4, ..Scan::prefix(kind, order, "") };
            pages.push(store.query(&Query::Scan(scan)));
        }
    }
    let usage = (store.usage(), KINDS.map(|kind| store.usage_of(kind)));
    (lists, pages, (usage, store.feed_range(), store.feed_len()))
}

proptest! {
    #[test]
    fn crash_at_any_step_of_a_checkpoint_changes_nothing(
        steps in prop::collection::vec(step(), 0..60),
    ) {
        let mut model = Records::default();
        let mut replica = Replica::default();
        for step in steps {
            match step {
                Step::Apply(txn) => {
                    prop_assert_eq!(replica.apply(&txn), model.apply(&txn, Time::default()));
                }
                Step::Checkpoint(progress) => replica.checkpoint(progress),
                Step::Crash => replica.crash(),
            }
            prop_assert_eq!(&replica.store, &model);
            let found = replica.store.clone().read(|store| lookups(&store)).unwrap();
            prop_assert!(found == lookups(&model));
        }
    }
}

fn put_users(replica: &mut Replica, ids: Range<u32>) {
    let user = |id: u32| Record::new(Key::new("user", &id.to_string()), vec![0; 100]);
    let txn = Txn { puts: ids.map(user).collect(), quota_bytes: u64::MAX, ..Txn::default() };
    replica.apply(&txn).unwrap();
}

#[test]
fn checkpoint_frees_memory_and_the_next_snapshot_has_only_the_changes() {
    let mut replica = Replica::default();
    put_users(&mut replica, 0..1_000);
    replica.checkpoint(Progress::Rebased);
    assert_eq!(replica.store.unmerged_bytes(), 0);

    put_users(&mut replica, 0..3);
    assert_eq!(replica.store.parts().filter(|part| matches!(part, Part::Row(_))).count(), 3);
    assert_eq!(replica.store.read(|store| store.of_kind("user").count()), Ok(1_000));
}

#[test]
fn failed_read_is_an_error_and_not_a_missing_record() {
    let mut replica = Replica::default();
    put_users(&mut replica, 0..1);
    replica.checkpoint(Progress::Rebased);
    replica.store.set_table(Arc::new(Detached { revision: 1 })).unwrap();
    assert!(replica.store.clone().read(|store| store.get(&Key::new("user", "0"))).is_err());
    assert!(replica.store.read(|store| store.of_kind("user").count()).is_err());
}

#[test]
fn table_from_another_time_is_refused() {
    let mut replica = Replica::default();
    put_users(&mut replica, 0..1);
    replica.checkpoint(Progress::Rebased);
    for revision in [0, 2] {
        assert!(replica.store.set_table(Arc::new(Detached { revision })).is_err());
    }
}
