//! Gives the checker access to every node's log and disk, for the durability and disk usage checks.
//!
//! When a process ends, only its last synced and archived indexes are kept, and all handles to it
//! are dropped. The invariants themselves are in `invariants`.

use std::collections::BTreeMap;
use std::path::Path;

use domain::ids::CellId;
use node::Inside;
use node::config::RaftConfig;
use runtime::memory::MemoryDisk;
use store::Kept;

use crate::invariants::Found;
use crate::invariants::files_bounded::{self, Bounds, Held, Limits};
use crate::invariants::gives_up;
use crate::invariants::ids_unique::Ids;

/// Handles to one running node process.
struct Replica {
    id: u64,
    inside: Inside,
    disk: MemoryDisk,
    segment_bytes: u64,
}

/// The running processes of all nodes, and what stopped nodes left on disk.
#[derive(Default)]
pub struct Replicas {
    running: BTreeMap<usize, Replica>,
    /// The last synced index of each stopped node, keyed by node ID and group.
    ended: BTreeMap<(u64, u32), u64>,
    /// The highest index that each node has ever fully archived, keyed by node ID and cell.
    archived: BTreeMap<(u64, u32), u64>,
    ids: Ids,
}

impl Replicas {
    /// Registers a newly started process of `node`.
    ///
    /// # Errors
    /// Fails if its node ID belonged to a lost disk.
    pub fn starts(
        &mut self,
        node: usize,
        inside: &Inside,
        disk: &MemoryDisk,
        segment_bytes: u64,
    ) -> Found {
        let id = inside.node_id();
        self.ids.starts(node, id)?;
        self.ended.retain(|(of, _), _| *of != id);
        let (inside, disk) = (inside.clone(), disk.clone());
        let replica = Replica {
            id,
            inside,
            disk,
            segment_bytes,
        };
        self.running.insert(node, replica);
        Ok(())
    }

    /// Records that `node` lost its disk.
    pub fn lost_disk(&mut self, node: usize) {
        self.ids.lost_disk(node);
    }

    /// Unregisters the process of `node` and records how much of each log it had synced.
    pub fn ends(&mut self, node: usize) {
        let Some(replica) = self.running.remove(&node) else {
            return;
        };
        replica.note_archived(&mut self.archived);
        for group in replica.inside.groups() {
            let last = replica.inside.last_log(group);
            let on_disk = |index: &u64| replica.has(group, *index, None);
            let synced = (0..=last).rev().find(on_disk);
            self.ended.insert((replica.id, group), synced.unwrap_or(0));
        }
    }

    /// Returns the `voters` that have synced entry `index` with the same chain hash as the leader's
    /// log.
    pub fn holders(&self, leader: usize, group: u32, index: u64, voters: &[u64]) -> Vec<u64> {
        let leading = self.running.get(&leader);
        let chain = leading.and_then(|leading| match leading.inside.kept(group, index) {
            Kept::At { chain, .. } => Some(chain.0),
            Kept::Missing | Kept::Purged => None,
        });
        let has = |id: &u64| {
            let running = self.running.values().find(|replica| replica.id == *id);
            match running {
                Some(replica) => replica.has(group, index, chain),
                // A stopped voter counts if it had synced this index, because committed entries are
                // never truncated.
                None => self.ended.get(&(*id, group)).is_some_and(|at| index <= *at),
            }
        };
        voters.iter().copied().filter(has).collect()
    }

    /// Counts the nodes that have ever archived everything sealed in `cell` up to entry `upto`.
    pub fn archived(&mut self, cell: u32, upto: u64) -> usize {
        for replica in self.running.values() {
            replica.note_archived(&mut self.archived);
        }
        let known = self.archived.iter();
        known
            .filter(|((_, of), at)| *of == cell && **at >= upto)
            .count()
    }

    /// Checks that every group's log on `node` is compacted. Only meaningful while no faults are
    /// active.
    ///
    /// # Errors
    /// Fails if a log exceeds its bounds.
    pub fn check_logs(&self, node: usize, config: &RaftConfig) -> Found {
        let Some(replica) = self.running.get(&node) else {
            return Ok(());
        };
        let sizes = replica.disk.sizes().into_iter();
        let snapshots = sizes.filter(|(path, _)| path.extension().is_some_and(|end| end == "snap"));
        let bounds = Bounds {
            keep_entries: u64::from(config.trailing_entries),
            snapshot_log_bytes: u64::from(config.snapshot_threshold_mib) << 20,
            snapshot_bytes: snapshots.map(|(_, bytes)| bytes).max().unwrap_or(0),
        };
        let mut groups = replica.inside.groups().into_iter();
        groups.try_for_each(|group| files_bounded::check_group(bounds, replica.held(group)))
    }

    /// Returns true if the node's disk is full or nearly full because of a fault.
    pub fn lacks_room(&self, node: usize) -> bool {
        let mut is_bounded = false;
        if let Some(replica) = self.running.get(&node) {
            (replica.disk).faults(|faults| is_bounded = faults.capacity_bytes.is_some());
        }
        is_bounded
    }

    /// Checks that the node's log still accepts writes.
    ///
    /// # Errors
    /// Fails if the log has failed although the disk is healthy.
    pub fn check_log(&self, node: usize) -> Found {
        let Some(replica) = self.running.get(&node) else {
            return Ok(());
        };
        match replica.inside.log_failure() {
            Some(why) => gives_up::check(replica.disk.has_failed(), why),
            None => Ok(()),
        }
    }

    /// Checks the size of the node's log and the number of its snapshots.
    ///
    /// # Errors
    /// Fails if either exceeds its bound.
    pub fn check_files(&self, node: usize) -> Found {
        let Some(replica) = self.running.get(&node) else {
            return Ok(());
        };
        let limits = Limits {
            segment_bytes: replica.segment_bytes,
            groups: replica.inside.kept_groups(),
        };
        let files = replica.disk.sizes();
        let files = files.iter().map(|(path, bytes)| (Path::new(path), *bytes));
        files_bounded::check(limits, files)
    }
}

impl Replica {
    fn note_archived(&self, archived: &mut BTreeMap<(u64, u32), u64>) {
        for cell in self.inside.groups() {
            let known = archived.entry((self.id, cell)).or_default();
            *known = self.inside.archived(CellId(cell)).max(*known);
        }
    }

    fn held(&self, group: u32) -> Held {
        let status = self.inside.status(group).unwrap_or_default();
        let since = status.snapshot + 1..=status.applied;
        let bytes = since.map(|index| match self.inside.kept(group, index) {
            Kept::At { bytes, .. } => bytes,
            Kept::Missing | Kept::Purged => 0,
        });
        Held {
            behind: status.snapshot.saturating_sub(self.inside.purged(group)),
            since_bytes: bytes.sum(),
        }
    }

    /// Returns true if the entry would survive a power cut now and, when `expected` is set, has
    /// that chain hash.
    fn has(&self, group: u32, index: u64, asked: Option<[u8; 16]>) -> bool {
        match self.inside.kept(group, index) {
            Kept::Missing => false,
            Kept::Purged => true,
            Kept::At {
                file,
                offset,
                bytes,
                chain,
            } => {
                let found = self.disk.synced(&file, offset, bytes);
                let stands = |found: Vec<u8>| found.windows(16).any(|part| part == chain.0);
                asked.is_none_or(|asked| asked == chain.0) && found.is_some_and(stands)
            }
        }
    }
}
