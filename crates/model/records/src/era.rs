//! Eras keep the numbers of a restored cluster apart from those that the original cluster issued.
//!
//! A restore or a recovery loses the latest changes, so it cannot know which numbers were issued.
//! It therefore begins an era: every counter continues from a number that none can have reached.
//! That number is the time in Unix microseconds, which also sets two restores of one backup apart.
//!
//! Invariant: on average, no counter advances more than once per microsecond.

/// The kind of the event with which an era begins in each group.
pub const RESTORED_EVENT: &str = "cluster.restored";
/// The kind of the record whose revision is the store's era.
pub(crate) const ERA_KIND: &str = "era";
/// The ID of the only record of that kind.
pub(crate) const ERA_ID: &str = "current";

/// The number above which counters continue after a restore or a recovery. It is 0 in a cluster that
/// has had neither, and stays below 2^53 until the year 2255, so that JavaScript can represent it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Era(u64);

impl Era {
    /// Every era is a multiple of this, which exceeds the length of any transcript. A reader can
    /// therefore tell the first number of an era from a missed item.
    pub const STEP: u64 = 100_000;

    /// Returns the first era that is above `number`.
    pub fn above(number: u64) -> Self {
        Self(number.saturating_add(1).next_multiple_of(Self::STEP))
    }

    /// Returns the era's number.
    pub fn number(self) -> u64 {
        self.0
    }

    /// Returns the number that a counter issues after `last`.
    pub fn next(self, last: u64) -> u64 {
        last.max(self.0).saturating_add(1)
    }

    /// Like [`Self::next`], for a 32-bit counter. It continues from the era in seconds, so it must
    /// not advance more than once per second on average.
    pub fn next_u32(self, last: u32) -> u32 {
        let seconds = u32::try_from(self.0 / 1_000_000).unwrap_or(u32::MAX);
        last.max(seconds).saturating_add(1)
    }

    /// Returns the era for the counters within the object that has this number, such as the items
    /// of a conversation. An object from this era has lost no numbers, and counts from 1.
    #[must_use]
    pub fn within(self, object: u64) -> Self {
        if object < self.0 { self } else { Self::default() }
    }

    /// Like [`Self::within`], for an object that was created at a time in Unix milliseconds.
    #[must_use]
    pub fn within_created_at(self, wall_ms: u64) -> Self {
        self.within(wall_ms.saturating_mul(1_000))
    }

    /// Returns true if no number of a transcript lies between `last` and `next`.
    pub fn follows(last: u64, next: u64) -> bool {
        next > last && (next - last == 1 || next % Self::STEP == 1)
    }

    pub(crate) fn from_revision(revision: u64) -> Self {
        Self(revision)
    }
}
