//! The entries of the trees that order records.
//!
//! An entry is only a pointer to its record and borrows its sort key from it, so that no key is
//! stored twice.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::sync::Arc;

use crate::record::{Key, Record};

/// A record that is ordered by its primary key.
#[derive(Clone, Debug)]
pub(crate) struct ByKey(pub(crate) Arc<Record>);

impl Borrow<str> for ByKey {
    fn borrow(&self) -> &str {
        self.0.key.as_str()
    }
}

impl ByKey {
    fn sort_key(&self) -> &str {
        self.0.key.as_str()
    }
}

/// The attribute of a record that a [`Secondary`] entry indexes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Attribute {
    /// The index key at this position.
    IndexKey(usize),
    DueAt,
    ExpiresAt,
}

/// A record that is ordered by one of its attributes.
///
/// All index keys sort first, by kind, key and ID. Timers follow, by kind and time, and then
/// expiries, by time alone.
#[derive(Clone, Debug)]
pub(crate) struct Secondary {
    pub(crate) record: Arc<Record>,
    section: u8,
    position: u8,
}

const INDEX_KEYS: u8 = 0;
const TIMERS: u8 = 1;
const EXPIRIES: u8 = 2;

impl Secondary {
    fn new(record: Arc<Record>, attribute: Attribute) -> Self {
        let (section, position) = match attribute {
            Attribute::IndexKey(position) => (INDEX_KEYS, position as u8),
            Attribute::DueAt => (TIMERS, 0),
            Attribute::ExpiresAt => (EXPIRIES, 0),
        };
        Self { record, section, position }
    }

    /// Returns every entry of a record.
    pub(crate) fn all(record: &Arc<Record>) -> impl Iterator<Item = Self> + '_ {
        (0..record.index_keys.len())
            .map(Attribute::IndexKey)
            .chain((record.due_at_ms > 0).then_some(Attribute::DueAt))
            .chain((record.expires_at_ms > 0).then_some(Attribute::ExpiresAt))
            .map(|attribute| Self::new(record.clone(), attribute))
    }

    /// Returns a bound for a range of index keys.
    pub(crate) fn index_bound(kind: &str, index_key: &str, id: &str) -> Self {
        let mut record = Record::new(Key::new(kind, id), Vec::new());
        record.index_keys = Box::new([index_key.into()]);
        Self::new(Arc::new(record), Attribute::IndexKey(0))
    }

    /// Returns a bound that sorts before the timers of `kind`, or the expiries, from `wall_ms` on.
    pub(crate) fn time_bound(kind: &str, attribute: Attribute, wall_ms: u64) -> Self {
        let record = Record {
            due_at_ms: wall_ms,
            expires_at_ms: wall_ms,
            ..Record::new(Key::new(kind, ""), Vec::new())
        };
        Self::new(Arc::new(record), attribute)
    }

    /// Returns true if this is a timer of `kind`.
    pub(crate) fn is_timer_of(&self, kind: &str) -> bool {
        self.section == TIMERS && self.record.key.kind() == kind
    }

    /// Returns the index key, or an empty string for a timer or an expiry.
    pub(crate) fn index_key(&self) -> &str {
        match self.section {
            INDEX_KEYS => &self.record.index_keys[usize::from(self.position)],
            _ => "",
        }
    }

    fn sort_key(&self) -> (u8, &str, u64, &str, &str) {
        let (kind, id) = self.record.key.parts();
        match self.section {
            INDEX_KEYS => (INDEX_KEYS, kind, 0, self.index_key(), id),
            TIMERS => (TIMERS, kind, self.record.due_at_ms, "", id),
            _ => (EXPIRIES, "", self.record.expires_at_ms, kind, id),
        }
    }
}

macro_rules! order_by_sort_key {
    ($($entry:ty),*) => {$(
        impl Ord for $entry {
            fn cmp(&self, other: &Self) -> Ordering {
                self.sort_key().cmp(&other.sort_key())
            }
        }

        impl PartialOrd for $entry {
            fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
                Some(self.cmp(other))
            }
        }

        impl PartialEq for $entry {
            fn eq(&self, other: &Self) -> bool {
                self.sort_key() == other.sort_key()
            }
        }

        impl Eq for $entry {}
    )*};
}

order_by_sort_key!(ByKey, Secondary);
