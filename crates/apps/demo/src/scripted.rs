//! Scripted customers and agents, for the demo, `antiphon replay`, benchmarks and fault tests.
//!
//! This module reads the streams and tracks what each party has received. Its users decide what is
//! said and when, and record the results.
//!
//! A customer's script is a function that drives a [`ScriptedCustomer`]. An agent handles several
//! conversations at once, so a [`ScriptedAgent`] calls an [`AgentScript`] for each of them.

mod agent;
mod assignment;
mod customer;

pub use agent::{AgentScript, ScriptedAgent};
pub use assignment::{Assignment, AssignmentState};
pub use customer::ScriptedCustomer;
