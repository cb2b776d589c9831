//! Cross-cell routing: finds agents in other cells for a cell's waiting conversations.
//!
//! - `step` is a deterministic state machine that decides what to send to other cells, and `start`
//!   runs it on a cell's leader. It also manages queue overflow and agent shifts.
//! - `ewt` and `ewt_estimator` compute the estimated wait time of a queue.
//! - `intake_rules` matches a customer's first message against the intake rules.
//!
//! The router is level-triggered and runs only on the cell's leader, so any lost message is sent
//! again. `acd::cross_cell` defines the remote agent protocol, and the `forward` crate carries the
//! messages.

mod choice;
mod compare;
mod hours;
pub mod line;
mod run;
mod shifts;
pub mod step;
pub mod wait;
mod waiting;
mod widen;
pub mod words;

#[cfg(test)]
mod bound_test;
#[cfg(test)]
mod silent_test;
#[cfg(test)]
mod step_test;

pub use choice::Kind;
pub use hours::{all_hours, read_hours, roster};
pub use run::{KINDS_MAX, Neighbours, RouterParts, Waits, start};
pub use waiting::Errands;

/// Returns the validation errors in a routing configuration's hours, keywords, patterns and intent
/// phrases. The other crates leave these checks to this one because they require parsing.
pub fn check_plan(plan: &domain::plan::FloorPlan) -> Vec<domain::control::PlanFault> {
    [hours::check(plan), words::check(plan)].concat()
}
