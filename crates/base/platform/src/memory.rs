//! In-memory platform implementations: a disk with fault injection, an in-process network and a
//! manual clock.
//!
//! They use no threads, files or sockets, and are deterministic. Latency and partitions between
//! sites are modeled by the simulation.

mod clock;
mod contents;
mod dir_entries;
mod disk;
mod faults;
mod index;
mod network;
mod overlay;
mod usage;

use std::sync::Arc;

use tokio::runtime::Handle;

pub use clock::ManualClock;
pub use disk::MemoryDisk;
pub use faults::{Faults, SyncFault, Unsynced};
pub use index::MemoryIndexes;
pub use network::MemoryNetwork;
pub use overlay::{MEMORY_ROOT, OverlayDisk};
pub use usage::ConstantUsage;

use crate::{Compute, Env, Executor, MemoryBudget, Random, TimerClock, Tracer};

/// Creates an environment for tests.
///
/// Both executors use the current Tokio runtime, `compute` runs inline, the in-memory disk and
/// network are empty, and the manual clock starts at 2026-01-01. Replace individual fields to share
/// a component or keep a handle to it.
///
/// # Panics
/// Panics if called outside a Tokio runtime.
pub fn env(seed: u64) -> Env {
    Env {
        clock: Arc::new(ManualClock::default()),
        random: Random::from_seed(seed),
        raft: Executor::new("raft", Handle::current()),
        edge: Executor::new("edge", Handle::current()),
        compute: Compute::inline(),
        disk_reads: Compute::inline(),
        network: Arc::new(MemoryNetwork::default()),
        disk: Arc::new(MemoryDisk::default()),
        indexes: Arc::new(MemoryIndexes),
        usage: Arc::new(ConstantUsage),
        memory: MemoryBudget::default(),
        proxy: Arc::default(),
        tracer: Tracer::default(),
        timer_clock: TimerClock::default(),
    }
}
