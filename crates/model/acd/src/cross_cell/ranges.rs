//! A set of integers stored as ranges, used to track released request numbers.
//!
//! Memory use depends only on the number of gaps, regardless of insertion order.

use std::collections::BTreeMap;

/// A set of integers stored as inclusive ranges that neither overlap nor touch.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RangeSet(BTreeMap<u64, u64>);

impl RangeSet {
    /// Returns true if the set contains `n`.
    pub fn contains(&self, n: u64) -> bool {
        let before = self.0.range(..=n).next_back();
        before.is_some_and(|(_, last)| n <= *last)
    }

    /// Adds `n` to the set.
    pub fn add(&mut self, n: u64) {
        self.add_range(n, n);
    }

    /// Adds all numbers from `first` to `last`, inclusive.
    pub fn add_range(&mut self, mut first: u64, mut last: u64) {
        let reach = last.saturating_add(1);
        while let Some((from, to)) = self.0.range(..=reach).next_back() {
            let (from, to) = (*from, *to);
            if to.saturating_add(1) < first {
                break;
            }
            self.0.remove(&from);
            (first, last) = (first.min(from), last.max(to));
        }
        self.0.insert(first, last);
    }

    /// Removes all numbers lower than `below`.
    pub fn remove_below(&mut self, below: u64) {
        while let Some((first, last)) = self.0.first_key_value().map(|(a, b)| (*a, *b)) {
            if first >= below {
                return;
            }
            self.0.remove(&first);
            if last >= below {
                self.0.insert(below, last);
            }
        }
    }

    /// Returns the first and last number of each range, in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = (u64, u64)> {
        self.0.iter().map(|(first, last)| (*first, *last))
    }

    /// Returns the number of ranges.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns true if the set is empty.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn to_vec(ranges: &RangeSet) -> Vec<(u64, u64)> {
        ranges.iter().collect()
    }

    #[test]
    fn ranges_merge_and_are_trimmed_from_below() {
        let mut ranges = RangeSet::default();
        for n in [5, 3, 9, 4, 8] {
            ranges.add(n);
        }
        assert_eq!(to_vec(&ranges), [(3, 5), (8, 9)]);
        assert!(ranges.contains(4) && !ranges.contains(6) && !ranges.contains(2));
        ranges.add_range(1, 20);
        assert_eq!(to_vec(&ranges), [(1, 20)]);
        ranges.remove_below(7);
        assert_eq!(to_vec(&ranges), [(7, 20)]);
        ranges.remove_below(21);
        assert!(ranges.is_empty());
        ranges.add(u64::MAX);
        ranges.add(u64::MAX - 1);
        assert_eq!(to_vec(&ranges), [(u64::MAX - 1, u64::MAX)]);
    }
}
