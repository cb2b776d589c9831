//! Tests of agents: their status, capacity, shifts and limits.

mod agent_test;
mod capacity_test;
mod contracts_test;
mod lease_test;
mod limits_test;
mod next_status_test;
mod shift_test;
mod wrap_up_test;
