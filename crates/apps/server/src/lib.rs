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
//! The components are in `cluster` and `cell`, and the client API is in `api`. `services` registers the
//! services, and `offline` works on backups and data directories from outside a node.

mod backups;
mod builder;
#[cfg(test)]
mod contracts_test;
pub mod dev;
mod drain;
mod host;
mod introspect;
mod keys;
mod leaving;
mod local_cluster;
mod metrics;
pub mod offline;
mod placement;
pub mod public_schemas;
mod purge;
mod replica_repair;
mod restart_check;
mod services;
mod split;
mod start;

pub use api::edge::check_routing_config_offline;
pub use cluster::control_state::CONTROL_NAME;
pub use cluster::node_admin::ProcessHandles;
pub use cluster::spool::SpoolStore;
pub use cluster::verify::{
    DataDirectory, DirectoryReport, JournalGroupSummary, JournalReport, JournalViolation,
    ReplayStats, RuleViolation, Verifier, VerifyError, VerifyReport, verify_directory,
};
pub use host::memory_shortage;
pub use introspect::{NodeInspector, ReplicaObservation};
pub use metrics::{reference as metrics_reference, table as metrics_table};
pub use node::bootstrap::data_format::check as check_data_format;
pub use node::bootstrap::probe::{PortKind, identify_port};
pub use node::bootstrap::recover::{
    RecoverError, Recovered, RecoveryPlan, SurvivingReplica, Survivor, plan_recovery, recover,
};
pub use node::bootstrap::replace::PEERS_FILE;
pub use node::bootstrap::secret::BootstrapSecret;
pub use node::bootstrap::site_names::{SITE_NAMES_FILE, renamed_site};
pub use node::bootstrap::stored_groups::check_stored_groups;
pub use node::bootstrap::token::JoinTokens;
pub use node::bootstrap::two_sites::{TwoSites, wait_until_stopped};
pub use node::bootstrap::{InitOptions, NodeError, check_recorded_conflict, enroll, init};
pub use node::status::timing_profiles;
pub use start::{Node, archive_options, production, run, run_in_process, run_with_adapter};
pub use topology::command::TimingProfile;
