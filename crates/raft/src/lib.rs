//! Raft consensus for Antiphon's replicated groups. This is the only crate that depends on
//! openraft.
//!
//! Each node creates one `Host`, which owns the peer connections that all of its groups share.
//! `Host::start_group` starts a replica over the node's write-ahead log and snapshot store, and
//! returns a `GroupHandle` that implements `ports::Group`. The `Directory` supplies peer addresses,
//! and a `Profile` sets the timeouts.
//!
//! Invariant: an acknowledged entry is durable on a majority of voters. Entry payloads are opaque
//! here and are interpreted by a `ports::StateMachine`. Other crates decide which nodes host which
//! groups.

#[cfg(test)]
mod cluster_test;
mod directory;
mod error;
mod group;
mod host;
mod log;
pub mod metrics;
mod profile;
#[cfg(test)]
mod quorum_test;
mod force_new_cluster;
mod replica;
mod serve;
mod skip;
mod stall;
mod election_priority;
#[cfg(test)]
mod suite_test;
#[cfg(test)]
mod testing;
mod ticks;
mod transport;
mod types;
mod read_retry;
mod erased;
mod maintenance;
pub mod wire;

pub use directory::{Directory, Members};
pub use error::{MembershipError, StartError};
pub use group::{GroupHandle, GroupOptions, GroupSpec, RunningGroup, SkipMarker, ReplicaProgress};
pub use host::Host;
pub use profile::Profile;
pub use force_new_cluster::force_new_cluster;
pub use transport::{
    Identity, Inbox, KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT, RECEIVE_BYTES_MAX, http2_over, configure_server,
};
pub use types::{Member, decode_command};
