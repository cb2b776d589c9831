//! Invariant: a node that lost its disk never rejoins under its old ID, because its votes and log
//! are gone.

use std::collections::{BTreeMap, BTreeSet};

use crate::invariants::CheckResult;

/// The name of this invariant in violation reports.
pub const RULE: &str = "node IDs are not reused after disk loss";

/// Tracks the node IDs in use and those retired by a disk loss.
#[derive(Debug, Default)]
pub struct NodeIdTracker {
    /// The current or most recent ID of each node, by node index.
    by_node: BTreeMap<usize, u64>,
    lost: BTreeSet<u64>,
}

impl NodeIdTracker {
    /// Records that `node` started with `id`.
    ///
    /// # Errors
    /// Fails if the ID belonged to a lost disk.
    pub fn record_start(&mut self, node: usize, id: u64) -> CheckResult {
        if self.lost.contains(&id) {
            let detail = format!("the node started with ID {id}, which belonged to a lost disk");
            return Err((RULE, detail));
        }
        self.by_node.insert(node, id);
        Ok(())
    }

    /// Retires the ID of `node` because its disk was lost.
    pub fn record_disk_loss(&mut self, node: usize) {
        self.lost.extend(self.by_node.remove(&node));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_id_reuse_after_disk_loss() {
        let mut ids = NodeIdTracker::default();
        assert_eq!(ids.record_start(0, 1), Ok(()));
        assert_eq!(ids.record_start(1, 2), Ok(()));
        assert_eq!(ids.record_start(0, 1), Ok(()), "the disk is intact");
        ids.record_disk_loss(0);
        assert_eq!(ids.record_start(0, 1).unwrap_err().0, RULE);
        assert_eq!(ids.record_start(0, 3), Ok(()));
        assert_eq!(ids.record_start(1, 2), Ok(()), "another node");
    }
}
