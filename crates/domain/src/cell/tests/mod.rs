//! Unit tests for the ACD state machine, with one file for each area of its rules.
//!
//! Each test is named for the behavior that it checks. Tests are deterministic: they never read a
//! clock, and the property tests use fixed seeds. Replication and streams are tested in other
//! crates.

mod copies;
mod fired;
mod hands;
mod overtakes;
mod pair;
mod plans;
pub(crate) mod support;

mod across_random_test;
mod across_test;
mod agent_test;
mod archive_test;
mod at_once_test;
mod bounds_test;
mod capacity_test;
mod claimable_test;
mod contracts_test;
mod conversation_test;
mod costs_test;
mod counters_test;
mod dedup_test;
mod defect_test;
mod eligible_test;
mod explain_test;
mod group_test;
mod held_across_test;
mod homes_test;
mod in_common_test;
mod in_line_test;
mod intake_test;
mod leader_test;
mod lease_test;
mod matching_test;
mod next_status_test;
mod offer_test;
mod pause_test;
mod plan_test;
mod property_test;
mod residency_test;
mod returning_test;
mod shift_test;
mod snapshot_test;
mod sort_test;
mod staff_test;
mod steered_across_test;
mod timers_test;
mod transfer_test;
mod version_test;
mod widen_test;
