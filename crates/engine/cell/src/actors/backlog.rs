//! Counts the commands that a cell's leader has accepted but not yet committed, to detect overload.
//!
//! An overloaded leader sheds load in this order:
//!
//! 1. From [`OVERLOAD_THRESHOLD`] commands, it refuses new conversations and reads one message at a
//!    time from each customer stream.
//! 2. At [`BACKLOG_MAX`], it refuses the commands of running conversations with a retry hint.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// Number of uncommitted commands from which the cell is overloaded. With commits that take 100 ms,
/// it allows 20,000 messages per second.
pub const OVERLOAD_THRESHOLD: usize = 2_048;
/// Maximum total weight of the backlog, which bounds it to 128 MiB of message bodies.
pub const BACKLOG_MAX: usize = 32_768;
const _: () = assert!(OVERLOAD_THRESHOLD < BACKLOG_MAX);
/// A command has a weight of one, plus one for each full multiple of this many bytes in its body.
const BYTES_PER_WEIGHT: usize = 4_096;
/// How long the cell counts as overloaded after the backlog was last at the threshold, in
/// milliseconds. Commands commit in batches, so the backlog dips even under sustained overload.
pub const OVERLOAD_HOLD_MS: u64 = 1_000;

/// The size of one cell's backlog on this node.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    commands: AtomicUsize,
    weight: AtomicUsize,
    /// The node's monotonic time at which the last overload ends, in milliseconds.
    overloaded_until_ms: AtomicU64,
}

impl Backlog {
    /// Adds a command with a body of `bytes`. Returns false, and adds nothing, if the backlog is full.
    pub(crate) fn try_add(&self, bytes: usize) -> bool {
        let add = |total| Some(total + weight(bytes)).filter(|total| *total <= BACKLOG_MAX);
        let added = self.weight.fetch_update(Ordering::Relaxed, Ordering::Relaxed, add);
        if added.is_ok() {
            self.commands.fetch_add(1, Ordering::Relaxed);
        }
        added.is_ok()
    }

    /// Removes a command that was added with a body of `bytes`. `now_ms` returns the monotonic time.
    pub(crate) fn remove(&self, bytes: usize, now_ms: impl FnOnce() -> u64) {
        if self.is_at_threshold() {
            let until_ms = now_ms() + OVERLOAD_HOLD_MS;
            self.overloaded_until_ms.store(until_ms, Ordering::Relaxed);
        }
        self.weight.fetch_sub(weight(bytes), Ordering::Relaxed);
        self.commands.fetch_sub(1, Ordering::Relaxed);
    }

    /// Returns the number of uncommitted commands.
    pub(crate) fn commands(&self) -> usize {
        self.commands.load(Ordering::Relaxed)
    }

    /// Returns true if the cell is overloaded at the monotonic time `now_ms`.
    pub(crate) fn is_overloaded(&self, now_ms: u64) -> bool {
        self.is_at_threshold() || now_ms < self.overloaded_until_ms.load(Ordering::Relaxed)
    }

    /// Large messages count only when they fill half of the backlog, so that a burst from a few
    /// customers does not shut out new ones.
    fn is_at_threshold(&self) -> bool {
        self.commands() >= OVERLOAD_THRESHOLD
            || self.weight.load(Ordering::Relaxed) >= BACKLOG_MAX / 2
    }
}

fn weight(bytes: usize) -> usize {
    1 + bytes / BYTES_PER_WEIGHT
}

#[cfg(test)]
mod tests {
    use super::*;

    const LARGEST_BODY: usize = 64 * 1_024;

    #[test]
    fn burst_of_large_messages_from_a_few_customers_is_not_overload() {
        let backlog = Backlog::default();
        assert!((0..16 * 16).all(|_| backlog.try_add(LARGEST_BODY)));
        assert!(!backlog.is_overloaded(0));
    }

    #[test]
    fn large_messages_cause_overload_before_any_is_refused() {
        let backlog = Backlog::default();
        let mut was_overloaded = false;
        while backlog.try_add(LARGEST_BODY) {
            was_overloaded = backlog.is_overloaded(0);
        }
        assert!(was_overloaded);
        assert!(backlog.commands() * LARGEST_BODY <= 128 << 20);
        backlog.remove(LARGEST_BODY, || 0);
        assert!(backlog.try_add(LARGEST_BODY));
    }

    #[test]
    fn overload_outlasts_a_dip_in_the_backlog() {
        let backlog = Backlog::default();
        assert!((1..OVERLOAD_THRESHOLD).all(|_| backlog.try_add(0)));
        assert!(!backlog.is_overloaded(50));
        assert!(backlog.try_add(0));
        (0..OVERLOAD_THRESHOLD).for_each(|_| backlog.remove(0, || 50));
        assert!(backlog.is_overloaded(49 + OVERLOAD_HOLD_MS));
        assert!(!backlog.is_overloaded(50 + OVERLOAD_HOLD_MS));
    }
}
