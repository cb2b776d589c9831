//! Disk faults.
//!
//! The parent module chooses the disk and the fault. `platform::memory` implements the faulty
//! behavior.

use std::path::{Path, PathBuf};

use platform::Random;
use platform::memory::{Faults, SyncFault, Unsynced};

use super::{Fault, FaultKind};
use crate::cluster::Cluster;

/// Length of the file tail that holds the last few records, in bytes.
const TAIL_BYTES: u64 = 512;

/// One in this many `bit-flip` faults that hit a table truncates it instead.
const TRUNCATED_ONE_IN: u64 = 4;

/// A disk with a read fault fails every Nth read, where N is between 1 and this value.
const READS_MAX: u64 = 4;

/// One in this many `sync-fails` faults rejects log writes instead of failing syncs. This models a
/// kernel that remounts a volume read-only after an error.
const READ_ONLY_ONE_IN: u64 = 4;
/// Name of the directory that holds a node's log.
const LOG: &str = "log";

/// Makes the disks of all nodes reject archive writes, or accept them again.
pub(super) fn reject_archive_writes(cluster: &Cluster, refused: bool) {
    for node in cluster.nodes() {
        let folder = refused.then_some("archive");
        node.disk.faults(|faults| faults.read_only_dir = folder);
    }
}

/// Chooses whether unsynced writes are lost or torn in a power cut.
pub(super) fn unsynced(draw: u64) -> Unsynced {
    match draw % 2 {
        0 => Unsynced::Lost,
        _ => Unsynced::Torn(Random::from_seed(draw)),
    }
}

/// Makes a disk slow or full, or makes its reads, writes or syncs fail.
pub(super) fn disk(cluster: &Cluster, fault: &Fault) {
    let disk = &cluster.nodes()[fault.node].disk;
    // Exclude the audit journal, because the node deletes journal files to make room for the log.
    let sizes = disk.sizes().into_iter();
    let lasting = sizes.filter(|(path, _)| path.iter().all(|step| step != "journal"));
    let used: u64 = lasting.map(|(_, bytes)| bytes).sum();
    disk.faults(|faults| match fault.kind {
        FaultKind::SlowDisk => {
            faults.sync_delay = std::time::Duration::from_millis(20 + fault.draw % 180)
        }
        FaultKind::DiskFull => faults.capacity_bytes = Some(used + fault.draw % 65_536),
        FaultKind::ReadsFail => faults.fail_every_nth_read = 1 + fault.draw % READS_MAX,
        _ if (fault.draw >> 8).is_multiple_of(READ_ONLY_ONE_IN) => faults.read_only_dir = Some(LOG),
        _ if fault.draw.is_multiple_of(2) => faults.sync = Some(SyncFault::Once),
        _ => faults.sync = Some(SyncFault::Forever),
    });
}

/// Reverts a `sync-fails` fault. An overlapping `archives-full` fault stays active.
pub(super) fn clear_write_faults(faults: &mut Faults) {
    faults.sync = None;
    faults.read_only_dir = faults.read_only_dir.filter(|folder| *folder != LOG);
}

/// Flips one bit in a log, snapshot, table or archive file of a stopped node, or sometimes truncates
/// a table. Returns false if there is no such file.
///
/// The identity file is never corrupted, because losing it is equivalent to losing the disk.
pub(super) fn flip_bit(cluster: &mut Cluster, index: usize, draw: u64) -> bool {
    let disk = cluster.nodes()[index].disk.clone();
    let paths_in = |part: &str| -> Vec<_> {
        let paths = disk.paths().into_iter().filter(|path| {
            let content = disk.content(path);
            path.iter().any(|step| step == part)
                && content.is_some_and(|content| !content.is_empty())
        });
        paths.collect()
    };
    // The log is listed twice because it is critical for durability but has few files.
    let dirs = ["log", "snapshots", "log", "archive"];
    let first = (draw >> 32) as usize % dirs.len();
    let nonempty = (0..dirs.len()).map(|step| paths_in(dirs[(first + step) % dirs.len()]));
    let Some(paths) = nonempty.into_iter().find(|paths| !paths.is_empty()) else {
        return false;
    };
    let path = &paths[(draw % paths.len() as u64) as usize];
    // Skip the trailing zeros of a preallocated segment, which are never read.
    let content = disk.content(path).unwrap_or_default();
    let last = content.iter().rposition(|byte| *byte != 0);
    let len = last.map_or(1, |last| last as u64 + 1);
    if path.iter().any(|step| step == "snapshots") {
        cluster.record_state_damage(index);
    }
    let is_table = path.extension().is_some_and(|extension| extension == "records");
    if is_table && (draw >> 16).is_multiple_of(TRUNCATED_ONE_IN) {
        disk.truncate_file(path, (draw / 7) % len);
        return true;
    }
    // Sometimes target the last records, where corruption is easy to mistake for a torn write.
    let back = if draw.is_multiple_of(3) { len.min(TAIL_BYTES) } else { len };
    disk.corrupt(path, len - 1 - (draw / 7) % back, &[1 << (draw % 8)]);
    true
}

/// Returns the path of the node's last archive segment, if it has one.
pub(super) fn archive_segment(cluster: &Cluster, index: usize) -> Option<PathBuf> {
    let mut paths = cluster.nodes()[index].disk.paths().into_iter();
    let is_segment = |path: &PathBuf| path.extension().is_some_and(|extension| extension == "seg");
    paths.rfind(is_segment)
}

/// Truncates a file of a stopped node by 1 to 4,096 bytes.
pub(super) fn truncate(cluster: &Cluster, index: usize, path: &Path, draw: u64) {
    let disk = &cluster.nodes()[index].disk;
    let len = disk.content(path).map_or(0, |content| content.len() as u64);
    disk.truncate_file(path, len.saturating_sub(1 + draw % 4_096));
}
