//! The invariants of Raft and of what a node keeps on its disk.

pub mod archive_quorum;
pub mod committed_immutable;
pub mod committed_on_quorum;
pub mod deterministic_state;
pub mod election_safety;
pub mod fatal_errors;
pub mod files_bounded;
pub mod leader_completeness;
pub mod log_matching;
pub mod no_gap;
pub mod no_halts;
pub mod node_ids_unique;
pub mod proposal_term;
pub mod restart_durability;
pub mod rollback_detected;
