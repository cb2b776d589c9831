//! Purging: removes what the state and the archive's digests still hold of erased customers.
//!
//! An erased conversation is sealed at once, and leaves the state through the archive like any
//! other. A *rewrite* then replaces the digest of its range by one that omits it, and each replica
//! removes it from its files. A rewrite also applies the [redactions](crate::conversation::redaction) of archived
//! conversations. No command names a customer, because commands stay in the log.
//!
//! Invariant: a rewrite applies only to the exact ranges that it was computed from.
//! `cluster::archive` decides what is erased, and computes the digests.

use std::sync::Arc;

use serde::Serialize;
use types::ids::LogIndex;

use super::{ArchiveRecord, ArchivedRange};
use crate::conversation::redaction::Redaction;
use crate::state::checkpoint::Digest;
use crate::state::queue_stats::CustomerRecord;
use crate::state::{CustomerRecordKey, State};

/// Maximum number of conversations that one command seals, and of customer records that it removes.
pub const PURGE_BATCH_MAX: usize = 128;
/// Maximum number of conversations that one rewrite removes. The state keeps their IDs.
pub const REWRITE_CONVERSATIONS_MAX: usize = 4_096;
/// Maximum number of redactions in one rewrite. The state keeps them.
pub const REWRITE_REDACTIONS_MAX: usize = 32;

/// The command that removes erased customers. What no longer applies is ignored, so it can be
/// repeated.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Purge {
    /// Ended conversations to seal now. Of those in wrap-up, only the first one's wrap-up ends.
    pub conversations: Vec<LogIndex>,
    /// The customer records to remove, by [`CustomerRecord::key_hash`]. A record stays while its
    /// last conversation is in the state.
    pub customers: Vec<u64>,
    /// The new digests of ranges.
    pub rewrite: Option<ArchiveRewrite>,
    /// What to remove from a conversation, unless it is sealed.
    pub redaction: Option<Arc<Redaction>>,
}

/// Removes erased conversations from the digests of archived ranges.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ArchiveRewrite {
    /// The number of this rewrite, which is one above [`ArchiveRecord::rewrites`].
    pub number: u64,
    /// The ranges that have the conversations.
    pub ranges: Vec<RewrittenRange>,
    /// The conversations, in ascending order.
    pub erased: Arc<[LogIndex]>,
    /// The redactions that the new digests include.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    pub redacted: Arc<[Redaction]>,
}

/// An archived range without its erased conversations.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct RewrittenRange {
    /// The last log index of the range, which identifies it. It changes if the range grows.
    pub upto: LogIndex,
    /// The number of remaining conversations.
    pub count: u64,
    /// The running hash of the remaining conversations.
    pub digest: Digest,
}

impl ArchiveRecord {
    /// Returns true if no range of `rewrite` has changed or expired since it was computed.
    pub(crate) fn accepts(&self, rewrite: &ArchiveRewrite) -> bool {
        let exists = |new: &RewrittenRange| self.ranges.iter().any(|range| range.upto == new.upto);
        rewrite.number.checked_sub(1) == Some(self.rewrites)
            && rewrite.erased.len() <= REWRITE_CONVERSATIONS_MAX
            && rewrite.redacted.len() <= REWRITE_REDACTIONS_MAX
            && rewrite.ranges.iter().all(exists)
    }

    pub(crate) fn rewrite(&mut self, rewrite: &ArchiveRewrite) {
        self.rewrites = rewrite.number;
        self.erased = rewrite.erased.clone();
        self.redacted = rewrite.redacted.clone();
        for new in &rewrite.ranges {
            if let Some(range) = self.ranges.iter_mut().find(|range| range.upto == new.upto) {
                let RewrittenRange { count, digest, .. } = *new;
                *range = ArchivedRange { count, digest, rewrite: rewrite.number, ..*range };
            }
        }
    }
}

impl CustomerRecord {
    /// Returns a hash that identifies the record without naming the customer.
    pub fn key_hash(&self) -> u64 {
        crate::state::shards::ShardKey::shard(&self.key())
    }

    fn key(&self) -> CustomerRecordKey {
        CustomerRecordKey::new(&self.account, &self.customer, self.thread.as_ref())
    }
}

impl State {
    /// Returns the customer records whose last conversation has left the state.
    pub fn idle_customers(&self) -> impl Iterator<Item = &Arc<CustomerRecord>> {
        let records = self.customers.iter().map(|(_, record)| record);
        records.filter(|record| self.is_idle(record))
    }

    fn is_idle(&self, record: &CustomerRecord) -> bool {
        record.open.is_none() && record.last.is_none_or(|last| self.conversation(last).is_none())
    }

    /// Returns the key of the idle customer record with this [`CustomerRecord::key_hash`].
    pub(crate) fn idle_customer(&self, key_hash: u64) -> Option<CustomerRecordKey> {
        let shard = key_hash % self.customers.shard_count() as u64;
        let mut records = self.customers.shard_values(shard as usize);
        let found = records.find(|record| record.key_hash() == key_hash && self.is_idle(record));
        found.map(|record| record.key())
    }

    pub(crate) fn remove_customer(&mut self, key_hash: u64) {
        if let Some(key) = self.idle_customer(key_hash) {
            self.cancel_customer_eviction(&key);
            self.customers.remove(&key);
        }
    }
}
