//! Invariant: the queue and agent statistics that clients read match the cell state at the log
//! index given in the response.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::{Breach, Found};

/// The name of this invariant in violation reports.
pub const RULE: &str = "reported statistics match the cell state";
/// Maximum number of log indexes retained. Older responses are not checked.
const KNOWN_MAX: usize = 4_096;
/// Maximum number of responses waiting for the checker to reach their log index.
const WAITING_MAX: usize = 256;

/// Maximum entries applied during a multi-cell query for it to be checked. More would give too many
/// combinations to search.
const MORE_MAX: u64 = 24;
/// Minimum number of entries in each cell before multi-cell responses are checked. This far exceeds
/// the entries applied during one call, so an index sum that omits a cell is recognizably too
/// small.
const FROM_MIN: u64 = 8 * MORE_MAX;

/// A queue's conversation counts: waiting, offered, active, on hold and in wrap-up.
pub type OfQueue = [u64; 5];
/// An agent's capacity units: (in use, total).
pub type OfAgent = (u64, u64);

/// Statistics for all queues and agents, or for the subset that a client requested.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Floor {
    /// Conversation counts by queue name.
    pub queues: BTreeMap<String, OfQueue>,
    /// Capacity usage by agent name.
    pub agents: BTreeMap<String, OfAgent>,
}

/// The expected statistics of one cell at each log index. Consecutive entries that change nothing
/// share one value.
#[derive(Debug, Default)]
pub struct Floors {
    made: BTreeMap<u64, Arc<Floor>>,
    waiting: VecDeque<(u64, Floor)>,
}

impl Floors {
    /// Returns the expected statistics at the latest index.
    pub fn last(&self) -> Option<&Arc<Floor>> {
        self.made.last_key_value().map(|(_, floor)| floor)
    }

    /// Records the expected statistics at `index` and checks any responses that were waiting for
    /// it.
    ///
    /// # Errors
    /// Fails if a client was already shown different statistics for that index.
    pub fn made(&mut self, index: u64, floor: Arc<Floor>) -> Found {
        let (now, later): (VecDeque<_>, VecDeque<_>) =
            self.waiting.drain(..).partition(|(at, _)| *at <= index);
        self.waiting = later;
        self.made.insert(index, floor);
        if self.made.len() > KNOWN_MAX {
            self.made.pop_first();
        }
        now.iter()
            .try_for_each(|(at, shown)| self.compare(*at, shown))
    }

    /// Checks the statistics that a client was shown for `index`, or defers the check until that
    /// index is known.
    ///
    /// # Errors
    /// Fails if they differ from the expected statistics.
    pub fn shown(&mut self, index: u64, shown: Floor) -> Found {
        let last = self.made.last_key_value().map(|(index, _)| *index);
        if last.is_some_and(|last| index <= last) {
            return self.compare(index, &shown);
        }
        if self.waiting.len() < WAITING_MAX {
            self.waiting.push_back((index, shown));
        }
        Ok(())
    }

    fn compare(&self, index: u64, shown: &Floor) -> Found {
        let Some(made) = self.made.get(&index) else {
            return Ok(());
        };
        for (name, numbers) in &shown.queues {
            same(index, ("queue", name), made.queues.get(name), numbers)?;
        }
        for (name, numbers) in &shown.agents {
            same(index, ("agent", name), made.agents.get(name), numbers)?;
        }
        Ok(())
    }
}

/// One cell's share of a merged response: its history, and the index that it had applied when the
/// call started.
pub type Part<'f> = (&'f Floors, u64);

/// Returns true if every cell's history is long enough to check a response whose indexes add up to
/// `sum`.
pub fn is_known(parts: &[Part<'_>], sum: u64) -> bool {
    let more = more_of(parts, sum).unwrap_or(0);
    let reaches = |(floors, from): &Part<'_>| {
        let last = floors.made.last_key_value();
        last.is_some_and(|(last, _)| *last >= from + more)
    };
    parts.iter().all(reaches)
}

/// Checks statistics merged from several cells whose applied indexes add up to `sum`. The response
/// does not give the individual indexes, so any combination that yields the statistics is accepted.
///
/// An edge that just started may not know every cell yet. Its sum is then too small and the check
/// is skipped.
///
/// # Errors
/// Fails if no combination of indexes yields the statistics.
pub fn check_sum(parts: &[Part<'_>], sum: u64, shown: &Floor) -> Found {
    let Some(more) = more_of(parts, sum) else {
        return Ok(());
    };
    let forgotten = |(floors, from): &Part<'_>| *from < FROM_MIN || !floors.made.contains_key(from);
    if more > MORE_MAX || parts.iter().any(forgotten) || adds_up(parts, more, shown, &mut vec![]) {
        return Ok(());
    }
    let seen = format!("the response at index sum {sum} matches no combination of cell states: {shown:?}");
    Err((RULE, seen))
}

/// Returns the number of entries that `sum` includes beyond the cells' starting indexes.
fn more_of(parts: &[Part<'_>], sum: u64) -> Option<u64> {
    sum.checked_sub(parts.iter().map(|(_, from)| from).sum())
}

fn adds_up<'f>(parts: &[Part<'f>], more: u64, shown: &Floor, chosen: &mut Vec<&'f Floor>) -> bool {
    let Some(((floors, from), others)) = parts.split_first() else {
        return is_sum(chosen, shown);
    };
    let least = if others.is_empty() { more } else { 0 };
    (least..=more).any(|here| {
        let Some(floor) = floors.made.get(&(from + here)) else {
            return false;
        };
        chosen.push(floor);
        let found = adds_up(others, more - here, shown, chosen);
        chosen.pop();
        found
    })
}

/// Returns true if each queue count is the sum over all cells and each agent matches at least one
/// cell.
fn is_sum(cells: &[&Floor], shown: &Floor) -> bool {
    let line = |(name, numbers): (&String, &OfQueue)| {
        let of_cells = cells.iter().filter_map(|cell| cell.queues.get(name));
        let sum = of_cells.fold(OfQueue::default(), |sum, more| {
            std::array::from_fn(|at| sum[at] + more[at])
        });
        sum == *numbers
    };
    let agent = |(name, units): (&String, &OfAgent)| {
        let mut of_cells = cells.iter().filter_map(|cell| cell.agents.get(name));
        of_cells.any(|had| had == units)
    };
    shown.queues.iter().all(line) && shown.agents.iter().all(agent)
}

fn same<N: PartialEq + std::fmt::Debug>(
    index: u64,
    (kind, name): (&str, &str),
    made: Option<&N>,
    shown: &N,
) -> Result<(), Breach> {
    match made == Some(shown) {
        true => Ok(()),
        false => {
            let seen =
                format!("{kind} {name} was reported as {shown:?} at entry {index}, expected {made:?}");
            Err((RULE, seen))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn floor(used: u64) -> Floor {
        Floor {
            queues: BTreeMap::from([("desk".to_owned(), [1, 0, 2, 0, 0])]),
            agents: BTreeMap::from([("ana".to_owned(), (used, 75))]),
        }
    }

    fn made(floors: &mut Floors, index: u64, floor: Floor) -> Found {
        floors.made(index, Arc::new(floor))
    }

    #[test]
    fn accepts_full_or_partial_matching_stats() {
        let mut floors = Floors::default();
        assert_eq!(made(&mut floors, 7, floor(25)), Ok(()));
        assert_eq!(floors.shown(7, floor(25)), Ok(()));
        assert_eq!(floors.shown(7, Floor::default()), Ok(()));
        assert_eq!(floors.shown(3, floor(0)), Ok(()), "this index is not retained");
    }

    #[test]
    fn detects_wrong_agent_or_queue_stats() {
        let mut floors = Floors::default();
        assert_eq!(made(&mut floors, 7, floor(25)), Ok(()));
        assert_eq!(floors.shown(7, floor(50)).unwrap_err().0, RULE);
        let mut line = floor(25);
        line.queues.insert("desk".to_owned(), [2, 0, 2, 0, 0]);
        assert_eq!(floors.shown(7, line).unwrap_err().0, RULE);
        let mut unknown = floor(25);
        unknown.agents.insert("ben".to_owned(), (0, 25));
        assert_eq!(floors.shown(7, unknown).unwrap_err().0, RULE);
    }

    #[test]
    fn defers_check_until_index_is_known() {
        let mut floors = Floors::default();
        assert_eq!(floors.shown(7, floor(50)), Ok(()));
        assert_eq!(made(&mut floors, 6, floor(25)), Ok(()));
        assert_eq!(made(&mut floors, 7, floor(25)).unwrap_err().0, RULE);
        assert_eq!(made(&mut floors, 8, floor(25)), Ok(()), "once");
    }
    #[test]
    fn merged_stats_must_match_a_combination_of_cell_states() {
        let (mut here, mut there) = (Floors::default(), Floors::default());
        for (index, used) in [(205, 0), (206, 25)] {
            assert_eq!(made(&mut here, index, floor(used)), Ok(()));
            assert_eq!(made(&mut there, index, Floor::default()), Ok(()));
        }
        let parts = [(&here, 205), (&there, 205)];
        assert!(is_known(&parts, 411) && !is_known(&parts, 412));
        assert_eq!(check_sum(&parts, 410, &floor(0)), Ok(()));
        assert_eq!(check_sum(&parts, 411, &floor(25)), Ok(()));
        assert_eq!(check_sum(&parts, 410, &floor(25)).unwrap_err().0, RULE);
        assert_eq!(check_sum(&parts, 411, &floor(50)).unwrap_err().0, RULE);
        let twice = Floor {
            queues: BTreeMap::from([("desk".to_owned(), [2, 0, 4, 0, 0])]),
            ..Floor::default()
        };
        assert_eq!(check_sum(&parts, 411, &twice).unwrap_err().0, RULE);
        let of_one = check_sum(&parts, 206, &floor(50));
        assert_eq!(of_one, Ok(()), "the second cell was not queried");
    }
}
