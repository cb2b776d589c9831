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

mod http_admin;
mod archive;
mod builder;
mod calendar;
mod cells;
mod cluster;
pub mod config;
mod control;
mod forward;
mod drain;
mod drill;
mod error;
mod files;
mod control_watcher;
mod bootstrap;
mod admin;
mod shard_map;
mod introspect;
mod intake_hook;
mod join;
mod leader_balancer;
mod listener;
mod group_markers;
mod members;
mod metrics;
mod isolation;
mod outbound;
mod readiness;
mod recover;
mod errors;
mod replace;
mod skip;
mod spool;
mod start;
mod status;
mod telemetry;
mod verify;
mod voters;

pub mod dev;

pub mod log;

#[cfg(test)]
mod start_test;

pub use config::Config;
pub use control::CONTROL_NAME;
pub use domain::control::command::TimingProfile;
pub use error::NodeError;
pub use bootstrap::{InitOptions, init};
pub use admin::ProcessHandles;
pub use introspect::{NodeInspector, ReplicaObservation};
pub use metrics::reference as metrics_manual;
pub use recover::{SurvivingReplica, RecoverError, Recovered, RecoveryPlan, recover, plan_recovery};
pub use spool::SpoolStore;
pub use start::{ListenAddresses, Node, production, run, run_in_process};
pub use status::timing_profiles;
pub use verify::{
    RuleViolation, DataDirectory, DirectoryReport, VerifyReport, JournalViolation, JournalReport,
    JournalGroupSummary, Verifier, ReplayResult, ReplayStats, VerifyError, verify_directory,
};

/// The release version that this node reports to its peers.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
