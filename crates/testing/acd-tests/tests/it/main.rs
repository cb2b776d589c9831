//! Tests for the ACD state machine, with one file for each area of its rules.
//!
//! Each test is named for the behavior that it checks. Tests are deterministic: they never read a
//! clock, and the property tests use fixed seeds. Replication and streams are tested in other
//! crates. The harness is `acd::testing`.
#![allow(clippy::unwrap_used, reason = "test helpers may panic")]

mod agents;
mod conversations;
mod cross_cell;
mod fired_deadlines;
mod overtakes;
mod pair;
mod random_configs;
mod retries;
mod routing;
mod supervisor_actions;

mod bounds_test;
mod counters_test;
mod defect_test;
mod leader_test;
mod property_test;
mod records_test;
mod routing_config_test;
mod snapshot_test;
mod version_test;
