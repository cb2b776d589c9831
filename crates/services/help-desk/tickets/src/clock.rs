//! The customer's wait, the deadlines, and what the reports learn about them.
//!
//! `wait` knows since when the customer waits, and `sla` plans the deadlines. `timer` takes the steps
//! that are due, such as the end of a snooze. `replan` applies a changed configuration.
//! `event_facts` and `restate` inform the reports.

pub(crate) mod countdown;
pub(crate) mod event_facts;
pub(crate) mod replan;
pub(crate) mod restate;
pub(crate) mod sla;
#[cfg(test)]
mod sla_test;
pub(crate) mod targets;
pub(crate) mod timer;
mod wait;
