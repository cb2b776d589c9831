//! Tests for the ACD state machine, with one file for each area of its rules.
//!
//! Each test is named for the behavior that it checks. Tests are deterministic: they never read a
//! clock, and the property tests use fixed seeds. Replication and streams are tested in other
//! crates. The harness is `acd::testing`.
#![allow(clippy::unwrap_used, reason = "test helpers may panic")]

mod agents;
mod bounds_test;
mod conversations;
mod counters_test;
mod cross_cell;
mod defect_test;
mod fired_deadlines;
mod leader_test;
mod overtakes;
mod pair;
mod property_test;
mod random_configs;
mod records_test;
mod retries;
mod routing;
mod routing_config_test;
mod snapshot_test;
mod supervisor_actions;
mod version_test;
