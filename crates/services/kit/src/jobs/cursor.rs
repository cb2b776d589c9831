//! A worker's position in a group's feed, and the events that it has not handled.

use proto_api::v1::Refusal;
use records::FeedEvent;

use crate::{Snapshot, Store, Transaction, Worker};

/// The number of gaps that a cursor tells apart. Beyond it, the two oldest become one.
const GAPS_MAX: usize = 16;
/// The most events that are examined for a backlog. A worker that runs stores its cursor at least
/// every 1,000 events, so one that is further behind than this counts as delayed.
const EXAMINED_EVENTS_MAX: usize = 2_000;

/// A period whose events left the feed before a worker had handled them.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct FeedGap {
    /// The time of the last event before the gap, in Unix milliseconds, or 0 if it is unknown.
    #[prost(uint64, tag = "1")]
    pub from_wall_ms: u64,
    /// The time of the first event after the gap, in Unix milliseconds.
    #[prost(uint64, tag = "2")]
    pub to_wall_ms: u64,
}

impl FeedGap {
    /// Returns the gap that `event` is the first one after, if the worker with this name may have
    /// missed events. A worker calls this in [`Worker::handle`].
    ///
    /// # Errors
    /// Returns `INTERNAL` if the cursor is corrupt.
    pub fn before(
        event: &FeedEvent,
        worker: &str,
        records: &Snapshot,
    ) -> Result<Option<Self>, Refusal> {
        if event.sequence != *records.0.feed_range().start() {
            return Ok(None);
        }
        let cursor = records.get::<Cursor>(worker)?.map(|stored| stored.value).unwrap_or_default();
        let gap = Self { from_wall_ms: cursor.wall_ms, to_wall_ms: event.wall_ms };
        Ok((cursor.sequence + 1 < event.sequence).then_some(gap))
    }
}

/// The position of a worker in a group's feed.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Cursor {
    #[prost(string, tag = "1")]
    pub(crate) worker: String,
    /// The sequence number of the last event that the worker has handled.
    #[prost(uint64, tag = "2")]
    pub(crate) sequence: u64,
    /// The number of events that left the feed before the worker had handled them.
    #[prost(uint64, tag = "3")]
    pub(crate) missed: u64,
    /// The time of the last event that the worker has handled.
    #[prost(uint64, tag = "4")]
    pub(crate) wall_ms: u64,
    /// When the missed events happened, oldest first.
    #[prost(message, repeated, tag = "5")]
    gaps: Vec<FeedGap>,
}

crate::entity!(|cursor| Cursor { kind: "cursor", reserved: true, id: cursor.worker.clone() });

impl Cursor {
    /// Notes that the events between the cursor and the oldest one in `records` are gone.
    pub(crate) fn add_gap(&mut self, records: &Snapshot) {
        let oldest = records.0.events_after(0).next();
        self.gaps.push(FeedGap {
            from_wall_ms: self.wall_ms,
            to_wall_ms: oldest.map_or(self.wall_ms, |event| event.wall_ms),
        });
        if self.gaps.len() > GAPS_MAX {
            let merged = self.gaps.remove(0);
            self.gaps[0].from_wall_ms = merged.from_wall_ms;
        }
    }
}

impl Store {
    /// Returns the sequence number up to which a worker's writes have committed in a group. It may
    /// stay behind events that need no write.
    ///
    /// # Errors
    /// Returns a failure to reach the leader.
    pub async fn worker_position(&self, group: u32, worker: &str) -> Result<u64, Refusal> {
        let cursor = self.get::<Cursor>(group, worker).await?;
        Ok(cursor.map_or(0, |cursor| cursor.value.sequence))
    }
}

/// What is missing from the records that a worker derives from a group's feed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WorkerBacklog {
    /// The time of the oldest event whose writes are not committed yet, in Unix milliseconds.
    pub pending_wall_ms: Option<u64>,
    /// The periods whose events are lost.
    pub gaps: Vec<FeedGap>,
}

impl WorkerBacklog {
    /// Determines the backlog from any replica. A cursor does not move past events that need no
    /// write, so this passes up to 2,000 events after it to `worker`, which must have no side
    /// effects. In a cell, it may wait for the disk.
    ///
    /// # Errors
    /// Returns `INTERNAL` if the cursor is corrupt.
    pub fn of(worker: &dyn Worker, group: u32, records: &Snapshot) -> Result<Self, Refusal> {
        let stored = records.get::<Cursor>(worker.name())?;
        let mut cursor = stored.map(|stored| stored.value).unwrap_or_default();
        if cursor.sequence + 1 < *records.0.feed_range().start() {
            cursor.add_gap(records);
        }
        let is_pending = |event: &FeedEvent| {
            let mut writes = Transaction::default();
            worker.handle(group, records, event, &mut writes).is_err() || !writes.is_empty()
        };
        let mut events = records.0.events_after(cursor.sequence);
        let pending = events.by_ref().take(EXAMINED_EVENTS_MAX).find(|event| is_pending(event));
        let pending = pending.or_else(|| events.next());
        Ok(Self { pending_wall_ms: pending.map(|event| event.wall_ms), gaps: cursor.gaps })
    }
}
