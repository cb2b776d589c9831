//! What every part of a node needs in order to handle a request.
//!
//! - [`validate`] checks the fields of a request without reading any state.
//! - [`errors`] maps every refusal and failure to a stable reason and a gRPC status.
//! - [`limits`] defines the size limits, timeouts and retry hints.
//! - [`config_diff`] parses and compares routing configurations.
//! - [`metrics`] counts, times and traces each RPC.

pub mod config_diff;
pub mod errors;
pub mod limits;
pub mod metrics;
#[cfg(test)]
mod reference_test;
pub mod validate;

use proto_internal::raft::v1::forward_call::Request as ForwardedRequest;

/// The Raft group ID of the control group.
pub const CONTROL_GROUP: u32 = 0;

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
        match agents {
            true => Self::Agents,
            false => Self::Totals,
        }
    }
}

/// Returns true if a call does not change state and is therefore always safe to retry after a lost
/// response.
pub fn is_read(request: &ForwardedRequest) -> bool {
    matches!(
        request,
        ForwardedRequest::Indicator(_)
            | ForwardedRequest::GetTranscript(_)
            | ForwardedRequest::ListEarlier(_)
            | ForwardedRequest::ListQueues(_)
            | ForwardedRequest::GetQueue(_)
            | ForwardedRequest::ListAgents(_)
            | ForwardedRequest::GetAgent(_)
            | ForwardedRequest::ListConversations(_)
            | ForwardedRequest::GetConversation(_)
            | ForwardedRequest::SearchArchive(_)
            | ForwardedRequest::GetReport(_)
            | ForwardedRequest::ExplainConversation(_)
            | ForwardedRequest::ExplainAgent(_)
            | ForwardedRequest::GetRoutingConfig(_)
            | ForwardedRequest::ListRoutingConfigs(_)
            | ForwardedRequest::GetLayout(_)
            | ForwardedRequest::NodeStatus(_)
            | ForwardedRequest::GetLogLevel(_)
            | ForwardedRequest::GetSupportBundle(_)
            | ForwardedRequest::ListSpooledMessages(_)
    )
}

/// The protobuf package of the client API, and the only one exposed through reflection.
pub const PUBLIC_PACKAGE: &str = "antiphon.api.v1";
