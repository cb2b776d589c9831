//! Tests for the ACD state machine, with one file for each area of its rules.
//!
//! Each test is named for the behavior that it checks. Tests are deterministic: they never read a
//! clock, and the property tests use fixed seeds. Replication and streams are tested in other
//! crates. The harness is `acd::testing`.
#![allow(clippy::unwrap_used, reason = "test helpers may panic")]

mod fired_deadlines;
mod overtakes;
mod pair;
mod random_configs;
mod retries;
mod segment_test;
mod supervisor_actions;

mod agent_test;
mod archive_test;
mod assignment_test;
mod asynchronous_test;
mod bounds_test;
mod bucket_ownership_test;
mod call_simulation_test;
mod call_test;
mod capacity_test;
mod classify_test;
mod contracts_test;
mod conversation_test;
mod costs_test;
mod counters_test;
mod cross_cell_random_test;
mod cross_cell_test;
mod dedup_test;
mod defect_test;
mod deferred_match_test;
mod eligibility_test;
mod explain_test;
mod inbox_test;
mod intake_test;
mod leader_test;
mod lease_test;
mod limits_test;
mod matching_test;
mod membership_test;
mod next_status_test;
mod offer_test;
mod overflow_test;
mod pause_test;
mod pick_test;
mod property_test;
mod reconcile_test;
mod records_test;
mod remote_presence_test;
mod remote_queue_test;
mod remote_routing_test;
mod residency_test;
mod returning_test;
mod routing_config_test;
mod shift_test;
mod simultaneous_offers_test;
mod size_limits_test;
mod snapshot_test;
mod supervisor_cross_cell_test;
mod supervisor_test;
mod take_over_test;
mod ticket_test;
mod timers_test;
mod transfer_test;
mod version_test;
mod work_paths_test;
mod wrap_up_test;
