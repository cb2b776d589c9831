//! Invariants of reads without a quorum: a session reads its own writes and never goes back at any
//! site, a replica misses at most the last 30 seconds, and a deposed leader neither commits nor answers
//! with what it read earlier.
//!
//! The load keeps one counter in each group. That of the control group stands for a revocation, and
//! that of a cell for an erasure.

use std::collections::BTreeMap;

use proto_api::session::Positions;

use crate::invariants::CheckResult;

/// How old a change can be that a replica's read misses: the documented bound, and a second for the
/// drift of the clocks.
const STALE_US_MAX: u64 = 31_000_000;
const DEPOSED: &str = "a deposed leader commits nothing that it read earlier";

/// A client that moves between the nodes.
#[derive(Debug, Clone, Default)]
pub struct Session {
    /// Its token.
    pub positions: Positions,
    /// The highest value of each group's counter that it has written or read.
    values: BTreeMap<u32, u64>,
}

impl Session {
    /// Adds the result of a call.
    pub fn saw(&mut self, group: u32, value: u64, positions: &Positions) {
        self.positions.merge(positions);
        let known = self.values.entry(group).or_default();
        *known = value.max(*known);
    }

    /// Checks the result of a read that was made with this state of the session.
    pub fn check_read(&self, group: u32, found: u64) -> CheckResult {
        let known = self.values.get(&group).copied().unwrap_or(0);
        if found >= known {
            return Ok(());
        }
        let detail = format!("the session had seen {known}, and then read {found}");
        Err(("a session reads its own writes, and never goes back", detail))
    }
}

/// What the sessions of all nodes have observed.
#[derive(Debug, Default)]
pub struct LocalReadFacts {
    /// The session that all nodes serve in turn.
    pub session: Session,
    /// When each value of each group's counter was acknowledged, in microseconds.
    acknowledged: BTreeMap<u32, BTreeMap<u64, u64>>,
}

impl LocalReadFacts {
    /// Records that a counter was raised to `value`. No two writes may have computed the same one.
    pub fn acknowledge(&mut self, group: u32, value: u64, now_us: u64) -> CheckResult {
        match self.acknowledged.entry(group).or_default().insert(value, now_us) {
            None => Ok(()),
            Some(_) => Err((DEPOSED, format!("two writes raised the counter to {value}"))),
        }
    }

    fn value_at(&self, group: u32, time_us: u64) -> u64 {
        let mut latest_first = self.acknowledged.get(&group).into_iter().flatten().rev();
        latest_first.find(|(_, at_us)| **at_us < time_us).map_or(0, |(value, _)| *value)
    }

    /// Checks the answer to a linearizable read that began at `started_us`.
    pub fn check_current(&self, group: u32, started_us: u64, found: u64) -> CheckResult {
        let expected = self.value_at(group, started_us);
        if found >= expected {
            return Ok(());
        }
        Err((DEPOSED, format!("a node answered {found} after {expected} was acknowledged")))
    }

    /// Checks a replica's answer to a read that began at `started_us`.
    pub fn check_recent(&self, group: u32, started_us: u64, found: u64) -> CheckResult {
        let expected = self.value_at(group, started_us.saturating_sub(STALE_US_MAX));
        if found >= expected {
            return Ok(());
        }
        let detail = format!("a replica answered {found}, although {expected} is older than that");
        Err(("a read from a replica misses only the last 30 seconds", detail))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replica_may_miss_only_recent_values_and_a_leader_none() {
        let mut facts = LocalReadFacts::default();
        facts.acknowledge(1, 1, 1_000).unwrap();
        assert!(facts.check_recent(1, STALE_US_MAX, 0).is_ok());
        assert!(facts.check_recent(1, STALE_US_MAX + 2_000, 0).is_err());
        assert!(facts.check_current(1, 2_000, 0).is_err());
        assert!(facts.acknowledge(1, 1, 3_000).is_err());
    }
}
