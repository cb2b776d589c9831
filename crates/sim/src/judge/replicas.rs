//! The logs and disks of all nodes, for what must be on a quorum, and what must be bounded.
//! Promise: a process that has ended is known by what its disk had then; nothing is held of it.
//! Not here: judging (`invariants`).

use std::collections::BTreeMap;
use std::path::Path;

use domain::ids::CellId;
use node::Inside;
use node::config::LimitsConfig;
use runtime::memory::MemoryDisk;
use store::Kept;

use crate::invariants::Found;
use crate::invariants::files_bounded::{self, Bounds, Held, Limits};
use crate::invariants::gives_up;
use crate::invariants::ids_unique::Ids;

/// One running process.
struct Replica {
    id: u64,
    inside: Inside,
    disk: MemoryDisk,
    segment_bytes: u64,
}

/// All nodes.
#[derive(Default)]
pub struct Replicas {
    running: BTreeMap<usize, Replica>,
    /// By node id and group, the last entry that was on the disk when the last process ended.
    ended: BTreeMap<(u64, u32), u64>,
    /// By node id and cell, the last entry up to which any process of the node had archived everything.
    archived: BTreeMap<(u64, u32), u64>,
    ids: Ids,
}

impl Replicas {
    /// A process of a node runs.
    ///
    /// # Errors
    /// When it runs under an id whose disk is gone.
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

    /// The disk of a node is gone, and all that it held.
    pub fn lost_disk(&mut self, node: usize) {
        self.ids.lost_disk(node);
    }

    /// It ends now.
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

    /// Those of some voters that have an entry on their disks, with the chain that the leader's log has there.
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
                // It had this and more when it ended: what others committed since was not cut off there.
                None => self.ended.get(&(*id, group)).is_some_and(|at| index <= *at),
            }
        };
        voters.iter().copied().filter(has).collect()
    }

    /// How many nodes have ever had in their archives what was sealed in a cell up to an entry.
    pub fn archived(&mut self, cell: u32, upto: u64) -> usize {
        for replica in self.running.values() {
            replica.note_archived(&mut self.archived);
        }
        let known = self.archived.iter();
        known
            .filter(|((_, of), at)| *of == cell && **at >= upto)
            .count()
    }

    /// Whether the log of each group of a node holds no more than it must; for a cluster that nothing disturbs.
    ///
    /// # Errors
    /// When one does.
    pub fn check_logs(&self, node: usize, limits: &LimitsConfig) -> Found {
        let Some(replica) = self.running.get(&node) else {
            return Ok(());
        };
        let sizes = replica.disk.sizes().into_iter();
        let snapshots = sizes.filter(|(path, _)| path.extension().is_some_and(|end| end == "snap"));
        let bounds = Bounds {
            keep_entries: u64::from(limits.keep_entries),
            snapshot_log_bytes: u64::from(limits.snapshot_log_mib) << 20,
            snapshot_bytes: snapshots.map(|(_, bytes)| bytes).max().unwrap_or(0),
        };
        let mut groups = replica.inside.groups().into_iter();
        groups.try_for_each(|group| files_bounded::check_group(bounds, replica.held(group)))
    }

    /// Whether the disk of a node is full, or is about to be.
    pub fn lacks_room(&self, node: usize) -> bool {
        let mut is_bounded = false;
        if let Some(replica) = self.running.get(&node) {
            (replica.disk).faults(|faults| is_bounded = faults.capacity_bytes.is_some());
        }
        is_bounded
    }

    /// Whether the log of a node takes what it is given.
    ///
    /// # Errors
    /// When it has failed, and its disk has not.
    pub fn check_log(&self, node: usize) -> Found {
        let Some(replica) = self.running.get(&node) else {
            return Ok(());
        };
        match replica.inside.log_failure() {
            Some(why) => gives_up::check(replica.disk.has_failed(), why),
            None => Ok(()),
        }
    }

    /// Whether the files of a node are within their bounds.
    ///
    /// # Errors
    /// When they are not.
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

    /// Whether a power cut now would leave the entry, with this chain where one is asked for.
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
