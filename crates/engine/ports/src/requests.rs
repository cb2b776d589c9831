//! What every part of a node needs in order to handle a request.
//!
//! - [`methods`] is the method table: the target and the handler of each unary RPC.
//! - [`normalize`] gives each customer ID and tag a single spelling.
//! - [`field_limits`] enforces the limits that the `.proto` files declare.
//! - [`validate`] has the other checks of a request's fields that read no state.
//! - [`link_tokens`] hides a customer's credentials in their messages.
//! - [`errors`] maps every refusal and failure to a stable reason and a gRPC status.
//! - [`access::visibility`] decides which staff may see a request and its customer.
//! - [`limits`] defines the size limits, timeouts and retry hints.
//! - [`budget`] and [`slots`] share a rate or a resource among the clients of each [`network`].
//! - [`metrics`] counts, times and traces each RPC.

pub mod access;
pub mod budget;
pub mod call_log;
pub mod disk_room;
#[cfg(test)]
mod enum_values_test;
pub mod errors;
pub mod field_limits;
#[cfg(test)]
mod field_limits_test;
pub mod limits;
pub mod link_tokens;
pub mod methods;
pub mod metrics;
pub mod network;
pub mod normalize;
pub mod redaction;
pub mod shared_records;
pub mod slots;
pub mod validate;

pub use crate::CONTROL_GROUP;

/// The level of detail in real-time statistics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StatsDetail {
    /// Totals for queues, sites and cells.
    Totals,
    /// The totals plus a row for every logged-in agent.
    Agents,
}

impl StatsDetail {
    /// Returns `Agents` if `agents` is true, otherwise `Totals`.
    pub fn from_agents_flag(agents: bool) -> Self {
        if agents { Self::Agents } else { Self::Totals }
    }
}

/// The protobuf package of the client API, and the only one exposed through reflection.
pub const PUBLIC_PACKAGE: &str = "antiphon.api.v1";

/// The kind of the record that lets a staff user read a conversation and add notes to it. The record
/// is in the conversation's cell, under [`conversation_grant_id`]. Only its existence matters.
pub const CONVERSATION_GRANT: &str = "conversation_grant";

/// Returns the ID of a [`CONVERSATION_GRANT`] record.
pub fn conversation_grant_id(conversation: &str, user: &str) -> String {
    format!("{conversation}/{user}")
}
