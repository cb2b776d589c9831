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
mod commit_history;
mod election;
mod erased;
mod error;
mod group;
mod host;
mod log;
mod maintenance;
pub mod metrics;
mod recovery;
mod replica;
mod snapshots;
#[cfg(test)]
mod suite_test;
#[cfg(test)]
mod testing;
pub mod transport;
mod types;

pub use election::profile::Profile;
pub use error::{MembershipError, StartError};
pub use group::votes::confirmed_read_index;
pub use group::{
    COMMAND_BYTES_MAX, GroupHandle, GroupOptions, GroupSpec, ReplicaProgress, RunningGroup,
    SkipMarker,
};
pub use host::Host;
pub use recovery::export::{ExportedState, import_state};
pub use recovery::force_new_cluster::force_new_cluster;
pub use recovery::incarnation::IdentityConflict;
pub use recovery::repair::{REPAIR_REQUEST_INTERVAL, check_snapshot};
pub use recovery::rollback_guard::RollbackGuard;
pub use transport::dial::{PeerDialer, PeerPath, SpliceHandler};
pub use transport::directory::{Directory, Members};
pub use transport::failure_log::FailureLog;
pub use transport::{
    Identity, Inbox, RECEIVE_BYTES_MAX, configure_server, http2_over, root_cause, transfer_time,
};
pub use types::{Member, decode_command};
