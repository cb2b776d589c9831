//! The customer's wait, the deadlines, and what the reports learn about them.
//!
//! `wait` knows since when the customer waits, and `sla` plans the deadlines. `timer` takes the steps
//! that are due, such as the end of a snooze. `replan` applies a changed configuration to the
//! tickets that `basis` selects. `event_facts` and `restate` inform the reports.

mod basis;
pub(crate) mod countdown;
pub(crate) mod event_facts;
pub(crate) mod replan;
#[cfg(test)]
mod replan_test;
pub(crate) mod restate;
pub(crate) mod sla;
#[cfg(test)]
mod sla_test;
pub(crate) mod targets;
pub(crate) mod timer;
mod wait;
