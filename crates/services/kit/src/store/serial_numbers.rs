//! Serial numbers that are unique in a cell, such as those in ticket IDs.
//!
//! A node reserves a block of numbers from its cell's counter, so concurrent creations do not
//! contend. The rest of a block is lost when the node restarts, so a block is small unless
//! numbers are needed in quick succession.
//!
//! Invariant: no number is issued twice. A restore loses the latest reservations, so the counter
//! then skips as many numbers as the cell can have issued in the time that is missing.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use proto_api::v1::Refusal;

use crate::{Era, ServiceContext, Transaction, retry_on_conflict};

const FIRST_NUMBER: u64 = 1_001;
const BLOCK_SIZE_MIN: u64 = 10;
const BLOCK_SIZE_MAX: u64 = 100;
/// A block that is used up within this time is followed by a larger one.
const BUSY_MS: u64 = 2_000;
/// An upper bound on a cell's average rate of new numbers.
const NUMBERS_PER_MS_MAX: u64 = 1;
/// The numbers that are skipped in addition, for a burst above that rate.
const BURST_MAX: u64 = 1_000_000;

/// The numbers of one series that a cell has handed out.
#[derive(Clone, PartialEq, Eq, prost::Message)]
struct NumberCounter {
    /// The first number that no node has reserved.
    #[prost(uint64, tag = "1")]
    next: u64,
    /// When the last block was reserved, in Unix milliseconds.
    #[prost(uint64, tag = "2")]
    wall_ms: u64,
    /// The era in which it was reserved.
    #[prost(uint64, tag = "3")]
    era: u64,
    /// The name of the series.
    #[prost(string, tag = "4")]
    series: String,
}

crate::entity!(|counter| NumberCounter {
    kind: "serial_numbers",
    reserved: true,
    id: counter.series.clone(),
});

/// The unused part of a block, and the era in which it was reserved.
#[derive(Default)]
struct Block {
    numbers: Range<u64>,
    era: Era,
    /// How many numbers were reserved.
    size: u64,
    /// When the reservation completed.
    reserved_ms: u64,
}

impl Block {
    /// Returns the size of the block that follows this one.
    fn next_size(&self, now_ms: u64) -> u64 {
        let is_busy = now_ms.abs_diff(self.reserved_ms) < BUSY_MS;
        if is_busy { (self.size * 2).clamp(BLOCK_SIZE_MIN, BLOCK_SIZE_MAX) } else { BLOCK_SIZE_MIN }
    }

    /// Replaces the block with one that it reserves from a cell's counter.
    async fn renew(
        &mut self,
        context: &ServiceContext,
        cell: u32,
        series: &str,
    ) -> Result<(), Refusal> {
        let store = &context.store;
        let era = store.era();
        let size = self.next_size(context.now_ms());
        retry_on_conflict!({
            let read = store.get::<NumberCounter>(cell, series).await?;
            let counter = read.as_ref().map(|stored| stored.value.clone()).unwrap_or_default();
            let first = first_free(&counter, era);
            let advanced = NumberCounter {
                next: first + size,
                wall_ms: context.now_ms(),
                era: era.number().max(counter.era),
                series: series.to_owned(),
            };

            let mut writes = Transaction::default();
            writes.create_or_update(read.as_ref(), &advanced);
            if store.commit(cell, writes).await?.is_some() {
                let numbers = first..advanced.next;
                *self = Self { numbers, era, size, reserved_ms: context.now_ms() };
                return Ok(());
            }
        })
    }
}

/// Returns the first number that no node can have issued, also before a restore.
fn first_free(counter: &NumberCounter, era: Era) -> u64 {
    let next = counter.next.max(FIRST_NUMBER);
    if era.number() <= counter.era {
        return next;
    }
    // An era is a time in microseconds.
    let missing_ms = (era.number() / 1_000).saturating_sub(counter.wall_ms);
    next + missing_ms * NUMBERS_PER_MS_MAX + BURST_MAX
}

/// One series of numbers.
pub struct SerialNumbers {
    series: &'static str,
    /// This node's block in each cell. A cell that is down does not block the others.
    blocks: parking_lot::Mutex<BTreeMap<u32, Arc<tokio::sync::Mutex<Block>>>>,
}

impl SerialNumbers {
    /// Continues the series with this name.
    pub fn new(series: &'static str) -> Self {
        Self { series, blocks: parking_lot::Mutex::default() }
    }

    /// Returns a number that the cell has not issued before.
    ///
    /// # Errors
    /// Returns a failure to reach the cell, or `CONFLICT` if other nodes kept reserving numbers.
    pub async fn issue(&self, context: &ServiceContext, cell: u32) -> Result<u64, Refusal> {
        let series = self.series;
        let shared = self.blocks.lock().entry(cell).or_default().clone();
        let mut block = shared.lock_owned().await;
        if block.numbers.is_empty() || block.era != context.store.era() {
            block.renew(context, cell, series).await?;
        }
        let number = block.numbers.start;
        block.numbers.start += 1;

        // The next block is reserved while the caller commits, so that no one waits for two commits.
        // After a failure, the next caller reserves it.
        if block.numbers.is_empty() {
            let owned = context.clone();
            let renewal = async move {
                let renewed = block.renew(&owned, cell, series);
                let renewed = owned.store.as_leader("serial_numbers", cell, renewed).await;
                owned.tolerate("reserve serial numbers", renewed);
            };
            let renewal = context.stop.clone().run_until_cancelled_owned(renewal);
            context.env.edge.spawn("serial numbers", renewal).detach();
        }
        Ok(number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::HOUR_MS;

    #[test]
    fn blocks_grow_only_while_numbers_are_needed_quickly() {
        let block = |size| Block { size, reserved_ms: HOUR_MS, ..Block::default() };
        assert_eq!(block(10).next_size(HOUR_MS + 1), 20);
        assert_eq!(block(80).next_size(HOUR_MS + 1), BLOCK_SIZE_MAX);
        assert_eq!(block(80).next_size(HOUR_MS + BUSY_MS), BLOCK_SIZE_MIN);
    }

    #[test]
    fn each_restore_of_a_backup_starts_above_what_was_issued_before() {
        let backup =
            NumberCounter { next: 2_001, wall_ms: 1_000 * HOUR_MS, ..NumberCounter::default() };
        let after_hours = |hours: u64| Era::above((backup.wall_ms + hours * HOUR_MS) * 1_000);
        assert_eq!(first_free(&backup, Era::default()), 2_001);
        let first = first_free(&backup, after_hours(1));
        assert!(first > backup.next + 1_000_000);
        assert!(first_free(&backup, after_hours(2)) > first + 1_000_000);
        let restored = NumberCounter { next: first + 50, era: after_hours(1).number(), ..backup };
        assert_eq!(first_free(&restored, after_hours(1)), first + 50);
    }
}
