//! A node's interface to the world outside its process.
//!
//! A node reaches that world only through an [`Env`], so the same code runs in production, in tests
//! and in the simulation. `real` has the production implementations, and `memory` has deterministic ones.
//!
//! - The environment: `clock`, `random`, `tasks`, `network` and `disk`.
//! - What an operator sets and sees: `config`, `telemetry` and `trace`.
//! - Connections to other systems: `outbound`.
//! - The cluster key, and the keys derived from it: `keyring`.
//! - The process's resources: `memory_budget` and `usage`.
//!
//! Protocols and file formats are in `grpc`, `raft` and `storage`.

pub mod clock;
pub mod config;
pub mod disk;
pub mod keyring;
pub mod memory;
mod memory_budget;
mod network;
mod opaque;
pub mod outbound;
mod random;
pub mod real;
pub mod tasks;
pub mod telemetry;
pub mod trace;
mod usage;

use std::sync::Arc;

pub use clock::timer_clock::TimerClock;
pub use clock::{CLOCK_SKEW_MS_MAX, Certainty, WallClock};
pub use disk::stall::{DISK_STALL_AFTER, DiskStall, unless_stalled};
pub use disk::{
    BlockingFile, Commit, CreateMode, Disk, DiskFile, DiskLock, DiskQueue, DiskSpace,
    OpenFileOptions, written_len,
};
pub use memory_budget::MemoryBudget;
pub use network::peer::{PeerIdentity, PeerSecurity, PublicKey, secure_dialed};
pub use network::preamble::{ConnPurpose, PREAMBLE_BYTES, PreambleError};
pub use network::proxy_settings::ProxySettings;
pub use network::{BoxConn, Conn, Listener, Network};
pub use opaque::Opaque;
pub use random::Random;
pub use tasks::compute::Compute;
pub use tasks::executor::{AbortOnDrop, Executor, Task, TaskError};
pub use tasks::lock::YieldingRwLock;
pub use tasks::supervise::supervise;
pub use tasks::throttle::Throttle;
pub use tasks::watched::changed;
pub use trace::Tracer;
pub use usage::ResourceUsage;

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
    pub indexes: Arc<dyn disk::index::IndexFactory>,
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
