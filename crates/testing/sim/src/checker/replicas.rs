//! Gives the checker access to every node's log and disk, for the durability and disk usage checks.
//!
//! When a process ends, only its last synced and archived indexes are kept, and all handles to it
//! are dropped. The invariants themselves are in `invariants`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use platform::config::RaftConfig;
use platform::memory::MemoryDisk;
use server::NodeInspector;
use storage::EntryStorage;
use types::ids::CellId;

use crate::invariants::CheckResult;
use crate::invariants::consensus::fatal_errors;
use crate::invariants::consensus::files_bounded::{self, LogBounds, LogUsage};
use crate::invariants::consensus::node_ids_unique::NodeIdTracker;

/// Handles to one running node process.
struct RunningNode {
    id: u64,
    inspector: NodeInspector,
    disk: MemoryDisk,
    segment_bytes: u64,
}

/// The running processes of all nodes, and what stopped nodes left on disk.
#[derive(Default)]
pub struct ReplicaRegistry {
    running: BTreeMap<usize, RunningNode>,
    /// The last synced log index of each stopped node, keyed by node ID and Raft group.
    synced_at_exit: BTreeMap<(u64, u32), u64>,
    /// The highest log index up to which each node has ever archived all ended conversations, keyed
    /// by node ID and cell.
    archived: BTreeMap<(u64, u32), u64>,
    ids: NodeIdTracker,
    /// The nodes on which a fault has damaged a snapshot or a table. They may find out at any time.
    pub with_damaged_state: BTreeSet<usize>,
}

impl ReplicaRegistry {
    /// Registers a newly started process of `node`.
    ///
    /// # Errors
    /// Fails if its node ID belonged to a lost disk.
    pub fn register(
        &mut self,
        node: usize,
        inspector: &NodeInspector,
        disk: &MemoryDisk,
        segment_bytes: u64,
    ) -> CheckResult {
        let id = inspector.node_id();
        self.ids.record_start(node, id)?;
        self.synced_at_exit.retain(|(of, _), _| *of != id);
        let (inspector, disk) = (inspector.clone(), disk.clone());
        let replica = RunningNode { id, inspector, disk, segment_bytes };
        self.running.insert(node, replica);
        Ok(())
    }

    /// Records that `node` lost its disk.
    pub fn record_disk_loss(&mut self, node: usize) {
        self.ids.record_disk_loss(node);
        self.with_damaged_state.remove(&node);
    }

    /// Unregisters the process of `node` and records how much of each log it had synced.
    pub fn unregister(&mut self, node: usize) {
        let Some(replica) = self.running.remove(&node) else {
            return;
        };
        replica.record_archived(&mut self.archived);
        for group in replica.inspector.groups() {
            let last = replica.inspector.last_log(group);
            let on_disk = |index: &u64| replica.is_durable(group, *index, None);
            let synced = (0..=last).rev().find(on_disk);
            self.synced_at_exit.insert((replica.id, group), synced.unwrap_or(0));
        }
    }

    /// Returns the `voters` that have synced entry `index` with the same running log hash as the
    /// leader.
    pub fn holders(&self, leader: usize, group: u32, index: u64, voters: &[u64]) -> Vec<u64> {
        let leading = self.running.get(&leader);
        let chain =
            leading.and_then(|leading| match leading.inspector.log_entry_state(group, index) {
                EntryStorage::Stored { chain, .. } => Some(chain.0),
                EntryStorage::Missing | EntryStorage::Purged => None,
            });
        let has = |id: &u64| {
            let running = self.running.values().find(|replica| replica.id == *id);
            match running {
                Some(replica) => replica.is_durable(group, index, chain),
                // A stopped voter counts if it had synced this index, because committed entries are
                // never truncated.
                None => self.synced_at_exit.get(&(*id, group)).is_some_and(|at| index <= *at),
            }
        };
        voters.iter().copied().filter(has).collect()
    }

    /// Counts the nodes that have ever archived all conversations of `cell` that were sealed (made
    /// final after ending) up to entry `upto`.
    pub fn archived(&mut self, cell: u32, upto: u64) -> usize {
        for replica in self.running.values() {
            replica.record_archived(&mut self.archived);
        }
        let known = self.archived.iter();
        known.filter(|((_, of), at)| *of == cell && **at >= upto).count()
    }

    /// Checks that every Raft group's log on `node` is compacted. Only meaningful while no faults
    /// are active.
    ///
    /// # Errors
    /// Fails if a log exceeds its bounds.
    pub fn check_compaction(&self, node: usize, config: &RaftConfig) -> CheckResult {
        let Some(replica) = self.running.get(&node) else {
            return Ok(());
        };
        let sizes = replica.disk.sizes().into_iter();
        let snapshots = sizes.filter(|(path, _)| path.extension().is_some_and(|end| end == "snap"));
        let bounds = LogBounds {
            keep_entries: u64::from(config.trailing_entries),
            snapshot_log_bytes: u64::from(config.snapshot_threshold_mib) << 20,
            snapshot_bytes: snapshots.map(|(_, bytes)| bytes).max().unwrap_or(0),
        };
        let mut groups = replica.inspector.groups().into_iter();
        groups.try_for_each(|group| files_bounded::check_group(bounds, replica.log_usage(group)))
    }

    /// Returns true if the node's disk is full or nearly full because of a fault.
    pub fn is_disk_full(&self, node: usize) -> bool {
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
    pub fn check_log_health(&self, node: usize) -> CheckResult {
        let Some(replica) = self.running.get(&node) else {
            return Ok(());
        };
        match replica.inspector.log_failure() {
            Some(error) => fatal_errors::check(replica.disk.has_failed(), error),
            None => Ok(()),
        }
    }

    /// Checks the size of the node's log and the number of its snapshots.
    ///
    /// # Errors
    /// Fails if either exceeds its bound.
    pub fn check_files(&self, node: usize) -> CheckResult {
        let Some(replica) = self.running.get(&node) else {
            return Ok(());
        };
        let files = replica.disk.sizes();
        let files = files.iter().map(|(path, bytes)| (Path::new(path), *bytes));
        files_bounded::check(replica.segment_bytes, files)
    }
}

impl RunningNode {
    fn record_archived(&self, archived: &mut BTreeMap<(u64, u32), u64>) {
        for cell in self.inspector.groups() {
            let known = archived.entry((self.id, cell)).or_default();
            *known = self.inspector.archived_index(CellId(cell)).max(*known);
        }
    }

    fn log_usage(&self, group: u32) -> LogUsage {
        let status = self.inspector.status(group).unwrap_or_default();
        let since = status.snapshot + 1..=status.applied;
        let bytes = since.map(|index| match self.inspector.log_entry_state(group, index) {
            EntryStorage::Stored { bytes, .. } => bytes,
            EntryStorage::Missing | EntryStorage::Purged => 0,
        });
        LogUsage {
            trailing: status.snapshot.saturating_sub(self.inspector.purged(group)),
            since_bytes: bytes.sum(),
        }
    }

    /// Returns true if the entry would survive a power cut now and, when `expected` is set, the
    /// log's running hash at that entry equals it.
    fn is_durable(&self, group: u32, index: u64, expected: Option<[u8; 16]>) -> bool {
        match self.inspector.log_entry_state(group, index) {
            EntryStorage::Missing => false,
            EntryStorage::Purged => true,
            EntryStorage::Stored { file, offset, bytes, chain } => {
                let found = self.disk.synced(&file, offset, bytes);
                let has_chain = |found: Vec<u8>| found.windows(16).any(|part| part == chain.0);
                expected.is_none_or(|expected| expected == chain.0) && found.is_some_and(has_chain)
            }
        }
    }
}
