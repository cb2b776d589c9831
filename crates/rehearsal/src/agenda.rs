//! The event queue of the discrete-event simulation.
//!
//! Events are ordered by time. Events due at the same time run in the order in which they were
//! scheduled.

use std::cmp::Ordering;
use std::collections::BinaryHeap;

/// A priority queue of future events.
#[derive(Debug)]
pub struct Agenda<T> {
    entries: BinaryHeap<Entry<T>>,
    /// Events scheduled in bulk before the run, sorted latest first.
    known: Vec<Entry<T>>,
    noted: u64,
}

#[derive(Debug)]
struct Entry<T> {
    at_ms: u64,
    number: u64,
    what: T,
}

impl<T> Default for Agenda<T> {
    fn default() -> Self {
        Self {
            entries: BinaryHeap::new(),
            known: Vec::new(),
            noted: 0,
        }
    }
}

impl<T> Agenda<T> {
    /// Schedules an event at `at_ms`.
    pub fn note(&mut self, at_ms: u64, what: T) {
        let entry = self.entry(at_ms, what);
        self.entries.push(entry);
    }

    /// Schedules many events that are known in advance, in iteration order. They are sorted once
    /// and kept out of the heap, so their number does not slow down later scheduling.
    pub fn know(&mut self, all: impl IntoIterator<Item = (u64, T)>) {
        for (at_ms, what) in all {
            let entry = self.entry(at_ms, what);
            self.known.push(entry);
        }
        self.known.sort_unstable();
    }

    fn entry(&mut self, at_ms: u64, what: T) -> Entry<T> {
        self.noted += 1;
        Entry {
            at_ms,
            number: self.noted,
            what,
        }
    }

    /// Returns the time of the next event.
    pub fn next_ms(&self) -> Option<u64> {
        let next = self.known.last().max(self.entries.peek());
        next.map(|entry| entry.at_ms)
    }

    /// Removes and returns the next event and its time.
    pub fn take(&mut self) -> Option<(u64, T)> {
        let next = match self.known.last() > self.entries.peek() {
            true => self.known.pop(),
            false => self.entries.pop(),
        };
        next.map(|entry| (entry.at_ms, entry.what))
    }
}

impl<T> Entry<T> {
    fn key(&self) -> (u64, u64) {
        (self.at_ms, self.number)
    }
}

/// Reverses the order so that the earliest entry is the greatest. Both the max-heap and the sorted
/// vector then pop it first.
impl<T> Ord for Entry<T> {
    fn cmp(&self, other: &Self) -> Ordering {
        other.key().cmp(&self.key())
    }
}

impl<T> PartialOrd for Entry<T> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<T> PartialEq for Entry<T> {
    fn eq(&self, other: &Self) -> bool {
        self.key() == other.key()
    }
}

impl<T> Eq for Entry<T> {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bulk_scheduling_matches_individual_scheduling() {
        let time = |nth: u64| nth * 7_919 % 50;
        let (mut one, mut other) = (Agenda::default(), Agenda::default());
        for nth in 0..10 {
            one.note(time(nth), nth);
            other.note(time(nth), nth);
        }
        (10..200).for_each(|nth| one.note(time(nth), nth));
        other.know((10..200).map(|nth| (time(nth), nth)));
        for nth in 200..600 {
            one.note(time(nth), nth);
            other.note(time(nth), nth);
            assert_eq!(one.next_ms(), other.next_ms());
            assert_eq!(one.take(), other.take());
        }
        while let Some(next) = one.take() {
            assert_eq!(Some(next), other.take());
        }
        assert_eq!(other.take(), None);
    }
}
