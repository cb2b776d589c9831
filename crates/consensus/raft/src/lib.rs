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

mod checkpoint;
#[cfg(test)]
mod cluster_test;
mod commit_history;
mod deposed;
mod dial;
mod directory;
mod election_priority;
mod erased;
mod error;
mod export;
mod failure_log;
mod force_new_cluster;
mod group;
mod heartbeats;
mod host;
mod incarnation;
mod log;
mod maintenance;
pub mod metrics;
mod profile;
#[cfg(test)]
mod quorum_test;
mod read_retry;
mod repair;
mod replica;
mod rollback_guard;
mod serve;
mod skip;
mod snapshot_receiver;
mod stall;
#[cfg(test)]
mod suite_test;
mod table_copy;
#[cfg(test)]
mod testing;
mod ticks;
#[cfg(test)]
mod transfer_test;
mod transport;
mod types;
pub mod wire;

pub use dial::{PeerDialer, PeerPath, SpliceHandler};
pub use directory::{Directory, Members};
pub use error::{MembershipError, StartError};
pub use export::{ExportedState, import_state};
pub use failure_log::FailureLog;
pub use force_new_cluster::force_new_cluster;
pub use group::{
    COMMAND_BYTES_MAX, GroupHandle, GroupOptions, GroupSpec, ReplicaProgress, RunningGroup,
    SkipMarker,
};
pub use host::Host;
pub use incarnation::IdentityConflict;
pub use profile::Profile;
pub use repair::{REPAIR_REQUEST_INTERVAL, check_snapshot};
pub use rollback_guard::RollbackGuard;
pub use transport::{
    Identity, Inbox, RECEIVE_BYTES_MAX, configure_server, http2_over, root_cause, transfer_time,
};
pub use types::{Member, decode_command};
