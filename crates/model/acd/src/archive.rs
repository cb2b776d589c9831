//! Archiving: ended conversations linger in the state, are sealed (made immutable), and are removed
//! once the nodes' on-disk archives have stored them.
//!
//! An ended conversation lingers for ten minutes of cell time, during which it can be rated and
//! retried requests get their original reply. A deadline then seals it. If very many conversations
//! end, the oldest are sealed early; an archive can still answer retries, but cannot accept a
//! rating. Large conversations are sealed first once they use half of the memory allowed, so that a
//! few of them cannot cut short the time for rating all the others.
//!
//! Invariants: a sealed conversation never changes, and only `ArchivedUpto` removes conversations
//! from the state. The backlog is bounded: when it is full, new conversations are refused.
//!
//! The `storage` crate implements the archives, and `actors` decides when a range is safely
//! archived.

pub mod archived;
pub mod purge;

use std::sync::Arc;

use serde::Serialize;
use types::ids::{CellTime, ConversationId, LogIndex};

use super::conversation::{Conversation, Phase};
use super::event::Event;
use super::state::{CustomerRecordKey, State};
use crate::command::idempotency::IDEMPOTENCY_TTL_MS;
use crate::command::refusal::Refusal;
use crate::conversation::redaction::Redaction;
use crate::state::checkpoint::Digest;
use crate::state::queue_stats::CustomerRecord;

/// Maximum number of ended conversations in the state. At this limit, new conversations are refused
/// until some are archived.
pub const ENDED_MAX: u64 = 10_000;
/// Maximum estimated size in bytes of the ended conversations in the state. Enforced like
/// [`ENDED_MAX`].
pub const ENDED_BYTES_MAX: u64 = 64 << 20;
/// Number of ended but still modifiable conversations above which the oldest are sealed (made
/// immutable for archiving) early. The other half of [`ENDED_MAX`] is left for conversations that
/// are being archived.
pub const LINGERING_MAX: usize = ENDED_MAX as usize / 2;
/// Estimated size in bytes of the ended but still modifiable conversations above which the oldest
/// are sealed (made immutable for archiving) early.
pub const LINGERING_BYTES_MAX: u64 = ENDED_BYTES_MAX / 2;
/// Estimated size in bytes from which an ended conversation counts as large.
const LARGE_BYTES: u64 = 256 << 10;
/// Maximum number of ended conversations that one log entry seals (makes immutable for archiving)
/// early. It exceeds the number that one entry can end, so sealing keeps up.
pub const SEALS_MAX: usize = 512;
const _: () = assert!(SEALS_MAX > crate::state::deadlines::TICK_MAX);
/// Maximum number of expired customer records that one `ArchivedUpto` command removes.
pub const CUSTOMER_EVICTIONS_MAX: usize = 16_384;
/// Approximate memory used by a transcript item or note, excluding its text, in bytes.
const ITEM_BYTES: u64 = 160;
/// Approximate memory used by a conversation, excluding its items, in bytes.
const CONVERSATION_BYTES: u64 = 1_024;
/// Retry delay in milliseconds for an `Open` that was refused because the archive backlog is full.
pub(crate) const ARCHIVE_RETRY_MS: u64 = 2_000;

/// Retry delay in milliseconds for a command whose conversation was just archived. The retry is
/// answered from the archive.
pub const JUST_ARCHIVED_RETRY_MS: u64 = 20;

/// A range of sealed (ended and immutable) conversations that a quorum of nodes has stored in their
/// on-disk archives. There is one range per UTC day.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ArchivedRange {
    /// The range contains conversations that were sealed (made immutable for archiving) after this
    /// log index.
    pub after: LogIndex,
    /// The last log index of the range, inclusive.
    pub upto: LogIndex,
    /// The day on which the range started, in days since 1970-01-01. This is a day that the wall
    /// clocks of a majority of voters had reached, or the day of the previous range.
    pub day: u32,
    /// The number of conversations in the range.
    pub count: u64,
    /// A running hash of the range's conversations, in the order in which they became immutable,
    /// starting from zeros.
    pub digest: Digest,
    /// The number of the last rewrite that removed erased conversations from the range, or 0.
    pub rewrite: u64,
}

/// The command that a leader proposes once enough nodes have archived every conversation that was
/// sealed (made immutable) up to a log index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct ArchivedUpto {
    /// The log index at which the last conversation of the range was sealed (made immutable), or
    /// any later index.
    pub upto: LogIndex,
    /// The number of conversations sealed (made immutable) after the previous range and up to
    /// `upto`.
    pub count: u64,
    /// The UTC day that a majority of voters have reached, never earlier than the day of the last
    /// range. If it is the same day, that range is extended.
    pub day: u32,
    /// The hash of the whole range, including any part that was archived earlier.
    pub digest: Digest,
    /// Ranges before this day are dropped from the state, because the archives no longer retain
    /// them.
    pub keep_from_day: u32,
    /// The number of rewrites that `digest` takes into account. The command is ignored if there has
    /// been another one since.
    #[serde(skip_serializing_if = "is_zero")]
    pub rewrites: u64,
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// The cell's record of which conversations have been archived.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ArchiveRecord {
    /// Every conversation sealed (made immutable) up to this log index has been archived and
    /// removed from the state.
    pub upto: LogIndex,
    /// The archived ranges within the retention period, oldest first.
    pub ranges: Vec<ArchivedRange>,
    /// The number of times that erased conversations were removed from ranges. See [`purge`].
    pub rewrites: u64,
    /// The conversations that the last rewrite removed, in ascending order.
    pub erased: Arc<[LogIndex]>,
    /// The redactions that the last rewrite applied.
    pub redacted: Arc<[Redaction]>,
}

impl ArchiveRecord {
    /// Returns the last range if it belongs to `day`. Further archiving on that day extends it.
    pub fn range_for_day(&self, day: u32) -> Option<&ArchivedRange> {
        self.ranges.last().filter(|range| range.day == day)
    }

    /// Returns the running hash of the conversations already archived on `day`, from which the next
    /// batch continues.
    pub fn digest_before(&self, day: u32) -> Digest {
        self.range_for_day(day).map(|range| range.digest).unwrap_or_default()
    }

    fn add(&mut self, next: &ArchivedUpto) {
        let after = self.upto;
        self.upto = next.upto;
        match self.ranges.last_mut().filter(|range| range.day == next.day) {
            Some(range) => {
                range.upto = next.upto;
                range.count += next.count;
                range.digest = next.digest;
            }
            None => self.ranges.push(ArchivedRange {
                after,
                upto: next.upto,
                day: next.day,
                count: next.count,
                digest: next.digest,
                rewrite: 0,
            }),
        }
        self.ranges.retain(|range| range.day >= next.keep_from_day);
    }
}

/// The index entry for an ended conversation that has not been archived yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BacklogEntry {
    /// When the conversation ended.
    ended_at: CellTime,
    /// The log index at which the conversation was sealed (made immutable for archiving), if it has
    /// been.
    sealed: Option<LogIndex>,
    /// The estimated memory use, in bytes.
    size_bytes: u64,
}

impl BacklogEntry {
    pub(crate) fn from_conversation(conversation: &Conversation) -> Option<Self> {
        let Phase::Closed(closed) = &conversation.phase else {
            return None;
        };
        Some(Self {
            ended_at: closed.at,
            sealed: closed.sealed,
            size_bytes: CONVERSATION_BYTES
                + ITEM_BYTES * conversation.entries() as u64
                + conversation.message_bytes,
        })
    }
}

/// An index of all ended conversations that are still in the state.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ArchiveBacklog {
    /// Ended conversations that are not yet sealed (made immutable for archiving), ordered by end
    /// time.
    lingering: std::collections::BTreeSet<(CellTime, LogIndex)>,
    lingering_bytes: u64,
    /// The conversations in `lingering` that have at least `LARGE_BYTES`.
    large: std::collections::BTreeSet<(CellTime, LogIndex)>,
    large_bytes: u64,
    /// Sealed (immutable, ready to archive) conversations, ordered by the log index of sealing and
    /// then by the index at which they were opened.
    sealed: std::collections::BTreeSet<(LogIndex, LogIndex)>,
    count: u64,
    bytes: u64,
    /// Customer records with no conversation in the state, ordered by when they may be removed.
    customers: std::collections::BTreeSet<(CellTime, CustomerRecordKey)>,
}

impl ArchiveBacklog {
    /// Returns the number of ended conversations in the state.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Returns the estimated memory use of the ended conversations, in bytes.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the number of ended conversations that are sealed: immutable and ready to archive.
    pub fn sealed(&self) -> usize {
        self.sealed.len()
    }

    pub(crate) fn insert(&mut self, index: LogIndex, leaving: &BacklogEntry) {
        self.count += 1;
        self.bytes += leaving.size_bytes;
        match leaving.sealed {
            Some(sealed) => drop(self.sealed.insert((sealed, index))),
            None => {
                self.lingering_bytes += leaving.size_bytes;
                self.lingering.insert((leaving.ended_at, index));
                if leaving.size_bytes >= LARGE_BYTES {
                    self.large_bytes += leaving.size_bytes;
                    self.large.insert((leaving.ended_at, index));
                }
            }
        }
    }

    pub(crate) fn remove(&mut self, index: LogIndex, leaving: &BacklogEntry) {
        self.count -= 1;
        self.bytes -= leaving.size_bytes;
        match leaving.sealed {
            Some(sealed) => drop(self.sealed.remove(&(sealed, index))),
            None => {
                self.lingering_bytes -= leaving.size_bytes;
                self.lingering.remove(&(leaving.ended_at, index));
                if self.large.remove(&(leaving.ended_at, index)) {
                    self.large_bytes -= leaving.size_bytes;
                }
            }
        }
    }

    /// Returns the next ended conversation to seal (make immutable for archiving) early, if too
    /// many are still unsealed.
    pub(crate) fn next_to_seal_early(&self) -> Option<LogIndex> {
        let too_large = self.lingering_bytes > LINGERING_BYTES_MAX;
        let oldest = if too_large && self.large_bytes > LINGERING_BYTES_MAX / 2 {
            self.large.first()
        } else if too_large || self.lingering.len() > LINGERING_MAX {
            self.lingering.first()
        } else {
            None
        };
        oldest.map(|(_, index)| *index)
    }

    /// Returns the log index of every ended conversation.
    fn all(&self) -> impl Iterator<Item = LogIndex> + '_ {
        let lingering = self.lingering.iter().map(|(_, index)| *index);
        let sealed = self.sealed.iter().map(|(_, index)| *index);
        lingering.chain(sealed)
    }

    /// Returns the conversations sealed (made immutable for archiving) up to log index `upto`, in
    /// sealing order.
    fn sealed_upto(&self, upto: LogIndex) -> impl Iterator<Item = (LogIndex, LogIndex)> + '_ {
        let all = ..=(upto, LogIndex(u64::MAX));
        self.sealed.range(all).copied()
    }
}

impl State {
    /// Returns the index of ended conversations that have not been archived yet.
    pub fn ended(&self) -> &ArchiveBacklog {
        &self.indexes.ended
    }

    /// Returns the ended conversations that are still in the state, not sorted by time. There are
    /// at most [`ENDED_MAX`] plus the number that one entry can end.
    pub fn ended_conversations(&self) -> impl Iterator<Item = &Arc<Conversation>> {
        let all = self.indexes.ended.all();
        all.filter_map(|index| self.conversations.get(&index))
    }

    /// Returns true if a conversation is missing from the state and may have been archived. One
    /// that was opened after the last archived index cannot have been.
    pub fn may_be_archived(&self, id: ConversationId) -> bool {
        id.cell == self.meta.cell
            && id.index < self.meta.archive.upto
            && self.conversation(id).is_none()
    }

    /// Returns up to `limit` conversations sealed after log index `after` and up to `upto`, in
    /// sealing order.
    ///
    /// Returns nothing if `after` is not lower than `upto`. That can happen when a caller resumes
    /// from a saved index: the state may still be replaying toward that index, or a snapshot from
    /// another node may have moved past it.
    pub fn sealed_between(
        &self,
        after: LogIndex,
        upto: LogIndex,
        limit: usize,
    ) -> Vec<(LogIndex, Arc<Conversation>)> {
        if after >= upto {
            return Vec::new();
        }
        let all = (after, LogIndex(u64::MAX))..=(upto, LogIndex(u64::MAX));
        let found = self.indexes.ended.sealed.range(all).take(limit);
        let read = |(sealed, index): &(LogIndex, LogIndex)| {
            Some((*sealed, self.conversations.get(index)?.clone()))
        };
        found.filter_map(read).collect()
    }

    /// Refuses a new conversation while the archive backlog is full.
    pub(crate) fn check_archive_backlog(&self) -> Result<(), Refusal> {
        let ended = &self.indexes.ended;
        if ended.count < ENDED_MAX && ended.bytes < ENDED_BYTES_MAX {
            return Ok(());
        }
        Err(Refusal::ArchiveBehind {
            waiting: ended.count,
            bytes: ended.bytes,
            retry_after_ms: ARCHIVE_RETRY_MS,
        })
    }

    /// Seals an ended conversation for archiving, after which its record never changes.
    pub(crate) fn seal(&mut self, id: ConversationId, index: LogIndex) {
        self.expire_idempotency_records(id);
        self.update_conversation(id.index, |record| {
            if let Phase::Closed(closed) = &mut record.phase {
                closed.sealed = Some(index);
            }
        });
    }

    /// Removes the conversations that the archives have stored from the state.
    pub(crate) fn remove_archived(&mut self, next: &ArchivedUpto) {
        let leaving: Vec<_> = self.indexes.ended.sealed_upto(next.upto).collect();
        for (_, index) in leaving {
            self.drop_conversation(index);
        }
        self.meta.archive.add(next);
        self.evict_customers();
    }

    /// Removes a conversation from the state once it has been archived.
    pub(crate) fn drop_conversation(&mut self, index: LogIndex) {
        self.set_deadline(index, None);
        let Some(found) = self.conversations.remove(&index) else {
            return;
        };
        self.meta.conversations = self.meta.conversations.saturating_sub(1);
        let spot = crate::state::indexes::ConversationEntries::from_conversation(self, &found);
        self.reindex_conversation(Some(spot), None);
        self.indexes.by_customer.remove(&crate::state::indexes::by_customer_key(&found));
        self.schedule_customer_eviction(CustomerRecordKey::of(&found));
    }

    /// Schedules a customer record for removal if the customer has no conversation left in the
    /// state.
    pub(crate) fn schedule_customer_eviction(&mut self, at: CustomerRecordKey) {
        let Some(record) = self.customers.get(&at) else {
            return;
        };
        if let Some(due) = self.customer_expires_at(record) {
            self.indexes.ended.customers.insert((due, at));
        }
    }

    /// Cancels the scheduled removal of a returning customer's record.
    pub(crate) fn cancel_customer_eviction(&mut self, at: &CustomerRecordKey) {
        let Some(record) = self.customers.get(at) else {
            return;
        };
        if let Some(due) = self.customer_expires_at(record) {
            self.indexes.ended.customers.remove(&(due, at.clone()));
        }
    }

    /// Updates a customer record and reschedules its removal.
    pub(crate) fn update_customer(
        &mut self,
        at: CustomerRecordKey,
        change: impl FnOnce(&mut CustomerRecord),
    ) {
        self.cancel_customer_eviction(&at);
        if let Some(record) = self.customers.get_mut(&at) {
            change(record);
        }
        self.schedule_customer_eviction(at);
    }

    /// Returns when a customer record may be removed. Returns `None` while the customer's last
    /// conversation is in the state, or while another cell may have an open one.
    fn customer_expires_at(&self, record: &CustomerRecord) -> Option<CellTime> {
        let has = |id: Option<ConversationId>| id.is_some_and(|id| self.conversation(id).is_some());
        if has(record.open) || has(record.last) || record.previous_cell.is_some() {
            return None;
        }
        let youngest = record.requests.iter().map(|row| row.at).max();
        Some(youngest.map_or(CellTime(0), |at| at.plus_ms(IDEMPOTENCY_TTL_MS)))
    }

    /// Removes customer records whose idempotency records have all expired.
    fn evict_customers(&mut self) {
        for _ in 0..CUSTOMER_EVICTIONS_MAX {
            let first = self.indexes.ended.customers.first();
            let Some((_, at)) = first.filter(|(due, _)| *due <= self.meta.now) else {
                return;
            };
            let at = at.clone();
            self.indexes.ended.customers.pop_first();
            self.customers.remove(&at);
        }
    }
}

/// Validates the leader's report that the nodes' on-disk archives have stored a range of ended
/// conversations.
pub(crate) fn archived(state: &State, next: &ArchivedUpto) -> Result<Vec<Event>, Refusal> {
    let meta = &state.meta;
    if next.upto <= meta.archive.upto {
        // This is a duplicate: a leader that missed the reply proposes the command again.
        return Ok(Vec::new());
    }
    if next.rewrites != meta.archive.rewrites {
        // The digest may continue one that was replaced. The leader computes it again.
        return Ok(Vec::new());
    }
    let count = state.indexes.ended.sealed_upto(next.upto).count() as u64;
    if next.upto >= meta.applied || count != next.count {
        return Err(Refusal::ArchiveMismatch { upto: next.upto, count, reported: next.count });
    }
    Ok(vec![Event::Archived(*next)])
}
