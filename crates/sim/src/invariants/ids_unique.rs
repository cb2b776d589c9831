//! Invariant: a node that lost its disk never rejoins under its old ID, because its votes and log
//! are gone.

use std::collections::{BTreeMap, BTreeSet};

use super::Found;

/// The name of this invariant in violation reports.
pub const RULE: &str = "node IDs are not reused after disk loss";

/// Tracks the node IDs in use and those retired by a disk loss.
#[derive(Debug, Default)]
pub struct Ids {
    /// The current or most recent ID of each node, by node index.
    of: BTreeMap<usize, u64>,
    lost: BTreeSet<u64>,
}

impl Ids {
    /// Records that `node` started with `id`.
    ///
    /// # Errors
    /// Fails if the ID belonged to a lost disk.
    pub fn starts(&mut self, node: usize, id: u64) -> Found {
        if self.lost.contains(&id) {
            let seen = format!("the node started with ID {id}, which belonged to a lost disk");
            return Err((RULE, seen));
        }
        self.of.insert(node, id);
        Ok(())
    }

    /// Retires the ID of `node` because its disk was lost.
    pub fn lost_disk(&mut self, node: usize) {
        self.lost.extend(self.of.remove(&node));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_id_reuse_after_disk_loss() {
        let mut ids = Ids::default();
        assert_eq!(ids.starts(0, 1), Ok(()));
        assert_eq!(ids.starts(1, 2), Ok(()));
        assert_eq!(ids.starts(0, 1), Ok(()), "the disk is intact");
        ids.lost_disk(0);
        assert_eq!(ids.starts(0, 1).unwrap_err().0, RULE);
        assert_eq!(ids.starts(0, 3), Ok(()));
        assert_eq!(ids.starts(1, 2), Ok(()), "another node");
    }
}
