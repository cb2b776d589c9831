//! The customer's wait, the deadlines, and what the reports learn about them.
//!
//! `wait` knows since when the customer waits, and `sla` plans the deadlines. `lifecycle` is the ticket's
//! timer, and `replan` applies a changed configuration. `event_facts` and `restate` inform the reports.

pub(crate) mod countdown;
pub(crate) mod event_facts;
pub(crate) mod lifecycle;
pub(crate) mod replan;
pub(crate) mod restate;
pub(crate) mod sla;
#[cfg(test)]
mod sla_test;
pub(crate) mod targets;
mod wait;
