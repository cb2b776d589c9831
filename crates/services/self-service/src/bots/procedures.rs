//! Procedures: calls to a company's systems that bots and staff make for a customer.
//!
//! | Module | Contents |
//! | --- | --- |
//! | `definition`, `template` | What an admin defines, and its placeholders. |
//! | `identity` | Whether a customer is verified. |
//! | `gate` | The rules that every call must pass, also that of an MCP tool. |
//! | `runs`, `http` | Making a call so that a failover never repeats its effect. |
//! | `report` | The timeline, the audit log and the metric. |
//! | `handlers` | The RPCs. |
//!
//! Invariant: only the gate creates a run, and only a stored run makes a call.

mod definition;
mod gate;
mod handlers;
mod http;
mod identity;
mod report;
#[cfg(test)]
mod rules_test;
mod runs;
#[cfg(test)]
mod service_test;
mod staff;
mod template;

pub(crate) use gate::{Denial, ToolRules};
pub(crate) use handlers::declare;
pub(crate) use http::NOT_FOUND;
pub(crate) use report::{RUNS, Reporter};
pub(crate) use runs::Attempt;
