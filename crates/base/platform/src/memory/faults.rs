//! The faults that can be injected into an in-memory disk. The `disk` module implements them.

use std::time::Duration;

use crate::Random;

/// What `crash` does with unsynced writes.
#[derive(Clone)]
pub enum Unsynced {
    /// All unsynced writes are lost, as in a power loss.
    Lost,
    /// All writes are kept but remain unsynced, as when a process is killed and the kernel keeps
    /// running.
    Kept,
    /// Each sector of each write is randomly kept or lost. A random prefix of the directory changes
    /// is kept.
    Torn(Random),
}

/// How a sync fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncFault {
    /// The next sync fails and drops its dirty pages. As on Linux, later syncs succeed even though
    /// that data never becomes durable.
    Once,
    /// Every sync fails from now on, even after a restart, as with a broken disk.
    Forever,
}

/// The active faults of a disk. Set them with [`MemoryDisk::faults`].
#[derive(Clone, Debug, Default)]
pub struct Faults {
    /// How syncs fail, or `None` if they succeed.
    pub sync: Option<SyncFault>,
    /// The maximum total size of all files. Writes that exceed it fail with `StorageFull`.
    pub capacity_bytes: Option<u64>,
    /// Writes fail under any directory with this name, as if its volume were full or read-only.
    /// Other files are unaffected.
    pub read_only_dir: Option<&'static str>,
    /// Makes every Nth read fail: 1 fails all reads and 0 fails none. A restart clears this fault.
    pub fail_every_nth_read: u64,
    /// The number of operations that succeed before a simulated power loss. All later operations
    /// fail until `crash`.
    pub power_lost_after: Option<u64>,
    /// How long each sync takes, in Tokio time.
    pub sync_delay: Duration,
}
