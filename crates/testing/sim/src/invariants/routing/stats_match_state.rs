//! Invariant: the queue and agent statistics that clients read match the cell state at the log
//! index given in the response.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use crate::invariants::{CheckFailure, CheckResult};

/// The name of this invariant in violation reports.
pub const RULE: &str = "reported statistics match the cell state";
/// Maximum number of log indexes retained. Older responses are not checked.
const RETAINED_MAX: usize = 4_096;
/// Maximum number of responses waiting for the checker to reach their log index.
const WAITING_MAX: usize = 256;

/// A statistics response that spans several cells is checked only if at most this many entries were
/// applied during the call. More would give too many combinations of per-cell log indexes to
/// search.
const EXTRA_ENTRIES_MAX: u64 = 24;
/// Minimum number of entries in each cell before responses that span several cells are checked.
/// Such a response gives only the sum of the cells' applied indexes. This value far exceeds the
/// entries applied during one call, so a sum that omits a cell is recognizably too small.
const START_INDEX_MIN: u64 = 8 * EXTRA_ENTRIES_MAX;

/// A queue's conversation counts: waiting live, waiting asynchronously, offered, active, on hold and in
/// wrap-up.
pub type QueueCounts = [u64; 6];
/// An agent's capacity units: (in use, total).
pub type AgentUnits = (u64, u64);

/// Statistics for all queues and agents, or for the subset that a client requested.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CellStats {
    /// Conversation counts by queue name.
    pub queues: BTreeMap<String, QueueCounts>,
    /// Capacity usage by agent name.
    pub agents: BTreeMap<String, AgentUnits>,
}

/// The expected statistics of one cell at each log index. Consecutive entries that change nothing
/// share one value.
#[derive(Debug, Default)]
pub struct StatsHistory {
    expected: BTreeMap<u64, Arc<CellStats>>,
    waiting: VecDeque<(u64, CellStats)>,
}

impl StatsHistory {
    /// Returns the expected statistics at the latest index.
    pub fn last(&self) -> Option<&Arc<CellStats>> {
        self.expected.last_key_value().map(|(_, stats)| stats)
    }

    /// Records the expected statistics at `index` and checks any responses that were waiting for
    /// it.
    ///
    /// # Errors
    /// Fails if a client was already shown different statistics for that index.
    pub fn expected(&mut self, index: u64, stats: Arc<CellStats>) -> CheckResult {
        let (now, later): (VecDeque<_>, VecDeque<_>) =
            self.waiting.drain(..).partition(|(at, _)| *at <= index);
        self.waiting = later;
        self.expected.insert(index, stats);
        if self.expected.len() > RETAINED_MAX {
            self.expected.pop_first();
        }
        now.iter().try_for_each(|(at, reported)| self.compare(*at, reported))
    }

    /// Checks the statistics that a client was shown for `index`, or defers the check until that
    /// index is known.
    ///
    /// # Errors
    /// Fails if they differ from the expected statistics.
    pub fn check(&mut self, index: u64, reported: CellStats) -> CheckResult {
        let last = self.expected.last_key_value().map(|(index, _)| *index);
        if last.is_some_and(|last| index <= last) {
            return self.compare(index, &reported);
        }
        if self.waiting.len() < WAITING_MAX {
            self.waiting.push_back((index, reported));
        }
        Ok(())
    }

    fn compare(&self, index: u64, reported: &CellStats) -> CheckResult {
        let Some(expected) = self.expected.get(&index) else {
            return Ok(());
        };
        for (name, numbers) in &reported.queues {
            check_equal(index, "queue", name, expected.queues.get(name), numbers)?;
        }
        for (name, numbers) in &reported.agents {
            check_equal(index, "agent", name, expected.agents.get(name), numbers)?;
        }
        Ok(())
    }
}

/// One cell's part in checking statistics merged from several cells: its expected statistics by log
/// index, and the index that it had applied when the call started.
pub type CellHistory<'f> = (&'f StatsHistory, u64);

/// Returns true if every cell's history is long enough to check a response whose indexes add up to
/// `sum`.
pub fn can_check(cells: &[CellHistory<'_>], sum: u64) -> bool {
    let extra = extra_entries(cells, sum).unwrap_or(0);
    let reaches = |(history, from): &CellHistory<'_>| {
        let last = history.expected.last_key_value();
        last.is_some_and(|(last, _)| *last >= from + extra)
    };
    cells.iter().all(reaches)
}

/// Checks statistics merged from several cells whose applied indexes add up to `sum`. The response
/// does not give the individual indexes, so any combination that yields the statistics is accepted.
///
/// An edge that just started may not know every cell yet. Its sum is then too small and the check
/// is skipped.
///
/// # Errors
/// Fails if no combination of indexes yields the statistics.
pub fn check_sum(cells: &[CellHistory<'_>], sum: u64, reported: &CellStats) -> CheckResult {
    let Some(extra) = extra_entries(cells, sum) else {
        return Ok(());
    };
    let forgotten = |(history, from): &CellHistory<'_>| {
        *from < START_INDEX_MIN || !history.expected.contains_key(from)
    };
    if extra > EXTRA_ENTRIES_MAX
        || cells.iter().any(forgotten)
        || find_combination(cells, extra, reported, &mut vec![])
    {
        return Ok(());
    }
    let detail = format!(
        "the response at index sum {sum} matches no combination of cell states: {reported:?}"
    );
    Err((RULE, detail))
}

/// Returns the number of entries that `sum` includes beyond the cells' starting indexes.
fn extra_entries(cells: &[CellHistory<'_>], sum: u64) -> Option<u64> {
    sum.checked_sub(cells.iter().map(|(_, from)| from).sum())
}

fn find_combination<'f>(
    cells: &[CellHistory<'f>],
    extra: u64,
    reported: &CellStats,
    chosen: &mut Vec<&'f CellStats>,
) -> bool {
    let Some(((history, from), others)) = cells.split_first() else {
        return is_sum(chosen, reported);
    };
    let least = if others.is_empty() { extra } else { 0 };
    (least..=extra).any(|here| {
        let Some(stats) = history.expected.get(&(from + here)) else {
            return false;
        };
        chosen.push(stats);
        let found = find_combination(others, extra - here, reported, chosen);
        chosen.pop();
        found
    })
}

/// Returns true if each queue count is the sum over all cells and each agent's statistics equal those in at least one
/// cell.
fn is_sum(cells: &[&CellStats], reported: &CellStats) -> bool {
    let queue = |(name, numbers): (&String, &QueueCounts)| {
        let per_cell = cells.iter().filter_map(|cell| cell.queues.get(name));
        let sum = per_cell.fold(QueueCounts::default(), |sum, extra| {
            std::array::from_fn(|at| sum[at] + extra[at])
        });
        sum == *numbers
    };
    let agent = |(name, units): (&String, &AgentUnits)| {
        let mut per_cell = cells.iter().filter_map(|cell| cell.agents.get(name));
        per_cell.any(|had| had == units)
    };
    reported.queues.iter().all(queue) && reported.agents.iter().all(agent)
}

fn check_equal<N: PartialEq + std::fmt::Debug>(
    index: u64,
    kind: &str,
    name: &str,
    expected: Option<&N>,
    reported: &N,
) -> Result<(), CheckFailure> {
    if expected == Some(reported) {
        return Ok(());
    }
    let detail = format!(
        "{kind} {name} was reported as {reported:?} at entry {index}, expected {expected:?}"
    );
    Err((RULE, detail))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stats(used: u64) -> CellStats {
        CellStats {
            queues: BTreeMap::from([("desk".to_owned(), [1, 0, 0, 2, 0, 0])]),
            agents: BTreeMap::from([("ana".to_owned(), (used, 75))]),
        }
    }

    fn expected(history: &mut StatsHistory, index: u64, stats: CellStats) -> CheckResult {
        history.expected(index, Arc::new(stats))
    }

    #[test]
    fn accepts_full_or_partial_matching_stats() {
        let mut history = StatsHistory::default();
        assert_eq!(expected(&mut history, 7, stats(25)), Ok(()));
        assert_eq!(history.check(7, stats(25)), Ok(()));
        assert_eq!(history.check(7, CellStats::default()), Ok(()));
        assert_eq!(history.check(3, stats(0)), Ok(()), "this index is not retained");
    }

    #[test]
    fn detects_wrong_agent_or_queue_stats() {
        let mut history = StatsHistory::default();
        assert_eq!(expected(&mut history, 7, stats(25)), Ok(()));
        assert_eq!(history.check(7, stats(50)).unwrap_err().0, RULE);
        let mut queue = stats(25);
        queue.queues.insert("desk".to_owned(), [1, 1, 0, 2, 0, 0]);
        assert_eq!(history.check(7, queue).unwrap_err().0, RULE);
        let mut unknown = stats(25);
        unknown.agents.insert("ben".to_owned(), (0, 25));
        assert_eq!(history.check(7, unknown).unwrap_err().0, RULE);
    }

    #[test]
    fn defers_check_until_index_is_known() {
        let mut history = StatsHistory::default();
        assert_eq!(history.check(7, stats(50)), Ok(()));
        assert_eq!(expected(&mut history, 6, stats(25)), Ok(()));
        assert_eq!(expected(&mut history, 7, stats(25)).unwrap_err().0, RULE);
        assert_eq!(expected(&mut history, 8, stats(25)), Ok(()), "once");
    }
    #[test]
    fn merged_stats_must_match_a_combination_of_cell_states() {
        let (mut here, mut there) = (StatsHistory::default(), StatsHistory::default());
        for (index, used) in [(205, 0), (206, 25)] {
            assert_eq!(expected(&mut here, index, stats(used)), Ok(()));
            assert_eq!(expected(&mut there, index, CellStats::default()), Ok(()));
        }
        let cells = [(&here, 205), (&there, 205)];
        assert!(can_check(&cells, 411) && !can_check(&cells, 412));
        assert_eq!(check_sum(&cells, 410, &stats(0)), Ok(()));
        assert_eq!(check_sum(&cells, 411, &stats(25)), Ok(()));
        assert_eq!(check_sum(&cells, 410, &stats(25)).unwrap_err().0, RULE);
        assert_eq!(check_sum(&cells, 411, &stats(50)).unwrap_err().0, RULE);
        let twice = CellStats {
            queues: BTreeMap::from([("desk".to_owned(), [2, 0, 0, 4, 0, 0])]),
            ..CellStats::default()
        };
        assert_eq!(check_sum(&cells, 411, &twice).unwrap_err().0, RULE);
        let of_one = check_sum(&cells, 206, &stats(50));
        assert_eq!(of_one, Ok(()), "the second cell was not queried");
    }
}
