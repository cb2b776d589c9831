//! The customer's wait, the deadlines, and what the reports learn about them.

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
