//! The serial numbers in ticket IDs.
//!
//! A node reserves a block of numbers from its cell's counter, so concurrent creations do not
//! contend. The rest of a block is lost when the node restarts.
//!
//! Invariant: no number is issued twice. A restore loses the latest reservations, so the counter
//! then skips as many numbers as the cell can have issued in the time that is missing.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use proto_api::v1::Refusal;
use service_kit::{Era, Transaction, contended};

use crate::Service;
use crate::entities::SINGLETON_ID;
use crate::model::format_id;
use crate::stored::NumberCounter;
use crate::update::ATTEMPTS_MAX;

const FIRST_NUMBER: u64 = 1_001;
const BLOCK_SIZE: u64 = 50;
/// An upper bound on a cell's average rate of new tickets.
const NUMBERS_PER_MS_MAX: u64 = 1;
/// The numbers that are skipped in addition, for a burst above that rate.
const BURST_MAX: u64 = 1_000_000;

/// The unused part of a block, and the era in which it was reserved.
#[derive(Default)]
struct Block {
    numbers: Range<u64>,
    era: Era,
}

/// This node's block in each cell. A cell that is down does not block the others.
#[derive(Default)]
pub(crate) struct Blocks(parking_lot::Mutex<BTreeMap<u32, Arc<tokio::sync::Mutex<Block>>>>);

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

impl Service {
    /// Returns the ID for a new ticket in a cell.
    pub(crate) async fn next_id(&self, cell: u32) -> Result<String, Refusal> {
        let shared = self.blocks.0.lock().entry(cell).or_default().clone();
        let mut block = shared.lock().await;
        let era = self.context.store.era();
        if block.numbers.is_empty() || block.era != era {
            *block = Block { numbers: self.reserve(cell, era).await?, era };
        }
        let number = block.numbers.start;
        block.numbers.start += 1;
        Ok(format_id(cell, number))
    }

    async fn reserve(&self, cell: u32, era: Era) -> Result<Range<u64>, Refusal> {
        let store = &self.context.store;
        for _ in 0..ATTEMPTS_MAX {
            let read = store.get::<NumberCounter>(cell, SINGLETON_ID).await?;
            let counter = read.as_ref().map(|stored| stored.value).unwrap_or_default();
            let first = first_free(&counter, era);
            let advanced = NumberCounter {
                next: first + BLOCK_SIZE,
                wall_ms: self.context.now_ms(),
                era: era.number().max(counter.era),
            };
            let mut writes = Transaction::default();
            writes.create_or_update(read.as_ref(), &advanced);
            if store.commit(cell, writes).await?.is_some() {
                return Ok(first..advanced.next);
            }
        }
        Err(contended())
    }
}

#[cfg(test)]
mod tests {
    use service_kit::HOUR_MS;

    use super::*;

    #[test]
    fn each_restore_of_a_backup_starts_above_what_was_issued_before() {
        let backup = NumberCounter { next: 2_001, wall_ms: 1_000 * HOUR_MS, era: 0 };
        let after_hours = |hours: u64| Era::above((backup.wall_ms + hours * HOUR_MS) * 1_000);
        assert_eq!(first_free(&backup, Era::default()), 2_001);
        let first = first_free(&backup, after_hours(1));
        assert!(first > backup.next + 1_000_000);
        assert!(first_free(&backup, after_hours(2)) > first + 1_000_000);
        let restored = NumberCounter { next: first + 50, era: after_hours(1).number(), ..backup };
        assert_eq!(first_free(&restored, after_hours(1)), first + 50);
    }
}
