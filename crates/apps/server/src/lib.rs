//! Assembles and runs an Antiphon node: configuration, startup order and shutdown order.
//!
//! [`init`] bootstraps a cluster in an empty data directory, and [`run`] starts a node. Startup
//! binds the ports, opens the data directory (joining a cluster first if necessary), starts the
//! control group replica, and then starts the peer, API and admin servers. Background tasks watch
//! the control state to start cell replicas, change their membership, balance leaders and report
//! readiness. Client requests are forwarded to the leader of the target Raft group, or spooled if
//! the site is isolated. [`recover()`] and [`verify_directory`] work offline on the data directory
//! of a stopped node.
//!
//! The binary, the `dev` cluster, the tests and the simulator all use the same `run` function. A
//! node performs I/O only through its `Env` and spawns tasks only on that environment's executors.
//! Consensus is in the `raft` crate, the state machines are in `acd` and `topology`, and the client
//! API is in `api`.

mod admin;
mod archive;
mod bootstrap;
mod builder;
mod calendar;
mod cells;
mod cluster;
mod control;
mod control_watcher;
mod drain;
mod drill;
mod error;
mod files;
mod forward;
mod group_markers;
mod intake_hook;
mod introspect;
mod isolation;
mod join;
mod leader_balancer;
mod listener;
mod members;
mod metrics;
mod readiness;
mod recover;
mod replace;
mod shard_map;
mod skip;
mod spool;
mod start;
mod status;
mod verify;
mod voters;

pub mod dev;

#[cfg(test)]
mod start_test;

pub use admin::ProcessHandles;
pub use bootstrap::{InitOptions, init};
pub use control::CONTROL_NAME;
pub use error::NodeError;
pub use introspect::{NodeInspector, ReplicaObservation};
pub use metrics::reference_markdown as metrics_reference;
pub use recover::{
    RecoverError, Recovered, RecoveryPlan, SurvivingReplica, plan_recovery, recover,
};
pub use spool::SpoolStore;
pub use start::{ListenAddresses, Node, production, run, run_in_process};
pub use status::timing_profiles;
pub use topology::command::TimingProfile;
pub use verify::{
    DataDirectory, DirectoryReport, JournalGroupSummary, JournalReport, JournalViolation,
    ReplayResult, ReplayStats, RuleViolation, Verifier, VerifyError, VerifyReport,
    verify_directory,
};

/// The release version that this node reports to its peers.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
