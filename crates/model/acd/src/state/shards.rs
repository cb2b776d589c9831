//! A map split into copy-on-write shards, so that a snapshot copies about a thousand pointers
//! instead of the contents.
//!
//! Iteration order is deterministic, and later writes never affect a clone.

use std::collections::BTreeMap;
use std::sync::Arc;

/// A key that determines its own shard.
pub trait ShardKey: Ord + Clone {
    /// Returns a number whose low bits select the shard. It must be the same on every replica.
    fn shard(&self) -> u64;
}

/// A copy-on-write map in which both the shards and the values are behind an `Arc`.
#[derive(Debug, Clone)]
pub struct ShardedMap<K, V> {
    shards: Vec<Arc<BTreeMap<K, Arc<V>>>>,
    len: usize,
}

impl<K: ShardKey, V: Clone> ShardedMap<K, V> {
    /// Creates an empty map with `count` shards. Panics unless `count` is a power of two.
    pub fn new(count: usize) -> Self {
        assert!(count.is_power_of_two(), "the shard count must be a power of two");
        Self { shards: vec![Arc::default(); count], len: 0 }
    }

    fn shard_index(&self, key: &K) -> usize {
        (key.shard() as usize) & (self.shards.len() - 1)
    }

    /// Returns the value for `key`.
    pub fn get(&self, key: &K) -> Option<&Arc<V>> {
        self.shards[self.shard_index(key)].get(key)
    }

    /// Returns the value for `key` mutably, first cloning the shard and the value if they are
    /// shared.
    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let at = self.shard_index(key);
        Arc::make_mut(&mut self.shards[at]).get_mut(key).map(Arc::make_mut)
    }

    /// Inserts or replaces the value for `key`.
    pub fn insert(&mut self, key: K, value: Arc<V>) {
        let at = self.shard_index(&key);
        if Arc::make_mut(&mut self.shards[at]).insert(key, value).is_none() {
            self.len += 1;
        }
    }

    /// Removes and returns the value for `key`.
    pub fn remove(&mut self, key: &K) -> Option<Arc<V>> {
        let at = self.shard_index(key);
        if !self.shards[at].contains_key(key) {
            return None;
        }
        let removed = Arc::make_mut(&mut self.shards[at]).remove(key);
        self.len -= usize::from(removed.is_some());
        removed
    }

    /// Returns the number of entries.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns true if the map is empty.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns all entries, ordered by shard and then by key.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &Arc<V>)> {
        self.shards.iter().flat_map(|shard| shard.iter())
    }

    /// Returns the number of shards.
    pub fn shard_count(&self) -> usize {
        self.shards.len()
    }

    /// Returns the values of one shard, ordered by key.
    pub fn shard_values(&self, shard: usize) -> impl Iterator<Item = &Arc<V>> {
        self.shards.get(shard).into_iter().flat_map(|found| found.values())
    }
}

impl<K: ShardKey, V: PartialEq + Clone> PartialEq for ShardedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.shards == other.shards
    }
}
