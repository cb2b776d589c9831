//! A node's interface to the platform: clock, randomness, tasks, network and disk.
//!
//! A node reaches the outside world only through an [`Env`], so the same code runs in production,
//! in tests and in the simulation. The `real` module provides the production implementations, and
//! `memory` provides deterministic in-memory ones.
//!
//! The crate also contains small utilities that the other crates share, such as bounded mailboxes,
//! throttles and tracing. Protocols and file formats are in `grpc`, `raft` and
//! `storage`.

mod clock;
mod compute;
pub mod day;
mod disk;
mod disk_stall;
mod executor;
pub mod index;
mod lock;
pub mod mailbox;
mod memory_budget;
mod network;
mod opaque;
pub mod panics;
mod peer;
mod preamble;
mod proxy_settings;
mod random;
mod supervise;
mod throttle;
mod timer_clock;
pub mod trace;
mod usage;
mod watched;

pub mod memory;
pub mod real;

use std::sync::Arc;

pub use clock::{CLOCK_SKEW_MS_MAX, Certainty, WallClock};
pub use compute::Compute;
pub use disk::{
    BlockingFile, Commit, CreateMode, Disk, DiskFile, DiskLock, DiskQueue, DiskSpace,
    OpenFileOptions, written_len,
};
pub use disk_stall::{DISK_STALL_AFTER, DiskStall, unless_stalled};
pub use executor::{AbortOnDrop, Executor, Task, TaskError};
pub use lock::YieldingRwLock;
pub use memory_budget::MemoryBudget;
pub use network::{BoxConn, Conn, Listener, Network};
pub use opaque::Opaque;
pub use peer::{PeerIdentity, PeerSecurity, PublicKey, secure_dialed};
pub use preamble::{ConnPurpose, PREAMBLE_BYTES, PreambleError};
pub use proxy_settings::ProxySettings;
pub use random::Random;
pub use supervise::supervise;
pub use throttle::Throttle;
pub use timer_clock::TimerClock;
pub use trace::Tracer;
pub use usage::ResourceUsage;
pub use watched::changed;

/// All platform services available to a node. Cheap to clone, and passed to each component at
/// startup.
#[derive(Clone)]
pub struct Env {
    /// The date and time, for display, calendars and stored deadlines. Durations come from `tokio::time`.
    pub clock: Arc<dyn WallClock>,
    /// The monotonic clock of cell time and infrequent jobs.
    pub timer_clock: TimerClock,
    /// The node's only random number generator.
    pub random: Random,
    /// The executor for consensus, log and peer tasks. Client load cannot starve it.
    pub raft: Executor,
    /// The executor for clients, conversations and all other tasks.
    pub edge: Executor,
    /// The thread pool for CPU-bound work such as serialization, hashing and compression.
    pub compute: Compute,
    /// The thread pool for short reads that wait for the disk, such as those of records.
    pub disk_reads: Compute,
    /// The network, for listening and dialing.
    pub network: Arc<dyn Network>,
    /// The proxy for connections to external services. [`Self::network`] never uses it.
    pub proxy: Arc<ProxySettings>,
    /// The file system.
    pub disk: Arc<dyn Disk>,
    /// Opens the indexes over the node's files.
    pub indexes: Arc<dyn index::IndexFactory>,
    /// The process's resource usage and limits.
    pub usage: Arc<dyn ResourceUsage>,
    /// The memory limit, which determines the sizes of caches and buffers.
    pub memory: MemoryBudget,
    /// Creates spans for traced requests. Disabled unless the node exports traces.
    pub tracer: Tracer,
}

impl Env {
    /// Makes tasks on both executors log within `span`, to distinguish nodes that share a process.
    #[must_use]
    pub fn with_span(mut self, span: &tracing::Span) -> Self {
        self.raft = self.raft.with_span(span.clone());
        self.edge = self.edge.with_span(span.clone());
        self
    }
}
