//! Invariants of the record store: no acknowledged transaction is lost, no record is deleted before its
//! expiry, unique keys stay unique, and a worker sees every event at least once.

use std::collections::BTreeMap;

use super::CheckResult;
use super::messages::local_reads::LocalReadFacts;

/// What the record load and the workers of all nodes have observed.
#[derive(Debug, Default)]
pub struct RecordFacts {
    /// The group and the ID of every record whose creation was acknowledged.
    pub acknowledged: Vec<(u32, String)>,
    /// The highest acknowledged version of each record that the load changes, by ID.
    pub versions: BTreeMap<String, u32>,
    /// What the reads without a quorum have observed.
    pub local_reads: LocalReadFacts,
    /// The highest sequence number that a worker has seen, by group.
    seen: BTreeMap<u32, u64>,
}

impl RecordFacts {
    /// Records that a worker received an event. Repeats are allowed, and gaps are not.
    pub fn worker_saw(&mut self, group: u32, sequence: u64) -> CheckResult {
        let seen = self.seen.entry(group).or_default();
        let next = *seen + 1;
        *seen = sequence.max(*seen);
        if sequence <= next {
            return Ok(());
        }
        let detail = format!("event {sequence} arrived, but event {next} never did");
        Err(("a worker sees every event at least once", detail))
    }

    /// Returns the highest sequence number that a worker has seen in a group.
    pub fn seen(&self, group: u32) -> u64 {
        self.seen.get(&group).copied().unwrap_or(0)
    }
}

/// Checks the result of a linearizable read of an acknowledged record.
pub fn check_present(id: &str, is_present: bool) -> CheckResult {
    if is_present {
        return Ok(());
    }
    let detail = format!("record {id} is missing");
    Err(("an acknowledged transaction is never lost", detail))
}

/// Checks the version that a linearizable read found against one that was acknowledged before it.
pub fn check_version(id: &str, acknowledged: u32, found: u32) -> CheckResult {
    if found >= acknowledged {
        return Ok(());
    }
    let detail = format!("record {id} has version {found}, but had reached {acknowledged}");
    Err(("an acknowledged transaction is never lost", detail))
}

/// Checks the result of a linearizable read of a record whose true expiry is in the future.
pub fn check_unexpired(id: &str, is_present: bool) -> CheckResult {
    if is_present {
        return Ok(());
    }
    let detail = format!("record {id} is missing, although it has not expired");
    Err(("no record is deleted before its expiry", detail))
}

/// Checks the number of records that have a unique index key.
pub fn check_unique(index_key: &str, records: usize) -> CheckResult {
    if records <= 1 {
        return Ok(());
    }
    let detail = format!("{records} records have the key {index_key}");
    Err(("unique keys stay unique", detail))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn worker_may_repeat_events_but_not_skip_one() {
        let mut facts = RecordFacts::default();
        let allowed = [1, 2, 1, 3, 5].map(|sequence| facts.worker_saw(1, sequence).is_ok());
        assert_eq!(allowed, [true, true, true, true, false]);
    }
}
