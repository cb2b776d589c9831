//! The event queue of the discrete-event simulation.
//!
//! Events are ordered by time. Events due at the same time run in the order in which they were
//! scheduled.

use std::cmp::Ordering;
use std::collections::BinaryHeap;

/// A priority queue of future events.
#[derive(Debug)]
pub struct EventQueue<T> {
    entries: BinaryHeap<ScheduledEvent<T>>,
    /// Events scheduled in bulk before the run, sorted latest first.
    preloaded: Vec<ScheduledEvent<T>>,
    scheduled_count: u64,
}

#[derive(Debug)]
struct ScheduledEvent<T> {
    at_ms: u64,
    number: u64,
    event: T,
}

impl<T> Default for EventQueue<T> {
    fn default() -> Self {
        Self { entries: BinaryHeap::new(), preloaded: Vec::new(), scheduled_count: 0 }
    }
}

impl<T> EventQueue<T> {
    /// Schedules an event at `at_ms`.
    pub fn schedule(&mut self, at_ms: u64, event: T) {
        let entry = self.entry(at_ms, event);
        self.entries.push(entry);
    }

    /// Schedules many events that are known in advance, in iteration order. They are sorted once
    /// and kept out of the heap, so their number does not slow down later scheduling.
    pub fn schedule_all(&mut self, all: impl IntoIterator<Item = (u64, T)>) {
        for (at_ms, event) in all {
            let entry = self.entry(at_ms, event);
            self.preloaded.push(entry);
        }
        self.preloaded.sort_unstable();
    }

    fn entry(&mut self, at_ms: u64, event: T) -> ScheduledEvent<T> {
        self.scheduled_count += 1;
        ScheduledEvent { at_ms, number: self.scheduled_count, event }
    }

    /// Removes and returns the next event and its time.
    pub fn pop(&mut self) -> Option<(u64, T)> {
        let next = if self.preloaded.last() > self.entries.peek() {
            self.preloaded.pop()
        } else {
            self.entries.pop()
        };
        next.map(|entry| (entry.at_ms, entry.event))
    }
}

impl<T> ScheduledEvent<T> {
    fn key(&self) -> (u64, u64) {
        (self.at_ms, self.number)
    }
}

/// Reverses the order so that the earliest entry is the greatest. Both the max-heap and the sorted
/// vector then pop it first.
impl<T> Ord for ScheduledEvent<T> {
    fn cmp(&self, other: &Self) -> Ordering {
        other.key().cmp(&self.key())
    }
}

impl<T> PartialOrd for ScheduledEvent<T> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<T> PartialEq for ScheduledEvent<T> {
    fn eq(&self, other: &Self) -> bool {
        self.key() == other.key()
    }
}

impl<T> Eq for ScheduledEvent<T> {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bulk_scheduling_matches_individual_scheduling() {
        let time = |nth: u64| nth * 7_919 % 50;
        let (mut one, mut other) = (EventQueue::default(), EventQueue::default());
        for nth in 0..10 {
            one.schedule(time(nth), nth);
            other.schedule(time(nth), nth);
        }
        (10..200).for_each(|nth| one.schedule(time(nth), nth));
        other.schedule_all((10..200).map(|nth| (time(nth), nth)));
        for nth in 200..600 {
            one.schedule(time(nth), nth);
            other.schedule(time(nth), nth);
            assert_eq!(one.pop(), other.pop());
        }
        while let Some(next) = one.pop() {
            assert_eq!(Some(next), other.pop());
        }
        assert_eq!(other.pop(), None);
    }
}
